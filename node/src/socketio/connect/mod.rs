//! Takes a CONNECT packet to an attached socket.
//!
//! The steps are: authenticate the client, ask the handler, try to resume the previous session, and
//! otherwise create a new one.
//!
//! A temporary failure is retried until a deadline, and then closes the transport. It never causes
//! a CONNECT_ERROR, because a Socket.IO client does not retry after one
//! (docs/internals/design.md, "How connections end").
//!
//! - `errors`: the rejections of a connect.
//! - `failure`: ends a connect that has failed.
//! - `late`: keeps an abandoned attempt from affecting the next one.
//! - `memory`: bounds and counts the memory of `auth`.
//! - `outcome`: reports how a connect has ended, for the metrics and alerts.
//! - `payload`: parses the payload of a CONNECT packet.
//! - `queue`: lets resuming clients go before new ones.
//! - `void_grants`: finds the room tokens whose signing key has been removed.
//! - `subscriber`: the rules for durable subscribers.
//! - `admission`: the checks that a connect, a resume and a renewal share.

pub(super) mod admission;
pub(super) mod errors;
mod failure;
pub(super) mod late;
pub(super) mod memory;
mod outcome;
pub(super) mod payload;
pub(super) mod queue;
mod subscriber;
mod void_grants;

use std::sync::Arc;
use std::time::Duration;

use admission::data_claim;
use bytes::Bytes;
use errors::invalid_subscriber;
use failure::AttachError;
use late::SeenEntry;
use payload::{ConnectPayload, PreviousSession, Subscriber};
use queue::ConnectQueue;
use roomcast_cluster::{
    Attach, Attached, Cluster, Completion, Group, LocalSocket, Opening, OperationError, ReadFailure,
};
use roomcast_engine::{Handshake, SessionHandle};
use roomcast_platform::clock::unix_time;
use roomcast_platform::edge::{self, is_planted};
use roomcast_platform::limiter::Customer;
use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Allowed, Connect, Resume, Token, resume};
use roomcast_proto::peer::SenderRooms;
use roomcast_state::queries::FindSession;
use roomcast_state::{Fence, Refusal, ResumeRefusal, Session};
use roomcast_types::ids::{Pid, SocketId};
use roomcast_types::limits;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::connection::capacity::CountedConnection;
use super::connection::slot::Slot;
use super::connection::token_renewal::enforce_expiry;
use super::handler::callbacks::{ConnectAttempt, SharedCallbacks};
use super::handler::catch_panic::catch_panic;
use super::handler::named_rooms::GrantedRooms;
use super::handler::{
    Admission, ChannelOptions, ConnectRequest, Decision, Recovery, Rejection, Unadmitted,
};
use super::socket::Socket;
use super::socket::extensions::ConnectionState;
use crate::auth::{Authenticator, SessionToken};

/// The pause before a connect that found no leader is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// One CONNECT packet in progress.
pub(crate) struct Connecting {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) session: SessionHandle,
    pub(crate) handshake: Arc<Handshake>,
    /// Checks the client's token, if tokens are configured.
    pub(crate) authenticator: Option<Authenticator>,
    /// Whether a durable subscriber needs an identity.
    pub(crate) requires_subscriber_identity: bool,
    pub(crate) namespace: Arc<str>,
    /// Set if the namespace belongs to a customer, for whom the connection will count.
    pub(super) customer: Option<(Customer, Arc<CountedConnection>)>,
    pub(crate) handler: SharedCallbacks,
    pub(crate) slot: Arc<Slot>,
    pub(super) connect_queue: Arc<ConnectQueue>,
    /// The last entry of the namespace's group that this node had applied before OPEN.
    pub(super) opened_at: SeenEntry,
}

