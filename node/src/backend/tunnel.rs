//! Carries calls to a backend that is connected to another node.
//!
//! One stream between the two nodes carries all of this node's calls to that backend. The first
//! call opens it, and a later call reopens it after a failure. It ends when the backend has
//! disconnected and no call is open.

use std::future::ready;
use std::sync::Arc;

use futures_util::StreamExt;
use prost::Message as _;
use roomcast_platform::edge;
use roomcast_proto::api::{FromBackend, ToBackend, from_backend, to_backend};
use roomcast_proto::peer::{BackendRequest, BackendResponse, backend_request, backend_response};
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::budget::{Held, StreamBudget};
use super::call_table::{CallTable, OpenError, Replies, Reply, ReplyKind, must_always_send};
use super::channels::Channels;
use super::hub::Hub;
use super::registry::Backend;

/// A queued request to the other node.
#[derive(Debug)]
struct Step {
    what: backend_request::Step,
    /// The ID of the call that this request opens, or 0.
    call: u64,
    /// Send the request even if its caller has given up.
    always_send: bool,
    _held: Held,
}

impl Step {
    /// A request that opens no call.
    fn without_call(what: backend_request::Step, held: Held) -> Self {
        let (call, always_send) = (0, true);
        Self {
            what,
            call,
            always_send,
            _held: held,
        }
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
    outgoing: StreamBudget,
    calls: Arc<CallTable>,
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
        hub: &Hub,
        backend: &Backend,
    ) -> Result<Arc<OpenTunnel>, OpenError> {
        let mut open = self.open.lock().await;
        if let Some(known) = open.as_ref().filter(|known| !known.calls.has_ended()) {
            return Ok(Arc::clone(known));
        }
        let reached = OpenTunnel::connect(hub, self, backend);
        match timeout(limits::BACKEND_REACH_DEADLINE, reached).await {
            Ok(Ok(tunnel)) => {
                *open = Some(Arc::clone(&tunnel));
                Ok(tunnel)
            }
            Ok(Err(status)) => {
                tracing::debug!(node = self.node, %status, "cannot open a tunnel to a backend");
                Err(OpenError::Gone)
            }
            Err(_) => Err(OpenError::Gone),
        }
    }

    /// Sends a message that is not a call. It is lost if the stream has ended.
    pub(super) async fn notify(&self, message: to_backend::Message) {
        let open = self.open.lock().await.clone();
        if let Some(open) = open {
            open.notify(message).await;
        }
    }
}

impl OpenTunnel {
    async fn notify(&self, message: to_backend::Message) {
        let message = ToBackend {
            call: 0,
            message: Some(message),
        };
        let held = tokio::select! {
            biased;
            held = self.outgoing.take(message.encoded_len()) => held,
            () = self.steps.closed() => None,
        };
        let step = backend_request::Step::Message(message.encode_to_vec().into());
        if self
            .steps
            .send(Step::without_call(step, held))
            .await
            .is_err()
        {
            tracing::debug!("dropping a message: the backend has disconnected");
        }
    }

    /// Waits until the stream has ended.
    pub(super) async fn ended(&self) {
        self.calls.until(|| self.calls.has_ended()).await;
    }

    async fn connect(hub: &Hub, to: &Tunnel, backend: &Backend) -> Result<Arc<Self>, Status> {
        let gone = backend.gone().clone();
        let (steps, taken) = mpsc::channel::<Step>(limits::BACKEND_QUEUE_MAX);
        let calls = Arc::new(CallTable::default());
        let written = Arc::clone(&calls);
        let taken = ReceiverStream::new(taken).filter_map(move |step| {
            let goes = written.written(step.call) || step.always_send;
            ready(goes.then(|| BackendRequest {
                step: Some(step.what),
                ..BackendRequest::default()
            }))
        });
        let open = Arc::clone(&calls);
        let taken = taken.take_until(Box::pin(async move {
            gone.cancelled().await;
            open.settled().await;
        }));
        let answers = roomcast_cluster::reach_backend(
            hub.cluster.consensus(),
            to.node,
            to.backend_id.clone(),
            taken,
        );
        let answers = answers.await?;
        let tunnel = Arc::new(Self {
            steps,
            outgoing: StreamBudget::new(hub.cluster.memory()),
            calls,
        });
        edge::spawn(read(
            answers,
            StreamBudget::new(hub.cluster.memory()),
            Arc::clone(&tunnel.calls),
            backend.channels.clone(),
        ));
        if backend.channels.is_some() {
            tunnel.notify(to_backend::Message::Route(hub.route)).await;
        }
        Ok(tunnel)
    }

