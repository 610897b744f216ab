//! Operations that handlers submit to the replicated log.

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Instant;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
pub use roomcast_cluster::OperationError;
pub(crate) use roomcast_cluster::{Completed, OperationResult};
use roomcast_cluster::{Completion, DecidedBy, Group, LocalSocket, SilentLeave, socket_ref};
use roomcast_engine::CloseReason;
use roomcast_platform::limiter::User;
use roomcast_platform::outages::{Activity, Affects, Outages};
use roomcast_platform::traces;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{self, FormerSocket, Publish, ReplayRequest};
use roomcast_proto::offset::Offset;
use tokio::sync::oneshot;

use super::refusal::{Code, MEMORY_FULL, MEMORY_FULL_MESSAGE, Refusal};
use super::socket::ack::Ack;
use super::socket::{Socket, event_context};

/// Like [`OperationResult`], with the error that a client or a backend gets.
type ReportedResult = Result<Completed, Refusal>;

/// A write to the replicated log, such as an emit or a join, that has not been submitted yet.
///
/// Await it to submit it and get its offset, or call [`Operation::forget`] to submit it without
/// waiting. A handler can also return it, which acknowledges the event with the offset. Dropping it
/// does nothing.
#[must_use = "an operation does nothing until it is awaited, returned or `forget` is called"]
#[derive(Debug)]
pub struct Operation {
    group: Arc<Group>,
    socket: Option<Arc<LocalSocket>>,
    kind: Result<Kind, OperationError>,
    is_ordered: bool,
    silent: Option<SilentLeave>,
    /// The namespace of a publish.
    publishes_to: Option<Arc<str>>,
    /// The socket whose connection a publish may outlast.
    emitter: Option<Box<Socket>>,
}

/// When an acknowledgement is sent, relative to the socket's events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AckTiming {
    /// At the operation's position in the log.
    InOrder,
    /// As soon as the operation is committed.
    Immediate,
}

impl Operation {
    pub(crate) fn new(group: Arc<Group>, socket: Option<Arc<LocalSocket>>, kind: Kind) -> Self {
        Self {
            group,
            socket,
            kind: Ok(kind),
            is_ordered: false,
            silent: None,
            publishes_to: None,
            emitter: None,
        }
    }

    pub(crate) fn rejected(group: Arc<Group>, error: OperationError) -> Self {
        Self {
            group,
            socket: None,
            kind: Err(error),
            is_ordered: false,
            silent: None,
            publishes_to: None,
            emitter: None,
        }
    }

    /// Makes the outcome count as that of a publish in this namespace.
    pub(super) fn publishing_to(self, namespace: Arc<str>) -> Self {
        let publishes_to = Some(namespace);
        Self {
            publishes_to,
            ..self
        }
    }

    /// Makes the server repeat a publish that the log rejects because this socket's connection has
    /// ended. The application has done its work, so the rooms must hear of it without the sender.
    pub(super) fn outlasting(self, emitter: Option<Box<Socket>>) -> Self {
        Self { emitter, ..self }
    }

    /// Returns a publish that keeps an ended socket's scope of keys, and fails after a revocation.
    fn after_end_of(socket: &Socket, mut publish: Publish) -> Self {
        let (identity, token) = (socket.identity(), socket.connection.session_token.as_ref());
        publish.socket = None;
        publish.former = Some(FormerSocket {
            id: socket_ref(&socket.local).id,
            identity: identity.map(str::to_owned),
            token: token.map(|token| token.revocation_key(identity)),
        });
        Self::new(Arc::clone(&socket.group), None, Kind::Publish(publish))
            .publishing_to(Arc::clone(&socket.local.namespace))
    }

    /// Suppresses the notice of a leave until the operation has completed.
    pub(super) fn silenced_by(self, silent: Option<SilentLeave>) -> Self {
        Self { silent, ..self }
    }

    /// Makes a join replay earlier events.
    pub(crate) fn replaying(mut self, request: Option<ReplayRequest>) -> Self {
        match &mut self.kind {
            Ok(Kind::Join(join)) => join.replay = request,
            Ok(Kind::SocketsJoin(join)) => join.replay = request,
            _ => {}
        }
        self
    }

    /// Makes a publish depend on the publishes with these idempotency keys.
    pub(crate) fn after_keys(mut self, keys: Vec<String>) -> Self {
        if let Ok(Kind::Publish(publish)) = &mut self.kind {
            publish.after_keys = keys;
        }
        self
    }

    /// Makes a publish a retry whose first attempt was this long ago. 0 means no retry.
    pub(crate) fn aged(mut self, age_ms: u32) -> Self {
        if let Ok(Kind::Publish(publish)) = &mut self.kind {
            publish.age_ms = age_ms;
        }
        self
    }