/// The parameters of an admitted client that go into its `Connect` or `Resume` operation.
#[derive(Default)]
pub(super) struct ConnectParams {
    pub(super) identity: Option<String>,
    pub(super) data: Bytes,
    /// Whether `data` is a claim of the token, and not the handler's choice.
    pub(super) data_from_token: bool,
    /// Set if the client receives event metadata.
    pub(super) meta: Option<SenderRooms>,
    /// Whether events carry offsets.
    pub(super) recoverable: bool,
    /// Whether the session outlives its transport.
    pub(super) resumable: bool,
    /// Whether a connect handler will set a new session up.
    pub(super) has_connect_handler: bool,
    /// Whether CONNECT has a marker in place of a `pid`.
    pub(super) has_marker: bool,
    pub(super) subscriber: Option<Subscriber>,
    pub(super) manual: bool,
    /// The rooms that a new session starts in.
    pub(super) rooms: Vec<String>,
    /// Whether the client has named rooms.
    pub(super) names_rooms: bool,
    /// Those of them that a new session starts in.
    pub(super) named_rooms: Option<GrantedRooms>,
    /// Set if a backend with channels has admitted the client.
    pub(super) channel: Option<ChannelOptions>,
    /// The rooms that the client may be in, or `None` for any. A resume leaves the other rooms that
    /// the client had joined.
    pub(super) allowed: Option<Allowed>,
    /// Whether the policy file applies to the client.
    pub(super) has_policy: bool,
    /// Identifies the client's token, so that it can be revoked.
    pub(super) token: Option<Token>,
    /// An entry that this node had applied while the client still used the connection.
    pub(super) seen_entry: Option<SeenEntry>,
    /// The session of the client's `pid`, with its generation when the client arrived.
    pub(super) seen_session: Option<(SocketId, u64)>,
}

impl ConnectParams {
    pub(super) fn new(
        decision: Decision,
        recoverable: bool,
        subscriber: Option<Subscriber>,
        manual: bool,
    ) -> Self {
        let Admission { identity, data, .. } = decision.admission;
        Self {
            identity,
            data: data.map_or_else(Bytes::new, |data| data.to_string().into()),
            recoverable,
            resumable: recoverable,
            subscriber,
            manual,
            rooms: decision.rooms,
            named_rooms: decision.named_rooms,
            channel: decision.channel,
            has_policy: decision.has_policy,
            allowed: decision.may_stay.map(|rooms| Allowed {
                rooms: rooms.names,
                prefixes: rooms.beginnings,
                void_grants: Vec::new(),
            }),
            ..Self::default()
        }
    }

    /// Adds the client's token, and its data unless the handler has chosen some.
    fn with_token(mut self, token: Option<&SessionToken>) -> Self {
        self.token = token.map(|token| token.revocation_key(self.identity.as_deref()));
        if let Some(token) = token.filter(|_| self.data.is_empty()) {
            (self.data, self.data_from_token) = (data_claim(&token.claims()), true);
        }
        self
    }

    /// Whether a new session becomes recoverable only at the end of its connect handler.
    fn awaits_setup(&self) -> bool {
        self.resumable && self.has_connect_handler
    }

    fn opening(&self, resume_rejection: Option<ResumeRefusal>) -> Opening {
        Opening::Connect {
            resume_rejection,
            is_gated: self.channel.is_some(),
            is_subscriber: self.subscriber_name().is_some(),
            has_marker: self.has_marker,
            names_rooms: self.names_rooms,
            joins_rooms: self.named_rooms.is_some(),
        }
    }

    /// Returns the rooms that a new session with this ID starts in.
    fn first_rooms(&self, id: SocketId, named: &[String]) -> Vec<String> {
        let prefix = self.channel.as_ref().map(|channel| &channel.room_prefix);
        let prefix = prefix.filter(|prefix| !prefix.is_empty());
        let own = prefix.map(|prefix| format!("{prefix}{id}"));
        self.rooms.iter().chain(named).cloned().chain(own).collect()
    }

    fn granted_rooms(&self) -> &[String] {
        self.named_rooms.as_ref().map_or(&[], |rooms| &rooms.names)
    }

    /// Returns the name of the durable subscriber, unless the client asks to end it.
    pub(super) fn subscriber_name(&self) -> Option<String> {
        let subscriber = self.subscriber.as_ref().filter(|of| !of.end)?;
        Some(subscriber.name.clone())
    }
}

/// An attached socket, its group, and whether it recovered a previous session.
pub(super) type AttachedSocket = (Arc<LocalSocket>, Arc<Group>, bool);

