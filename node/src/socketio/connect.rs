//! Takes a CONNECT packet to an attached socket.
//!
//! The steps are: authenticate the client, ask the handler, try to resume the previous session, and
//! otherwise create a new one.
//!
//! A temporary failure is retried until a deadline, and then closes the transport. It never causes
//! a CONNECT_ERROR, because a Socket.IO client does not retry after one (docs/design.md, "How
//! connections end").

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Allowed, Connect, Resume, Token};
use roomcast_proto::engineio::Messages;
use roomcast_proto::socketio::Parser;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::auth::{Brought, Earlier, Subscriber};
use super::caught::caught;
use super::extensions::Kept;
use super::handler::{
    Admission, ConnectRequest, Decision, Known, Recovery, Rejection, SharedHandler, Unadmitted,
};
use super::slot::Slot;
use super::socket::Socket;
use super::token_renewal::enforce_expiry;
use super::turns::Turns;
use crate::adapter::{Adapter, Attach, Attached, Completion, Failure, Group, LocalSocket, Opening};
use crate::auth::jwt::Claims;
use crate::auth::tokens::VerifyError;
use crate::auth::{Authenticator, SessionToken};
use roomcast_base::denials::{self, Refused};
use roomcast_base::metrics;
use roomcast_core::ids::{Pid, SocketId};
use roomcast_core::limits;
use roomcast_engine::{ClientKind, CloseReason, Frames, Handshake, SessionHandle};
use roomcast_state::{GroupState, LEVEL_OF_RIGHTS, Refusal, ResumeRefusal};

/// The pause before a connect that found no leader is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// One CONNECT packet in progress.
pub(crate) struct Connecting {
    pub(crate) adapter: Arc<Adapter>,
    pub(crate) session: SessionHandle,
    pub(crate) handshake: Arc<Handshake>,
    /// Checks the client's token, if tokens are configured.
    pub(crate) authenticator: Option<Authenticator>,
    pub(crate) namespace: Arc<str>,
    pub(crate) handler: SharedHandler,
    pub(crate) slot: Arc<Slot>,
    pub(super) turns: Arc<Turns>,
}

/// The parameters of an admitted client that go into its `Connect` or `Resume` operation.
pub(super) struct Applicant {
    pub(super) identity: Option<String>,
    pub(super) data: Bytes,
    pub(super) recoverable: bool,
    pub(super) subscriber: Option<Subscriber>,
    pub(super) manual: bool,
    /// The rooms that a new session starts in.
    pub(super) rooms: Vec<String>,
    /// The rooms that the client may be in, or `None` for any. A resume leaves the other rooms that
    /// the client had joined.
    pub(super) allowed: Option<Allowed>,
    /// Identifies the client's token, so that it can be revoked.
    pub(super) token: Option<Token>,
}

impl Applicant {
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
            subscriber,
            manual,
            rooms: decision.rooms,
            allowed: decision.may_stay.map(|rooms| Allowed {
                rooms: rooms.names,
                prefixes: rooms.beginnings,
            }),
            token: None,
        }
    }

    /// Returns the name of the durable subscriber, unless the client asks to end it.
    pub(super) fn subscriber_name(&self) -> Option<String> {
        let subscriber = self.subscriber.as_ref().filter(|of| !of.end)?;
        Some(subscriber.name.clone())
    }
}

/// An attached socket, its group, and whether it recovered a previous session.
pub(super) type InPlace = (Arc<LocalSocket>, Arc<Group>, bool);

/// Why an admitted client did not get a socket.
enum Unplaced {
    /// A temporary failure. The transport is closed.
    Failed(Failure),
    /// The cluster already has this many namespaces.
    NamespacesFull(u32),
    /// The limit of this many durable subscribers has been reached.
    SubscribersFull(u32),
    /// The identity already has this many sessions.
    TooManySessions(u32),
    /// The token joins the client to more than this many rooms, or to a room whose name is too
    /// long.
    TooManyRooms(u32),
    TokenRevoked,
}

impl From<Failure> for Unplaced {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Returns those of `rooms` that the resume removed the session from.
fn lost((local, group, recovered): &InPlace, mut rooms: Vec<Arc<str>>) -> Vec<Arc<str>> {
    group.look(|state| {
        let session = state.session_by_id(&local.id).filter(|_| *recovered);
        rooms.retain(|room| session.is_some_and(|of| !of.is_in(room)));
    });
    rooms
}

/// Returns the metric label for the outcome of an admitted connect.
fn outcome(attached: &Result<InPlace, Unplaced>) -> &'static str {
    match attached {
        Ok((_, _, true)) => "recovered",
        Ok((_, _, false)) => "new",
        Err(Unplaced::NamespacesFull(_)) => "namespaces_full",
        Err(Unplaced::SubscribersFull(_)) => "subscribers_full",
        Err(Unplaced::TooManySessions(_)) => "too_many_sessions",
        Err(Unplaced::TooManyRooms(_)) => "too_many_rooms",
        Err(Unplaced::TokenRevoked) => "token_revoked",
        Err(Unplaced::Failed(Failure::Overloaded)) => "overloaded",
        Err(Unplaced::Failed(_)) => "unavailable",
    }
}

