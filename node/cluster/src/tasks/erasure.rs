//! Schedules the erasures, which remove the bytes of deleted and expired events from this node's
//! log.
//!
//! 1. The node seals its active segment, and marks all files as *due*.
//! 2. After 10 minutes, it purges the entries of these files, and takes a snapshot first if
//!    necessary. The delay spares lagging nodes a snapshot install.
//! 3. It copies the needed operations of each purged due file to an archive, and deletes the file.
//!    An archive that contains nothing else is only read. The node handles about one segment's
//!    bytes every 5 seconds.
//!
//! An erasure does not track deletions. A payload can also be in a repeated batch, a retried
//! publish or a truncated entry, and a node that installs a snapshot never sees the deletion.
//! Keeping only the needed data covers all these cases, and needs no stored progress. It costs at
//! most four copies of the retained events and four snapshots of each group per day. Snapshots
//! contain no payloads, and files are never reused.

use std::time::{Duration, Instant};

use roomcast_platform::edge;
use roomcast_raft::Consensus;
use roomcast_types::ids::GroupId;

/// The time between two erasures. Each one reads all retained events, and may copy them.
const INTERVAL: Duration = Duration::from_secs(6 * 60 * 60);
/// The time from a node's start to its first erasure, and from the start of an erasure to its
/// purge. A node that lags by less does not need a snapshot.
const DELAY: Duration = Duration::from_secs(10 * 60);

/// The schedule of erasures, and the progress of the current one.
#[derive(Debug)]
pub(crate) struct Erasures {
    interval: Duration,
    delay: Duration,
    next: Instant,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    began: Instant,
    /// The last index of each group at that time.
    last: Vec<u64>,
}

impl Default for Erasures {
    fn default() -> Self {
        let tuned = |name, time: Duration| Duration::from_secs(edge::tuned(name, time.as_secs()));
        Self::new(
            tuned("erasure_interval_s", INTERVAL),
            tuned("erasure_delay_s", DELAY),
        )
    }
}

impl Erasures {
    /// `delay` must be shorter than `interval`.
    pub(crate) fn new(interval: Duration, delay: Duration) -> Self {
        Self {
            interval,
            delay,
            next: Instant::now() + delay,
            running: None,
        }
    }

    pub(super) async fn begin_if_due(&mut self, consensus: &Consensus) {
        let began = Instant::now();
        // Sealing needs space for the next segment, and this task must not wait for it.
        if began < self.next || !consensus.has_space() {
            return;
        }
        match consensus.begin_erasure().await {
            Ok(last) => {
                self.next = began + self.interval;
                if self.running.replace(Running { began, last }).is_some() {
                    tracing::warn!("the erasure of deleted and expired events is overdue");
                }
            }
            Err(error) => tracing::warn!(%error, "cannot erase deleted and expired events"),
        }
    }

    /// Returns the index up to which a group must be purged now, or 0.
    pub(super) fn purge_index(&self, group: GroupId) -> u64 {
        let running = self.running.as_ref();
        let running = running.filter(|it| it.began.elapsed() >= self.delay);
        running.map_or(0, |it| it.last[group as usize])
    }

    /// Records that no file waits to be rewritten.
    pub(super) fn finish(&mut self) {
        if let Some(Running { began, .. }) = self.running.take() {
            let seconds = began.elapsed().as_secs();
            tracing::info!(seconds, "erased deleted and expired events from the disk");
        }
    }
}
