//! The socket operations that the connection task calls to get outgoing packets and to apply
//! incoming ones.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::auth::Credentials;
use crate::error::AckError;
use crate::event::{Args, Event, Notice, Responder};
use crate::inbox::Entry;
use crate::outgoing::{Outgoing, OutgoingKind};
use crate::socket_core::state::{Phase, SocketCore, State, after_leave};
use crate::socket_core::user::{Accepted, User};
use crate::socket_core::version::describe_mismatch;
use crate::state::{Connected, ConnectionState, DisconnectReason};
use crate::wire;

/// How long the server's CONNECT waits for `roomcast:session`, which other servers never send. A
/// node sends both together, so only other servers cost this time.
const SESSION_WAIT: Duration = Duration::from_millis(50);

/// The connection task's side.
impl SocketCore {
    /// Whether the socket needs a transport.
    pub(crate) fn is_active(&self) -> bool {
        self.lock().phase != Phase::Idle
    }

    /// Whether the socket wants to connect, but could mistake the response to its previous CONNECT
    /// for that to the new one.
    pub(crate) fn needs_new_transport(&self) -> bool {
        let state = self.lock();
        state.phase == Phase::Wanted && state.has_abandoned_connect
    }

    pub(crate) fn is_inbox_full(&self) -> bool {
        self.lock().inbox.is_full()
    }

    /// Returns the CONNECT packet if the socket should connect now. With an auth provider, returns
    /// `None` until the provider has supplied credentials.
    pub(crate) fn take_connect(self: &Arc<Self>) -> Option<Bytes> {
        let state = &mut *self.lock();
        if state.phase != Phase::Wanted || state.has_abandoned_connect {
            return None;
        }
        let mut auth = state.auth.clone();
        if let Some(provider) = &state.provider {
            match std::mem::take(&mut state.credentials) {
                Credentials::Ready(credentials) => auth.extend(credentials),
                Credentials::Fetching(fetch_task) => {
                    state.credentials = Credentials::Fetching(fetch_task);
                    return None;
                }
                Credentials::NotRequested => {
                    let fetch_task = self.fetch_credentials(provider.clone(), Self::on_auth);
                    state.credentials = Credentials::Fetching(fetch_task);
                    return None;
                }
            }
        }
        state.phase = Phase::Connecting {
            after_leave: state.has_left,
        };
        state.next_user = User::of(&auth);
        state.accepted = None;
        state.expects_session = auth.get("meta") == Some(&Value::Bool(true));
        let in_inbox = state.inbox.offsets(state.resume.session());
        let (pid, offset) = state.resume.request(in_inbox);
        let encode = |auth: &_| wire::connect(&self.namespace, auth, pid, offset);
        let max_payload = self.negotiated.max_payload();
        Some(state.first_rooms.connect(&auth, max_payload, encode))
    }

    /// Stores the provider's credentials.
    pub(crate) fn on_auth(&self, auth: Map<String, Value>) {
        let mut state = self.lock();
        if matches!(state.credentials, Credentials::Fetching(_)) {
            state.credentials = Credentials::Ready(auth);
        }
        drop(state);
        self.wake.notify_one();
    }

    /// Sends the provider's new token. If that fails, the old token expires and the socket resumes.
    pub(crate) fn on_renewal(&self, mut auth: Map<String, Value>) {
        if let Some(token) = auth.remove("token")
            && let Err(error) = self.emit("token", token.into())
        {
            tracing::debug!(namespace = %self.namespace, %error, "token not renewed");
        }
    }

    /// Reports that no transport could be opened.
    pub(crate) fn on_attempt_failed(&self, error: &str) {
        self.lock().show_failure(error);
    }

    /// Reports a failure of the provider, which is then retried.
    pub(crate) fn on_auth_failure(&self, error: String) {
        tracing::debug!(namespace = %self.namespace, %error, "auth provider failed");
        let mut state = self.lock();
        state.show_failure(&error);
        state.inbox.push_state(Notice::AuthFailed { error });
        drop(state);
        self.readable.wake();
    }

    /// The next packet for the transport, counted as sent from here on.
    pub(crate) fn next_packet(&self) -> Option<Outgoing> {
        let state = &mut *self.lock();
        if !matches!(state.phase, Phase::Connected | Phase::Leaving { .. }) {
            return None;
        }
        if let Some(offset) = state.handled.take() {
            let args = Args::new().json(offset);
            return wire::event(&self.namespace, "ack", args, OutgoingKind::Ack).ok();
        }
        while let Some(packet) = state.outgoing.pop() {
            let refused = self.negotiated.check_size(&packet);
            match (packet.kind, refused) {
                (OutgoingKind::Request { id, .. }, Ok(())) => state.acks.sent(id),
                (_, Ok(())) => {}
                (OutgoingKind::Request { id, .. }, Err(error)) => {
                    state.acks.resolve(id, Err(AckError::Refused(error)));
                    continue;
                }
                (_, Err(error)) => {
                    tracing::warn!(namespace = %self.namespace, %error, "emit dropped");
                    continue;
                }
            }
            return Some(packet);
        }
        let Phase::Leaving { then_connect } = state.phase else {
            return None;
        };
        state.has_left = true;
        state.settle(after_leave(then_connect));
        // Wake the task: the transport may now be unused, or this socket may need a CONNECT.
        self.wake.notify_one();
        Some(Outgoing {
            text: wire::disconnect(&self.namespace),
            attachments: Vec::new(),
            kind: OutgoingKind::Ack,
        })
    }

