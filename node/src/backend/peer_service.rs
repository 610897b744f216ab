//! Serves other nodes: the list of local backends, and the receiving end of their tunnels.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use prost::Message as _;
use roomcast_cluster::BackendPeers;
use roomcast_platform::memory::Memory;
use roomcast_proto::api::{FromBackend, Route, ToBackend, to_backend};
use roomcast_proto::peer::{
    BackendLost, BackendRequest, BackendResponse, BackendsSeen, backend_request, backend_response,
};
use roomcast_raft::peers;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::budget::{StreamBudget, reserve_calls};
use super::call_table::{OpenError, Replies, Reply, ReplyKind, keeps_call_open};
use super::hub::Hub;
use super::registry::Transport;
use super::stream::BackendStream;
use super::tunnel::renumbered;

#[async_trait]
impl BackendPeers for Hub {
    async fn follow(
        self: Arc<Self>,
        from: NodeId,
        seen: BoxStream<'static, Result<BackendsSeen, Status>>,
    ) -> Result<peers::BackendsStream, Status> {
        Ok(self.announcement.follow(from, seen))
    }

    async fn serve(
        self: Arc<Self>,
        from: NodeId,
        backend_id: String,
        steps: BoxStream<'static, Result<BackendRequest, Status>>,
    ) -> Result<peers::BackendStream, Status> {
        let backends = self.registry.at(self.node());
        let backend = backends.iter().find(|backend| backend.id == backend_id);
        let backend = backend
            .ok_or_else(|| Status::not_found("the backend is not connected to this node"))?;
        let Transport::Local(stream) = &backend.transport else {
            return Err(Status::internal("a local backend is registered as remote"));
        };
        let (replies, received) = mpsc::channel(limits::BACKEND_QUEUE_MAX);
        let calls = Arc::new(Calls {
            stream: Arc::clone(stream),
            memory: Arc::clone(self.cluster.memory()),
            open: Mutex::default(),
        });
        tracing::debug!(
            from,
            backend = backend.id,
            "a node opened a tunnel to a backend"
        );
        self.tunnels.spawn(take(Arc::clone(&calls), replies, steps));
        let responses = ReceiverStream::new(received).map(move |reply| Ok(calls.response(reply)));
        Ok(responses.boxed())
    }
}

/// The calls of one node to one backend, keyed by that node's call IDs.
struct Calls {
    stream: Arc<BackendStream>,
    memory: Arc<Memory>,
    open: Mutex<HashMap<u64, Option<u64>>>,
}

impl Calls {
    /// Converts a reply for the calling node, and forgets the call if it has ended.
    fn response(&self, reply: Reply) -> BackendResponse {
        let Reply { call, what, .. } = reply;
        if !matches!(&what, ReplyKind::Message(responses) if keeps_call_open(responses)) {
            self.open.lock().remove(&call);
        }
        let step = match what {
            ReplyKind::Message(message) => {
                let message = FromBackend {
                    message: Some(renumbered(message, call)),
                };
                backend_response::Step::Message(message.encode_to_vec().into())
            }
            ReplyKind::Overloaded => backend_response::Step::Overloaded(call),
            ReplyKind::Lost { written } => {
                backend_response::Step::Lost(BackendLost { call, written })
            }
        };
        BackendResponse { step: Some(step) }
    }

    /// Opens a call. This waits while the backend's window is full, so it may need its own task.
    async fn open(self: Arc<Self>, message: to_backend::Message, call: u64, replies: Replies) {
        let opened = self.stream.open(message, call, replies.clone()).await;
        match opened {
            Ok(number) => {
                let known = self
                    .open
                    .lock()
                    .get_mut(&call)
                    .map(|known| *known = Some(number));
                if known.is_none() {
                    // The calling node has cancelled the call meanwhile, or the call has finished.
                    self.stream.close(number);
                }
            }
            Err(error) => reject(call, error, replies).await,
        }
    }

