//! Runs a backend's operations in stream order, on behalf of a call's socket or of the server. Each
//! result is sent to the backend as soon as it is known.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message as _;
use roomcast_cluster::DecidedBy;
use roomcast_proto::api::operation::{Ask, Emit, What};
use roomcast_proto::api::{
    self, PublishResponse, Result as Outcome, Target, from_backend, result, to_backend,
};
use roomcast_types::limits;
use serde_json::value::RawValue;
use tokio::sync::Semaphore;

use super::backend_events;
use super::convert;
use super::hub::Hub;
use super::registry::Backend;
use crate::api::messages::{self, EventArguments};
use crate::socketio::{self, Broadcast, Code, EventClass, Io, Refusal, Socket, replay_request};

/// On whose behalf the operations run.
#[derive(Debug)]
enum Origin {
    /// The socket of a call.
    Socket(Socket),
    /// The server.
    Server(Io),
}

/// Runs the operations of one backend for one origin.
#[derive(Debug)]
pub(super) struct Executor {
    hub: Arc<Hub>,
    origin: Origin,
    backend: Arc<Backend>,
}

/// An operation that has been started.
enum Started {
    /// An operation that goes through the Raft log.
    Logged(Box<socketio::Operation>),
    /// An emit that waits for clients or for other backends.
    AwaitingAcks(BoxFuture<'static, result::Outcome>),
    /// An operation that is already complete.
    Done,
}

impl Executor {
    /// Runs operations on behalf of a socket.
    pub(super) fn for_socket(hub: &Arc<Hub>, socket: Socket, backend: &Arc<Backend>) -> Self {
        Self::new(hub, Origin::Socket(socket), backend)
    }

    /// Runs operations that belong to no socket.
    pub(super) fn for_server(hub: &Arc<Hub>, io: Io, backend: &Arc<Backend>) -> Self {
        Self::new(hub, Origin::Server(io), backend)
    }

    fn new(hub: &Arc<Hub>, origin: Origin, backend: &Arc<Backend>) -> Self {
        Self {
            hub: Arc::clone(hub),
            origin,
            backend: Arc::clone(backend),
        }
    }

    /// Submits an operation. If the backend has too many in flight, this waits. An emit with
    /// acknowledgement is rejected instead.
    pub(super) async fn run(&self, operation: api::Operation) {
        let number = operation.number;
        let awaits_acks = matches!(operation.what, Some(What::Ask(_) | What::Tell(_)));
        let permits = match awaits_acks {
            true => &self.backend.ack_emits,
            false => &self.backend.operations,
        };
        if awaits_acks && permits.available_permits() == 0 {
            let refusal = Refusal::new(
                Code::Overloaded,
                "too many emits are waiting for acknowledgements",
            );
            let rejection = result::Outcome::Error(messages::error_of(&refusal));
            return report(&self.backend, number, rejection).await;
        }
        let started = match operation.what {
            Some(what) => self.begin(what).await,
            None => Err(Refusal::invalid(
                "the operation is empty: the field `what` is missing",
            )),
        };
        let outcome: BoxFuture<'static, result::Outcome> = match started {
            Ok(Started::Logged(logged)) => self.submit(*logged),
            Ok(Started::AwaitingAcks(acks)) => acks,
            Ok(Started::Done) => {
                let done = result::Outcome::Done(PublishResponse::default());
                std::future::ready(done).boxed()
            }
            Err(refusal) => {
                let rejection = result::Outcome::Error(messages::error_of(&refusal));
                std::future::ready(rejection).boxed()
            }
        };
        self.report_when_done(number, outcome, Arc::clone(permits))
            .await;
    }