    /// Makes a publish the notice of an event's deletion.
    pub(super) fn deleting(mut self, offset: command::Offset) -> Self {
        if let Ok(Kind::Publish(publish)) = &mut self.kind {
            publish.deletes = Some(offset);
        }
        self
    }

    /// Submits the operation, and acknowledges with the JSON array that `answer` makes of the
    /// result.
    pub(crate) fn send_ack(
        self,
        ack: Option<Ack>,
        timing: AckTiming,
        render: impl FnOnce(ReportedResult) -> String + Send + 'static,
    ) {
        self.observe_and_ack(|_| {}, ack, timing, render);
    }

    /// Like [`Self::send_ack`], but first shows the result to `observe`, also without an `ack`.
    pub(crate) fn observe_and_ack(
        self,
        observe: impl FnOnce(OperationResult) + Send + 'static,
        ack: Option<Ack>,
        timing: AckTiming,
        render: impl FnOnce(ReportedResult) -> String + Send + 'static,
    ) {
        let (group, context) = (Arc::clone(&self.group), event_context::current());
        self.issue(move |result, by| {
            observe(result);
            let Some(ack) = ack else {
                if let Err(error) = result {
                    event_context::run_with(context, || refusal(&group, error, by).count());
                }
                return;
            };
            let position = result
                .ok()
                .and_then(|done| group.numbering().position(done.offset));
            let args = match result {
                Ok(applied) => render(Ok(applied)),
                Err(error) => {
                    event_context::run_with(context, || render(Err(refusal(&group, error, by))))
                }
            };
            match (timing, position) {
                (AckTiming::InOrder, Some(position)) => ack.send_at(position, args.as_bytes()),
                _ => ack.send_now(args.as_bytes()),
            }
        });
    }

    /// Submits the operation immediately, and returns a future for its result.
    pub(crate) fn start(self) -> impl Future<Output = OperationResult> + use<> {
        self.decide().map(|(result, _)| result)
    }

    /// Like `start`, but a fence, a full state, a missing predecessor and an expired key are the
    /// outer error. [`OperationError`] does not distinguish them from other failures.
    pub(crate) fn start_with_causes(
        self,
    ) -> impl Future<Output = Result<OperationResult, Refusal>> + use<> {
        self.decide().map(|(result, by)| match by {
            DecidedBy::Fence(fence) => Err(Refusal::fenced(fence)),
            DecidedBy::Memory => Err(Refusal::memory_full()),
            DecidedBy::Order => Err(Refusal::out_of_order()),
            DecidedBy::Age => Err(Refusal::key_expired()),
            _ => Ok(result),
        })
    }

    pub(super) fn decide(self) -> impl Future<Output = (OperationResult, DecidedBy)> + use<> {
        let (sender, receiver) = oneshot::channel();
        self.issue(move |result, by| {
            if sender.send((result, by)).is_err() {
                tracing::trace!("the operation's result is no longer awaited");
            }
        });
        receiver.map(|it| it.unwrap_or((Err(OperationError::UnknownOutcome), DecidedBy::Node)))
    }

    /// Like `start`, but converts a failure to the error that a backend gets.
    ///
    /// A backend whose operations are ordered holds all of them back until a retry succeeds. Two
    /// failures therefore count as permanent for it: a socket's end, and a full state.
    pub(crate) fn start_or_reject(
        self,
        is_ordered: bool,
    ) -> impl Future<Output = ReportedResult> + use<> {
        let group = Arc::clone(&self.group);
        Self { is_ordered, ..self }
            .decide()
            .map(move |(result, by)| {
                result.map_err(|error| match (error, by, is_ordered) {
                    (OperationError::Gone, _, true) => Refusal::invalid(error.to_string()),
                    (_, DecidedBy::Memory, true) => {
                        Refusal::new(Code::Other(MEMORY_FULL), MEMORY_FULL_MESSAGE)
                    }
                    _ => refusal(&group, error, by),
                })
            })
    }

    /// Submits the operation without waiting for it. Errors are discarded.
    pub fn forget(self) {
        self.issue(|_, _| {});
    }

