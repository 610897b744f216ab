//! The timeout for a request's head, measured from its first byte.
//!
//! hyper has a single timeout for this and for idle connections. That one must be long, because a
//! load balancer may reuse a connection after a minute.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};

use super::waiting::Waiter;

/// hyper doubles a connection's buffer whenever a read fills it. This keeps the buffer at 8 KiB.
/// It also keeps the start of a body from counting as an oversized head.
const READ_BYTES_MAX: u64 = 8 * 1024 - 1;

/// The state of an HTTP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Between two requests.
    Idle,
    /// A request head is arriving and must be complete by this deadline.
    Head(Instant),
    /// A request is being handled.
    Serving,
}

/// The request head timer of one HTTP connection. Only the connection's task uses it.
#[derive(Debug, Clone)]
pub(super) struct HeadTimer(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    phase: Mutex<Phase>,
    waiter: Waiter,
}

impl HeadTimer {
    /// Creates the timer for a new connection. It starts immediately for the first request.
    pub(super) fn new(waiter: Waiter) -> Self {
        let phase = Mutex::new(Phase::due());
        Self(Arc::new(Inner { phase, waiter }))
    }

    /// Whether a request head is incomplete, or the first one has not begun.
    pub(super) fn is_running(&self) -> bool {
        matches!(*self.0.phase.lock(), Phase::Head(_))
    }

    /// Wraps the stream, so that the first byte of each request starts the timer.
    pub(super) fn watch<S>(&self, stream: S) -> TimedStream<S> {
        let head_timer = self.clone();
        TimedStream { stream, head_timer }
    }

    /// Runs a request handler with the timer stopped.
    pub(super) async fn serving<F: Future>(&self, answering: F) -> F::Output {
        *self.0.phase.lock() = Phase::Serving;
        self.0.waiter.leave();
        let response = answering.await;
        self.0.waiter.wait();
        *self.0.phase.lock() = Phase::Idle;
        response
    }

    /// Completes when a request head times out. It is polled whenever the task runs, and therefore
    /// after every read.
    pub(super) async fn overdue(&self) {
        let mut timer = pin!(sleep_until(Instant::now()));
        poll_fn(|cx| {
            let Phase::Head(due) = *self.0.phase.lock() else {
                return Poll::Pending;
            };
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            timer.as_mut().poll(cx)
        })
        .await;
    }

    fn read(&self, bytes: usize) {
        let mut phase = self.0.phase.lock();
        if *phase == Phase::Idle {
            *phase = Phase::due();
        }
        if *phase != Phase::Serving {
            self.0.waiter.read(bytes);
        }
    }
}

impl Phase {
    fn due() -> Self {
        Self::Head(Instant::now() + limits::HEADER_READ_TIMEOUT)
    }
}

/// A stream whose reads start the request head timer.
#[derive(Debug)]
pub(super) struct TimedStream<S> {
    stream: S,
    head_timer: HeadTimer,
}

impl<S> TimedStream<S> {
    /// Unwraps the stream after a WebSocket upgrade.
    pub(super) fn into_inner(self) -> S {
        self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut (&mut self.stream).take(READ_BYTES_MAX)).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.head_timer.read(buffer.filled().len() - before);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use roomcast_platform::limiter::table;
    use roomcast_platform::memory::Pool;

    use super::*;
    use crate::client_port::waiting::Waiting;

    #[tokio::test]
    async fn a_large_post_neither_enlarges_the_buffer_nor_evicts_another_connection() {
        let waiting = Waiting::new(&Pool::new(
            &table::CONNECTIONS,
            2 * limits::HTTP_CONNECTION_BYTES,
        ));
        let idle = waiting.enter();
        idle.leave();
        idle.wait();
        let (post, mut buffer) = (vec![0; 100_000], vec![0; limits::HEAD_BYTES_READ_MAX]);
        let mut stream = HeadTimer::new(waiting.enter()).watch(&post[..]);
        assert!(stream.read(&mut buffer).await.unwrap() < 8 * 1024);
        assert!(!idle.evicted.is_cancelled());
    }
}
