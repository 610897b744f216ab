//! The gRPC service to which backends connect. A stream starts with a `Hello`, then carries calls
//! and replies until either side ends it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::routing::post;
use roomcast_platform::edge;
use roomcast_platform::late::Late;
use roomcast_proto::api::{
    FromBackend, Hello, Limits, Operation, ToBackend, Welcome, from_backend, operation, to_backend,
};
use roomcast_types::limits;
use tokio::time::{sleep, timeout};
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};

use super::access;
use super::backends::Backends;
use super::codec::{BackendCodec, SERVE};
use super::description::Description;
use super::executor::{Executor, reject_closed, report_done};
use super::hub::Hub;
use super::registry::{Backend, Transport};
use super::stream::{BackendStream, Sent};
use super::tunnel::call_of;
use crate::api::caller::{Caller, TokenName};
use crate::api::messages;
use crate::socketio::{Io, Refusal};

/// The backend service on the API port. It rejects backends until this node serves.
#[derive(Debug, Clone, Default)]
pub(crate) struct BackendDoor(Arc<Late<Backends>>);

impl BackendDoor {
    /// Starts accepting backends.
    pub(crate) fn unlock(&self, backends: &Backends) {
        self.0.set(backends.clone());
    }

    /// Returns the backends, or `None` until this node serves.
    #[must_use]
    pub(crate) fn backends(&self) -> Option<&Backends> {
        self.0.get()
    }

    fn hub(&self) -> Option<&Arc<Hub>> {
        self.0.get().map(|backends| &backends.0)
    }

    /// Returns the service's gRPC routes.
    pub(crate) fn router(&self) -> axum::Router {
        let routes = axum::Router::new().route(SERVE, post(respond));
        routes.with_state(self.clone())
    }

    /// Returns the response stream immediately, because some gRPC clients send their `Hello` only
    /// after they receive the headers.
    fn open(&self, request: Request<Streaming<FromBackend>>) -> Result<Response<Sent>, Status> {
        let hub = self.hub().filter(|hub| !hub.is_draining());
        let hub = hub.ok_or_else(|| Status::unavailable("this node is starting or draining"))?;
        let (stream, sent) = BackendStream::new(hub.cluster.memory());
        let caller = Caller::of(request.extensions());
        let token = TokenName::of(request.extensions());
        let incoming = request.into_inner();
        edge::spawn(run(Arc::clone(hub), stream, caller, token, incoming));
        Ok(Response::new(sent))
    }
}

/// The generated server would decode a message without measuring it.
async fn respond(
    State(door): State<BackendDoor>,
    request: axum::extract::Request,
) -> http::Response<tonic::body::Body> {
    let mut grpc = Grpc::new(BackendCodec)
        .max_decoding_message_size(limits::BACKEND_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::BACKEND_MESSAGE_BYTES_MAX);
    let open = tower::service_fn(move |request| std::future::ready(door.open(request)));
    grpc.streaming(open, request).await
}

async fn run(
    hub: Arc<Hub>,
    stream: Arc<BackendStream>,
    caller: Caller,
    token: TokenName,
    mut incoming: Streaming<FromBackend>,
) {
    let served = match hello(&caller, &mut incoming).await {
        Ok(description) => serve(&hub, &stream, &caller, token, description, incoming).await,
        Err(status) => Err(status),
    };
    match served {
        Ok(()) => stream.end(),
        Err(status) => {
            tracing::info!(%status, "a backend's stream ended with an error");
            stream.reject(status).await;
        }
    }
}

