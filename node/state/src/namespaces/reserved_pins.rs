//! The memory that a namespace sets aside for the pins of its durable subscribers.
//!
//! Pinning an event cannot be rejected, and any subscriber can begin to lag. A publish therefore
//! reserves one pin for each subscriber that it addresses. No other operation makes an event
//! pending for a subscriber, because cursors only advance and a join replay pins nothing.
//!
//! One report acknowledges events for all sessions of a node, so it cannot visit their namespaces.
//! Instead, a namespace with a reservation regularly counts what its subscribers have yet to
//! acknowledge, and releases the rest. Subscribers that keep up thus cost only the pins of their
//! last seconds. A count causes no entry of its own: it runs in the first entry after it is due.

use crate::format::wire_struct;

/// The shortest time between two counts. Nodes report cursors about as often. Part of the format.
const COUNT_INTERVAL_US: u64 = 1_000_000;

/// The interval grows by one microsecond for so many bytes of the group's sessions. A count visits
/// each membership, so this bounds its share of the CPU time to a few percent. Part of the format.
const SESSION_BYTES_PER_US: u64 = 8;

/// After a count that has released nothing, the next one waits for so many intervals or for a
/// publish. Subscribers can be away for days. Part of the format.
const IDLE_INTERVALS: u64 = 8;

/// An upper bound on the pins that a namespace's events can have, including those that they have.
/// It does not cover the events whose deposits include their pins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReservedPins {
    count: u64,
    /// The log time of the next count, or 0 if nothing is reserved.
    due_us: u64,
}

/// The log time, and the interval between counts that suits the size of a group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CountPace {
    now_us: u64,
    interval_us: u64,
}

impl CountPace {
    pub(crate) fn new(now_us: u64, session_bytes: u64) -> Self {
        Self {
            now_us,
            interval_us: COUNT_INTERVAL_US + session_bytes / SESSION_BYTES_PER_US,
        }
    }

    fn after(self, intervals: u64) -> u64 {
        self.now_us.saturating_add(intervals * self.interval_us)
    }
}

impl ReservedPins {
    pub(crate) fn count(self) -> u64 {
        self.count
    }

    pub(super) fn due_us(self) -> Option<u64> {
        (self.count > 0).then_some(self.due_us)
    }

    /// Reserves the pins of a new event.
    pub(crate) fn add(&mut self, pins: u64, pace: CountPace) {
        if pins > 0 {
            self.due_us = self.due_us().unwrap_or(u64::MAX).min(pace.after(1));
            self.count += pins;
        }
    }

    /// Adopts the result of a count, and schedules the next one.
    pub(crate) fn settle(&mut self, pending: u64, pace: CountPace) {
        self.due_us = pace.after(match pending < self.count {
            true => 1,
            false => IDLE_INTERVALS,
        });
        self.limit_to(pending);
    }

    /// Releases the pins above another upper bound.
    pub(super) fn limit_to(&mut self, pins_max: u64) {
        self.count = self.count.min(pins_max);
        if self.count == 0 {
            self.due_us = 0;
        }
    }
}

wire_struct! { ReservedPins { count, due_us } }
