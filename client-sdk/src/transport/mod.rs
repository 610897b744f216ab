//! The transport interface: a reader and a writer of Engine.IO messages.
//!
//! - [`websocket`]: the WebSocket transport.
//! - [`polling`]: the long-polling transport and its upgrade.
//! - [`requests`]: the HTTP requests of long-polling.
//! - [`unsent`]: the messages that have not reached the network.
//! - [`dialer`]: TCP and TLS connections.
//! - [`negotiated`]: the transport in use and its size limit.
//!
//! A transport never reconnects and knows nothing about Socket.IO.

mod dialer;
mod negotiated;
mod polling;
mod requests;
mod unsent;
mod websocket;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub(crate) use dialer::Dialer;
use futures_util::{Sink, Stream};
use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
pub(crate) use negotiated::Negotiated;
use roomcast_proto::engineio::{OpenPacket, Packet};
pub(crate) use unsent::Unsent;

use crate::endpoint::Endpoint;

/// How much of an error response is quoted in the error.
const QUOTED_BYTES_MAX: usize = 300;
/// The transport error for an incoming message above the limit.
pub(crate) const TOO_LARGE: &str = "a message is larger than ClientOptions::message_bytes_max";

/// How a client connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Transports {
    /// Only WebSocket.
    #[default]
    WebSocket,
    /// Only HTTP long-polling.
    Polling,
    /// Long-polling first, and then WebSocket if the network allows it.
    Upgrade,
}

/// The transport that a connection currently uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transport {
    /// WebSocket.
    WebSocket,
    /// HTTP long-polling.
    Polling,
}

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
    /// The server responded with an HTTP error.
    #[error("rejected with HTTP status {status}: {text}")]
    Refused {
        status: u16,
        /// The start of the body, or else the name of the status.
        text: String,
        /// The `Retry-After` header, if it is given in seconds.
        retry_after: Option<Duration>,
    },
    /// The network or the peer's framing failed.
    #[error("{0}")]
    Failed(String),
}

impl TransportError {
    fn failed(error: impl ToString) -> Self {
        Self::Failed(error.to_string())
    }

    fn refused(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(&body[..body.len().min(QUOTED_BYTES_MAX)]);
        let text = match body.trim() {
            "" => status.canonical_reason().unwrap_or_default(),
            text => text,
        };
        Self::Refused {
            status: status.as_u16(),
            text: text.replace(char::is_control, " "),
            retry_after: retry_after(headers),
        }
    }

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

/// A transport with its open packet, or the error from opening it.
pub(crate) type Opened = Result<((Reader, Writer, Unsent), OpenPacket), TransportError>;

/// Opens transports.
pub(crate) struct Connector {
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) transports: Transports,
    pub(crate) negotiated: Arc<Negotiated>,
}

impl Connector {
    /// Performs the Engine.IO handshake with `endpoint`.
    pub(crate) async fn open(&self, endpoint: &Endpoint) -> Opened {
        match self.transports {
            Transports::WebSocket => websocket::open(self, endpoint).await,
            Transports::Polling | Transports::Upgrade => polling::open(self, endpoint).await,
        }
    }
}

fn open_packet(text: Bytes) -> Result<OpenPacket, TransportError> {
    match Packet::decode_text(text) {
        Ok(Packet::Open(data)) => OpenPacket::decode(&data).map_err(TransportError::failed),
        _ => Err(TransportError::failed(
            "the response is not an Engine.IO handshake",
        )),
    }
}

/// Parses `Retry-After` in seconds. Roomcast never sends the date form.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_in_seconds_only() {
        let mut headers = HeaderMap::new();
        assert_eq!(retry_after(&headers), None);
        headers.insert(RETRY_AFTER, "2".parse().unwrap());
        assert_eq!(retry_after(&headers), Some(Duration::from_secs(2)));
        let date = "Wed, 21 Oct 2015 07:28:00 GMT";
        headers.insert(RETRY_AFTER, date.parse().unwrap());
        assert_eq!(retry_after(&headers), None);
    }
}