    /// Submits the operation. `then` runs in the fan-out at the operation's position.
    pub(super) fn issue(self, then: impl FnOnce(OperationResult, DecidedBy) + Send + 'static) {
        let kind = match self.kind {
            Ok(kind) => kind,
            Err(error) => return then(Err(error), DecidedBy::Node),
        };
        let socket = self.socket.clone();
        if let Some(socket) = &socket {
            socket.operation_issued();
        }
        let user = socket.as_ref().and_then(|socket| socket.user.get());
        let charge = user.map(|user| self.group.charge_operation(*user, &kind));
        let silent = self.silent;
        let publish = self
            .publishes_to
            .map(|namespace| (Arc::clone(self.group.outages()), namespace));
        let traced = Traced::begin(&kind);
        let resumes = matches!(&kind, Kind::Join(join) if join.replay.is_some() && !join.by_server);
        let repetition = match (self.emitter, &kind) {
            (Some(emitter), Kind::Publish(publish)) => Some(Box::new((emitter, publish.clone()))),
            _ => None,
        };
        let call = Completion::Call(Box::new(move |result, by| {
            drop(charge);
            drop(silent);
            // A client's join with a starting point fails like a connect. If it were applied after
            // its error, the client would get the replay without learning of a gap.
            if let (true, Err(error), Some(socket)) = (resumes, result, &socket)
                && let Some(reason) = close_reason(error)
            {
                match by {
                    DecidedBy::Memory => socket.session.close_for_full_memory(),
                    _ => socket.session.close(reason),
                }
            }
            if let Some((outages, namespace)) = &publish {
                report_publish(outages, namespace, result.err(), by, socket.as_deref());
            }
            match repetition.filter(|it| result == Err(OperationError::Gone) && !it.0.was_kicked())
            {
                Some(it) => Self::after_end_of(&it.0, it.1).issue(then),
                None => then(result, by),
            }
            if let (Some(traced), Ok(done)) = (traced, result) {
                traced.end(done.offset, done.is_duplicate, socket.as_deref());
            }
            if let Some(socket) = socket {
                socket.operation_completed();
            }
        }));
        self.group
            .submit_for(self.socket.as_deref(), kind, call, self.is_ordered);
    }
}

impl IntoFuture for Operation {
    type Output = Result<Offset, OperationError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let result = self.start();
        async move { result.await.map(|done| done.offset) }.boxed()
    }
}

/// Converts an operation's error for a client. If a disk problem makes the group unavailable, the
/// message says so.
pub(super) fn refusal(group: &Group, error: OperationError, by: DecidedBy) -> Refusal {
    let refusal = match by {
        DecidedBy::Fence(fence) => return Refusal::fenced(fence),
        DecidedBy::Memory => return Refusal::memory_full(),
        DecidedBy::Revocation => return Refusal::token_revoked(),
        DecidedBy::Order => return Refusal::out_of_order(),
        DecidedBy::Age => return Refusal::key_expired(),
        DecidedBy::Log | DecidedBy::Node => Refusal::from(error),
    };
    match (error, group.trouble()) {
        (OperationError::Unavailable, Some(trouble)) => Refusal::new(refusal.code, trouble),
        _ => refusal,
    }
}

/// Reports the outcome of a publish for the detection of outages.
fn report_publish(
    outages: &Outages,
    namespace: &str,
    error: Option<OperationError>,
    by: DecidedBy,
    socket: Option<&LocalSocket>,
) {
    // An identity has its own share of the memory, whereas guests and backends use the namespace's.
    let sender = || {
        let identity = socket.and_then(|socket| socket.identity.as_deref());
        identity.map_or(Affects::Everyone, |it| Affects::User(User::new(it)))
    };
    let (affects, reason) = match (error, by) {
        (None, _) => return outages.succeeded(Activity::Publish, namespace),
        (_, DecidedBy::Fence(_) | DecidedBy::Revocation | DecidedBy::Order) => return,
        (_, DecidedBy::Memory) => (sender(), MEMORY_FULL_MESSAGE),
        (Some(OperationError::Overloaded), _) => (sender(), "the node is overloaded"),
        (Some(OperationError::Unavailable | OperationError::UnknownOutcome), _) => {
            (Affects::Everyone, "the Raft log accepts no events")
        }
        _ => return,
    };
    outages.failed(Activity::Publish, namespace, affects, reason);
}

/// Why the transport closes after a join has failed. Returns `None` if no retry can succeed.
fn close_reason(error: OperationError) -> Option<CloseReason> {
    match error {
        OperationError::Overloaded => Some(CloseReason::Overloaded),
        OperationError::Unavailable | OperationError::UnknownOutcome | OperationError::TooLarge => {
            Some(CloseReason::NoQuorum)
        }
        _ => None,
    }
}

/// The start time of a publish. Whether it is traced is known only after it has an offset.
struct Traced(Instant);

impl Traced {
    /// Returns `None` if tracing is off or the operation is not a publish.
    fn begin(kind: &Kind) -> Option<Self> {
        let is_event = matches!(kind, Kind::Publish(_));
        (traces::is_enabled() && is_event).then(|| Self(Instant::now()))
    }

    /// Records the publish after its sender has been acknowledged, possibly on a retry.
    fn end(self, offset: Offset, is_repeated: bool, socket: Option<&LocalSocket>) {
        if let Some(trace) = traces::of_event(offset) {
            let sender = socket.map(|socket| socket.id.to_string());
            trace.published(self.0.elapsed(), is_repeated, sender);
        }
    }
}
