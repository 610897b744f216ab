//! Timers in log time. They are ordered by time and key, so every replica fires them in one order.

use imbl::OrdSet;

/// A set of armed timers. It is derived from sessions and namespaces, so snapshots omit it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Timers<K: Ord + Clone> {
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
    pub(crate) fn arm(&mut self, due_us: u64, key: K) {
        self.armed.insert((due_us, key));
    }

    /// Cancels a timer.
    pub(crate) fn cancel(&mut self, due_us: u64, key: K) {
        self.armed.remove(&(due_us, key));
    }

    /// Moves a timer from its old time to its new time. `None` means not armed.
    pub(crate) fn rearm(&mut self, old_us: Option<u64>, new_us: Option<u64>, key: K) {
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
    pub(crate) fn pop_due(&mut self, now_us: u64) -> Option<K> {
        if self.next_due_us()? > now_us {
            return None;
        }
        self.armed.remove_min().map(|(_, key)| key)
    }

    /// Returns the time of the first timer.
    pub(crate) fn next_due_us(&self) -> Option<u64> {
        self.armed.get_min().map(|(due_us, _)| *due_us)
    }
}
