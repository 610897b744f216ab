//! Engine statistics as plain atomics, which the metrics endpoint reads.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::close::CloseReason;

/// Monotonic counters for all sessions of a node. [`CounterValues`] describes each one.
#[derive(Debug, Default)]
pub struct Counters {
    opened: AtomicU64,
    /// Indexed like [`CloseReason::ALL`].
    closed: [AtomicU64; CloseReason::ALL.len()],
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    frames_out: AtomicU64,
    bytes_out: AtomicU64,
    writes: AtomicU64,
    outbox_full: AtomicU64,
    handshakes_rejected: AtomicU64,
    bad_handshakes: AtomicU64,
    connections_refused: AtomicU64,
}

/// A snapshot of [`Counters`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CounterValues {
    /// Sessions opened.
    pub opened: u64,
    /// Sessions closed, in the order of [`CloseReason::ALL`].
    pub closed: [u64; CloseReason::ALL.len()],
    /// Messages received.
    pub messages_in: u64,
    /// Bytes of messages received.
    pub bytes_in: u64,
    /// Messages written completely.
    pub frames_out: u64,
    /// Bytes of messages written.
    pub bytes_out: u64,
    /// Vectored writes. `frames_out / writes` shows how well writes are coalesced.
    pub writes: u64,
    /// Pushes rejected because an outbox was full.
    pub outbox_full: u64,
    /// Handshakes rejected temporarily (429, 503).
    pub refused: u64,
    /// Handshakes rejected permanently (400, 403).
    pub bad_handshakes: u64,
    /// Connections rejected at the connection limit.
    pub connections_refused: u64,
}

impl CounterValues {
    /// Sessions open now.
    #[must_use]
    pub fn open(&self) -> u64 {
        self.opened.saturating_sub(self.closed.iter().sum())
    }
}

impl Counters {
    /// Takes a snapshot. Each value is exact, but the values are not read atomically together.
    #[must_use]
    pub fn values(&self) -> CounterValues {
        // Read `closed` before `opened`, so that the difference is never negative.
        let closed = std::array::from_fn(|i| self.closed[i].load(Relaxed));
        CounterValues {
            opened: self.opened.load(Relaxed),
            closed,
            messages_in: self.messages_in.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            frames_out: self.frames_out.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            writes: self.writes.load(Relaxed),
            outbox_full: self.outbox_full.load(Relaxed),
            refused: self.handshakes_rejected.load(Relaxed),
            bad_handshakes: self.bad_handshakes.load(Relaxed),
            connections_refused: self.connections_refused.load(Relaxed),
        }
    }

    pub(crate) fn session_opened(&self) {
        self.opened.fetch_add(1, Relaxed);
    }

    pub(crate) fn session_closed(&self, reason: CloseReason) {
        self.closed[reason.index()].fetch_add(1, Relaxed);
    }

    pub(crate) fn message_received(&self, bytes: usize) {
        self.messages_in.fetch_add(1, Relaxed);
        self.bytes_in.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn written(&self, frames: usize, bytes: usize) {
        self.writes.fetch_add(1, Relaxed);
        self.frames_out.fetch_add(frames as u64, Relaxed);
        self.bytes_out.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn outbox_full(&self) {
        self.outbox_full.fetch_add(1, Relaxed);
    }

    pub fn handshake_rejected(&self) {
        self.handshakes_rejected.fetch_add(1, Relaxed);
    }

    pub fn handshake_bad(&self) {
        self.bad_handshakes.fetch_add(1, Relaxed);
    }

    pub fn connection_rejected(&self) {
        self.connections_refused.fetch_add(1, Relaxed);
    }
}
