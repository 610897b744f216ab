//! The transport interface: a reader and a writer of Engine.IO messages.
//!
//! The connection task depends only on [`Connector`], so polling or a simulated network could
//! replace [`websocket`]. A transport never reconnects and knows nothing about Socket.IO.

pub(crate) mod websocket;

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Sink, Stream};

use crate::endpoint::Endpoint;

/// One message of the transport: an Engine.IO text packet, or the bytes of a binary one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    /// A text packet, type character included.
    Text(Bytes),
    /// A binary message.
    Binary(Bytes),
}

/// Why a transport could not be opened, or ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransportError {
    /// The server closed the transport.
    #[error("closed by the server ({code:?} {word})")]
    Closed {
        /// The close code, if a close frame was received.
        code: Option<u16>,
        /// The close reason.
        word: String,
    },
    /// The server responded to the handshake with an HTTP error.
    #[error("handshake rejected with HTTP status {status}")]
    Refused {
        status: u16,
        /// The `Retry-After` header, if it is given in seconds.
        retry_after: Option<Duration>,
    },
    /// The network or the peer's framing failed.
    #[error("{0}")]
    Failed(String),
}

impl TransportError {
    /// The error for a connection that ended without a close frame.
    pub(crate) fn end() -> Self {
        Self::Closed {
            code: None,
            word: String::new(),
        }
    }
}

/// The read half. The end of the stream is a close without a close frame.
pub(crate) type Reader = Pin<Box<dyn Stream<Item = Result<Message, TransportError>> + Send>>;
/// The write half. Closing it sends a close frame, but dropping both halves does not.
pub(crate) type Writer = Pin<Box<dyn Sink<Message, Error = TransportError> + Send>>;

/// Opens transports.
pub(crate) trait Connector: Send + Sync + 'static {
    /// Opens a transport to `endpoint`, without reading the Engine.IO open packet.
    fn connect(
        &self,
        endpoint: &Endpoint,
    ) -> impl Future<Output = Result<(Reader, Writer), TransportError>> + Send;
}
