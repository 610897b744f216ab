//! The API port's listener: a bounded number of connections; at the bound, accepting waits and the
//! kernel's backlog holds the rest.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use roomcast_base::listener::accept;
use roomcast_base::process;
use roomcast_base::tls::TlsPort;

/// Connections of the API port: more than followers and backends can hold, for operators.
pub const CONNECTIONS_MAX: usize = 1024;

/// Accepts while there are permits.
#[derive(Debug)]
pub struct ApiListener {
    inner: TcpListener,
    /// One per open connection; never closed.
    permits: Arc<Semaphore>,
    /// A connection that is this file or a later one is dropped.
    files_max: RawFd,
    /// The port's certificate; `None`: it is plain.
    tls: Option<TlsPort>,
}

impl ApiListener {
    /// Takes a bound listener.
    #[must_use]
    pub fn new(inner: TcpListener, connections_max: usize) -> Self {
        Self {
            inner,
            permits: Arc::new(Semaphore::new(connections_max)),
            files_max: process::api_files_max(),
            tls: None,
        }
    }

    /// The same with TLS, if there is a certificate.
    #[must_use]
    pub fn secured(self, tls: Option<TlsPort>) -> Self {
        Self { tls, ..self }
    }

    /// The port's certificate.
    pub(super) fn tls(&self) -> Option<TlsPort> {
        self.tls.clone()
    }

    /// The next connection, once there is a permit for it.
    pub(super) async fn accept(&self) -> (Permitted, SocketAddr) {
        let permits = Arc::clone(&self.permits);
        let permit = permits
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
        loop {
            let (stream, remote) = accept(&self.inner).await;
            if stream.as_raw_fd() < self.files_max {
                let permitted = Permitted {
                    stream,
                    _permit: permit,
                };
                return (permitted, remote);
            }
            tracing::debug!(%remote, "no open file is left for this connection");
        }
    }
}

/// A connection that gives its permit back when it ends.
#[derive(Debug)]
pub(super) struct Permitted {
    stream: TcpStream,
    _permit: OwnedSemaphorePermit,
}

impl AsyncRead for Permitted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Permitted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