    /// Submits a logged operation. For a backend with channels, a temporary failure also fails the
    /// operations after it, which would otherwise overtake its retry.
    fn submit(&self, logged: socketio::Operation) -> BoxFuture<'static, result::Outcome> {
        let backend = Arc::clone(&self.backend);
        let is_ordered = backend.channels.is_some() && matches!(self.origin, Origin::Server(_));
        if let Err(refusal) = self.check_order() {
            return std::future::ready(convert::published(Err(refusal))).boxed();
        }
        let result = logged.start_or_reject(is_ordered).map(move |result| {
            let code = result.as_ref().err().map(messages::grpc_code);
            if is_ordered
                && matches!(
                    code,
                    Some(Code::Unavailable | Code::Overloaded | Code::UnknownOutcome)
                )
            {
                backend.awaits_retry.store(true, Ordering::Relaxed);
            }
            convert::published(result)
        });
        result.boxed()
    }

    fn check_order(&self) -> Result<(), Refusal> {
        match (
            &self.origin,
            self.backend.awaits_retry.load(Ordering::Relaxed),
        ) {
            (Origin::Server(_), true) => Err(Refusal::new(
                Code::Unavailable,
                "an earlier operation awaits its retry",
            )),
            _ => Ok(()),
        }
    }

    /// Reports an outcome: immediately if it is ready, and otherwise from a task.
    async fn report_when_done(
        &self,
        number: u64,
        mut outcome: BoxFuture<'static, result::Outcome>,
        permits: Arc<Semaphore>,
    ) {
        // The first poll sends an emit with acknowledgement, which keeps it in stream order.
        if let Poll::Ready(outcome) = futures_util::poll!(&mut outcome) {
            return report(&self.backend, number, outcome).await;
        }
        let permit = permits.acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let backend = Arc::clone(&self.backend);
        tokio::spawn(async move {
            report(&backend, number, outcome.await).await;
            drop(permit);
        });
    }

    async fn begin(&self, what: What) -> Result<Started, Refusal> {
        let for_socket = || match &self.origin {
            Origin::Socket(socket) => Ok(socket),
            Origin::Server(_) => Err(Refusal::invalid(
                "this operation is allowed only within a socket's call",
            )),
        };
        let logged = match what {
            What::Join(join) => for_socket()?
                .join(self.rooms(join.rooms)?)
                .replaying(replay_request(join.after.as_deref())?),
            What::Leave(leave) => for_socket()?.leave(messages::names(leave.rooms)?),
            What::Disconnect(disconnect) => {
                for_socket()?.disconnect(disconnect.close);
                return Ok(Started::Done);
            }
            What::Emit(emit) => return self.emit(emit),
            What::Ask(request) => return self.emit_with_ack(request),
            What::Tell(request) => {
                let io = self.io(String::new())?;
                let acks = backend_events::send(&self.hub, &io, &self.backend, request);
                return Ok(Started::AwaitingAcks(Box::pin(acks).await?));
            }
            What::SocketsJoin(join) => {
                let sockets = self.at(join.namespace, join.target)?;
                sockets
                    .sockets_join(self.rooms(join.rooms)?)
                    .replaying(replay_request(join.after.as_deref())?)
            }
            What::SocketsLeave(leave) => {
                let sockets = self.at(leave.namespace, leave.target)?;
                sockets.sockets_leave(self.rooms(leave.rooms)?)
            }
            What::DisconnectSockets(disconnect) => {
                let sockets = self.at(disconnect.namespace, disconnect.target)?;
                sockets.disconnect_sockets(disconnect.close)
            }
            What::Packet(packet) if self.backend.channels.is_some() => {
                let socket = self.io(String::new())?.to(&packet.socket);
                socket.emit_packet(packet.encode_to_vec().into())
            }
            What::Packet(_) | What::Register(_) => {
                return Err(Refusal::invalid(
                    "this operation requires level 2 and no call",
                ));
            }
            What::SetData(set) => self.set_data(set)?,
            What::Acknowledge(acknowledge) => {
                let handled = messages::resume_offset("offset", &acknowledge.offset)?;
                for_socket()?.acknowledge_through(handled)
            }
        };
        Ok(Started::Logged(Box::new(logged)))
    }

    fn set_data(&self, set: api::SetDataRequest) -> Result<socketio::Operation, Refusal> {
        let data = match set.data.is_empty() {
            true => Ok(None),
            false => RawValue::from_string(set.data).map(Some),
        };
        let data = data.map_err(|error| Refusal::invalid(format!("data: {error}")))?;
        match &self.origin {
            Origin::Socket(socket) if set.socket.is_empty() || set.socket == socket.id() => {
                Ok(socket.set_data(data))
            }
            _ => {
                let id = messages::socket_id("socket", &set.socket)?;
                Ok(self.io(set.namespace)?.set_data(id, data))
            }
        }
    }

    fn emit(&self, emit: Emit) -> Result<Started, Refusal> {
        let class = messages::class(emit.class)?;
        if class != EventClass::Logged {
            self.io(String::new())?.check_writable()?;
        }
        let EventArguments { json, attachments } = convert::payload(emit.event, emit.numeric_name)?;
        messages::check_key(emit.key.as_deref())?;
        let broadcast = self.to(emit.target)?.key(emit.key);
        let logged = broadcast.emit_as(class, json, attachments)?;
        Ok(logged.map_or(Started::Done, |logged| Started::Logged(Box::new(logged))))
    }

    fn emit_with_ack(&self, request: Ask) -> Result<Started, Refusal> {
        self.check_order()?;
        let EventArguments { json, attachments } =
            convert::payload(request.event, request.numeric_name)?;
        let timeout = match (&self.backend.channels, request.timeout_ms) {
            (Some(_), ms @ 1..) => {
                Duration::from_millis(ms.into()).min(limits::BACKEND_ACK_WAIT_MAX)
            }
            (_, ms) => messages::timeout(ms)?,
        };
        let acks = self.to(request.target)?.timeout(timeout);
        let acks = acks.collect_acks(json, attachments);
        let io = self.io(String::new())?;
        // A backend with channels is a Socket.IO server, whose broadcasts await only connected
        // sockets, and fail if any is missing.
        let lists_away = self.backend.channels.is_none();
        let outcome = acks.map(move |acks| {
            convert::answered(match acks {
                Ok(acks) if lists_away => Ok(acks.with_away_missing()),
                Err((_, DecidedBy::Fence(fence))) => Err(Refusal::fenced(fence)),
                acks => acks.map_err(|(error, _)| io.refusal(error)),
            })
        });
        Ok(Started::AwaitingAcks(outcome.boxed()))
    }

    /// Selects the recipients of an emit. Within a call, the default is the call's socket.
    fn to(&self, target: Option<Target>) -> Result<Broadcast, Refusal> {
        match (&self.origin, target) {
            (Origin::Socket(socket), None) => Ok(socket.own()),
            (Origin::Socket(socket), target) => Ok(socket.publish(self.target(target)?)),
            (Origin::Server(io), target) => Ok(io.publish(self.target(target)?)),
        }
    }

    /// Selects sockets of a namespace. The default is the namespace of the call or the operation.
    fn at(&self, namespace: String, target: Option<Target>) -> Result<Broadcast, Refusal> {
        match &self.origin {
            Origin::Socket(socket) if namespace.is_empty() || namespace == socket.namespace() => {
                Ok(socket.publish(self.target(target)?))
            }
            _ => Ok(self.io(namespace)?.publish(self.target(target)?)),
        }
    }

    /// Validates a target. A backend with channels may name more rooms.
    fn target(&self, target: Option<Target>) -> Result<socketio::Target, Refusal> {
        let target = match (&self.backend.channels, target) {
            (Some(_), Some(Target { rooms, except, all }))
                if rooms.len() + except.len() <= roomcast_state::SERVER_TARGETS_MAX =>
            {
                let rooms = messages::audience(all, rooms)?;
                socketio::Target { rooms, except }
            }
            (_, target) => messages::target(target)?,
        };
        self.io(String::new())?.check_target(&target)?;
        Ok(target)
    }

    fn rooms(&self, rooms: Vec<String>) -> Result<Vec<String>, Refusal> {
        self.io(String::new())?.check_room_names(&rooms)?;
        messages::names(rooms)
    }

    fn io(&self, namespace: String) -> Result<Io, Refusal> {
        let io = match &self.origin {
            Origin::Socket(socket) => socket.io(),
            Origin::Server(io) => io.clone(),
        };
        match namespace.is_empty() {
            true => Ok(io),
            false => Ok(io.of(&messages::namespace(namespace)?)),
        }
    }
}

/// Rejects an operation whose call is not open.
pub(super) async fn reject_closed(backend: &Backend, message: &from_backend::Message) {
    if let from_backend::Message::Operation(operation) = message {
        let refusal = Refusal::invalid("the call is not open");
        let rejection = result::Outcome::Error(messages::error_of(&refusal));
        report(backend, operation.number, rejection).await;
    }
}

/// Sends an outcome to the backend. Operation number 0 means that the backend wants none.
async fn report(backend: &Backend, number: u64, outcome: result::Outcome) {
    if number == 0 {
        return;
    }
    let outcome = Outcome {
        number,
        outcome: Some(outcome),
    };
    backend
        .transport
        .notify(to_backend::Message::Result(outcome))
        .await;
}

/// Sends the outcome of an operation that has no offset.
pub(super) async fn report_done(backend: &Backend, number: u64, done: Result<(), Refusal>) {
    let outcome = match done {
        Ok(()) => result::Outcome::Done(PublishResponse::default()),
        Err(refusal) => result::Outcome::Error(messages::error_of(&refusal)),
    };
    report(backend, number, outcome).await;
}
