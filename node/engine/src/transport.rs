//! The interface between a session and its transport.
//!
//! It has two halves, so that reading never waits for writing. A transport handles framing only,
//! not heartbeats, queue limits or the decision to close.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::engineio::Packet;
use roomcast_proto::websocket::FrameError;
use roomcast_types::limits;

use super::client::ClientKind;
use super::close::CloseReason;
use super::outbox::{Batch, Outbox, SharedWriter, Written};

/// Why a transport yields no more packets.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The client sent a close packet or a close frame.
    #[error("closed by the client")]
    ClosedByPeer,
    /// The connection ended without a close packet or close frame.
    #[error("connection ended")]
    Ended,
    /// The connection failed.
    #[error("connection failed")]
    Io(#[from] io::Error),
    /// The client violated the transport protocol. The text names the rule.
    #[error("protocol violation: {0}")]
    Protocol(&'static str),
    /// A text frame was not UTF-8; WebSocket has a close code for that.
    #[error("text message is not valid UTF-8")]
    NotUtf8,
    /// A packet from the client cannot be decoded.
    #[error("packet cannot be decoded")]
    Packet(#[from] roomcast_proto::DecodeError),
    /// A message was larger than allowed.
    #[error("message exceeds the maximum payload size")]
    TooLarge,
}

impl From<FrameError> for TransportError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Violation(rule) => Self::Protocol(rule),
            FrameError::TooLarge => Self::TooLarge,
        }
    }
}

impl TransportError {
    /// The label for the protocol error metric, if the client is at fault.
    pub(crate) const fn error_label(&self) -> Option<&'static str> {
        match self {
            Self::Protocol(_) | Self::NotUtf8 => Some("websocket"),
            Self::Packet(_) => Some("engineio"),
            Self::TooLarge => Some("too_large"),
            Self::ClosedByPeer | Self::Ended | Self::Io(_) => None,
        }
    }

    /// Maps the error to the reason with which the session closes.
    #[must_use]
    pub fn close_reason(&self) -> CloseReason {
        match self {
            Self::ClosedByPeer => CloseReason::ClientClosed,
            Self::Ended => CloseReason::TransportClosed,
            Self::Io(_) => CloseReason::TransportError,
            Self::NotUtf8 => CloseReason::NotUtf8,
            Self::Protocol(_) | Self::Packet(_) => CloseReason::ParseError,
            Self::TooLarge => CloseReason::TooLarge,
        }
    }
}

/// The read half of a transport, which yields the client's Engine.IO packets in order.
pub(crate) trait PacketSource: Send {
    /// Returns the next packet. Replies to transport control frames go to `outbox`. Cancel safe.
    fn next(
        &mut self,
        outbox: &Outbox,
    ) -> impl Future<Output = Result<Packet, TransportError>> + Send;

    /// Discards input until the client's end of stream. The caller limits the time, and the
    /// transport limits the bytes.
    fn linger(&mut self) -> impl Future<Output = ()> + Send;
}

/// The write half of a transport.
pub(crate) trait FrameSink: Send {
    /// Waits until the transport can accept frames. Until then they stay in the outbox, where later
    /// frames join them. A WebSocket is always ready. Polling is ready while a GET is pending.
    fn ready(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Writes as much of a non-empty batch as the transport accepts at once, and removes the
    /// completed frames. Cancel safe: a partly written frame stays first and is continued.
    fn write(&mut self, batch: &mut Batch) -> impl Future<Output = io::Result<Written>> + Send;

    /// Flushes any bytes that the connection buffers. Called before the session goes idle.
    fn flush(&mut self) -> impl Future<Output = io::Result<()>> + Send;

    /// The connection's handle for batch writers, if it can be shared.
    fn shared_writer(&self) -> Option<&Arc<dyn SharedWriter>>;

    /// The first batch index at which a frame may be inserted: 1 while the first frame is partly
    /// written, otherwise 0.
    fn boundary(&self) -> usize;

    /// Notifies the client in the way that suits its kind, and shuts down the write half. Call this
    /// only when the batch is empty or [`FrameSink::boundary`] is 0.
    fn close(
        &mut self,
        reason: CloseReason,
        client: ClientKind,
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// Whether queued frames are written before closing for this reason.
    fn flushes(&self, reason: CloseReason) -> bool {
        reason.flushes()
    }

    /// Time allowed for flushing and closing.
    fn close_deadline(&self) -> Duration {
        limits::CLOSE_FLUSH_DEADLINE
    }
}
