//! The stream of a backend that is connected to this node: its window, open calls and send queue.

use std::future::ready;
use std::sync::Arc;

use futures_util::stream::{BoxStream, StreamExt};
use parking_lot::Mutex;
use prost::Message as _;
use roomcast_platform::memory::Memory;
use roomcast_proto::api::{ToBackend, from_backend, to_backend};
use roomcast_types::limits;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::budget::{Held, StreamBudget};
use super::call_table::{CallTable, OpenError, Replies, Reply, ReplyKind, must_always_send};
use super::routes::Routes;

/// The messages that are sent to a backend.
pub(super) type Sent = BoxStream<'static, Result<ToBackend, Status>>;

/// The sending side of a local backend's stream.
#[derive(Debug)]
pub(super) struct BackendStream {
    out: mpsc::Sender<(Result<ToBackend, Status>, Held)>,
    outgoing: StreamBudget,
    /// For the replies that wait for callers on this node.
    incoming: StreamBudget,
    remote_callers: Mutex<Vec<Arc<RemoteCaller>>>,
    calls: Arc<CallTable>,
    pub(super) routes: Routes,
    /// One permit per open call. Closed when no new calls are accepted.
    window: Arc<Semaphore>,
    /// Cancelled when the stream ends.
    ended: CancellationToken,
}

/// Another node's tunnel to the backend.
#[derive(Debug)]
struct RemoteCaller {
    replies: mpsc::WeakSender<Reply>,
    budget: StreamBudget,
    stalled: CancellationToken,
}

impl RemoteCaller {
    /// Waits a limited time for room. After one failure, no later reply may pass.
    async fn reserve<'a>(
        &self,
        replies: &'a Replies,
        bytes: usize,
    ) -> Option<(Held, mpsc::Permit<'a, Reply>)> {
        if self.stalled.is_cancelled() {
            return None;
        }
        let room = async { Some((self.budget.take(bytes).await, replies.reserve().await.ok()?)) };
        let room = timeout(limits::BACKEND_REACH_DEADLINE, room).await;
        room.inspect_err(|_| self.stalled.cancel()).ok().flatten()
    }
}

impl BackendStream {
    /// Creates a stream with an empty window, and returns it with its outgoing messages.
    pub(super) fn new(memory: &Memory) -> (Arc<Self>, Sent) {
        let (out, sent) = mpsc::channel(limits::BACKEND_QUEUE_MAX);
        let stream = Arc::new(Self {
            out,
            outgoing: StreamBudget::new(memory),
            incoming: StreamBudget::new(memory),
            remote_callers: Mutex::default(),
            routes: Routes::default(),
            calls: Arc::new(CallTable::default()),
            window: Arc::new(Semaphore::new(0)),
            ended: CancellationToken::new(),
        });
        let calls = Arc::clone(&stream.calls);
        let sent = ReceiverStream::new(sent).map(|(sent, _held)| sent);
        let sent = sent.filter(move |sent| {
            let waited_for = match sent {
                Ok(ToBackend { call, message }) if *call > 0 => {
                    calls.written(*call) || message.as_ref().is_none_or(must_always_send)
                }
                _ => true,
            };
            ready(waited_for)
        });
        let sent = sent.take_until(stream.ended.clone().cancelled_owned());
        (stream, sent.boxed())
    }

    /// Gives a tunnel's replies their own budget. The tunnel must end when the token is cancelled.
    pub(super) fn add_tunnel(&self, replies: &Replies, budget: StreamBudget) -> CancellationToken {
        let stalled = CancellationToken::new();
        let mut callers = self.remote_callers.lock();
        callers.retain(|caller| caller.replies.strong_count() > 0);
        callers.push(Arc::new(RemoteCaller {
            replies: replies.downgrade(),
            budget,
            stalled: stalled.clone(),
        }));
        stalled
    }

