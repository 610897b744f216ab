//! Carries calls to a backend that is connected to another node.
//!
//! One stream between the two nodes carries all of this node's calls to that backend. The first
//! call opens it, and a later call reopens it after a failure. It ends when the backend has
//! disconnected and no call is open.

use std::future::ready;
use std::sync::Arc;

use futures_util::StreamExt;
use prost::Message as _;
use roomcast_proto::api::{FromBackend, Result as Outcome, ToBackend, from_backend, to_backend};
use roomcast_proto::peer::{BackendRequest, BackendResponse, backend_request, backend_response};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::routes::{Replies, Reply, Routes, Unopened, What, is_told_anyway};
use crate::adapter::Adapter;
use roomcast_core::ids::NodeId;
use roomcast_core::limits;

/// A queued request to the other node.
#[derive(Debug)]
struct Step {
    what: backend_request::Step,
    /// The ID of the call that this request opens, or 0.
    call: u64,
    /// Send the request even if its caller has given up.
    anyway: bool,
}

impl Step {
    /// A request that opens no call.
    fn of_none(what: backend_request::Step) -> Self {
        let (call, anyway) = (0, true);
        Self { what, call, anyway }
    }
}

/// The connection to one remote backend.
#[derive(Debug)]
pub(super) struct Tunnel {
    node: NodeId,
    backend_id: String,
    /// The current or most recent stream.
    open: tokio::sync::Mutex<Option<Arc<OpenTunnel>>>,
}

/// A stream to the other node.
#[derive(Debug)]
pub(super) struct OpenTunnel {
    steps: mpsc::Sender<Step>,
    routes: Arc<Routes>,
}

impl Tunnel {
    pub(super) fn new(node: NodeId, backend_id: String) -> Self {
        Self {
            node,
            backend_id,
            open: tokio::sync::Mutex::new(None),
        }
    }

    /// Returns the stream, opening it if necessary.
    pub(super) async fn stream(
        &self,
        adapter: &Adapter,
        gone: &CancellationToken,
    ) -> Result<Arc<OpenTunnel>, Unopened> {
        let mut open = self.open.lock().await;
        if let Some(known) = open.as_ref().filter(|known| !known.routes.has_ended()) {
            return Ok(Arc::clone(known));
        }
        let reached = OpenTunnel::reach(adapter, self.node, &self.backend_id, gone.clone());
        match timeout(limits::BACKEND_REACH_DEADLINE, reached).await {
            Ok(Ok(tunnel)) => {
                *open = Some(Arc::clone(&tunnel));
                Ok(tunnel)
            }
            Ok(Err(status)) => {
                tracing::debug!(node = self.node, %status, "cannot open a tunnel to a backend");
                Err(Unopened::Gone)
            }
            Err(_) => Err(Unopened::Gone),
        }
    }

    /// Sends the outcome of an operation. It is lost if the operation's stream has ended.
    pub(super) async fn outcome(&self, outcome: Outcome) {
        let open = self.open.lock().await.clone();
        if let Some(open) = open {
            let message = ToBackend {
                call: 0,
                message: Some(to_backend::Message::Result(outcome)),
            };
            let step = backend_request::Step::Message(message.encode_to_vec().into());
            if open.steps.send(Step::of_none(step)).await.is_err() {
                tracing::debug!("dropping an operation's outcome: the backend has disconnected");
            }
        }
    }
}

impl OpenTunnel {
    async fn reach(
        adapter: &Adapter,
        node: NodeId,
        backend: &str,
        gone: CancellationToken,
    ) -> Result<Arc<Self>, Status> {
        let (steps, taken) = mpsc::channel::<Step>(limits::BACKEND_QUEUE_MAX);
        let routes = Arc::new(Routes::default());
        let written = Arc::clone(&routes);
        let taken = ReceiverStream::new(taken).filter_map(move |step| {
            let goes = written.written(step.call) || step.anyway;
            ready(goes.then(|| BackendRequest {
                step: Some(step.what),
                ..BackendRequest::default()
            }))
        });
        let open = Arc::clone(&routes);
        let taken = taken.take_until(Box::pin(async move {
            gone.cancelled().await;
            open.settled().await;
        }));
        let answers = adapter.reach_backend(node, backend.to_owned(), taken);
        let answers = answers.await?;
        let tunnel = Arc::new(Self { steps, routes });
        tokio::spawn(read(answers, Arc::clone(&tunnel.routes)));
        Ok(tunnel)
    }

