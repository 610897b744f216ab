//! A replica's recent updates for gateways, and the feeds that wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::edge::tuned;
use roomcast_state::thin::{Header, Router, Update};
use roomcast_state::{AppliedEntry, StateView};
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a header is reused while only its counts change.
const HEADER_REUSED_FOR: Duration = Duration::from_millis(500);

/// The memory for the updates of all groups.
#[derive(Debug, Default)]
pub(crate) struct UpdateBudget {
    capacity: AtomicUsize,
    groups: AtomicUsize,
    used: AtomicUsize,
}

impl UpdateBudget {
    pub(crate) fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity: AtomicUsize::new(capacity),
            ..Self::default()
        })
    }

    /// The limit of a group that holds `own` bytes: an equal part, or all that the others leave.
    fn limit(&self, own: usize) -> usize {
        let capacity = self.capacity.load(Relaxed);
        let left = capacity.saturating_sub(self.used.load(Relaxed) - own);
        left.max(capacity / self.groups.load(Relaxed).max(1))
    }

    fn record(&self, before: usize, after: usize) {
        if before != after {
            self.used.fetch_add(after.wrapping_sub(before), Relaxed);
        }
    }
}

/// The updates of one group.
#[derive(Debug, Default)]
pub(crate) struct Updates(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    router: Router,
    budget: Arc<UpdateBudget>,
    /// The last entry that each gateway's feed must send at once.
    feeds: BTreeMap<NodeId, watch::Sender<u64>>,
    /// The last applied entry.
    applied: u64,
    /// The last entry that may have changed more of the header than its counts.
    header_changed: u64,
    header: Option<(Instant, Header)>,
}

impl Updates {
    pub(crate) fn within(budget: &Arc<UpdateBudget>) -> Self {
        budget.groups.fetch_add(1, Relaxed);
        Self(Mutex::new(Inner {
            budget: Arc::clone(budget),
            ..Inner::default()
        }))
    }

    /// Changes the memory for the updates of all groups.
    pub(crate) fn set_budget(&self, bytes: usize) {
        self.0.lock().budget.capacity.store(bytes, Relaxed);
    }

    /// Stores the updates of the entry that `state` has just applied, and wakes their feeds.
    pub(crate) fn applied(&self, state: &StateView, entry: &AppliedEntry) {
        let (inner, index) = (&mut *self.0.lock(), state.position().index);
        inner.applied = index;
        // The newest updates stay even if they alone exceed the limit.
        let before = inner.router.bytes();
        let bytes_max = tuned("gateway_update_bytes", inner.budget.limit(before) as u64);
        inner.router.shrink_to(bytes_max as usize);
        for gateway in inner.router.route(state, entry) {
            if let Some(feed) = inner.feeds.get(&gateway) {
                feed.send_replace(index);
            }
        }
        inner.budget.record(before, inner.router.bytes());
        if entry.changes_header {
            inner.header_changed = index;
            inner.feeds.retain(|_, feed| feed.send(index).is_ok());
        }
    }

    /// Starts again after a snapshot has replaced the state. Returns the former updates, which the
    /// caller frees.
    pub(crate) fn restored(&self, state: &StateView) -> Router {
        let inner = &mut *self.0.lock();
        inner.applied = state.position().index;
        inner.header_changed = inner.applied;
        inner.budget.record(inner.router.bytes(), 0);
        std::mem::replace(&mut inner.router, Router::starting_at(state))
    }

    /// Subscribes to the last entry that must be sent to a gateway at once.
    pub(crate) fn subscribe(&self, gateway: NodeId) -> watch::Receiver<u64> {
        let feeds = &mut self.0.lock().feeds;
        feeds.retain(|_, feed| !feed.is_closed());
        feeds.entry(gateway).or_default().subscribe()
    }

    /// Returns a page of a gateway's updates after an entry, or `None` if some were evicted.
    pub(crate) fn after(&self, gateway: NodeId, index: u64) -> Option<Vec<Arc<Update>>> {
        let limit = limits::GATEWAY_PAGE_UPDATES_MAX;
        self.0.lock().router.after(gateway, index, limit)
    }

    /// Returns a recent header. All feeds share it, because `take` visits every namespace.
    pub(crate) fn header(&self, take: impl FnOnce() -> Header) -> Header {
        let inner = self.0.lock();
        if let Some((taken, header)) = &inner.header
            && header.index >= inner.header_changed
            && (header.index >= inner.applied || taken.elapsed() < HEADER_REUSED_FOR)
        {
            return header.clone();
        }
        // Apply locks the state first and the updates second.
        drop(inner);
        let header = take();
        self.0.lock().header = Some((Instant::now(), header.clone()));
        header
    }

    /// The approximate memory of the retained updates.
    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().router.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_borrows_only_the_memory_that_the_others_leave() {
        let budget = UpdateBudget::new(1000);
        let _groups = [(); 4].map(|()| Updates::within(&budget));
        assert_eq!(budget.limit(0), 1000);
        budget.record(0, 1000);
        assert_eq!((budget.limit(1000), budget.limit(0)), (1000, 250));
        budget.record(0, 250);
        assert_eq!(budget.limit(1000), 750);
        budget.record(1000, 100);
        assert_eq!(budget.limit(250), 900);
    }
}