/// A resume that has failed, so that its client gets a new session.
#[derive(Clone, Copy)]
struct FailedResume {
    reason: ResumeRefusal,
    /// The session's generation before the resume.
    generation: u64,
    pid: Option<Pid>,
}

impl Connecting {
    /// Runs until the socket is attached and its queue is drained, or until the connect has failed.
    pub(crate) async fn run(self, auth: Option<Bytes>, auth_memory: Option<Reservation>) {
        // Clients retry throughout a split, which must cost neither a handler call nor a log entry.
        // A rejection is final, so only the log decides that a namespace is closed.
        let fence = self.group().fence(&self.namespace);
        if let Some(fence) = fence.filter(|fence| *fence != Fence::Closed) {
            metrics::connects(fence.code()).increment(1);
            return self.fail(&AttachError::Fenced(fence), None);
        }
        let payload = ConnectPayload::read(auth, &self.handshake);
        let subscriber = match payload.subscriber.clone() {
            Ok(subscriber) => subscriber,
            Err(message) => return self.reject_unadmitted(&invalid_subscriber(message), None),
        };
        let new_id = self.cluster.entropy().socket_id();
        let Ok(seen) = self.previous_session(&payload).await else {
            metrics::connects("unavailable").increment(1);
            return self.fail(&OperationError::Unavailable.into(), None);
        };
        let seen_session = seen.as_ref().map(|of| (of.id, of.generation));
        // A session that can be resumed has its rooms, and must not reserve new ones.
        let named_rooms = payload.named_rooms.as_ref().filter(|_| seen.is_none());
        let admitted = self.admit(&payload.auth, named_rooms, seen_session.unzip().0, new_id);
        let (token, mut decision) = match admitted.await {
            Ok(admitted) => admitted,
            Err(Unadmitted::Rejected(rejection)) => {
                return self.reject_unadmitted(&rejection, self.unverified_subject(&payload.auth));
            }
            Err(Unadmitted::Later) => return self.close_undecided(),
        };
        let recovery = decision.admission.recovery;
        let recoverable = self.is_recoverable(&payload, recovery);
        let checked = self
            .check_subscriber(&payload, &decision, token.is_some(), recoverable)
            .and_then(|()| self.check_decision(&decision, subscriber.as_ref(), seen.as_deref()));
        if let Err(rejection) = checked {
            return self.reject_unadmitted(&rejection, decision.admission.identity);
        }
        let served_by = decision.served_by.take();
        let is_offered = payload.preference.is_granted(recovery, true);
        let manual = payload.is_manual(seen.as_deref());
        let mut params = ConnectParams {
            has_connect_handler: served_by.is_some()
                || self.handler.has_connect_handler(&self.namespace),
            resumable: recoverable || is_offered && payload.meta,
            has_marker: !recoverable && is_offered && self.is_browser(),
            meta: payload.meta.then(|| std::mem::take(&mut decision.senders)),
            names_rooms: payload.named_rooms.is_some(),
            seen_entry: Some(self.opened_at).filter(|_| !is_planted("late-attempt-accepted")),
            seen_session,
            ..ConnectParams::new(decision, recoverable, subscriber, manual)
        }
        .with_token(token.as_ref());
        let entering = self.enter_unless_abandoned(&mut params, payload.previous, new_id);
        let attached = entering.await;
        self.report(&attached, params.identity.as_deref());
        match attached {
            Ok(attached @ (.., recovered)) => {
                if params.awaits_setup() && !recovered {
                    self.slot.await_setup();
                }
                let connection = ConnectionState::of(payload.auth.to_string().as_bytes(), token);
                drop((payload.auth, payload.named_rooms, params, auth_memory));
                if let Some(served_by) = served_by {
                    connection.extensions.insert(served_by);
                }
                self.serve(attached, connection).await;
            }
            Err(error) => self.fail(&error, params.identity),
        }
    }

    /// Resumes or creates the session of an admitted client.
    async fn enter(
        &self,
        params: &ConnectParams,
        previous: Option<PreviousSession>,
        new_id: SocketId,
    ) -> Result<AttachedSocket, AttachError> {
        let customer = self.customer.as_ref();
        let pending = customer.map(|(customer, counted)| counted.reserve(*customer));
        if matches!(pending, Some(None)) {
            return Err(AttachError::CustomerFull);
        }
        let _share = self.connect_permit(params.identity.as_deref()).await;
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        let _queued = self.connect_queue.begin();
        let _work = self
            .session
            .account()
            .first_work(1 + (params.rooms.len() + params.granted_rooms().len()) / 2);
        self.attach(params, previous, new_id, deadline).await
    }

