//! Ends the data connections to a node when the control connection to that node ends.
//!
//! A ping on a saturated connection waits behind the data, so it needs a long timeout. The control
//! connection carries no data, and its pings detect a partition promptly for both.
//!
//! A connection also suspects its route when it ends or falls silent, and ends when its route
//! changes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;
use tokio::time::Instant;
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::route::Path;
use super::settings::SILENCE_SUSPECT_AFTER;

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
    path: Path,
    replaced: Pin<Box<WaitForCancellationFutureOwned>>,
    /// The time of the last read. `None` for a data connection, whose pings are too rare and slow.
    read_at: Option<Instant>,
}

impl<S: Unpin> Watched<S> {
    pub(super) fn new(stream: S, liveness: Liveness, path: Path) -> Self {
        let lost = match &liveness {
            Liveness::Data(lost) => Some(Box::pin(Arc::clone(lost).notified_owned())),
            Liveness::Alone | Liveness::Control(_) => None,
        };
        Self {
            read_at: lost.is_none().then(Instant::now),
            replaced: Box::pin(path.replaced.clone().cancelled_owned()),
            stream,
            liveness,
            lost,
            path,
        }
    }

    /// Called before each write, so that it needs no timer.
    fn check_silence(&self) {
        if self
            .read_at
            .is_some_and(|at| at.elapsed() > SILENCE_SUSPECT_AFTER)
        {
            self.path.suspect();
        }
    }

    fn is_abandoned(&mut self, cx: &mut Context<'_>) -> bool {
        let lost = self.lost.as_mut();
        lost.is_some_and(|lost| lost.as_mut().poll(cx).is_ready())
            || self.replaced.as_mut().poll(cx).is_ready()
    }

    /// Fails an operation that would wait for a lost peer, or on a former path.
    fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let polled = operation(Pin::new(&mut self.stream), cx);
        match polled.is_pending() && self.is_abandoned(cx) {
            true => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
            false => polled,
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
        let this = self.get_mut();
        let polled = this.poll(cx, |it, cx| it.poll_read(cx, buffer));
        if polled.is_ready() && this.read_at.is_some() {
            this.read_at = Some(Instant::now());
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_silence();
        self.get_mut().poll(cx, |it, cx| it.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_silence();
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
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::super::route::{Detour, Route};
    use super::*;

    #[tokio::test]
    async fn the_end_of_the_control_connection_ends_only_the_existing_data_connections() {
        let (lost, (one, other)) = (Arc::<Notify>::default(), duplex(1));
        let path = || Route::fixed(None).path();
        let mut earlier = Watched::new(one, Liveness::Data(lost.clone()), path());
        assert!(earlier.read_u8().now_or_never().is_none());
        drop(Watched::new((), Liveness::Control(lost.clone()), path()));
        let mut later = Watched::new(other, Liveness::Data(lost), path());
        assert!(earlier.read_u8().await.is_err());
        assert!(later.read_u8().now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_suspects_its_route_and_ends_when_the_route_changes() {
        let (route, (near, mut far)) = (Route::fixed(None), duplex(8));
        let mut near = Watched::new(near, Liveness::Alone, route.path());
        tokio::time::advance(2 * SILENCE_SUSPECT_AFTER).await;
        far.write_u8(0).await.unwrap();
        near.read_u8().await.unwrap();
        near.write_u8(0).await.unwrap();
        assert!(!route.is_suspected());

        tokio::time::advance(2 * SILENCE_SUSPECT_AFTER).await;
        near.write_u8(0).await.unwrap();
        assert!(route.is_suspected());
        let (address, request) = Default::default();
        route.set(Some(Detour { address, request }));
        assert!(near.read_u8().await.is_err());
    }
}
