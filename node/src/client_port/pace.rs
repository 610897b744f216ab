//! The time that a request's head may take, from its first byte on. hyper knows one time for that
//! and for an idle connection, which a balancer keeps for a minute before it uses it again.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};

use roomcast_core::limits;

/// Where a connection is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Between two requests.
    Idle,
    /// A head has begun to come, and is due.
    Head(Instant),
    /// A request is answered.
    Serving,
}

/// The pace of one HTTP connection. Everything of it happens in the connection's task.
#[derive(Debug, Clone)]
pub(super) struct Pace(Arc<Mutex<Phase>>);

impl Pace {
    /// Of a connection that has just come: its first head is due.
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Phase::due())))
    }

    /// The stream whose bytes tell.
    pub(super) fn watch<S>(&self, stream: S) -> Paced<S> {
        let pace = self.clone();
        Paced { stream, pace }
    }

    /// Answers a request whose head is there.
    pub(super) async fn serving<F: Future>(&self, answering: F) -> F::Output {
        *self.0.lock() = Phase::Serving;
        let answer = answering.await;
        *self.0.lock() = Phase::Idle;
        answer
    }

    /// Completes when a head has taken too long. Looked at whenever the task runs, so after every
    /// read.
    pub(super) async fn overdue(&self) {
        let mut timer = pin!(sleep_until(Instant::now()));
        poll_fn(|cx| {
            let Phase::Head(due) = *self.0.lock() else {
                return Poll::Pending;
            };
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            timer.as_mut().poll(cx)
        })
        .await;
    }

    fn read(&self) {
        let mut phase = self.0.lock();
        if *phase == Phase::Idle {
            *phase = Phase::due();
        }
    }
}

impl Phase {
    fn due() -> Self {
        Self::Head(Instant::now() + limits::HEADER_READ_TIMEOUT)
    }
}

/// A connection whose pace is watched.
#[derive(Debug)]
pub(super) struct Paced<S> {
    stream: S,
    pace: Pace,
}

impl<S> Paced<S> {
    /// The connection, when it is no longer HTTP's.
    pub(super) fn into_inner(self) -> S {
        self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.pace.read();
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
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