    /// `seen` is the session to resume, if the client has presented its `pid`.
    fn check_decision(
        &self,
        decision: &Decision,
        subscriber: Option<&Subscriber>,
        seen: Option<&Session>,
    ) -> Result<(), Rejection> {
        let is_own_subscriber = |of: &Session| {
            of.subscriber().is_some()
                && of.identity.as_deref() == decision.admission.identity.as_deref()
        };
        let is_subscriber = match subscriber {
            Some(subscriber) => !subscriber.end,
            // A durable subscriber can resume by its `pid` alone.
            None => seen.is_some_and(is_own_subscriber),
        };
        self.group()
            .with_settings(|settings| decision.check(settings, is_subscriber))
    }

    async fn find_subscriber(
        &self,
        params: &ConnectParams,
        name: String,
    ) -> Result<Option<Arc<Session>>, OperationError> {
        let found = self.group().query_for(
            &self.namespace,
            FindSession::Subscriber {
                namespace: Arc::clone(&self.namespace),
                identity: params.identity.clone(),
                name,
            },
        );
        // Boxed, because only durable subscribers need this large future.
        Ok(Box::pin(found)
            .await
            .or(Err(OperationError::Unavailable))?
            .1)
    }

    fn group(&self) -> &Arc<Group> {
        self.cluster.group_of(&self.namespace)
    }

    /// Flutter Web reconnects with the handshake of the JavaScript client, which gets offsets. Its
    /// library sends back the `pid` of CONNECT, so a marker there identifies it.
    fn is_browser(&self) -> bool {
        let agent = self.handshake.header("user-agent");
        agent.is_some_and(|agent| agent.starts_with("Mozilla/"))
    }

    /// Whether the client gets offsets. The application's setting and the client's preference
    /// decide. Otherwise a returning client gets what it had, and a new one is detected.
    fn is_recoverable(&self, payload: &ConnectPayload, recovery: Recovery) -> bool {
        let client = self.session.client();
        let uses_offsets = payload.had_offsets.unwrap_or(client.uses_offsets());
        let recovery = match recovery {
            // No Socket.IO 2 library uses offsets, so such a client must ask for them.
            Recovery::Always if self.handshake.is_eio3() => Recovery::Offered,
            recovery => recovery,
        };
        let granted = payload.preference.is_granted(recovery, uses_offsets);
        let (sid, client) = (self.session.sid(), client.label());
        tracing::debug!(?sid, client, wish = ?payload.preference, ?recovery, granted, "recovery");
        granted
    }

    /// Authenticates the client, if tokens are configured, and then calls the handler. A panic in
    /// the handler makes the client retry.
    async fn admit(
        &self,
        auth: &Value,
        named_rooms: Option<&Value>,
        resumed: Option<SocketId>,
        new_id: SocketId,
    ) -> Result<(Option<SessionToken>, Decision), Unadmitted> {
        let id = resumed.unwrap_or(new_id);
        let request = ConnectRequest {
            namespace: &self.namespace,
            auth,
            handshake: &self.handshake,
        };
        let mut session_token = None;
        if let Some(authenticator) = &self.authenticator {
            let token = authenticator.authenticate(
                request.namespace,
                request.auth,
                request.handshake,
                self.session.is_in_namespace(),
            );
            let token = Box::pin(token).await?;
            session_token =
                token.map(|token| SessionToken::new(authenticator.clone(), token, Duration::ZERO));
        }
        // The handler may build the tree of this copy.
        let claims = session_token
            .as_ref()
            .map(|token| Box::new(token.claims().compact()));
        let claims = claims.as_deref();
        let attempt = ConnectAttempt {
            request,
            claims,
            socket: id,
            session: &self.session,
            named_rooms: named_rooms.map(|field| (field, &**self.group())),
        };
        let _share = self.admission_permit(claims).await?;
        let decided = catch_panic("admit", self.handler.admit(&attempt)).await;
        let decided = decided.unwrap_or(Err(Unadmitted::Later));
        let decided = decided.and_then(|mut decision| {
            let identity = &mut decision.admission.identity;
            let subject = claims.and_then(|claims| claims.subject());
            *identity = identity.take().or(subject.map(str::to_owned));
            check_admission_size(&decision.admission).map(|()| decision)
        });
        if matches!(decided, Err(Unadmitted::Later)) {
            self.report_undecided(claims);
        }
        Ok((session_token, decided?))
    }