    /// Opens a call inline if possible, because tasks could reorder events between backends.
    async fn start(self: &Arc<Self>, message: to_backend::Message, call: u64, replies: Replies) {
        self.open.lock().insert(call, None);
        let bytes = message.encoded_len();
        let is_ordered = matches!(message, to_backend::Message::BackendEvent(_));
        let mut opening = Box::pin(Arc::clone(self).open(message, call, replies.clone()));
        if poll_fn(|cx| Poll::Ready(opening.as_mut().poll(cx).is_pending())).await {
            match reserve_calls(&self.memory.requests, bytes) {
                Ok(memory) => drop(tokio::spawn(opening.map(move |()| drop(memory)))),
                // Pause the tunnel, because later events would overtake a retry.
                Err(_) if is_ordered => opening.await,
                Err(error) => drop(tokio::spawn(reject(call, error, replies))),
            }
        }
    }

    fn close(&self, call: u64) {
        if let Some(Some(number)) = self.open.lock().remove(&call) {
            self.stream.close(number);
        }
    }

    fn close_all(&self) {
        let open: Vec<u64> = self
            .open
            .lock()
            .drain()
            .filter_map(|(_, number)| number)
            .collect();
        for number in open {
            self.stream.close(number);
        }
    }
}

async fn reject(call: u64, error: OpenError, replies: Replies) {
    let reply = Reply::new(call, error.into(), None);
    if replies.send(reply).await.is_err() {
        tracing::trace!(call, "no caller is waiting for a call that failed to open");
    }
}

/// Handles the other node's requests until that node learns that the backend has disconnected.
/// Calls that arrive in between fail as not read.
async fn take(
    calls: Arc<Calls>,
    replies: Replies,
    mut steps: BoxStream<'static, Result<BackendRequest, Status>>,
) {
    let stream = Arc::clone(&calls.stream);
    let stalled = stream.add_tunnel(&replies, StreamBudget::new(&calls.memory));
    let mut route = None;
    let mut over = pin!(async {
        stream.ended().await;
        sleep(limits::BACKEND_DRAIN_DEADLINE).await;
    });
    loop {
        let step = tokio::select! {
            biased;
            () = &mut over => break,
            () = stalled.cancelled() => break,
            step = steps.next() => step,
        };
        let Some(Ok(step)) = step else { break };
        match step.step {
            Some(backend_request::Step::Message(message)) => {
                let Ok(ToBackend { call, message }) = ToBackend::decode(message) else {
                    break;
                };
                match message {
                    Some(message) if call == 0 => {
                        if let to_backend::Message::Route(opened) = &message {
                            let budget = StreamBudget::new(&calls.memory);
                            stream.routes.insert(opened.id, replies.clone(), budget);
                            route = Some(*opened);
                        }
                        stream.notify(message).await;
                    }
                    Some(message) => calls.start(message, call, replies.clone()).await,
                    None => break,
                }
            }
            Some(backend_request::Step::Closed(call)) => calls.close(call),
            None => {}
        }
    }
    calls.close_all();
    if let Some(route) = route.filter(|route| stream.routes.remove(route.id, &replies)) {
        stream
            .notify(to_backend::Message::Route(Route { up: false, ..route }))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::api::SocketEvent;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiting_calls_of_other_nodes_are_rejected_beyond_their_share() {
        let memory = Memory::new(64 << 20, true);
        let pool = Arc::clone(&memory.requests);
        let (stream, _sent) = BackendStream::new(&memory);
        let calls = Arc::new(Calls {
            stream,
            memory,
            open: Mutex::default(),
        });
        let (replies, mut received) = mpsc::channel(2);
        let event = to_backend::Message::Event(SocketEvent {
            socket: "x".repeat(pool.capacity() / 2),
            ..SocketEvent::default()
        });
        calls.start(event.clone(), 1, replies.clone()).await;
        calls.start(event.clone(), 2, replies).await;
        assert_eq!(pool.used(), event.encoded_len());
        let reply = received.recv().await.unwrap();
        assert!(reply.call == 2 && matches!(reply.what, ReplyKind::Overloaded));
    }
}
