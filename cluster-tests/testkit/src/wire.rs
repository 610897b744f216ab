//! A raw Socket.IO v5 connection over an Engine.IO v4 WebSocket, independent of the server's and
//! the SDK's code. It sends exactly what the test specifies, and returns frames unmodified.
//!
//! The methods in this file return their failures, for tests that break connections.
//!
//! - `expect`: methods for scripted exchanges, which panic on anything unexpected.
//! - `packet`: the encoding of packets.

mod expect;
mod packet;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use serde_json::Value;
use tokio::io::DuplexStream;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::http::{HeaderName, HeaderValue};
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{WebSocketStream, client_async};
use tokio_util::either::Either;

pub use packet::{BINARY, Packet, event, hex, prefix, put_attachments, unhex};

/// The handshake query of a client that supports offsets and close codes.
pub const QUERY: &str = "EIO=4&transport=websocket&roomcast=1";
/// The deadline for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// The default of [`Wire::read_timeout`]. It is shorter than the default ping interval, so that a
/// ping timeout cannot pass for the close that a test expects.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// A single write that takes longer has failed.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// CONNECT is held for up to 5 s without a leader, then the transport is closed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The receive buffer of a narrow connection. The kernel doubles this size.
const NARROW_BYTES: u32 = 4 * 1024;

