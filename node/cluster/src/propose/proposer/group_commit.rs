//! Decides when the next batch waits for more operations
//! (docs/internals/overload-control.md, "Batching delays").
//!
//! A log entry costs far more than an operation, so operations that overlap in time should share
//! one. Like PostgreSQL's `commit_delay`, the wait applies only while operations do overlap. A
//! lone caller that waits for each acknowledgement never waits here.
//!
//! After three batches in a row have overlapped with other operations, the next batch waits for up
//! to 0.9 ms after each commit. The runtime's timer has steps of 1 ms, so the wait can last about 2
//! ms if nothing else arrives. Each node decides this for its own operations.

use roomcast_types::limits::{GROUP_COMMIT_DELAY, GROUP_COMMIT_ROUNDS_MIN};
use tokio::time::Instant;

/// The state of one proposer's group commit.
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    /// How many batches in a row have overlapped with other operations.
    busy_rounds: u32,
    window: Option<CollectionPeriod>,
}

/// The time after a commit in which operations are collected.
#[derive(Debug, Clone, Copy)]
struct CollectionPeriod {
    until: Instant,
    /// The operations that were in flight or waiting at the commit. With as many in the queue,
    /// callers that wait for their acknowledgements have nothing more to send.
    expected: usize,
}

impl GroupCommit {
    /// Records that a batch of `committed` operations was applied while others were `waiting`.
    pub(super) fn committed(&mut self, now: Instant, committed: usize, waiting: usize) {
        // Operations that a window has merged into one batch no longer overlap with each other.
        let was_merged = self.busy_rounds >= GROUP_COMMIT_ROUNDS_MIN && committed > 1;
        self.busy_rounds = match waiting > 0 || was_merged {
            true => self.busy_rounds.saturating_add(1),
            false => 0,
        };
        self.window = (self.busy_rounds >= GROUP_COMMIT_ROUNDS_MIN).then(|| CollectionPeriod {
            until: now + GROUP_COMMIT_DELAY,
            expected: committed + waiting,
        });
    }

    /// Records that an operation has arrived while no other was waiting or in flight.
    pub(super) fn arrived_alone(&mut self, now: Instant) {
        if self.window.is_none_or(|window| window.until <= now) {
            *self = Self::default();
        }
    }

    /// Returns until when the `waiting` operations are held, or `None` if they are not.
    pub(super) fn holds_until(&self, now: Instant, waiting: usize) -> Option<Instant> {
        let window = self.window?;
        (now < window.until && (1..window.expected).contains(&waiting)).then_some(window.until)
    }
}
