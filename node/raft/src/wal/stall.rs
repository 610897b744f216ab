//! Detects a disk that cannot keep up.
//!
//! The log is stalled when a write takes too long or too many bytes are queued. It still accepts
//! appends, so callers must check [`Wal::is_stalled`] first.

use std::sync::atomic::Ordering;
use std::time::Duration;

use roomcast_types::limits;

use super::log::Wal;

impl Wal {
    /// Whether callers should stop appending. This is a single atomic load.
    pub(crate) fn is_stalled(&self) -> bool {
        self.shared.stalled.load(Ordering::Acquire)
    }

    /// Marks the log as stalled if the current write has taken at least `longest`, and returns
    /// whether the log is stalled. The next completed write ends the stall.
    pub(crate) fn check_stall(&self, longest: Duration) -> bool {
        let tail = self.shared.tail.lock();
        if tail.writing_for().is_some_and(|time| time >= longest) {
            self.shared.stalled.store(true, Ordering::Release);
        }
        drop(tail);
        self.is_stalled()
    }

    /// Makes writes fail instead of waiting for disk space or file descriptors. Used at shutdown.
    pub(crate) fn give_up_waiting(&self) {
        self.shared.fails_on_shortage.store(true, Ordering::Release);
    }

    /// Returns the number of queued bytes.
    pub(crate) fn waiting_bytes(&self) -> usize {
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
        if tail.waiting_bytes > limits::LOG_WAITING_BYTES_MAX {
            let waiting = tail.waiting_bytes >> 20;
            return Some(format!("{waiting} MiB are queued for this node's disk"));
        }
        let seconds = tail.writing_for().unwrap_or_default().as_secs();
        Some(format!(
            "this node's disk has not finished a write for {seconds} s"
        ))
    }
}
