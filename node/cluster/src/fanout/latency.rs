//! Measures the time from applying an entry until its events are in all outboxes.

use std::sync::Arc;
use std::time::Instant;

use roomcast_platform::admission::WorkGate;
use roomcast_platform::memory::Memory;
use roomcast_platform::traces;
use roomcast_proto::offset::Offset;
use roomcast_state::Event;

/// Records the fan-out latency in a histogram and in traces.
pub(crate) struct FanoutLatency {
    taken: metrics::Histogram,
    /// New clients wait while the fan-out lags.
    handshakes: Arc<WorkGate>,
    /// When the current entry was applied.
    applied: Instant,
    /// Whether the current entry has events.
    has_events: bool,
}

impl FanoutLatency {
    pub(crate) fn new(memory: &Memory) -> Self {
        Self {
            handshakes: Arc::clone(&memory.admission.handshakes),
            taken: roomcast_platform::metrics::fanout_seconds(),
            applied: Instant::now(),
            has_events: false,
        }
    }

    /// Starts timing the next entry.
    pub(super) fn entry(&mut self, applied: Instant) {
        self.handshakes.report_lag(applied.elapsed());
        self.applied = applied;
        self.has_events = false;
    }

    /// Records that an event of the current entry was delivered to `sockets` sockets.
    pub(super) fn delivered(&mut self, offset: Offset, event: &Event, sockets: u64) {
        self.has_events = true;
        if let Some(trace) = traces::of_event(offset) {
            let took = self.applied.elapsed();
            trace.delivered(took, sockets, &event.namespace, &event.rooms);
        }
    }

    /// Finishes timing the current entry.
    pub(super) fn end(&self) {
        if self.has_events {
            self.taken.record(self.applied.elapsed());
        }
    }
}
