//! The optional wire formats: Engine.IO 3 and WebSocket compression.
//!
//! Only the transports and the heartbeat depend on them. An outbox holds the same frames for every
//! client.

use super::engine::WebSocketConnection;
use super::sid::Sid;
pub use super::websocket::deflate::Deflate;

/// The optional wire formats that a node accepts in handshakes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WireOptions {
    /// Whether Engine.IO 3 clients may open sessions.
    pub allow_eio3: bool,
    /// The size from which WebSocket messages are compressed. `None` disables the extension.
    pub compression_bytes_min: Option<u32>,
}

/// A WebSocket connection with the extension that its handshake negotiated.
#[derive(Debug)]
pub struct Negotiated<R, W> {
    pub connection: WebSocketConnection<R, W>,
    pub deflate: Option<Deflate>,
}

impl<R, W> From<WebSocketConnection<R, W>> for Negotiated<R, W> {
    fn from(connection: WebSocketConnection<R, W>) -> Self {
        Self {
            connection,
            deflate: None,
        }
    }
}

/// How packets become the messages of one WebSocket.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Framing {
    pub(crate) is_eio3: bool,
    pub(crate) deflate: Option<Deflate>,
}

impl Framing {
    pub(crate) const fn new(sid: Sid, deflate: Option<Deflate>) -> Self {
        Self {
            is_eio3: sid.is_eio3(),
            deflate,
        }
    }
}