impl Connecting {
    /// Runs until the socket is attached and its queue is drained, or until the connect has failed.
    pub(crate) async fn run(self, auth: Option<Bytes>) {
        let brought = Brought::read(auth, &self.handshake);
        let subscriber = match brought.subscriber.clone() {
            Ok(subscriber) => subscriber,
            Err(wrong) => {
                metrics::connects("rejected").increment(1);
                return self.reject(&invalid_subscriber(wrong), None);
            }
        };
        let request = ConnectRequest {
            namespace: &self.namespace,
            auth: &brought.auth,
            handshake: &self.handshake,
        };
        let new_id = self.adapter.entropy().socket_id();
        let resumed = brought.earlier.as_ref().and_then(|earlier| earlier.pid);
        let resumed = resumed.and_then(|pid| self.look(|state| state.socket_of(&pid)));
        let id = resumed.unwrap_or(new_id);
        let (session_token, mut decision) = match self.admit(&request, id).await {
            Ok(admitted) => admitted,
            Err(Unadmitted::Rejected(rejection)) => {
                metrics::connects("rejected").increment(1);
                return self.reject(&rejection, self.unverified_subject(&brought.auth));
            }
            Err(Unadmitted::Later) => {
                metrics::connects("undecided").increment(1);
                self.slot.fail();
                return self.session.close(CloseReason::Overloaded);
            }
        };
        if let Err(rejection) = within_bounds(&decision.admission) {
            metrics::connects("rejected").increment(1);
            return self.reject(&rejection, decision.admission.identity);
        }
        let served_by = decision.served_by.take();
        let recoverable = self.is_recoverable(&brought, decision.admission.recovery);
        let is_guest = self.authenticator.is_some() && session_token.is_none();
        if let (Some(_), Some(lacks)) = (&subscriber, lacks(recoverable, is_guest)) {
            metrics::connects("rejected").increment(1);
            return self.reject(
                &invalid_subscriber(lacks.to_owned()),
                decision.admission.identity,
            );
        }
        let applicant = Applicant {
            token: session_token.as_ref().map(SessionToken::revocation_key),
            ..Applicant::new(decision, recoverable, subscriber, brought.manual)
        };
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        let before = self.rooms_at_stake(&applicant, brought.earlier.as_ref());
        let turn = self.turns.begin();
        let attached = self.attach(&applicant, brought.earlier, new_id, deadline);
        let attached = attached.await;
        drop(turn);
        metrics::connects(outcome(&attached)).increment(1);
        match attached {
            Ok(in_place) => {
                let auth = brought.auth;
                let mut kept = Kept::of(auth.to_string().as_bytes(), session_token);
                drop(auth);
                kept.lost = lost(&in_place, before).into();
                if let Some(served_by) = served_by {
                    kept.extensions.insert(served_by);
                }
                self.in_place(in_place, kept).await;
            }
            Err(unplaced) => self.turn_away(&unplaced, applicant.identity),
        }
    }

    /// Returns the rooms of the resumed session, if the client's new rights may remove some of
    /// them.
    fn rooms_at_stake(&self, applicant: &Applicant, earlier: Option<&Earlier>) -> Vec<Arc<str>> {
        let pid = earlier.and_then(|earlier| earlier.pid);
        let pid = pid.filter(|_| applicant.allowed.is_some());
        pid.map_or_else(Vec::new, |pid| {
            self.look(|state| state.rooms_by_right(&pid))
        })
    }

    fn look<T>(&self, at: impl FnOnce(&GroupState) -> T) -> T {
        self.adapter.group_of(&self.namespace).look(at)
    }

    /// Whether the client gets a `pid` and offsets. The application's setting and the client's
    /// preference decide. Otherwise the detected client library does.
    fn is_recoverable(&self, brought: &Brought, recovery: Recovery) -> bool {
        let is_judged = self.session.client() != ClientKind::Unjudged;
        if brought.is_dart && is_judged && !self.session.client().takes_codes() {
            self.session.set_client(ClientKind::Dart);
        }
        let returns = brought.earlier.as_ref().is_some_and(|of| of.pid.is_some());
        let client = self.session.client();
        let uses_offsets = client.uses_offsets() || returns && client != ClientKind::Dart;
        let granted = brought.wish.is_granted(recovery, uses_offsets);
        let (sid, client) = (self.session.sid(), client.label());
        tracing::debug!(?sid, client, wish = ?brought.wish, ?recovery, granted, "recovery");
        granted
    }