    /// Runs the connect handler of an attached socket, and then its queued events.
    pub(super) async fn serve(
        self,
        (local, group, recovered): AttachedSocket,
        connection: ConnectionState,
    ) {
        self.session.mark_in_namespace();
        if let Some((customer, counted)) = self.customer {
            counted.assign(customer);
        }
        let slot = Arc::downgrade(&self.slot);
        if let Some(session_token) = connection.session_token.clone() {
            edge::spawn(enforce_expiry(
                session_token,
                self.session.clone(),
                slot.clone(),
            ));
        }
        let socket = Socket {
            local,
            group,
            cluster: self.cluster,
            handshake: self.handshake,
            recovered,
            connection: Arc::new(connection),
            slot,
        };
        self.slot.attached(socket).await;
    }

    /// Returns the session of the client's `pid`.
    async fn previous_session(
        &self,
        payload: &ConnectPayload,
    ) -> Result<Option<Arc<Session>>, ReadFailure> {
        let Some(pid) = payload.previous.and_then(|previous| previous.pid) else {
            return Ok(None);
        };
        let query = self
            .group()
            .query_for(&self.namespace, FindSession::Pid(pid));
        Ok(query.await?.1)
    }

    /// Returns the generation of the client's session, or 0 if this node knows none. Admission can
    /// be slow, so the generation from before it is used if the client has presented its `pid`.
    async fn seen_generation(&self, params: &ConnectParams) -> Result<u64, OperationError> {
        let Some(subscriber) = &params.subscriber else {
            return Ok(params.seen_session.map_or(0, |(_, generation)| generation));
        };
        let session = self.find_subscriber(params, subscriber.name.clone());
        Ok(session
            .await?
            .map_or(0, |session| match params.seen_session {
                Some((id, generation)) if id == session.id => generation,
                _ => session.generation,
            }))
    }

    async fn attach(
        &self,
        params: &ConnectParams,
        previous: Option<PreviousSession>,
        new_id: SocketId,
        deadline: Instant,
    ) -> Result<AttachedSocket, AttachError> {
        let mut rejection = None;
        if self.session.is_closed() {
            return Err(OperationError::Unavailable.into());
        }
        if let Some(previous) = previous.filter(|_| params.resumable) {
            let generation = self.seen_generation(params).await?;
            let _resuming = self.connect_queue.resuming();
            match self.resume(params, &previous, generation, deadline).await? {
                Ok(attached) => {
                    metrics::resumes("recovered").increment(1);
                    return Ok(attached);
                }
                Err(reason) => {
                    metrics::resumes(reason.word()).increment(1);
                    rejection = Some(FailedResume {
                        reason,
                        generation,
                        pid: previous.pid,
                    });
                }
            }
        }
        self.connect_queue.yield_to_resumes().await;
        let mut named = params.granted_rooms();
        loop {
            match self
                .connect(params, named, rejection, new_id, deadline)
                .await
            {
                // The session alone may still fit.
                Err(
                    AttachError::TooManyRooms(_)
                    | AttachError::MemoryFull
                    | AttachError::Failed(OperationError::Overloaded),
                ) if !named.is_empty() => named = &[],
                result => return result,
            }
        }
    }

