//! Decides how long connects, joins and disconnects wait for more of their kind
//! (docs/internals/design.md, "Producers").
//!
//! In a reconnect storm, entries with a few such operations each would cost more than the
//! operations themselves.

use roomcast_types::limits::{BATCH_CROWD_MIN, BATCH_CROWD_PAUSE, STORM_PAUSES_MAX};
use tokio::time::Instant;

/// The pause after a batch with many such operations.
#[derive(Debug, Clone, Copy)]
pub(super) struct StormPause {
    pub(super) until: Instant,
    /// The operations that were waiting when the pause was last extended.
    waiting: usize,
    extensions_left: u32,
}

impl StormPause {
    /// Returns the pause after a batch that has `churn` such operations, if any.
    pub(super) fn after(now: Instant, churn: usize) -> Option<Self> {
        (churn >= BATCH_CROWD_MIN).then(|| Self {
            until: now + BATCH_CROWD_PAUSE,
            waiting: 0,
            extensions_left: STORM_PAUSES_MAX - 1,
        })
    }

    /// Ends a pause that is due, unless several operations have arrived during it. While the batch
    /// is in flight, its clients have had no chance to send their next ones.
    pub(super) fn check(self, now: Instant, waiting: usize, is_in_flight: bool) -> Option<Self> {
        if now < self.until {
            return Some(self);
        }
        (is_in_flight || waiting > self.waiting + 1).then_some(Self {
            until: self.until + BATCH_CROWD_PAUSE,
            waiting,
            extensions_left: self.extensions_left.checked_sub(1)?,
        })
    }
}
