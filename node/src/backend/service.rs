//! The gRPC service to which backends connect. A stream starts with a `Hello`, then carries calls
//! and replies until either side ends it.

use std::sync::Arc;

use async_trait::async_trait;
use roomcast_core::limits;
use roomcast_proto::api::backend_server::Backend as BackendService;
use roomcast_proto::api::{FromBackend, Operation, ToBackend, Welcome, from_backend, to_backend};
use roomcast_state::LEVEL_OF_BACKENDS;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::description::Description;
use super::executor::{Executor, reject_closed};
use super::hub::{BackendDoor, Hub};
use super::registry::{Backend, Transport};
use super::stream::{BackendStream, Sent};
use super::tunnel::call_of;
use crate::api::messages;
use crate::socketio::Io;

#[derive(Debug)]
pub(super) struct Service(pub(super) BackendDoor);

#[async_trait]
impl BackendService for Service {
    type ServeStream = Sent;

    /// Returns the response stream immediately, because some gRPC clients send their `Hello` only
    /// after they receive the headers.
    async fn serve(
        &self,
        request: Request<Streaming<FromBackend>>,
    ) -> Result<Response<Sent>, Status> {
        let hub = self.0.hub().filter(|hub| !hub.is_draining());
        let hub = hub.ok_or_else(|| Status::unavailable("this node is starting or draining"))?;
        let (stream, sent) = BackendStream::new();
        tokio::spawn(run(Arc::clone(hub), stream, request.into_inner()));
        Ok(Response::new(sent))
    }
}

async fn run(hub: Arc<Hub>, stream: Arc<BackendStream>, mut incoming: Streaming<FromBackend>) {
    let served = match hello(&mut incoming).await {
        Ok(description) => serve(&hub, &stream, description, incoming).await,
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

async fn hello(incoming: &mut Streaming<FromBackend>) -> Result<Description, Status> {
    let first = timeout(limits::BACKEND_HELLO_DEADLINE, incoming.message()).await;
    let first =
        first.map_err(|_| Status::deadline_exceeded("the backend sent no Hello in time"))??;
    let Some(from_backend::Message::Hello(hello)) = first.and_then(|first| first.message) else {
        return Err(Status::invalid_argument(
            "the first message must be a Hello",
        ));
    };
    Description::read(hello).map_err(Status::invalid_argument)
}

async fn serve(
    hub: &Arc<Hub>,
    stream: &Arc<BackendStream>,
    description: Description,
    incoming: Streaming<FromBackend>,
) -> Result<(), Status> {
    let id = hub.adapter.entropy().socket_id().to_string();
    let window = description.window;
    let transport = Transport::Local(Arc::clone(stream));
    let backend = Backend::new(id, hub.node(), description, transport);
    let version = hub.register(Arc::clone(&backend));
    let version = version.ok_or_else(|| {
        let max = limits::BACKENDS_MAX;
        Status::resource_exhausted(format!(
            "this node has reached its limit of {max} backends; connect to another node"
        ))
    })?;
    hub.announcement.wait_until_acked(version).await;
    let welcome = ToBackend {
        call: 0,
        message: Some(to_backend::Message::Welcome(Welcome {
            backend_id: backend.id.clone(),
            node_id: hub.node(),
            window,
            level: level(hub),
        })),
    };
    stream.send(Ok(welcome)).await;
    stream.open_window(window);
    let ended = listen(hub, stream, &backend, incoming).await;
    hub.leave(&backend.id);
    ended
}

/// Returns the level of `backend.proto` that all nodes support, because calls come from all of
/// them. See `Welcome.level` there.
fn level(hub: &Hub) -> u32 {
    let mut groups = hub.adapter.groups().iter();
    let all_know = groups.all(|group| group.view().feature_level() >= LEVEL_OF_BACKENDS);
    all_know.into()
}

/// Handles the backend's messages until its stream ends.
async fn listen(
    hub: &Arc<Hub>,
    stream: &Arc<BackendStream>,
    backend: &Arc<Backend>,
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
                tokio::spawn(finish(Arc::clone(hub), Arc::clone(stream)));
            }
            Some(from_backend::Message::Operations(batch)) => {
                for operation in batch.operations {
                    let operation = from_backend::Message::Operation(operation);
                    handle_message(hub, stream, backend, operation).await?;
                }
            }
            Some(message) => handle_message(hub, stream, backend, message).await?,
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
    message: from_backend::Message,
) -> Result<(), Status> {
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
    let namespace = std::mem::take(&mut operation.namespace);
    let namespace = messages::namespace(namespace);
    let namespace = namespace.map_err(|refusal| messages::refusal_status(&refusal))?;
    let io = Io::new(Arc::clone(&hub.adapter), namespace.into());
    let executor = Executor::for_server(hub, io, backend);
    executor.run(operation).await;
    Ok(())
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