    async fn resume(
        &self,
        params: &ConnectParams,
        previous: &PreviousSession,
        seen_generation: u64,
        deadline: Instant,
    ) -> Result<Result<AttachedSocket, ResumeRefusal>, AttachError> {
        let subscriber = params.subscriber_name();
        if previous.pid.is_none() && subscriber.is_none() {
            return Ok(Err(ResumeRefusal::Unknown));
        }
        let group = self.cluster.group_of(&self.namespace);
        // A subscriber that resumes by name gets its real `pid` from the operation's result.
        let pid = previous.pid.unwrap_or_else(|| self.cluster.entropy().pid());
        let mut offset = previous.offset;
        if is_planted("restore-says-recovered")
            && let Some(resume::Offset::Known(known)) = &mut offset
        {
            let epoch = group.replica.epoch();
            (known.epoch, known.index) = (epoch, known.index * u64::from(known.epoch == epoch));
        }
        let resume = Resume {
            pid: pid.0.to_vec().into(),
            namespace: self.namespace.to_string(),
            identity: params.identity.clone(),
            offset,
            replayed: previous.replayed,
            moved: false,
            generation: seen_generation,
            seen_index: None,
            subscriber,
            manual: params.manual,
            has_meta: params.meta.is_some(),
            has_policy: params.has_policy,
            allowed: params.allowed.clone(),
            now_s: unix_time().as_secs(),
            token_data: params
                .token
                .as_ref()
                .map(|_| params.data.clone())
                .unwrap_or_default(),
            token: params.token.clone(),
        };
        let opening = params.opening(None);
        let attach = |reply| self.attach_request(params, pid, None, opening.clone(), reply);
        match self
            .submit_until(deadline, &Kind::Resume(resume), params.seen_entry, attach)
            .await
        {
            (Attached::Socket { socket, recovered }, group) => Ok(Ok((socket, group, recovered))),
            (Attached::NotRecovered(reason), _) => Ok(Err(reason)),
            (Attached::Refused(Refusal::Stale), _) => Err(AttachError::Late),
            (Attached::Refused(Refusal::Fenced(fence)), _) => Err(AttachError::Fenced(fence)),
            (Attached::Refused(_), _) => Ok(Err(ResumeRefusal::Invalid)),
            (Attached::Failed(failure), _) => Err(failure.into()),
        }
    }

    async fn connect(
        &self,
        params: &ConnectParams,
        named_rooms: &[String],
        rejection: Option<FailedResume>,
        id: SocketId,
        deadline: Instant,
    ) -> Result<AttachedSocket, AttachError> {
        let dropped = rejection.filter(|it| it.reason == ResumeRefusal::Dropped);
        let previous_pid = dropped
            .and_then(|it| it.pid)
            .map(|pid| pid.0.to_vec().into());
        // Any other connect affects no existing session.
        let may_be_late = params.subscriber.is_some() || params.identity.is_some();
        let seen = params.seen_entry.filter(|_| may_be_late);
        let pid = self.cluster.entropy().pid();
        let connect = Connect {
            id: id.0.to_vec().into(),
            pid: pid.0.to_vec().into(),
            namespace: self.namespace.to_string(),
            identity: params.identity.clone(),
            data: params.data.clone(),
            data_from_token: params.data_from_token,
            recoverable: params.resumable,
            rooms: params.first_rooms(id, named_rooms),
            subscriber: params.subscriber.as_ref().map(|of| of.name.clone()),
            manual: params.manual,
            end_subscriber: params.subscriber.as_ref().is_some_and(|of| of.end),
            token: params.token.clone(),
            seen_index: None,
            seen_generation: rejection.map_or(0, |it| it.generation),
            has_meta: params.meta.is_some(),
            awaits_setup: params.awaits_setup(),
            previous_pid: previous_pid.unwrap_or_default(),
        };
        let kind = Kind::Connect(connect);
        let opening = params.opening(rejection.map(|it| it.reason));
        let attach = |reply| self.attach_request(params, pid, Some(id), opening.clone(), reply);
        match self.submit_until(deadline, &kind, seen, attach).await {
            (Attached::Socket { socket, recovered }, group) => Ok((socket, group, recovered)),
            (Attached::Failed(failure), _) => Err(failure.into()),
            (Attached::Refused(Refusal::NamespacesFull), group) => {
                let limit = group.with_settings(|settings| settings.namespaces_max);
                Err(AttachError::NamespacesFull(limit))
            }
            (Attached::Refused(Refusal::SubscribersFull), group) => {
                let limit = group.with_settings(|settings| settings.subscribers_max);
                Err(AttachError::SubscribersFull(limit))
            }
            (Attached::Refused(Refusal::TooManySessions), group) => {
                let limit = group.with_settings(|settings| settings.sessions_per_identity_max);
                Err(AttachError::TooManySessions(limit))
            }
            (Attached::Refused(Refusal::Overloaded), _) => Err(AttachError::MemoryFull),
            (Attached::Refused(Refusal::Limit), group) => {
                let limit = group.with_settings(|settings| settings.rooms_per_socket_max);
                Err(AttachError::TooManyRooms(limit))
            }
            (Attached::Refused(Refusal::Fenced(fence)), _) => Err(AttachError::Fenced(fence)),
            (Attached::Refused(Refusal::TokenRevoked), _) => Err(AttachError::TokenRevoked),
            (Attached::Refused(Refusal::Stale), _) => Err(AttachError::Late),
            (Attached::NotRecovered(_), _) => Err(OperationError::Unavailable.into()),
            (Attached::Refused(refusal), _) => {
                tracing::warn!(?refusal, "the state machine rejected a connect");
                Err(OperationError::Unavailable.into())
            }
        }
    }