    fn remote_caller(&self, replies: &Replies) -> Option<Arc<RemoteCaller>> {
        let is_same = |other: Replies| other.same_channel(replies);
        let callers = self.remote_callers.lock();
        callers
            .iter()
            .find(|caller| caller.replies.upgrade().is_some_and(is_same))
            .cloned()
    }

    /// Allows up to `window` concurrent calls.
    pub(super) fn open_window(&self, window: u32) {
        self.window.add_permits(window as usize);
    }

    /// Waits for room in the window, opens a call and returns its ID on the stream. Replies carry
    /// `call`, the caller's own ID. This function is cancel safe.
    pub(super) async fn open(
        &self,
        message: to_backend::Message,
        call: u64,
        replies: Replies,
    ) -> Result<u64, OpenError> {
        let permit = Arc::clone(&self.window).acquire_owned();
        let permit = match timeout(limits::BACKEND_WINDOW_DEADLINE, permit).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(OpenError::Gone),
            Err(_) => return Err(OpenError::Overloaded),
        };
        let reserved = async {
            let taken = self.outgoing.take_for_call(&message);
            let taken = timeout(limits::BACKEND_WINDOW_DEADLINE, taken).await;
            let (held, turn) = taken.map_err(|_| OpenError::Overloaded)?;
            let room = self.out.reserve().await.map_err(|_| OpenError::Gone)?;
            Ok::<_, OpenError>((held, turn, room))
        };
        let (held, _turn, room) = tokio::select! {
            biased;
            () = self.ended.cancelled() => return Err(OpenError::Gone),
            reserved = reserved => reserved?,
        };
        let number = self.calls.open(call, replies, Some(permit));
        let number = number.ok_or(OpenError::Gone)?;
        let message = ToBackend {
            call: number,
            message: Some(message),
        };
        room.send((Ok(message), held));
        Ok(number)
    }

    /// Closes a call that its caller has given up, and releases its permit.
    pub(super) fn close(&self, number: u64) {
        self.calls.close(number);
    }

    /// Sends a message that is not a call.
    pub(super) async fn notify(&self, message: to_backend::Message) {
        let message = ToBackend {
            call: 0,
            message: Some(message),
        };
        self.send(Ok(message)).await;
    }

    /// Passes a backend's message to the waiting caller. Returns the message if there is none.
    pub(super) async fn deliver(
        &self,
        number: u64,
        message: from_backend::Message,
    ) -> Result<(), from_backend::Message> {
        let Some((call, replies)) = self.calls.waiting(number, &message) else {
            return Err(message);
        };
        if let Some(caller) = self.remote_caller(&replies) {
            let Some((held, room)) = caller.reserve(&replies, message.encoded_len()).await else {
                return Err(message);
            };
            room.send(Reply::new(call, ReplyKind::Message(message), held));
            return Ok(());
        }
        let held = self.incoming.take(message.encoded_len()).await;
        let what = ReplyKind::Message(message);
        if replies.send(Reply::new(call, what, held)).await.is_err() {
            tracing::debug!(call, "a backend's reply arrived after its call ended");
        }
        Ok(())
    }

    /// Rejects new calls and waits until the open ones have ended.
    pub(super) async fn settle(&self) {
        self.window.close();
        tokio::select! {
            () = self.calls.settled() => {}
            () = self.ended.cancelled() => {}
        }
    }

    /// Ends the stream. Open calls are lost.
    pub(super) fn end(&self) {
        self.window.close();
        self.calls.end();
        self.ended.cancel();
    }

    /// Ends the stream with an error status.
    pub(super) async fn reject(&self, status: Status) {
        self.send(Err(status)).await;
        self.window.close();
        self.calls.end();
    }

    /// Waits until the stream has ended.
    pub(super) async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Returns the number of running calls.
    pub(super) fn open_calls(&self) -> usize {
        self.calls.count()
    }

    /// Waits for room in the queue and sends. Returns `false` if the stream has ended.
    pub(super) async fn send(&self, message: Result<ToBackend, Status>) -> bool {
        let bytes = message.as_ref().map_or(0, ToBackend::encoded_len);
        let sent = async {
            let held = self.outgoing.take(bytes).await;
            self.out.send((message, held)).await.is_ok()
        };
        tokio::select! {
            biased;
            () = self.ended.cancelled() => false,
            sent = sent => sent,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::poll;
    use roomcast_proto::api::{BackendEvent, Operation};

    use super::*;

    /// The budgets of [`stream`] hold one such message.
    const LARGE: usize = 600_000;

    fn stream() -> (Arc<BackendStream>, Sent) {
        let (stream, sent) = BackendStream::new(&Memory::new(512 << 20, true));
        stream.open_window(limits::BACKEND_WINDOW);
        (stream, sent)
    }

    fn event(bytes: usize) -> to_backend::Message {
        to_backend::Message::BackendEvent(BackendEvent {
            from: "x".repeat(bytes),
            ..BackendEvent::default()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn large_calls_wait_in_order_for_a_backend_that_does_not_read() {
        let ((stream, mut sent), (replies, _received)) = (stream(), mpsc::channel(1));
        let open = |bytes| stream.open(event(bytes), 0, replies.clone());
        assert_eq!(open(LARGE).await, Ok(1));
        assert_eq!(open(LARGE).await, Err(OpenError::Overloaded));
        let mut large = pin!(open(LARGE));
        assert!(poll!(&mut large).is_pending());
        assert!(sent.next().await.is_some());
        let mut small = pin!(open(1));
        assert!(poll!(&mut small).is_pending());
        assert_eq!((large.await, small.await), (Ok(2), Ok(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_a_stream_fails_the_messages_that_wait_for_its_budget() {
        let ((stream, _sent), (replies, _received)) = (stream(), mpsc::channel(1));
        assert_eq!(stream.open(event(LARGE), 0, replies.clone()).await, Ok(1));
        let mut call = pin!(stream.open(event(LARGE), 0, replies));
        let mut notice = pin!(stream.notify(event(LARGE)));
        assert!(poll!(&mut call).is_pending());
        assert!(poll!(&mut notice).is_pending());
        stream.end();
        assert!(poll!(notice).is_ready());
        assert_eq!(call.await, Err(OpenError::Gone));
    }

    #[tokio::test]
    async fn a_backend_is_not_read_while_its_large_replies_wait() {
        let ((stream, _sent), (replies, mut received)) = (stream(), mpsc::channel(16));
        let call = stream.open(event(1), 0, replies).await.unwrap();
        let reply = from_backend::Message::Operation(Operation {
            namespace: "x".repeat(LARGE),
            ..Operation::default()
        });
        assert!(stream.deliver(call, reply.clone()).await.is_ok());
        let mut second = pin!(stream.deliver(call, reply));
        assert!(poll!(&mut second).is_pending());
        drop(received.recv().await);
        assert!(second.await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_node_loses_its_tunnel_and_blocks_no_other_caller() {
        let (stream, _sent) = stream();
        let ((remote, _frozen), (local, _received)) = (mpsc::channel(16), mpsc::channel(16));
        let stalled = stream.add_tunnel(&remote, StreamBudget::new(&Memory::new(512 << 20, true)));
        let remote = stream.open(event(1), 0, remote).await.unwrap();
        let local = stream.open(event(1), 0, local).await.unwrap();
        let reply = from_backend::Message::Operation(Operation {
            namespace: "x".repeat(LARGE),
            ..Operation::default()
        });
        for call in [remote, local] {
            let delivered = pin!(stream.deliver(call, reply.clone()));
            assert!(poll!(delivered).is_ready());
        }
        assert!(!stalled.is_cancelled());
        assert!(stream.deliver(remote, reply).await.is_err());
        assert!(stalled.is_cancelled());
    }
}
