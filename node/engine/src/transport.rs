//! The interface between a session and its transport.
//!
//! It has two halves, so that reading never waits for writing. A transport handles framing only,
//! not heartbeats, queue limits or the decision to close.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::engineio::Packet;
use roomcast_types::limits;

use super::client::ClientKind;
use super::close::CloseReason;
use super::error::TransportError;
use super::outbox::{Batch, Outbox, SharedWriter, Written};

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
    /// only when the batch is empty or [`FrameSink::boundary`] is 0. `text` replaces the reason's
    /// text in a close frame.
    fn close(
        &mut self,
        reason: CloseReason,
        text: Option<&'static str>,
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