    /// Submits an operation, and retries while there is no leader, until the deadline passes or the
    /// client disconnects. Each submission of a connect or a resume gets the index of `seen`.
    ///
    /// A socket that has already been attached is always returned. Otherwise no task would ever
    /// disconnect it.
    pub(super) async fn submit_until(
        &self,
        deadline: Instant,
        kind: &Kind,
        seen: Option<SeenEntry>,
        attach: impl Fn(oneshot::Sender<Attached>) -> Attach,
    ) -> (Attached, Arc<Group>) {
        loop {
            let group = Arc::clone(self.cluster.group_of(&self.namespace));
            let (reply, mut attached) = oneshot::channel();
            let mut kind = kind.clone();
            if let Kind::Connect(Connect { seen_index, .. })
            | Kind::Resume(Resume { seen_index, .. }) = &mut kind
            {
                *seen_index = seen.map(|entry| entry.index_in(&group));
            }
            group.submit(kind, Completion::Attach(Box::new(attach(reply))));
            let answered = tokio::select! {
                biased;
                answered = &mut attached => answered.ok(),
                _ = self.session.closed() => None,
                () = tokio::time::sleep_until(deadline) => None,
            };
            // Close before the last check, so that the fan-out knows that no receiver is waiting.
            attached.close();
            let attached = answered
                .or_else(|| attached.try_recv().ok())
                .unwrap_or(Attached::Failed(OperationError::UnknownOutcome));
            let retry = matches!(attached, Attached::Failed(OperationError::Unavailable))
                && Instant::now() + RETRY_PAUSE < deadline
                && !self.session.is_closed();
            if !retry {
                return (attached, group);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) fn attach_request(
        &self,
        params: &ConnectParams,
        pid: Pid,
        id: Option<SocketId>,
        opening: Opening,
        reply: oneshot::Sender<Attached>,
    ) -> Attach {
        Attach {
            session: self.session.clone(),
            namespace: Arc::clone(&self.namespace),
            identity: params.identity.as_deref().map(Arc::from),
            recoverable: params.recoverable,
            resumable: params.resumable,
            meta: params.meta.clone(),
            has_policy: params.has_policy,
            pid,
            id,
            opening,
            reply,
        }
    }

    /// Returns the unverified `sub` of a rejected client's token.
    fn unverified_subject(&self, auth: &Value) -> Option<String> {
        self.authenticator
            .as_ref()?
            .unverified_subject(auth, &self.handshake)
    }
}

/// Checks the size of the identity and the data, which are replicated with the session.
fn check_admission_size(admission: &Admission) -> Result<(), Unadmitted> {
    let identity = admission.identity.as_ref().map_or(0, String::len);
    let data = admission.data.as_ref();
    let data = data.map_or(0, |data| data.to_string().len());
    if identity > limits::IDENTITY_BYTES_MAX || data > limits::MEMBER_DATA_BYTES_MAX {
        tracing::error!(
            identity,
            data,
            "the handler admitted a client with an identity or data above the size limit"
        );
        return Err(Unadmitted::Later);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