    /// Takes back an emit that a lost transport has not sent.
    pub(crate) fn requeue(&self, packet: Outgoing) {
        let mut state = self.lock();
        if state.phase == Phase::Connected {
            state.outgoing.put_back(packet);
        }
    }

    /// Handles the server's CONNECT. An unsolicited one is ignored.
    pub(crate) fn on_connect(
        self: &Arc<Self>,
        payload: Option<&[u8]>,
        endpoint: &str,
    ) -> Result<(), String> {
        let state = &mut *self.lock();
        state.has_abandoned_connect = false;
        if !matches!(state.phase, Phase::Connecting { .. }) {
            return Ok(());
        }
        let reply = wire::connect_reply(payload).ok_or("connect without a sid")?;
        let awaits_hash = state
            .expected_user(&reply)
            .is_some_and(|user| user.hash.is_some());
        state.accepted = Some(Accepted {
            reply,
            endpoint: endpoint.to_owned(),
            _timer: (state.expects_session && !awaits_hash).then(|| self.finish_connect_later()),
        });
        if !state.expects_session {
            self.finish_connect(state);
        }
        Ok(())
    }

    pub(crate) fn on_ping(&self) {
        self.lock().decode_failures.on_ping();
    }

    /// Applies the server's CONNECT after [`SESSION_WAIT`], unless an event has done that.
    fn finish_connect_later(self: &Arc<Self>) -> AbortOnDropHandle<()> {
        let socket = Arc::downgrade(self);
        AbortOnDropHandle::new(tokio::spawn(async move {
            sleep(SESSION_WAIT).await;
            if let Some(socket) = socket.upgrade() {
                socket.finish_connect(&mut socket.lock());
                socket.wake.notify_one();
            }
        }))
    }

    /// Applies the server's CONNECT, after its user is known.
    fn finish_connect(&self, state: &mut State) {
        let (
            Some(Accepted {
                mut reply,
                endpoint,
                ..
            }),
            Phase::Connecting { .. },
        ) = (state.accepted.take(), state.phase)
        else {
            return;
        };
        state.adopt_user(&mut reply);
        let verdict = reply.resume.as_ref().map(|resume| resume.ok);
        let recovered = state.resume.connected(reply.pid.as_deref(), verdict);
        state.phase = Phase::Connected;
        state.has_retried_token = false;
        state.id = Some(reply.sid.clone());
        state.connection += 1;
        state.first_rooms.stop();
        state.has_meta = false;
        state.resumed_rooms.take_if(|_| !recovered);
        state.server_reason = DisconnectReason::ServerDisconnect;
        state.handled.take_if(|_| !recovered);
        let session = state.resume.session();
        state
            .acks
            .fail_other_sessions(Some(session), &mut state.outgoing);
        let now = Connected {
            id: reply.sid,
            recovered,
            resume: reply.resume,
            endpoint,
        };
        state
            .watch
            .send_replace(ConnectionState::Connected(now.clone()));
        state.inbox.push_state(Entry {
            session: Some((session, reply.pid)),
            ..Notice::Connected(now).into()
        });
        self.readable.wake();
    }

    /// Handles an EVENT.
    pub(crate) fn on_event(
        self: &Arc<Self>,
        id: Option<u64>,
        data: &[u8],
        attachments: Vec<Bytes>,
    ) -> Result<(), String> {
        let (name, mut args) = wire::event_parts(data).ok_or("event without a name")?;
        let state = &mut *self.lock();
        if state.accepted.is_some() || state.phase == Phase::Connected {
            if std::mem::take(&mut state.expects_session) && name == "roomcast:session" {
                self.check_session(state, &args)?;
            }
            self.finish_connect(state);
        }
        match state.phase {
            Phase::Connected => {}
            // The Node.js server replays the missed events before its CONNECT.
            Phase::Connecting { after_leave: false } if state.resume.has_offsets() => {}
            Phase::Connecting { after_leave: false } => return Err("event before connect".into()),
            Phase::Connecting { after_leave: true }
            | Phase::Leaving { .. }
            | Phase::Wanted
            | Phase::Idle => return Ok(()),
        }
        let has_offset = id.is_none() && state.resume.has_offsets();
        let offset = args.pop_if(|last| has_offset && last.is_string());
        let offset = offset.as_ref().and_then(Value::as_str);
        if self.on_control_event(state, &name, &args)
            || offset.is_some_and(|offset| !state.resume.is_new(offset))
        {
            return Ok(());
        }
        let mark = offset.filter(|_| !state.resume.is_repeating());
        let mark = mark.map(|offset| (state.resume.session(), Arc::from(offset)));
        if let Some((_, offset)) = &mark {
            state.decode_failures.on_event(offset);
        }
        if let (false, Some((session, offset))) = (state.inbox.is_open(), &mark) {
            state.resume.handed_over(*session, offset);
        }
        let event = Event {
            name,
            args,
            attachments,
            offset: offset.map(str::to_owned),
            ack: id.map(|id| Responder::new(Arc::<Self>::downgrade(self), state.connection, id)),
        };
        state.inbox.push_event(event, data, mark, state.has_meta);
        self.readable.wake();
        Ok(())
    }

