//! Bounds the encrypted bytes that wait for a client that does not read.
//!
//! rustls encrypts a write up to its buffer limit before it learns whether the socket accepts the
//! result. A large limit saves system calls, but a broadcast to stalled clients fills every buffer.
//! Writes therefore use the large limit only while the pool is nearly empty, and what they leave
//! behind counts in the pool. Otherwise they use a limit that a connection's fixed cost includes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use roomcast_types::limits::{BURST_BYTES, ONE_READ_BYTES_MAX, TLS_SEND_ALLOWANCE_BYTES};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

use crate::memory::{Pool, Reservation};

/// The large limit applies while less than this fraction of the pool is in use. Backlogs stop at a
/// half, and these buffers must not displace them.
const POOL_DIVISOR: usize = 4;

/// A TLS stream whose send buffer is small, or counts in a pool.
#[derive(Debug)]
pub struct BoundedTls<S> {
    stream: TlsStream<S>,
    pool: Arc<Pool>,
    /// Set while the send buffer may exceed the allowance.
    memory: Option<Reservation>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> BoundedTls<S> {
    /// Wraps a stream whose handshake is complete.
    pub fn new(stream: TlsStream<S>, pool: &Arc<Pool>) -> Self {
        let (pool, memory) = (Arc::clone(pool), None);
        Self {
            stream,
            pool,
            memory,
        }
    }

    fn is_buffering(&self) -> bool {
        self.stream.get_ref().1.wants_write()
    }

    /// Runs a write with an empty send buffer, and counts what it leaves there.
    fn poll_bounded(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut TlsStream<S>>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if self.is_buffering() {
            ready!(Pin::new(&mut *self).poll_flush(cx))?;
        }
        let limit = match self.pool.used() < self.pool.capacity() / POOL_DIVISOR {
            true => BURST_BYTES,
            false => TLS_SEND_ALLOWANCE_BYTES,
        };
        match &mut self.stream {
            TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(limit)),
            TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(limit)),
        }
        let written = ready!(write(Pin::new(&mut self.stream), cx))?;
        let buffered = written.min(limit);
        self.memory = (buffered > TLS_SEND_ALLOWANCE_BYTES && self.is_buffering())
            .then(|| self.pool.charge("TLS send buffers", buffered));
        Poll::Ready(Ok(written))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BoundedTls<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // rustls fills a buffer of any size, however short the reads of its socket are.
        Pin::new(&mut (&mut self.stream).take(ONE_READ_BYTES_MAX)).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for BoundedTls<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_bounded(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_bounded(cx, |stream, cx| stream.poll_write_vectored(cx, bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.memory = None;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
