//! Timers in log time. They are kept in one ordered set, so that every replica fires them in the
//! same order.

use std::sync::Arc;

use imbl::OrdSet;
use roomcast_types::ids::SocketId;

/// What a timer is for. Timers with equal times fire in variant order, which is part of the format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TimerKey {
    /// The resume window of an away session ends.
    Session(SocketId),
    /// The oldest event of a namespace leaves retention.
    Retention(Arc<str>),
    /// The oldest idempotency key of a namespace expires.
    Keys(Arc<str>),
}

/// A set of armed timers. It is derived from sessions and namespaces, so snapshots omit it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Timers<K: Ord + Clone = TimerKey> {
    /// Each timer's log time in microseconds, and its key.
    armed: OrdSet<(u64, K)>,
}

impl<K: Ord + Clone> Default for Timers<K> {
    fn default() -> Self {
        Self {
            armed: OrdSet::new(),
        }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Arms a timer.
    pub(super) fn arm(&mut self, due_us: u64, key: K) {
        self.armed.insert((due_us, key));
    }

    /// Cancels a timer.
    pub(super) fn cancel(&mut self, due_us: u64, key: K) {
        self.armed.remove(&(due_us, key));
    }

    /// Moves a timer from its old time to its new time. `None` means not armed.
    pub(super) fn rearm(&mut self, old_us: Option<u64>, new_us: Option<u64>, key: K) {
        if old_us == new_us {
            return;
        }
        if let Some(old_us) = old_us {
            self.cancel(old_us, key.clone());
        }
        if let Some(new_us) = new_us {
            self.arm(new_us, key);
        }
    }

    /// Removes and returns the first timer that is due at `now_us`.
    pub(super) fn pop_due(&mut self, now_us: u64) -> Option<K> {
        if self.next_due_us()? > now_us {
            return None;
        }
        self.armed.remove_min().map(|(_, key)| key)
    }

    /// Returns the time of the first timer.
    pub(super) fn next_due_us(&self) -> Option<u64> {
        self.armed.get_min().map(|(due_us, _)| *due_us)
    }
}