    /// Reads the version and the user from a connection's first event.
    ///
    /// After a mismatch, the error drops the transport. A DISCONNECT would end the session, and an
    /// open transport would confirm events that the application never gets.
    fn check_session(&self, state: &mut State, args: &[Value]) -> Result<(), String> {
        if let Some(problem) = describe_mismatch(args) {
            state.accepted = None;
            let reason = DisconnectReason::VersionMismatch(problem.clone());
            state.on_lost(Phase::Idle, reason);
            self.readable.wake();
            return Err(problem);
        }
        if let Some(session) = args.first() {
            state.next_user.read_session(session);
        }
        Ok(())
    }

    /// Handles an ACK.
    pub(crate) fn on_ack(
        &self,
        id: u64,
        data: &[u8],
        attachments: Vec<Bytes>,
    ) -> Result<(), String> {
        let values = wire::arguments(data).ok_or("ack without a list of arguments")?;
        let args = Args::from_parts(values, attachments);
        self.lock().acks.resolve(id, Ok(args));
        Ok(())
    }

    /// Handles a connect error. The socket does not retry automatically, except once with a new
    /// token if the provider's last token had expired.
    pub(crate) fn on_connect_error(&self, data: &[u8]) -> Result<(), String> {
        let data: Value = wire::read(data).map_err(|error| format!("error: {error}"))?;
        let mut state = self.lock();
        state.has_abandoned_connect = false;
        if matches!(state.phase, Phase::Connecting { .. }) {
            let code = data["data"]["code"].as_str();
            let is_stale = matches!(code, Some("token_expired" | "token_revoked"));
            if is_stale && state.provider.is_some() && !state.has_retried_token {
                state.has_retried_token = true;
                state.phase = Phase::Wanted;
                // No wake-up is needed: the task checks every socket after each message.
                return Ok(());
            }
            state.phase = Phase::Idle;
            state.fail_session_requests();
            state
                .watch
                .send_replace(ConnectionState::Rejected(data.clone()));
            state.inbox.push_state(Notice::ConnectError { data });
        }
        drop(state);
        self.readable.wake();
        Ok(())
    }

    /// Handles the server's DISCONNECT. The socket does not reconnect. Its session ends, unless the
    /// namespace was closed.
    pub(crate) fn on_server_disconnect(&self) {
        let mut state = self.lock();
        match state.phase {
            Phase::Idle | Phase::Wanted | Phase::Connecting { after_leave: true } => {}
            Phase::Leaving { then_connect } => state.settle(after_leave(then_connect)),
            Phase::Connecting { .. } | Phase::Connected => {
                let reason =
                    std::mem::replace(&mut state.server_reason, DisconnectReason::ServerDisconnect);
                if !matches!(&reason, DisconnectReason::Excluded(it) if it == "namespace_closed") {
                    state.resume.end();
                }
                state.on_lost(Phase::Idle, reason);
            }
        }
        drop(state);
        self.readable.wake();
    }

    /// Handles the loss of the transport.
    pub(crate) fn on_transport_lost(&self, reason: &DisconnectReason) {
        let mut state = self.lock();
        state.has_left = false;
        state.has_abandoned_connect = false;
        state.credentials = Credentials::NotRequested;
        if matches!(state.phase, Phase::Connecting { .. } | Phase::Connected)
            && state.resume.has_offsets()
            && let Some(reason) = state.decode_failures.on_lost(reason)
        {
            state.on_lost(Phase::Idle, reason);
        }
        match state.phase {
            Phase::Idle | Phase::Wanted => {}
            Phase::Connecting { .. } => {
                state.phase = Phase::Wanted;
                state.show_failure(&reason.to_string());
            }
            Phase::Connected if state.server_reason == DisconnectReason::NamespaceMoving => {
                state.server_reason = DisconnectReason::ServerDisconnect;
                state.on_lost(Phase::Wanted, DisconnectReason::NamespaceMoving);
            }
            Phase::Connected => state.on_lost(Phase::Wanted, reason.clone()),
            Phase::Leaving { then_connect } => state.settle(after_leave(then_connect)),
        }
        drop(state);
        self.readable.wake();
    }

    /// Shuts the socket down with its client. The session can still be resumed with its token.
    pub(crate) fn end(&self) {
        let mut state = self.lock();
        if state.phase == Phase::Connected {
            state.on_lost(Phase::Idle, DisconnectReason::ClientDisconnect);
        }
        state.show_stopped();
        state.settle(Phase::Idle);
        state.inbox.end();
        drop(state);
        self.readable.wake();
    }
}
