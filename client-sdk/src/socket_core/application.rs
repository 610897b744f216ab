//! The socket operations that the application's handles call.

use std::task::{Context, Poll};

use roomcast_proto::socketio::Namespace;
use serde_json::{Map, Value};
use tokio::sync::{broadcast, oneshot, watch};
use tokio::time::Instant;

use crate::error::EmitError;
use crate::event::{Args, Notice, ResumeToken, SendAck};
use crate::inbox::Entry;
use crate::outgoing::{AckResult, Outgoing, OutgoingKind};
use crate::resume::SessionNumber;
use crate::socket_core::state::{Phase, SocketCore};
use crate::socket_core::user::Login;
use crate::state::{ConnectionState, DisconnectReason};
use crate::wire;

/// The application's side.
impl SocketCore {
    pub(crate) fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    pub(crate) fn id(&self) -> Option<String> {
        self.lock().id.clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<ConnectionState> {
        self.lock().watch.subscribe()
    }

    pub(crate) fn session(&self) -> SessionNumber {
        self.lock().resume.session()
    }

    pub(crate) fn login(&self) -> Login {
        self.lock().login
    }

    /// Whether the user is still the one of `login`.
    pub(crate) fn is_user_of(&self, login: Login) -> bool {
        self.lock().user_since <= login
    }

    /// Whether acknowledgements of `session` can still arrive while the inbox is not read. Wakes
    /// the task of `cx` when that may have changed.
    pub(crate) fn can_receive(&self, session: SessionNumber, cx: &Context<'_>) -> bool {
        let state = self.lock();
        self.readable.register(cx.waker());
        state.phase != Phase::Idle && state.resume.session() == session && !state.inbox.is_full()
    }

    /// Diverts a room's presence diffs from the inbox. Returns false if they are diverted already.
    pub(crate) fn route_presence(&self, room: &str, diffs: broadcast::Sender<Value>) -> bool {
        let routes = &mut self.lock().presence;
        !routes.contains_key(room) && routes.insert(room.to_owned(), diffs).is_none()
    }

    pub(crate) fn unroute_presence(&self, room: &str) {
        self.lock().presence.remove(room);
    }

    /// Schedules an `ack` event for an offset of `session`.
    pub(crate) fn report_handled(&self, session: SessionNumber, offset: &str) {
        let mut state = self.lock();
        if state.resume.session() == session {
            state.handled = Some(offset.to_owned());
            self.wake.notify_one();
        }
    }

    /// Returns the offset that confirms a reported loss, at most once.
    pub(crate) fn take_loss_offset(&self) -> Option<String> {
        self.lock().loss_offset.take()
    }

    pub(crate) fn resume_token(&self) -> Option<ResumeToken> {
        self.lock().resume.token()
    }

    pub(crate) fn acknowledge(&self, offset: &str) {
        self.lock().resume.acknowledge(offset);
    }

    /// Replaces the application's fields of the CONNECT payload for later connects.
    pub(crate) fn set_auth(&self, auth: Map<String, Value>) {
        self.lock().set_auth(auth);
        // The task may be waiting for the provider that was just removed.
        self.wake.notify_one();
    }

    /// Records a token that the server accepted. Without a provider, the next CONNECT sends it.
    pub(crate) fn renewed(&self, token: Value) {
        let mut state = self.lock();
        if state.provider.is_none() {
            state.auth.insert("token".to_owned(), token);
        }
    }

    /// Requests a new connect to the namespace.
    pub(crate) fn request_connect(&self) {
        let mut state = self.lock();
        state.has_retried_token = false;
        match state.phase {
            _ if state.inbox.is_ended() => return,
            Phase::Idle => state.phase = Phase::Wanted,
            Phase::Leaving { .. } => state.phase = Phase::Leaving { then_connect: true },
            Phase::Wanted | Phase::Connecting { .. } | Phase::Connected => return,
        }
        // The application may change the user on purpose, unless old events are still queued.
        if state.phase != Phase::Wanted || state.outgoing.is_empty() {
            state.start_login();
        }
        state
            .watch
            .send_replace(ConnectionState::Connecting { error: None });
        drop(state);
        self.wake.notify_one();
    }

    /// Leaves the namespace and ends the session.
    pub(crate) fn leave(&self) {
        let mut state = self.lock();
        state.resume.end();
        state.show_stopped();
        match state.phase {
            Phase::Connected => {
                state.phase = Phase::Leaving {
                    then_connect: false,
                };
                state.id = None;
                state.inbox.push_state(Notice::Disconnected {
                    reason: DisconnectReason::ClientDisconnect,
                });
            }
            Phase::Connecting { .. } => {
                state.outgoing.clear();
                state.handled = None;
                state.has_abandoned_connect = true;
                state.phase = Phase::Leaving {
                    then_connect: false,
                };
            }
            Phase::Leaving { .. } => {
                state.phase = Phase::Leaving {
                    then_connect: false,
                };
            }
            Phase::Idle | Phase::Wanted => state.settle(Phase::Idle),
        }
        drop(state);
        self.readable.wake();
        self.wake.notify_one();
    }

    /// Queues an event without an ack.
    pub(crate) fn emit(&self, name: &str, args: Args) -> Result<(), EmitError> {
        let event = wire::event(&self.namespace, name, args, OutgoingKind::Emit)?;
        self.queue(event, None)
    }

    /// Queues an event with an ack. With `session`, the event is sent only in that session.
    pub(crate) fn request(
        &self,
        session: Option<SessionNumber>,
        name: &str,
        args: Args,
        deadline: Instant,
    ) -> Result<(u64, oneshot::Receiver<AckResult>), EmitError> {
        let (id, answer) = self.lock().acks.register(session);
        let kind = OutgoingKind::Request { id, deadline };
        let queued = wire::event(&self.namespace, name, args, kind)
            .and_then(|event| self.queue(event, session));
        if let Err(error) = queued {
            self.forget(id);
            return Err(error);
        }
        Ok((id, answer))
    }

    fn queue(&self, packet: Outgoing, session: Option<SessionNumber>) -> Result<(), EmitError> {
        self.negotiated.check_size(&packet)?;
        let mut state = self.lock();
        let is_stale = session.is_some_and(|session| session != state.resume.session());
        if is_stale || matches!(state.phase, Phase::Idle | Phase::Leaving { .. }) {
            return Err(EmitError::Disconnected);
        }
        state.outgoing.push(packet)?;
        drop(state);
        self.wake.notify_one();
        Ok(())
    }

    /// Stops waiting for the acknowledgement with this `id`.
    pub(crate) fn forget(&self, id: u64) {
        let mut state = self.lock();
        // Without its entry, a queued event could be sent in a later session.
        if state.acks.is_bound(id) {
            state.outgoing.cancel(id);
        }
        state.acks.forget(id);
    }

    /// Removes a timed-out emit from the queue. Returns false if it was already sent.
    pub(crate) fn cancel_unsent(&self, id: u64) -> bool {
        let mut state = self.lock();
        state.outgoing.cancel(id);
        state.acks.is_unsent(id)
    }

    pub(crate) fn unread_events(&self) -> usize {
        self.lock().inbox.event_count()
    }

    /// Takes the next entry of the inbox; `None` if the inbox has ended.
    pub(crate) fn poll_entry(&self, cx: &Context<'_>) -> Poll<Option<Entry>> {
        let mut state = self.lock();
        let was_full = state.inbox.is_full();
        let Some(entry) = state.inbox.pop() else {
            return if state.inbox.is_ended() {
                Poll::Ready(None)
            } else {
                self.readable.register(cx.waker());
                Poll::Pending
            };
        };
        if let Some((session, offset)) = &entry.mark {
            state.resume.handed_over(*session, offset);
        }
        drop(state);
        if was_full {
            self.wake.notify_one();
        }
        Poll::Ready(Some(entry))
    }

    /// Closes the dropped inbox. All current and future events count as handed over.
    pub(crate) fn close_inbox(&self) {
        let mut state = self.lock();
        state.first_rooms.stop();
        for entry in state.inbox.close() {
            if let Some((session, offset)) = &entry.mark {
                state.resume.handed_over(*session, offset);
            }
        }
        drop(state);
        self.wake.notify_one();
    }
}

impl SendAck for SocketCore {
    fn send_ack(&self, connection: u64, id: u64, args: Args) -> Result<(), EmitError> {
        let packet = wire::ack(&self.namespace, id, args);
        self.negotiated.check_size(&packet)?;
        let mut state = self.lock();
        if state.connection != connection || state.phase != Phase::Connected {
            return Err(EmitError::StaleAck);
        }
        state.outgoing.push(packet)?;
        drop(state);
        self.wake.notify_one();
        Ok(())
    }
}
