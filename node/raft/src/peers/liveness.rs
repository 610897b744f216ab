//! Ends the data connections to a node when the control connection to that node ends.
//!
//! A ping on a saturated connection waits behind the data, so it needs a long timeout. The control
//! connection carries no data, and its pings detect a partition promptly for both.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// How a connection learns that its peer is gone. The connections to a node share the `Notify`.
#[derive(Debug, Clone)]
pub(super) enum Liveness {
    /// By its own pings.
    Alone,
    /// By its own pings, and it notifies the data connections.
    Control(Arc<Notify>),
    /// From the control connection.
    Data(Arc<Notify>),
}

/// A connection that follows its [`Liveness`].
pub(super) struct Watched<S> {
    stream: S,
    liveness: Liveness,
    lost: Option<Pin<Box<OwnedNotified>>>,
}

impl<S: Unpin> Watched<S> {
    pub(super) fn new(stream: S, liveness: Liveness) -> Self {
        let lost = match &liveness {
            Liveness::Data(lost) => Some(Box::pin(Arc::clone(lost).notified_owned())),
            Liveness::Alone | Liveness::Control(_) => None,
        };
        Self {
            stream,
            liveness,
            lost,
        }
    }

    /// Fails an operation that would wait for a lost peer.
    fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match (operation(Pin::new(&mut self.stream), cx), &mut self.lost) {
            (Poll::Pending, Some(lost)) => {
                let aborted = |()| Err(io::ErrorKind::ConnectionAborted.into());
                lost.as_mut().poll(cx).map(aborted)
            }
            (polled, _) => polled,
        }
    }
}

impl<S> Drop for Watched<S> {
    fn drop(&mut self) {
        if let Liveness::Control(lost) = &self.liveness {
            lost.notify_waiters();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, |it, cx| it.poll_read(cx, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll(cx, |it, cx| it.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut()
            .poll(cx, |it, cx| it.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, S::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, S::poll_shutdown)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;

    #[tokio::test]
    async fn the_end_of_the_control_connection_ends_only_the_existing_data_connections() {
        let (lost, (one, other)) = (Arc::<Notify>::default(), duplex(1));
        let mut earlier = Watched::new(one, Liveness::Data(lost.clone()));
        assert!(earlier.read_u8().now_or_never().is_none());
        drop(Watched::new((), Liveness::Control(lost.clone())));
        let mut later = Watched::new(other, Liveness::Data(lost));
        assert!(earlier.read_u8().await.is_err());
        assert!(later.read_u8().now_or_never().is_none());
    }
}