/// Why an operation on a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The TCP connection failed.
    #[error("cannot connect")]
    Connect(#[from] std::io::Error),
    /// The handshake got a status other than 101.
    #[error("refused by status {status}")]
    Status {
        /// HTTP status.
        status: u16,
        /// The `Retry-After` header.
        retry_after: Option<String>,
        /// The body, as text.
        body: String,
    },
    /// The WebSocket failed.
    #[error("websocket failed")]
    WebSocket(#[source] Box<tungstenite::Error>),
    /// An HTTP request of a polling client failed.
    #[error("http failed")]
    Http(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The server violated the protocol.
    #[error("not the protocol: {0}")]
    Protocol(String),
    /// The operation timed out.
    #[error("no answer in time")]
    Timeout,
}

/// An incoming frame.
#[derive(Debug, Clone, PartialEq)]
pub enum Frame {
    /// One Engine.IO packet as text.
    Text(String),
    /// A binary message.
    Binary(Bytes),
    /// The connection ended, with the close frame's code and reason if there was one.
    Closed {
        /// WebSocket close code.
        code: Option<u16>,
        /// The close reason.
        word: String,
    },
}

type WebSocket = WebSocketStream<Either<TcpStream, DuplexStream>>;

/// One connection.
#[derive(Debug)]
pub struct Wire {
    ws: WebSocket,
    /// The Engine.IO handshake.
    pub open: Value,
    /// The deadline for each attachment, and for each message of a scripted exchange.
    pub read_timeout: Duration,
}

impl Wire {
    /// Performs the Engine.IO handshake as a client that supports offsets and close codes. `query`
    /// is added to the usual parameters.
    ///
    /// # Errors
    /// When the server is unreachable or rejects the handshake.
    pub async fn connect(addr: SocketAddr, query: &str) -> Result<Self, WireError> {
        Self::connect_as(addr, &format!("/socket.io/?{QUERY}{query}"), &[]).await
    }

    /// Like [`Wire::connect`], to imitate another client. `target` is the path and the whole query.
    ///
    /// # Errors
    /// When the server is unreachable or rejects the handshake.
    pub async fn connect_as(
        addr: SocketAddr,
        target: &str,
        headers: &[(&str, &str)],
    ) -> Result<Self, WireError> {
        Self::handshake(
            TcpStream::connect(addr),
            format!("ws://{addr}{target}"),
            headers,
        )
        .await
    }

    /// Like [`Wire::connect`], with a small receive buffer, to imitate a slow client.
    ///
    /// # Errors
    /// When the server is unreachable or rejects the handshake.
    pub async fn connect_narrow(addr: SocketAddr, query: &str) -> Result<Self, WireError> {
        let url = format!("ws://{addr}/socket.io/?{QUERY}{query}");
        Self::handshake(narrow(addr), url, &[]).await
    }

    /// Reads the OPEN packet from an in-memory connection, which has no HTTP handshake.
    ///
    /// # Errors
    /// On timeout, or when another frame arrives.
    pub async fn in_memory(stream: DuplexStream) -> Result<Self, WireError> {
        let ws = WebSocketStream::from_raw_socket(Either::Right(stream), Role::Client, None).await;
        let opened = timeout(HANDSHAKE_TIMEOUT, Self::read_open(ws)).await;
        opened.map_err(|_| WireError::Timeout)?
    }

    async fn handshake(
        connecting: impl Future<Output = std::io::Result<TcpStream>>,
        url: String,
        headers: &[(&str, &str)],
    ) -> Result<Self, WireError> {
        let mut request = url.into_client_request().map_err(handshake_error)?;
        for (name, value) in headers {
            let name = HeaderName::from_bytes(name.as_bytes()).expect("a valid header name");
            let value = HeaderValue::from_bytes(value.as_bytes()).expect("a valid header value");
            request.headers_mut().insert(name, value);
        }
        let handshake = async {
            let stream = connecting.await?;
            stream.set_nodelay(true)?;
            let upgraded = client_async(request, Either::Left(stream)).await;
            Self::read_open(upgraded.map_err(handshake_error)?.0).await
        };
        let opened = timeout(HANDSHAKE_TIMEOUT, handshake).await;
        opened.map_err(|_| WireError::Timeout)?
    }

    async fn read_open(ws: WebSocket) -> Result<Self, WireError> {
        let mut wire = Self {
            ws,
            open: Value::Null,
            read_timeout: READ_TIMEOUT,
        };
        match wire.recv().await {
            Frame::Text(text) if text.starts_with("0{") => {
                let open = serde_json::from_str(text.get(1..).unwrap_or_default());
                wire.open = open.map_err(|_| WireError::Protocol(text))?;
                Ok(wire)
            }
            other => Err(WireError::Protocol(format!(
                "{other:?} instead of the handshake"
            ))),
        }
    }

    /// How long the server may be silent before it counts as gone.
    #[must_use]
    pub fn silence(&self) -> Duration {
        let millis = |key| self.open.get(key).and_then(Value::as_u64).unwrap_or(25_000);
        Duration::from_millis(millis("pingInterval") + millis("pingTimeout"))
    }

    /// Sends one Engine.IO packet as text; false when the connection is gone.
    pub async fn try_send(&mut self, text: String) -> bool {
        self.send_message(Message::text(text)).await
    }

    /// Sends Engine.IO packets in one write, so that they arrive together. Returns false if the
    /// connection is gone.
    pub async fn send_together(&mut self, packets: &[String]) -> bool {
        let sending = async {
            for packet in packets {
                self.ws.feed(Message::text(packet.as_str())).await?;
            }
            self.ws.flush().await
        };
        matches!(timeout(WRITE_TIMEOUT, sending).await, Ok(Ok(())))
    }

    /// Sends a Socket.IO packet with its attachments; false when the connection is gone.
    pub async fn send_all(&mut self, text: String, attachments: Vec<Vec<u8>>) -> bool {
        let mut sent = self.try_send(text).await;
        for attachment in attachments {
            sent = sent && self.send_message(Message::binary(attachment)).await;
        }
        sent
    }

    /// Sends a message without a deadline, so it waits for as long as the server does not read.
    ///
    /// # Errors
    /// When the connection is gone.
    pub async fn write(&mut self, message: impl Into<Message>) -> Result<(), tungstenite::Error> {
        self.ws.send(message.into()).await
    }

    async fn send_message(&mut self, message: Message) -> bool {
        matches!(
            timeout(WRITE_TIMEOUT, self.ws.send(message)).await,
            Ok(Ok(()))
        )
    }

    /// The next frame, including Engine.IO pings. Does not respond to pings.
    pub async fn recv(&mut self) -> Frame {
        loop {
            match self.ws.next().await {
                Some(Ok(Message::Text(text))) => return Frame::Text(text.to_string()),
                Some(Ok(Message::Binary(bytes))) => return Frame::Binary(bytes),
                Some(Ok(Message::Close(frame))) => {
                    let code = frame.as_ref().map(|frame| u16::from(frame.code));
                    let word = frame
                        .map(|frame| frame.reason.to_string())
                        .unwrap_or_default();
                    return Frame::Closed { code, word };
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => {
                    return Frame::Closed {
                        code: None,
                        word: String::new(),
                    };
                }
            }
        }
    }

    /// The next frame that is not a ping. Responds to pings.
    ///
    /// # Errors
    /// On timeout.
    pub async fn frame(&mut self, within: Duration) -> Result<Frame, WireError> {
        let step = async {
            loop {
                let frame = self.recv().await;
                if frame != Frame::Text("2".to_owned()) {
                    return frame;
                }
                self.try_send("3".to_owned()).await;
            }
        };
        timeout(within, step).await.map_err(|_| WireError::Timeout)
    }

    /// Emits an event in the main namespace with acknowledgement id 1, and returns the first
    /// argument of the acknowledgement. Events that arrive meanwhile are dropped.
    ///
    /// # Errors
    /// As [`Wire::packet`]. The timeout applies to each packet.
    pub async fn try_ask(
        &mut self,
        name: &str,
        args: &[Value],
        within: Duration,
    ) -> Result<Value, WireError> {
        let (text, attachments) = event("/", Some(1), name, args);
        if !self.send_all(text, attachments).await {
            return Err(WireError::Protocol("the connection is gone".to_owned()));
        }
        loop {
            let packet = self.packet(within).await?;
            if packet.kind == '3' {
                return Ok(packet.data[0].clone());
            }
        }
    }

    /// The next Socket.IO packet, with its attachments inserted into its arguments. Responds to
    /// pings.
    ///
    /// # Errors
    /// On timeout, or when the frame is not a Socket.IO packet.
    pub async fn packet(&mut self, within: Duration) -> Result<Packet, WireError> {
        let frame = self.frame(within).await?;
        let Frame::Text(text) = &frame else {
            return Err(WireError::Protocol(format!(
                "{frame:?} instead of a packet"
            )));
        };
        let Some(mut packet) = Packet::parse(text) else {
            return Err(WireError::Protocol(text.clone()));
        };
        self.attachments(&mut packet).await?;
        Ok(packet)
    }

    /// Reads the attachments that follow a packet, and inserts them into its arguments.
    ///
    /// # Errors
    /// On timeout, or when another frame arrives.
    pub async fn attachments(&mut self, packet: &mut Packet) -> Result<(), WireError> {
        let mut attachments = Vec::new();
        while attachments.len() < packet.attachment_count {
            match timeout(self.read_timeout, self.recv())
                .await
                .map_err(|_| WireError::Timeout)?
            {
                Frame::Binary(bytes) => attachments.push(bytes),
                other => return Err(WireError::Protocol(format!("{other:?} amid attachments"))),
            }
        }
        put_attachments(&mut packet.data, &attachments);
        Ok(())
    }

    /// Sends CONNECT and returns the response, a packet of type `0` or `4`.
    ///
    /// # Errors
    /// On timeout, or when the transport is closed.
    pub async fn connect_namespace(
        &mut self,
        namespace: &str,
        auth: &Value,
    ) -> Result<Packet, WireError> {
        self.try_send(format!("40{}{auth}", prefix(namespace)))
            .await;
        self.packet(CONNECT_TIMEOUT).await
    }
}

/// Opens a TCP connection with a small receive buffer.
async fn narrow(addr: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_recv_buffer_size(NARROW_BYTES)?;
    socket.connect(addr).await
}

fn handshake_error(error: tungstenite::Error) -> WireError {
    let tungstenite::Error::Http(response) = error else {
        return WireError::WebSocket(Box::new(error));
    };
    let retry_after = response.headers().get("retry-after");
    WireError::Status {
        status: response.status().as_u16(),
        retry_after: retry_after
            .and_then(|value| value.to_str().ok())
            .map(ToOwned::to_owned),
        body: String::from_utf8_lossy(response.body().as_deref().unwrap_or_default()).into_owned(),
    }
}

#[cfg(test)]
mod tests;
