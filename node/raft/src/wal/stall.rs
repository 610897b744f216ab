//! A disk that does not keep up: it has not finished a write for long, or more waits for it than
//! the log may hold in memory. The log takes what it is given all the same; whoever gives asks
//! first ([`Wal::is_stalled`]).

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::log::Wal;
use roomcast_core::limits;

impl Wal {
    /// Whether more should be given to the log: readable at no cost.
    pub(crate) fn is_stalled(&self) -> bool {
        self.shared.stalled.load(Ordering::Acquire)
    }

    /// Looks whether one write has taken `longest` or more. It ends by itself, with the next write
    /// that is finished.
    pub(crate) fn look_at_pace(&self, longest: Duration) -> bool {
        let tail = self.shared.tail.lock();
        if tail.writing_for().is_some_and(|time| time >= longest) {
            self.shared.stalled.store(true, Ordering::Release);
        }
        drop(tail);
        self.is_stalled()
    }

    /// From here on what waits for room or for an open file fails instead: the node ends.
    pub(crate) fn give_up_waiting(&self) {
        self.shared.gives_up.store(true, Ordering::Release);
    }

    /// Bytes that wait to be written.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.shared.tail.lock().waiting_bytes
    }

    /// What keeps a stalled log from being written, for people.
    pub(super) fn stall_reason(&self) -> Option<String> {
        if !self.is_stalled() {
            return None;
        }
        let tail = self.shared.tail.lock();
        if let Some(shortage) = tail.lacks {
            return Some(format!("{}: its log waits", shortage.words()));
        }
        if tail.waiting_bytes > limits::LOG_WAITING_BYTES_MAX {
            let waiting = tail.waiting_bytes >> 20;
            return Some(format!("{waiting} MiB wait for this node's disk"));
        }
        let seconds = tail.writing_for().unwrap_or_default().as_secs();
        Some(format!(
            "this node's disk has not finished a write for {seconds} s"
        ))
    }
}
