//! Measures the time from applying an entry until its events are in all outboxes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roomcast_platform::admission::WorkGate;
use roomcast_platform::memory::Memory;
use roomcast_platform::traces;
use roomcast_proto::offset::Offset;
use roomcast_state::Event;
use roomcast_types::ids::GroupId;

use crate::replica::apply_time::BusyTime;

/// With this many recipients, the time for an event depends on its room and not on new clients.
const LARGE_ROOM_SOCKETS: u64 = 1000;
/// The most lag that large rooms can excuse. Beyond it, the fan-out does not keep up with them, and
/// further sockets would add to its work.
const EXCUSED_LAG_MAX: Duration = Duration::from_millis(500);

/// Records the fan-out latency in a histogram and in traces.
pub(crate) struct FanoutLatency {
    taken: metrics::Histogram,
    /// New clients wait while the fan-out lags.
    handshakes: Arc<WorkGate>,
    /// When the current entry was applied.
    applied: Instant,
    /// Whether the current entry has events.
    has_events: bool,
    /// The time of the recent scans of large rooms, and when the last one ended.
    large_scans: Option<(Duration, Instant)>,
    /// The time for which the task has worked.
    pub(super) busy: BusyTime,
}

impl FanoutLatency {
    pub(crate) fn new(group: GroupId, memory: &Memory) -> Self {
        Self {
            handshakes: Arc::clone(&memory.admission.handshakes),
            taken: roomcast_platform::metrics::fanout_seconds(),
            applied: Instant::now(),
            has_events: false,
            large_scans: None,
            busy: BusyTime::new(group, "fanout"),
        }
    }

    /// Starts timing the next entry.
    pub(super) fn entry(&mut self, applied: Instant) {
        self.handshakes
            .report_lag(self.lag(applied, Instant::now()));
        self.applied = applied;
        self.has_events = false;
    }

    /// How long an entry has waited, apart from the scans of large rooms. Holding handshakes back
    /// would not shorten those, and would keep a busy room's own clients from reconnecting.
    fn lag(&self, applied: Instant, now: Instant) -> Duration {
        let scans = self.large_scans.filter(|(_, ended)| *ended > applied);
        let excused = scans.map_or(Duration::ZERO, |(time, _)| time.min(EXCUSED_LAG_MAX));
        (now - applied).saturating_sub(excused)
    }

    /// Records that the scan for an event's `sockets` recipients has ended.
    pub(super) fn scanned(&mut self, began: Instant, sockets: u64) {
        if sockets >= LARGE_ROOM_SOCKETS {
            self.add_large_scan(began, Instant::now());
        }
    }

    fn add_large_scan(&mut self, began: Instant, ended: Instant) {
        // Earlier scans count while the queue has not been empty since them.
        let earlier = self.large_scans.filter(|(_, ended)| *ended > self.applied);
        let earlier = earlier.map_or(Duration::ZERO, |(time, _)| time);
        self.large_scans = Some((earlier + (ended - began), ended));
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans large rooms one after another, for entries that were applied at once. Returns the lag
    /// of a further entry that was applied at `applied_ms`, and handled at `handled_ms`.
    fn lag_ms(scans_ms: &[u64], applied_ms: u64, handled_ms: u64) -> u128 {
        let mut latency = FanoutLatency::new(0, &Memory::unlimited());
        let origin = latency.applied;
        let (at, mut began) = (|ms| origin + Duration::from_millis(ms), 0);
        for scan in scans_ms {
            latency.add_large_scan(at(began), at(began + scan));
            began += scan;
        }
        latency.lag(at(applied_ms), at(handled_ms)).as_millis()
    }

    #[test]
    fn only_the_wait_for_the_scans_of_large_rooms_is_excused() {
        assert_eq!(lag_ms(&[], 0, 120), 120);
        assert_eq!(lag_ms(&[120], 0, 120), 0);
        assert_eq!(lag_ms(&[120, 120], 0, 300), 60);
        assert_eq!(lag_ms(&[120], 200, 300), 100);
    }

    #[test]
    fn a_fan_out_that_falls_far_behind_a_large_room_reports_its_lag() {
        assert_eq!(lag_ms(&[120; 10], 0, 1200), 700);
    }
}