    pub(super) async fn open(
        &self,
        message: to_backend::Message,
        call: u64,
        replies: Replies,
    ) -> Result<u64, Unopened> {
        let room = self.steps.reserve().await.map_err(|_| Unopened::Gone)?;
        let number = self.routes.open(call, replies, None);
        let number = number.ok_or(Unopened::Gone)?;
        let anyway = is_told_anyway(&message);
        let message = ToBackend {
            call: number,
            message: Some(message),
        };
        room.send(Step {
            what: backend_request::Step::Message(message.encode_to_vec().into()),
            call: number,
            anyway,
        });
        Ok(number)
    }

    /// Closes a call that its caller has given up, so that the other node releases its permit.
    /// Nothing is sent for a call that has already ended.
    pub(super) fn close(&self, number: u64) {
        if self.routes.close(number).is_none() {
            return;
        }
        let steps = self.steps.clone();
        tokio::spawn(async move {
            let closed = backend_request::Step::Closed(number);
            if steps.send(Step::of_none(closed)).await.is_err() {
                tracing::trace!("the tunnel ended before a call was closed");
            }
        });
    }
}

/// Passes replies to their callers until the stream ends. Calls that are still open are then lost.
async fn read(mut answers: Streaming<BackendResponse>, routes: Arc<Routes>) {
    loop {
        let step = match answers.message().await {
            Ok(Some(response)) => response.step,
            Ok(None) => break,
            Err(status) => {
                tracing::debug!(%status, "the tunnel to a backend failed");
                break;
            }
        };
        let Some((number, what)) = step.and_then(reply) else {
            continue;
        };
        let waiting = match &what {
            What::Message(said) => routes.waiting(number, said),
            What::Overloaded | What::Lost { .. } => routes.close(number),
        };
        if let Some((call, replies)) = waiting
            && replies.send(Reply { call, what }).await.is_err()
        {
            tracing::debug!(call, "a backend's reply arrived after its call ended");
        }
    }
    routes.end();
}

/// Decodes the other node's reply to a call.
fn reply(step: backend_response::Step) -> Option<(u64, What)> {
    match step {
        backend_response::Step::Message(message) => {
            let message = FromBackend::decode(message).ok()?.message?;
            Some((call_of(&message)?, What::Message(message)))
        }
        backend_response::Step::Lost(lost) => {
            let written = lost.written;
            Some((lost.call, What::Lost { written }))
        }
        backend_response::Step::Overloaded(call) => Some((call, What::Overloaded)),
    }
}

/// Returns the ID of the call to which a backend's message belongs. 0 means no call.
pub(super) fn call_of(message: &from_backend::Message) -> Option<u64> {
    match message {
        from_backend::Message::Admission(admission) => Some(admission.call),
        from_backend::Message::Done(done) => Some(done.call),
        from_backend::Message::Operation(operation) => Some(operation.call),
        from_backend::Message::LateAnswer(answer) => Some(answer.call),
        from_backend::Message::Hello(_)
        | from_backend::Message::Goodbye(_)
        | from_backend::Message::Operations(_) => None,
    }
}

/// Replaces the call ID in a backend's message.
pub(super) fn renumbered(mut message: from_backend::Message, call: u64) -> from_backend::Message {
    match &mut message {
        from_backend::Message::Admission(admission) => admission.call = call,
        from_backend::Message::Done(done) => done.call = call,
        from_backend::Message::Operation(operation) => operation.call = call,
        from_backend::Message::LateAnswer(answer) => answer.call = call,
        from_backend::Message::Hello(_)
        | from_backend::Message::Goodbye(_)
        | from_backend::Message::Operations(_) => {}
    }
    message
}
