//! The damaged entries that a group's readers wait for.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;

/// Passes the indexes of damaged entries from their readers to [`crate::repair`]. A reader stops at
/// its first damaged entry, which bounds their number. Clones share the set.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unreadable(watch::Sender<BTreeSet<u64>>);

impl Unreadable {
    /// Requests an entry, and waits until it is resolved. Returns false after the timeout.
    pub(crate) async fn wait_for(&self, index: u64, timeout: Duration) -> bool {
        self.0.send_if_modified(|wanted| wanted.insert(index));
        let mut changes = self.0.subscribe();
        let resolved = changes.wait_for(|wanted| !wanted.contains(&index));
        tokio::time::timeout(timeout, resolved).await.is_ok()
    }

    pub(crate) fn contains(&self, index: u64) -> bool {
        self.0.borrow().contains(&index)
    }

    /// Waits until entries are requested, and returns them.
    pub(crate) async fn requested(&self) -> BTreeSet<u64> {
        let mut changes = self.0.subscribe();
        let wanted = changes.wait_for(|wanted| !wanted.is_empty()).await;
        wanted.map(|wanted| wanted.clone()).unwrap_or_default()
    }

    /// Records that an entry is readable again, or has left Raft's log.
    pub(crate) fn resolve(&self, index: u64) {
        self.0.send_if_modified(|wanted| wanted.remove(&index));
    }
}
