//! Opens a client's connections.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_util::either::Either;

use crate::websocket::{PATH, Stream, WebSocket};

/// What a browser offers.
const COMPRESSION: &str =
    "Sec-WebSocket-Extensions: permessage-deflate; client_max_window_bits\r\n";

/// How a client reaches a server. The default is plain TCP with the system's choices.
#[derive(Debug, Clone, Default)]
pub struct Connector {
    /// Enables TLS. The server's certificate must name its IP address.
    pub tls: Option<Arc<ClientConfig>>,
    /// The local address.
    pub source: Option<Ipv4Addr>,
    /// The size of the kernel's receive buffer. A slow reader needs a small one.
    pub receive_buffer_bytes: Option<u32>,
    /// Whether a handshake offers compression. Messages are not inflated.
    pub offers_compression: bool,
}

impl Connector {
    /// Opens a connection for any protocol.
    ///
    /// # Errors
    /// When the connection or the TLS handshake fails.
    pub async fn stream(&self, addr: SocketAddr) -> io::Result<Stream> {
        let socket = match addr {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if let Some(source) = self.source {
            socket.bind((source, 0).into())?;
        }
        if let Some(bytes) = self.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        let stream = socket.connect(addr).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            return Ok(Either::Left(stream));
        };
        // The box keeps the handshake's large state out of every client's task.
        let tls = TlsConnector::from(Arc::clone(tls));
        let handshake = Box::pin(tls.connect(addr.ip().into(), stream));
        Ok(Either::Right(Box::new(handshake.await?)))
    }

    /// Opens a WebSocket at the default path. Each parameter of `query` begins with `&`.
    pub(crate) async fn websocket(&self, addr: SocketAddr, query: &str) -> io::Result<WebSocket> {
        let headers = if self.offers_compression {
            COMPRESSION
        } else {
            ""
        };
        WebSocket::open(self.stream(addr).await?, addr, (PATH, query), headers).await
    }
}
