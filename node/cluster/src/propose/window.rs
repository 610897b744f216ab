//! Limits a leader's uncommitted bytes to what a majority writes in a short time
//! (docs/internals/overload-control.md, "The leader's window").
//!
//! The limit follows the measured commit time, like the congestion window of FAST TCP. Leaders on
//! different nodes therefore share the disks without knowing of each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use roomcast_raft::Timings;
use roomcast_types::limits;
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;

/// The commit time that a saturated log has within one region.
const TARGET: Duration = Duration::from_millis(200);
/// Added to every measured limit. It makes the limits of competing leaders converge. Each
/// lane of each leader can queue this much however slow the disks are, so it must be small.
const BYTES_MIN: usize = 64 * 1024;
/// A batch of this size never needs a grant.
pub(super) const SMALL_BATCH_BYTES: usize = 64 * 1024;
/// The least room for a group's batches without a grant: two small ones from each of three nodes.
/// With less, these batches wait for one commit after another, and quiet namespaces wait with them.
const DIRECT_BYTES_MIN: usize = 3 * limits::BATCHES_IN_FLIGHT_MAX * SMALL_BATCH_BYTES;

/// The window of all groups that this node leads.
#[derive(Debug)]
pub(crate) struct Window {
    target: Duration,
    bytes_max: usize,
    limit: AtomicUsize,
    /// The bytes that are appended but not applied.
    appended: AtomicUsize,
    /// The batches with a grant.
    pub(super) granted: Arc<Lane>,
}

/// Batches that enter the window in the order of their arrival. Each lane may use the whole limit,
/// so no lane waits for another.
#[derive(Debug, Default)]
pub(super) struct Lane {
    turn: Mutex<()>,
    /// The lane has this much room even if the window's limit is lower.
    bytes_min: usize,
    used: AtomicUsize,
    released: Notify,
}

/// Bytes of a lane, which are released when this is dropped.
#[derive(Debug)]
pub(super) struct LanePermit {
    window: Arc<Window>,
    lane: Arc<Lane>,
    pub(super) bytes: usize,
    /// When the batch was appended, and how many bytes were uncommitted with it.
    appended: Option<(Instant, usize)>,
}

impl Window {
    pub(crate) fn new(timings: &Timings, bytes_max: usize) -> Arc<Self> {
        // A measured round trip would include the queues that the window has to keep short.
        let distance = timings
            .election_max
            .saturating_sub(Timings::regional().election_max);
        Arc::new(Self {
            target: TARGET + distance,
            bytes_max: bytes_max.max(BYTES_MIN),
            limit: AtomicUsize::new(BYTES_MIN),
            appended: AtomicUsize::new(0),
            granted: Arc::default(),
        })
    }

    /// Returns a lane for one group's batches without a grant.
    pub(super) fn direct_lane(&self) -> Arc<Lane> {
        Arc::new(Lane {
            bytes_min: DIRECT_BYTES_MIN.min(self.bytes_max),
            ..Lane::default()
        })
    }

    /// Waits until the lane is below the limit, and takes between `min` and `max` bytes.
    pub(super) async fn enter(
        self: &Arc<Self>,
        lane: &Arc<Lane>,
        min: usize,
        max: usize,
    ) -> LanePermit {
        let _turn = lane.turn.lock().await;
        while lane.used.load(Relaxed) >= self.limit.load(Relaxed).max(lane.bytes_min) {
            lane.released.notified().await;
        }
        // With two batches in the window, one is transferred while the other is written.
        let bytes = (self.limit.load(Relaxed) / 2).min(max).max(min);
        lane.used.fetch_add(bytes, Relaxed);
        LanePermit {
            window: Arc::clone(self),
            lane: Arc::clone(lane),
            bytes,
            appended: None,
        }
    }
}

impl LanePermit {
    /// Records that the batch was appended, and its real size.
    pub(super) fn appended(&mut self, bytes: usize) {
        self.lane.used.fetch_add(bytes, Relaxed);
        self.release();
        self.bytes = bytes;
        let before = self.window.appended.fetch_add(bytes, Relaxed);
        self.appended = Some((Instant::now(), before + bytes));
    }

    /// Adjusts the limit to the speed at which the batch was applied.
    pub(super) fn applied(self) {
        let Some((at, bytes)) = self.appended else {
            return;
        };
        let (window, took) = (&self.window, at.elapsed());
        let limit = bytes_within(window.target, bytes, took).saturating_add(BYTES_MIN);
        // A prompt commit of a few bytes does not show that the log is unable to take more.
        match took <= window.target {
            true => window.limit.fetch_max(limit.min(window.bytes_max), Relaxed),
            false => window.limit.fetch_min(limit, Relaxed),
        };
    }

    fn release(&self) {
        self.lane.used.fetch_sub(self.bytes, Relaxed);
        self.lane.released.notify_one();
    }
}

impl Drop for LanePermit {
    fn drop(&mut self) {
        if self.appended.is_some() {
            self.window.appended.fetch_sub(self.bytes, Relaxed);
        }
        self.release();
    }
}

/// The bytes that pass in `time`, at the speed of `bytes` in `took`.
pub(super) fn bytes_within(time: Duration, bytes: usize, took: Duration) -> usize {
    let scaled = bytes as u128 * time.as_micros() / took.as_micros().max(1);
    usize::try_from(scaled).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn the_smallest_window_admits_the_direct_batches_of_three_nodes_within_its_memory() {
        for (bytes_max, expected) in [(32 << 20, 6), (2 * BYTES_MIN, 2)] {
            let window = Window::new(&Timings::regional(), bytes_max);
            let lane = window.direct_lane();
            let enter = || window.enter(&lane, BYTES_MIN, BYTES_MIN).now_or_never();
            let admitted = Vec::from_iter(std::iter::from_fn(enter).take(100));
            assert_eq!(admitted.len(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn three_leaders_fill_a_disk_of_any_speed_and_keep_its_queue_short() {
        for bytes_per_ms in [2_000, 8_000, 125_000] {
            let (disk, start) = (Arc::new(Mutex::new(0)), Instant::now());
            let windows = [(); 3].map(|()| Window::new(&Timings::regional(), 32 << 20));
            let mut producers = JoinSet::new();
            for window in windows.iter().cycle().take(150) {
                let (window, disk) = (Arc::clone(window), Arc::clone(&disk));
                producers.spawn(async move {
                    while start.elapsed().as_secs() < 30 {
                        let mut permit = window.enter(&window.granted, 1000, 1_000_000).await;
                        permit.appended(permit.bytes);
                        let (at, ms) = (Instant::now(), permit.bytes as u64 / bytes_per_ms);
                        let mut busy_ms = disk.lock().await;
                        sleep(Duration::from_millis(ms)).await;
                        *busy_ms += u128::from(ms);
                        drop(busy_ms);
                        sleep(Duration::from_millis(50)).await;
                        assert!(at.elapsed() < 4 * TARGET, "{:?}", at.elapsed());
                        permit.applied();
                    }
                });
            }
            producers.join_all().await;
            assert!(*disk.lock().await > start.elapsed().as_millis() * 95 / 100);
        }
    }
}
