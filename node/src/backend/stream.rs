//! The stream of a backend that is connected to this node: its window, open calls and send queue.

use std::future::ready;
use std::sync::Arc;

use futures_util::stream::{BoxStream, StreamExt};
use roomcast_proto::api::{ToBackend, from_backend, to_backend};
use roomcast_types::limits;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::call_table::{CallTable, OpenError, Replies, Reply, ReplyKind, must_always_send};
use super::routes::Routes;

/// The messages that are sent to a backend.
pub(super) type Sent = BoxStream<'static, Result<ToBackend, Status>>;

/// The sending side of a local backend's stream.
#[derive(Debug)]
pub(super) struct BackendStream {
    out: mpsc::Sender<Result<ToBackend, Status>>,
    calls: Arc<CallTable>,
    pub(super) routes: Routes,
    /// One permit per open call. Closed when no new calls are accepted.
    window: Arc<Semaphore>,
    /// Cancelled when the stream ends.
    ended: CancellationToken,
}

impl BackendStream {
    /// Creates a stream with an empty window, and returns it with its outgoing messages.
    pub(super) fn new() -> (Arc<Self>, Sent) {
        let (out, sent) = mpsc::channel(limits::BACKEND_QUEUE_MAX);
        let stream = Arc::new(Self {
            out,
            routes: Routes::default(),
            calls: Arc::new(CallTable::default()),
            window: Arc::new(Semaphore::new(0)),
            ended: CancellationToken::new(),
        });
        let calls = Arc::clone(&stream.calls);
        let sent = ReceiverStream::new(sent).filter(move |sent| {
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
        let room = tokio::select! {
            biased;
            () = self.ended.cancelled() => return Err(OpenError::Gone),
            room = self.out.reserve() => room.map_err(|_| OpenError::Gone)?,
        };
        let number = self.calls.open(call, replies, Some(permit));
        let number = number.ok_or(OpenError::Gone)?;
        room.send(Ok(ToBackend {
            call: number,
            message: Some(message),
        }));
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
        let what = ReplyKind::Message(message);
        if replies.send(Reply { call, what }).await.is_err() {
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
        tokio::select! {
            biased;
            () = self.ended.cancelled() => false,
            sent = self.out.send(message) => sent.is_ok(),
        }
    }
}
