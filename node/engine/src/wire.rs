//! The optional wire formats: Engine.IO 3 and WebSocket compression.
//!
//! Only the transports and the heartbeat depend on them. An outbox holds the same frames for every
//! client.

use std::time::Duration;

use bytes::Bytes;
use roomcast_proto::engineio::{Packet, v3};

pub use super::deflate::Deflate;
use super::handshake::Handshake;
use super::sid::Sid;

/// The optional wire formats that a node accepts in handshakes, and the pace of its writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WireOptions {
    /// Whether Engine.IO 3 clients may open sessions.
    pub allow_eio3: bool,
    /// The size from which WebSocket messages are compressed. `None` disables the extension.
    pub compression_bytes_min: Option<u32>,
    /// The time between two writes of events to a busy WebSocket. Zero writes each event at once.
    pub write_interval: Duration,
}

/// A connection that has been upgraded to WebSocket.
#[derive(Debug)]
pub struct WebSocketConnection<R, W> {
    /// The read half.
    pub read: R,
    /// The write half.
    pub write: W,
    /// Bytes that followed the handshake and were read with it.
    pub received: bytes::Bytes,
    /// The compression that the handshake has negotiated.
    pub deflate: Option<Deflate>,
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

/// The form of the polling payloads that an Engine.IO 3 client receives.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum PayloadForm {
    #[default]
    Text,
    /// Binary for a payload that contains binary data.
    AsNeeded,
    /// For Python, which reads the text form's lengths as code points and so misreads an emoji.
    Binary,
}

impl PayloadForm {
    pub(crate) fn of(handshake: &Handshake) -> Self {
        match (handshake.query("b64"), handshake.query("t")) {
            (Some(_), _) => Self::Text,
            // Only Python sends its clock with a fraction.
            (_, Some(stamp)) if stamp.contains('.') && stamp.parse::<f64>().is_ok() => Self::Binary,
            _ => Self::AsNeeded,
        }
    }

    pub(crate) fn encode(self, packets: &[Packet]) -> Bytes {
        match self {
            Self::Text => v3::encode_payload(packets, false),
            Self::AsNeeded => v3::encode_payload(packets, true),
            Self::Binary => v3::encode_binary_payload(packets),
        }
    }
}