    /// Authenticates the client, if tokens are configured, and then calls the handler. A panic in
    /// the handler rejects the client.
    async fn admit(
        &self,
        request: &ConnectRequest<'_>,
        id: SocketId,
    ) -> Result<(Option<SessionToken>, Decision), Unadmitted> {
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
        let claims = session_token.as_ref().map(SessionToken::claims);
        let claims = claims.as_deref();
        let known = Known {
            claims,
            socket: Some(id),
        };
        let decided = caught("admit", self.handler.decide_with(request, known)).await;
        let mut decision = decided.unwrap_or_else(|| Err(Rejection::internal().into()))?;
        if let Some(claims) = claims {
            let Admission { identity, data, .. } = &mut decision.admission;
            *identity = identity.take().or(claims.subject().map(str::to_owned));
            *data = data.take().or_else(|| shown_data(claims));
        }
        Ok((session_token, decision))
    }

    /// Runs the connect handler of an attached socket, and then its queued events.
    pub(super) async fn in_place(self, (local, group, recovered): InPlace, kept: Kept) {
        self.session.mark_in_namespace();
        let slot = Arc::downgrade(&self.slot);
        if let Some(session_token) = kept.session_token.clone() {
            tokio::spawn(enforce_expiry(
                session_token,
                self.session.clone(),
                slot.clone(),
            ));
        }
        let socket = Socket {
            local,
            group,
            adapter: self.adapter,
            handshake: self.handshake,
            recovered,
            kept: Arc::new(kept),
            slot,
        };
        self.slot.attached(socket).await;
    }

    async fn attach(
        &self,
        applicant: &Applicant,
        earlier: Option<Earlier>,
        new_id: SocketId,
        deadline: Instant,
    ) -> Result<InPlace, Unplaced> {
        let mut refused = None;
        if self.session.is_closed() {
            return Err(Failure::Unavailable.into());
        }
        if let Some(earlier) = earlier.filter(|_| applicant.recoverable) {
            let _returning = self.turns.returning();
            match self.resume(applicant, &earlier, deadline).await? {
                Ok(attached) => {
                    metrics::resumes("recovered").increment(1);
                    return Ok(attached);
                }
                Err(reason) => {
                    metrics::resumes(reason.word()).increment(1);
                    refused = Some(reason);
                }
            }
        }
        self.turns.after_the_returning().await;
        self.connect(applicant, refused, new_id, deadline).await
    }

    async fn resume(
        &self,
        applicant: &Applicant,
        earlier: &Earlier,
        deadline: Instant,
    ) -> Result<Result<InPlace, ResumeRefusal>, Failure> {
        let subscriber = applicant.subscriber_name();
        if earlier.pid.is_none() && subscriber.is_none() {
            return Ok(Err(ResumeRefusal::Unknown));
        }
        let group = self.adapter.group_of(&self.namespace);
        if applicant.allowed.is_some() && group.look(GroupState::feature_level) < LEVEL_OF_RIGHTS {
            // An older node would keep the session in rooms that it may no longer be in.
            return Ok(Err(ResumeRefusal::Unknown));
        }
        // A subscriber that resumes by name gets its real `pid` from the operation's result.
        let pid = earlier.pid.unwrap_or_else(|| self.adapter.entropy().pid());
        let resume = Resume {
            pid: pid.0.to_vec().into(),
            namespace: self.namespace.to_string(),
            identity: applicant.identity.clone(),
            offset: earlier.offset,
            moved: false,
            subscriber,
            manual: applicant.manual,
            allowed: applicant.allowed.clone(),
            token: applicant.token.clone(),
        };
        let opening = Opening::Connect {
            resume_refused: None,
        };
        let attach = |reply| self.attach_of(applicant, pid, None, opening.clone(), reply);
        match self.until(deadline, &Kind::Resume(resume), attach).await {
            (Attached::Socket { socket, recovered }, group) => Ok(Ok((socket, group, recovered))),
            (Attached::NotRecovered(reason), _) => Ok(Err(reason)),
            (Attached::Refused(_), _) => Ok(Err(ResumeRefusal::Invalid)),
            (Attached::Failed(failure), _) => Err(failure),
        }
    }