async fn hello(
    caller: &Caller,
    incoming: &mut Streaming<FromBackend>,
) -> Result<Description, Status> {
    let first = timeout(limits::BACKEND_HELLO_DEADLINE, incoming.message()).await;
    let first =
        first.map_err(|_| Status::deadline_exceeded("the backend sent no Hello in time"))??;
    let Some(from_backend::Message::Hello(mut hello)) = first.and_then(|first| first.message)
    else {
        return Err(Status::invalid_argument(
            "the first message must be a Hello",
        ));
    };
    access::check_hello(caller, &hello).map_err(|it| messages::refusal_status(&it))?;
    if hello.instance.is_empty() {
        // These fields belong to protocol level 2, which a backend requests with `instance`.
        hello.draining = false;
        for registration in &mut hello.namespaces {
            registration.more_namespaces.clear();
        }
    } else if let Some(name) = caller.limited_name() {
        // A stream replaces those of the same instance, which must not belong to another token.
        hello.instance = format!("{name}:{}", hello.instance);
    }
    Description::read(hello).map_err(|why| messages::refusal_status(&Refusal::invalid(why)))
}

async fn serve(
    hub: &Arc<Hub>,
    stream: &Arc<BackendStream>,
    caller: &Caller,
    TokenName(token): TokenName,
    description: Description,
    incoming: Streaming<FromBackend>,
) -> Result<(), Status> {
    let owned = hub.check_owner(&token, &description);
    owned.map_err(|refusal| messages::refusal_status(&refusal))?;
    let id = hub.cluster.entropy().socket_id().to_string();
    let transport = Transport::Local(Arc::clone(stream));
    let backend = Backend::new(id, hub.node(), token, description, transport);
    let version = hub.register(Arc::clone(&backend));
    let version = version.map_err(Status::resource_exhausted)?;
    let serving = async {
        welcome(hub, stream, &backend, version).await;
        listen(hub, stream, &backend, caller, incoming).await
    };
    let ended = tokio::select! {
        biased;
        status = hub.withdrawn(&backend) => Err(status),
        ended = serving => ended,
    };
    hub.leave(&backend.id);
    ended
}

/// Sends the `Welcome` after the other nodes have this `version` of the backend list.
async fn welcome(hub: &Arc<Hub>, stream: &BackendStream, backend: &Arc<Backend>, version: u64) {
    let window = backend.description().window;
    let limits = limits(hub);
    hub.wait_until_discovered().await;
    hub.announcement.wait_until_acked(version).await;
    let welcome = ToBackend {
        call: 0,
        message: Some(to_backend::Message::Welcome(Welcome {
            backend_id: backend.id.clone(),
            node_id: hub.node(),
            window,
            level: 1 + u32::from(backend.channels.is_some()),
            limits: Some(limits),
        })),
    };
    stream.send(Ok(welcome)).await;
    stream.open_window(window);
    if backend.channels.is_some() {
        edge::spawn(send_limits(Arc::clone(hub), Arc::clone(backend), limits));
    }
}

fn limits(hub: &Hub) -> Limits {
    hub.cluster.groups()[0].with_state(|state| {
        let settings = state.settings();
        Limits {
            event_bytes_max: settings.event_bytes_max,
            rooms_per_socket_max: settings.rooms_per_socket_max,
            room_name_bytes_max: settings.room_name_bytes_max,
            resume_window_ms: settings.resume_window_ms,
        }
    })
}

/// Sends the limits whenever they change, until the backend is unregistered.
async fn send_limits(hub: Arc<Hub>, backend: Arc<Backend>, mut sent: Limits) {
    while !backend.is_gone() {
        sleep(limits::BACKEND_MEMBERS_EVERY).await;
        if std::mem::replace(&mut sent, limits(&hub)) != sent {
            backend
                .transport
                .notify(to_backend::Message::Limits(sent))
                .await;
        }
    }
}