    pub(super) async fn open(
        &self,
        message: to_backend::Message,
        call: u64,
        replies: Replies,
    ) -> Result<u64, OpenError> {
        let (held, _turn) = self.outgoing.take_for_call(&message).await;
        let room = self.steps.reserve().await.map_err(|_| OpenError::Gone)?;
        let number = self.calls.open(call, replies, None);
        let number = number.ok_or(OpenError::Gone)?;
        let always_send = must_always_send(&message);
        let message = ToBackend {
            call: number,
            message: Some(message),
        };
        room.send(Step {
            what: backend_request::Step::Message(message.encode_to_vec().into()),
            call: number,
            always_send,
            _held: held,
        });
        Ok(number)
    }

    /// Closes a call that its caller has given up, so that the other node releases its permit.
    /// Nothing is sent for a call that has already ended.
    pub(super) fn close(&self, number: u64) {
        if self.calls.close(number).is_none() {
            return;
        }
        let steps = self.steps.clone();
        edge::spawn(async move {
            let closed = backend_request::Step::Closed(number);
            if steps.send(Step::without_call(closed, None)).await.is_err() {
                tracing::trace!("the tunnel ended before a call was closed");
            }
        });
    }
}

/// Passes replies to their callers until the stream ends. Calls that are still open are then lost.
async fn read(
    mut answers: Streaming<BackendResponse>,
    incoming: StreamBudget,
    calls: Arc<CallTable>,
    channels: Option<Arc<Channels>>,
) {
    loop {
        let (bytes, step) = match answers.message().await {
            Ok(Some(response)) => (response.encoded_len(), response.step),
            Ok(None) => break,
            Err(status) => {
                tracing::debug!(%status, "the tunnel to a backend failed");
                break;
            }
        };
        let Some((number, what)) = step.and_then(reply) else {
            continue;
        };
        if let ReplyKind::Message(from_backend::Message::Packets(sent)) = what {
            if let Some(channels) = &channels {
                channels.deliver(sent.packets).await;
            }
            continue;
        }
        let waiting = match &what {
            ReplyKind::Message(message) => calls.waiting(number, message),
            ReplyKind::Overloaded | ReplyKind::Lost { .. } => calls.close(number),
        };
        let Some((call, replies)) = waiting else {
            continue;
        };
        let held = incoming.take(bytes).await;
        if replies.send(Reply::new(call, what, held)).await.is_err() {
            tracing::debug!(call, "a backend's reply arrived after its call ended");
        }
    }
    calls.end();
}

/// Decodes the other node's reply to a call.
fn reply(step: backend_response::Step) -> Option<(u64, ReplyKind)> {
    match step {
        backend_response::Step::Message(message) => {
            let message = FromBackend::decode(message).ok()?.message?;
            Some((call_of(&message)?, ReplyKind::Message(message)))
        }
        backend_response::Step::Lost(lost) => {
            let written = lost.written;
            Some((lost.call, ReplyKind::Lost { written }))
        }
        backend_response::Step::Overloaded(call) => Some((call, ReplyKind::Overloaded)),
    }
}

/// Returns the ID of the call to which a backend's message belongs. 0 means no call.
pub(super) fn call_of(message: &from_backend::Message) -> Option<u64> {
    match message {
        from_backend::Message::Admission(admission) => Some(admission.call),
        from_backend::Message::Done(done) => Some(done.call),
        from_backend::Message::Operation(operation) => Some(operation.call),
        from_backend::Message::LateAnswer(ack) => Some(ack.call),
        from_backend::Message::Packets(_) => Some(0),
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
        from_backend::Message::LateAnswer(ack) => ack.call = call,
        from_backend::Message::Hello(_)
        | from_backend::Message::Goodbye(_)
        | from_backend::Message::Operations(_)
        | from_backend::Message::Packets(_) => {}
    }
    message
}
