//! How long events take from being applied here to being in all outboxes, for metric and traces.

use std::time::Instant;

use roomcast_proto::offset::Offset;

use roomcast_base::traces;
use roomcast_state::Event;

/// See the module's text.
pub(crate) struct Pace {
    taken: metrics::Histogram,
    /// When the present entry was applied.
    applied: Instant,
    /// Whether it has events.
    has_events: bool,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self {
            taken: roomcast_base::metrics::fanout_seconds(),
            applied: Instant::now(),
            has_events: false,
        }
    }

    /// The next entry begins.
    pub(super) fn entry(&mut self, applied: Instant) {
        self.applied = applied;
        self.has_events = false;
    }

    /// An event of it went to so many sockets.
    pub(super) fn delivered(&mut self, offset: Offset, event: &Event, sockets: u64) {
        self.has_events = true;
        if let Some(trace) = traces::of_event(offset) {
            let took = self.applied.elapsed();
            trace.delivered(took, sockets, &event.namespace, &event.rooms);
        }
    }

    /// The entry is through.
    pub(super) fn end(&self) {
        if self.has_events {
            self.taken.record(self.applied.elapsed());
        }
    }
}