    async fn connect(
        &self,
        applicant: &Applicant,
        refused: Option<ResumeRefusal>,
        id: SocketId,
        deadline: Instant,
    ) -> Result<InPlace, Unplaced> {
        let pid = self.adapter.entropy().pid();
        let connect = Connect {
            id: id.0.to_vec().into(),
            pid: pid.0.to_vec().into(),
            namespace: self.namespace.to_string(),
            identity: applicant.identity.clone(),
            data: applicant.data.clone(),
            recoverable: applicant.recoverable,
            rooms: applicant.rooms.clone(),
            subscriber: applicant.subscriber.as_ref().map(|of| of.name.clone()),
            manual: applicant.manual,
            end_subscriber: applicant.subscriber.as_ref().is_some_and(|of| of.end),
            token: applicant.token.clone(),
        };
        let kind = Kind::Connect(connect);
        let opening = Opening::Connect {
            resume_refused: refused,
        };
        let attach = |reply| self.attach_of(applicant, pid, Some(id), opening.clone(), reply);
        match self.until(deadline, &kind, attach).await {
            (Attached::Socket { socket, recovered }, group) => Ok((socket, group, recovered)),
            (Attached::Failed(failure), _) => Err(failure.into()),
            (Attached::Refused(Refusal::NamespacesFull), group) => {
                let limit = group.view().settings().namespaces_max;
                Err(Unplaced::NamespacesFull(limit))
            }
            (Attached::Refused(Refusal::SubscribersFull), group) => {
                let limit = group.view().settings().subscribers_max;
                Err(Unplaced::SubscribersFull(limit))
            }
            (Attached::Refused(Refusal::TooManySessions), group) => {
                let limit = group.view().settings().sessions_per_identity_max;
                Err(Unplaced::TooManySessions(limit))
            }
            (Attached::Refused(Refusal::Limit), group) => {
                let limit = group.view().settings().rooms_per_socket_max;
                Err(Unplaced::TooManyRooms(limit))
            }
            (Attached::Refused(Refusal::TokenRevoked), _) => Err(Unplaced::TokenRevoked),
            (Attached::Refused(refusal), _) => {
                tracing::warn!(?refusal, "the state machine rejected a connect");
                Err(Failure::Unavailable.into())
            }
            (Attached::NotRecovered(_), _) => Err(Failure::Unavailable.into()),
        }
    }

