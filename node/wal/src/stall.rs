//! Detects a disk that cannot keep up.
//!
//! The log is stalled when a write takes too long. It always accepts appends, so callers must check
//! [`Wal::is_stalled`] and wait for [`Wal::room`] first.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roomcast_types::limits::slow_transfer_time;
use tokio::time::timeout;

use super::log::Wal;

/// How long the queue still counts as full after a caller has waited for it.
const FULL_FOR: Duration = Duration::from_secs(1);
/// A disk that is this far behind counts as lagging.
const DISK_LAG_MAX: Duration = Duration::from_millis(500);

impl Wal {
    /// If `bytes_max` are queued, waits until the writer takes them. All waiting callers then
    /// continue, so that none starves.
    pub async fn room(&self, bytes_max: usize) {
        let taken = self.shared.taken.notified();
        if self.waiting_bytes() >= bytes_max {
            taken.await;
            self.shared.tail.lock().full_at = Some(Instant::now());
        }
    }

    /// Like [`Self::room`], but `bytes` still enter a full queue at the speed of a very slow disk,
    /// until it has twice its size. A small entry thus does not wait for a long write.
    pub async fn room_for(&self, bytes: usize, bytes_max: usize) {
        if self.waiting_bytes() < bytes_max {
            return;
        }
        self.shared.tail.lock().full_at = Some(Instant::now());
        let room = timeout(slow_transfer_time(bytes), self.room(bytes_max));
        if room.await.is_err() {
            self.room(2 * bytes_max).await;
        }
    }

    /// Whether callers of [`Self::room`] have to wait, or had to a moment ago.
    pub fn is_full(&self, bytes_max: usize) -> bool {
        let tail = self.shared.tail.lock();
        tail.waiting_bytes >= bytes_max || tail.full_at.is_some_and(|at| at.elapsed() < FULL_FOR)
    }

    /// The age of the oldest frame that is not durable.
    pub fn lag(&self) -> Duration {
        let since = self.shared.tail.lock().unsynced_since();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Whether the disk is too far behind for this node to take over a group or a gateway.
    pub fn lags(&self) -> bool {
        self.lag() >= DISK_LAG_MAX
    }

    /// Whether callers should stop appending. This is a single atomic load.
    pub fn is_stalled(&self) -> bool {
        self.shared.stalled.load(Ordering::Acquire)
    }

    /// Marks the log as stalled if the current write has taken at least `longest`, and returns
    /// whether the log is stalled. The next completed write ends the stall.
    pub fn check_stall(&self, longest: Duration) -> bool {
        let tail = self.shared.tail.lock();
        if tail.writing_for().is_some_and(|time| time >= longest) {
            self.shared.stalled.store(true, Ordering::Release);
        }
        drop(tail);
        self.is_stalled()
    }

    /// Makes writes fail instead of waiting for disk space or file descriptors. Used at shutdown.
    pub fn give_up_waiting(&self) {
        self.shared.fails_on_shortage.store(true, Ordering::Release);
    }

    /// Returns the number of queued bytes.
    pub fn waiting_bytes(&self) -> usize {
        self.shared.tail.lock().waiting_bytes
    }

    /// Describes why the log is stalled. Returns `None` if it is not.
    pub(super) fn stall_reason(&self) -> Option<String> {
        if !self.is_stalled() {
            return None;
        }
        let tail = self.shared.tail.lock();
        if let Some(shortage) = tail.shortage {
            return Some(format!("{}: log writes are paused", shortage.describe()));
        }
        let seconds = tail.writing_for().unwrap_or_default().as_secs();
        Some(format!(
            "this node's disk has not finished a write for {seconds} s"
        ))
    }
}
