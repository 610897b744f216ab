//! Ends a connection between nodes when the peer's CA is no longer trusted.
//!
//! The first read or write after a reload verifies the peer's chain again, so no further byte
//! passes. Keep-alive pings cause that read or write on an idle connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use rustls::pki_types::UnixTime;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::members::{Configs, MemberTls};
use super::stream::MaybeTlsStream;
use crate::files::Watched;
use crate::logging::LogThrottle;

static CLOSED: LogThrottle = LogThrottle::new();

/// A connection to another node. It fails after the peer's CA has been removed.
#[derive(Debug)]
pub struct MemberStream {
    stream: MaybeTlsStream,
    configs: Option<Watched<Configs>>,
    /// The configuration that last accepted the peer. It starts empty, because a reload can happen
    /// during the handshake.
    accepted_by: Weak<Configs>,
    /// The time at which the chain must have been valid. A connection keeps its first certificate,
    /// so the current time would disconnect peers that have renewed their certificates correctly.
    opened: UnixTime,
}

impl MemberStream {
    /// Wraps a connection directly after its handshake. `tls` is this node's configuration.
    pub fn new(stream: MaybeTlsStream, tls: Option<&MemberTls>) -> Self {
        Self {
            stream,
            configs: tls.map(|tls| tls.configs.clone()),
            accepted_by: Weak::new(),
            opened: UnixTime::now(),
        }
    }

    /// Returns the connection, unless the current CAs reject the peer.
    fn trusted(&mut self) -> io::Result<Pin<&mut MaybeTlsStream>> {
        if let (MaybeTlsStream::Tls(stream), Some(configs)) = (&self.stream, &self.configs) {
            let current = configs.get();
            if !std::ptr::eq(self.accepted_by.as_ptr(), Arc::as_ptr(&current)) {
                current.verify_peer(stream, self.opened).map_err(closed)?;
                self.accepted_by = Arc::downgrade(&current);
            }
        }
        Ok(Pin::new(&mut self.stream))
    }
}

/// Logs why a connection ends. This is no warning, because it is part of every change of the CA.
fn closed(error: rustls::Error) -> io::Error {
    CLOSED.count(&error.to_string(), |error, _| {
        tracing::info!(
            error,
            "closed the peer connections whose CA is no longer in peer-tls-ca-file"
        );
    });
    io::Error::new(io::ErrorKind::ConnectionAborted, error)
}

impl AsyncRead for MemberStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.trusted()?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for MemberStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.trusted()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.trusted()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.trusted()?.poll_shutdown(cx)
    }
}