    /// Submits an operation, and retries while there is no leader, until the deadline passes or the
    /// client disconnects.
    ///
    /// A socket that has already been attached is always returned. Otherwise no task would ever
    /// disconnect it.
    pub(super) async fn until(
        &self,
        deadline: Instant,
        kind: &Kind,
        attach: impl Fn(oneshot::Sender<Attached>) -> Attach,
    ) -> (Attached, Arc<Group>) {
        loop {
            let group = Arc::clone(self.adapter.group_of(&self.namespace));
            let (reply, mut attached) = oneshot::channel();
            group.submit(kind.clone(), Completion::Attach(Box::new(attach(reply))));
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
                .unwrap_or(Attached::Failed(Failure::UnknownOutcome));
            let retry = matches!(attached, Attached::Failed(Failure::Unavailable))
                && Instant::now() + RETRY_PAUSE < deadline
                && !self.session.is_closed();
            if !retry {
                return (attached, group);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) fn attach_of(
        &self,
        applicant: &Applicant,
        pid: Pid,
        id: Option<SocketId>,
        opening: Opening,
        reply: oneshot::Sender<Attached>,
    ) -> Attach {
        Attach {
            session: self.session.clone(),
            namespace: Arc::clone(&self.namespace),
            identity: applicant.identity.as_deref().map(Arc::from),
            recoverable: applicant.recoverable,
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

    /// Rejects the client or closes its transport, depending on the error.
    fn turn_away(&self, unplaced: &Unplaced, who: Option<String>) {
        match *unplaced {
            Unplaced::NamespacesFull(limit) => {
                self.reject(&full("namespaces", "namespaces_max", limit), who);
            }
            Unplaced::SubscribersFull(limit) => {
                self.reject(&full("subscribers", "subscribers_max", limit), who);
            }
            Unplaced::TooManySessions(limit) => self.reject(&too_many_sessions(limit), who),
            Unplaced::TooManyRooms(limit) => self.reject(&too_many_rooms(limit), who),
            Unplaced::TokenRevoked => self.reject(&token_revoked(), who),
            Unplaced::Failed(Failure::Overloaded) => self.session.close(CloseReason::Overloaded),
            Unplaced::Failed(_) => self.session.close(CloseReason::NoQuorum),
        }
    }

    fn reject(&self, rejection: &Rejection, who: Option<String>) {
        rejection.note(&self.namespace, who);
        let messages = rejection.messages(self.adapter.parser(), &self.namespace);
        self.slot.fail();
        if self.session.try_push(&Frames::of(messages)).is_err() {
            tracing::debug!("a rejected client disconnected before the error was sent");
        }
    }
}

/// Returns the `data` claim for member lists. An oversized claim is omitted rather than rejected,
/// because the provider set it, not the client.
fn shown_data(claims: &Claims) -> Option<Value> {
    let data = claims.all().get("data")?;
    let fits = data.to_string().len() <= limits::MEMBER_DATA_BYTES_MAX;
    fits.then(|| data.clone())
}

/// Checks the size of the identity and the data, which are replicated with the session.
fn within_bounds(admission: &Admission) -> Result<(), Rejection> {
    let identity = admission.identity.as_ref().map_or(0, String::len);
    let data = admission.data.as_ref();
    let data = data.map_or(0, |data| data.to_string().len());
    if identity > limits::IDENTITY_BYTES_MAX || data > limits::MEMBER_DATA_BYTES_MAX {
        tracing::error!(
            identity,
            data,
            "the handler admitted a client with an identity or data above the size limit"
        );
        return Err(Rejection::internal());
    }
    Ok(())
}

/// The connection has reached its limit of namespaces.
pub(super) fn connection_full() -> Rejection {
    let limit = limits::NAMESPACES_PER_SESSION_MAX;
    Rejection {
        message: format!("too many namespaces on one connection: at most {limit}"),
        data: Some(json!({ "code": "connection_full", "namespaces_per_connection": limit })),
    }
}

/// A cluster limit has been reached. The operator must raise it, or the client must use an existing
/// name.
fn full(what: &str, limit_name: &str, limit: u32) -> Rejection {
    Rejection {
        message: format!("too many {what}: {limit_name} is {limit}"),
        data: Some(json!({ "code": format!("{what}_full"), limit_name: limit })),
    }
}

/// The identity must end another session first.
fn too_many_sessions(limit: u32) -> Rejection {
    Rejection {
        message: format!("this identity already has {limit} sessions, which is the limit"),
        data: Some(json!({ "code": "too_many_sessions", "sessions_per_identity_max": limit })),
    }
}

/// The policy or the provider's claims must change.
fn too_many_rooms(limit: u32) -> Rejection {
    Rejection {
        message: format!(
            "this token joins more rooms than a socket may be in, or a room whose name is too \
             long: rooms_per_socket_max is {limit}"
        ),
        data: Some(json!({ "code": "token_invalid", "rooms_per_socket_max": limit })),
    }
}

/// The client needs a fresh token.
fn token_revoked() -> Rejection {
    Rejection {
        message: "the token was revoked: sign in again".to_owned(),
        data: Some(json!({ "code": "token_revoked" })),
    }
}

/// Returns the reason why a client cannot be a durable subscriber, if there is one.
fn lacks(recoverable: bool, is_guest: bool) -> Option<&'static str> {
    match (recoverable, is_guest) {
        (false, _) => Some("a durable subscriber needs recovery, which is off"),
        // Any other guest could take the subscriber over by using the same name.
        (true, true) => Some("a durable subscriber needs a token"),
        (true, false) => None,
    }
}

/// The client's code must change. The subscriber's pending events are kept.
fn invalid_subscriber(message: String) -> Rejection {
    Rejection {
        message,
        data: Some(json!({ "code": "invalid" })),
    }
}

impl From<VerifyError> for Unadmitted {
    fn from(error: VerifyError) -> Self {
        match error {
            VerifyError::Rejected { code, message } => Self::Rejected(Rejection {
                message,
                data: Some(json!({ "code": code })),
            }),
            VerifyError::Unavailable => Self::Later,
        }
    }
}

impl Rejection {
    /// Records the rejection in the list of denials.
    pub(super) fn note(&self, namespace: &str, who: Option<String>) {
        let code = self.data.as_ref().and_then(|data| data["code"].as_str());
        let asker = denials::Asker {
            namespace: Some(namespace.to_owned()),
            identity: who,
            ..denials::Asker::default()
        };
        let code = code.unwrap_or("rejected");
        denials::note(Refused::Connect, asker, code, &self.message);
    }

    /// Encodes the rejection as a CONNECT_ERROR packet.
    pub(super) fn messages(&self, parser: Parser, namespace: &str) -> Messages {
        let data = self.data.as_ref().map(ToString::to_string);
        let data = data.as_ref().map(String::as_bytes);
        parser.connect_error(namespace, &self.message, data)
    }
}

#[cfg(test)]
mod tests;