/// Handles the backend's messages until its stream ends.
async fn listen(
    hub: &Arc<Hub>,
    stream: &Arc<BackendStream>,
    backend: &Arc<Backend>,
    caller: &Caller,
    mut incoming: Streaming<FromBackend>,
) -> Result<(), Status> {
    loop {
        let message = tokio::select! {
            biased;
            () = stream.ended() => return Ok(()),
            message = incoming.message() => message?,
        };
        let Some(message) = message else {
            return Ok(());
        };
        match message.message {
            Some(from_backend::Message::Hello(_)) => {
                return Err(Status::invalid_argument("the backend sent a second Hello"));
            }
            Some(from_backend::Message::Goodbye(_)) => {
                hub.leave(&backend.id);
                edge::spawn(finish(Arc::clone(hub), Arc::clone(stream)));
            }
            Some(from_backend::Message::Packets(sent)) => match &backend.channels {
                Some(channels) if sent.route == hub.route.id => {
                    channels.deliver(sent.packets).await
                }
                Some(_) => stream.routes.send(sent).await,
                None => return Err(Status::invalid_argument("packets require level 2")),
            },
            Some(from_backend::Message::Operations(batch)) => {
                if batch.retry {
                    backend.awaits_retry.store(false, Ordering::Relaxed);
                }
                for operation in batch.operations {
                    let operation = from_backend::Message::Operation(operation);
                    handle_message(hub, stream, backend, caller, operation).await?;
                }
            }
            Some(message) => handle_message(hub, stream, backend, caller, message).await?,
            None => {
                return Err(Status::invalid_argument(
                    "the backend sent an empty message",
                ));
            }
        }
    }
}

/// Handles an operation or a reply to a call.
async fn handle_message(
    hub: &Arc<Hub>,
    stream: &BackendStream,
    backend: &Arc<Backend>,
    caller: &Caller,
    mut message: from_backend::Message,
) -> Result<(), Status> {
    if let from_backend::Message::Operation(operation) = &mut message
        && let Err(refusal) = access::confine(caller, operation)
    {
        report_done(backend, operation.number, Err(refusal)).await;
        return Ok(());
    }
    match message {
        from_backend::Message::Operation(operation) if operation.call == 0 => {
            operate(hub, backend, operation).await?;
        }
        message => {
            let call = call_of(&message).unwrap_or_default();
            if let Err(message) = stream.deliver(call, message).await {
                reject_closed(backend, &message).await;
            }
        }
    }
    Ok(())
}

/// Runs an operation that belongs to no call.
async fn operate(
    hub: &Arc<Hub>,
    backend: &Arc<Backend>,
    mut operation: Operation,
) -> Result<(), Status> {
    if backend.channels.is_some()
        && let Some(operation::What::Register(hello)) = operation.what
    {
        let version = register(hub, backend, hello);
        let (hub, backend, number) = (Arc::clone(hub), Arc::clone(backend), operation.number);
        // A node that hangs must not block the stream.
        edge::spawn(async move {
            if let Ok(version) = version {
                hub.announcement.wait_until_acked(version).await;
            }
            report_done(&backend, number, version.map(drop)).await;
        });
        return Ok(());
    }
    let namespace = std::mem::take(&mut operation.namespace);
    let namespace = match messages::namespace(namespace) {
        Ok(namespace) => namespace,
        // Such a backend would repeat the operation on its next stream.
        Err(refusal) if backend.channels.is_some() => {
            report_done(backend, operation.number, Err(refusal)).await;
            return Ok(());
        }
        Err(refusal) => return Err(messages::refusal_status(&refusal)),
    };
    let io = Io::new(Arc::clone(&hub.cluster), namespace.into());
    let executor = Executor::for_server(hub, io, backend);
    executor.run(operation).await;
    Ok(())
}

/// Replaces a backend's registrations, and returns the version of the list that has them.
fn register(hub: &Hub, backend: &Backend, hello: Hello) -> Result<u64, Refusal> {
    let before = backend.description();
    let description = Description::read(Hello {
        name: before.name.clone(),
        window: before.window,
        instance: backend.key.to_string(),
        attempt: before.attempt,
        ..hello
    });
    let description = description.map_err(Refusal::invalid)?;
    hub.check_owner(&backend.token, &description)?;
    hub.update(backend, description).map_err(Refusal::invalid)
}

/// Ends the stream after a `Goodbye`, once the open calls have finished or timed out.
async fn finish(hub: Arc<Hub>, stream: Arc<BackendStream>) {
    if timeout(hub.config.call_timeout, stream.settle())
        .await
        .is_err()
    {
        tracing::warn!("a backend sent Goodbye but did not finish its calls in time");
    }
    stream.end();
}
