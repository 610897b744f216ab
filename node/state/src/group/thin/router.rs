//! A replica's recent updates for all gateways.
//!
//! Effects cannot be read from the log later. Every replica therefore computes and retains them, so
//! that a gateway can continue at any replica.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use roomcast_types::ids::NodeId;
use roomcast_types::limits::GATEWAY_UPDATES_RETAINED;

use super::update::{UPDATE_BYTES, Update, split};
use crate::effects::{Effect, RecentRequests};
use crate::group::{AppliedEntry, StateView};

/// The most expired updates that one entry frees. Later entries free the rest.
const EXPIRED_PER_ENTRY_MAX: usize = 4_096;

/// Computes and retains the updates of one group.
#[derive(Debug, Default)]
pub struct Router {
    /// The gateways that have had updates recently.
    queues: BTreeMap<NodeId, Queue>,
    /// The log time, the gateway and the entry of each recent update, oldest first.
    order: VecDeque<(u64, NodeId, u64)>,
    bytes: usize,
    /// No update after this entry has been evicted for its age.
    complete_after: u64,
    requests: RecentRequests,
}

/// The retained updates of one gateway.
#[derive(Debug, Default)]
struct Queue {
    /// Oldest first.
    updates: VecDeque<Arc<Update>>,
    bytes: usize,
    /// The entry of the last evicted update.
    evicted: u64,
}

impl Queue {
    /// Evicts the oldest update if its entry is not after `through`, and returns its size.
    fn evict(&mut self, through: u64) -> usize {
        let Some(update) = self.updates.front().filter(|it| it.index <= through) else {
            return 0;
        };
        let bytes = update.bytes();
        (self.bytes, self.evicted) = (self.bytes - bytes, update.index);
        self.updates.pop_front();
        bytes
    }
}

impl Router {
    /// Creates the router of a state that a snapshot has just replaced.
    #[must_use]
    pub fn starting_at(state: &StateView) -> Self {
        Self {
            complete_after: state.log.index(),
            ..Self::default()
        }
    }

    /// Stores the updates of the entry that `state` has just applied, and returns their gateways.
    /// It must be called after every entry. The caller limits the memory with [`Self::shrink_to`].
    pub fn route(&mut self, state: &StateView, entry: &AppliedEntry) -> Vec<NodeId> {
        self.evict_old(state);
        if !state.producers.has_gateways() && !entry.changes_header {
            return Vec::new();
        }
        for effect in &entry.effects {
            if let Effect::Published(event) = effect
                && let Some(request) = &event.request
                && let Some(recipients) = &request.recipients
            {
                self.requests.note(event, recipients);
            }
        }
        if !state.producers.has_gateways() {
            self.requests = RecentRequests::default();
        }
        let updates = split(state, entry, &self.requests);
        let store = |(node, update): (NodeId, Update)| {
            self.bytes += update.bytes();
            self.order
                .push_back((state.log.time_us(), node, state.log.index()));
            let queue = self.queues.entry(node).or_default();
            queue.bytes += update.bytes();
            queue.updates.push_back(Arc::new(update));
            node
        };
        updates.into_iter().map(store).collect()
    }

    /// A gateway that has not lost its lease needs no update that is older than the lease.
    fn evict_old(&mut self, state: &StateView) {
        let age_max_us = GATEWAY_UPDATES_RETAINED.as_micros() as u64;
        let age_max_us = age_max_us.max(state.settings.lease_ms.saturating_mul(1000));
        let kept_min = self.order.len().saturating_sub(EXPIRED_PER_ENTRY_MAX);
        while let Some(&(at_us, node, index)) = self.order.front()
            && state.log.time_us() - at_us > age_max_us
            && self.order.len() > kept_min
        {
            self.order.pop_front();
            self.complete_after = index;
            let queue = self.queues.entry(node).or_default();
            self.bytes -= queue.evict(index);
            if queue.updates.is_empty() && queue.evicted <= index {
                self.queues.remove(&node);
            }
        }
    }

    /// Evicts updates of the gateways that have the most, so that the others keep theirs.
    pub fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some(largest) = self.queues.values_mut().max_by_key(|queue| queue.bytes)
        {
            self.bytes -= largest.evict(u64::MAX);
        }
        // Only a gateway's last evicted update must stay in the order: it expires the queue.
        if self.order.len() > 2 * (self.bytes / UPDATE_BYTES + self.queues.len()) {
            let evicted = |node: &NodeId| self.queues.get(node).map_or(0, |queue| queue.evicted);
            self.order
                .retain(|(_, node, index)| *index >= evicted(node));
        }
    }

    /// Returns a gateway's first `limit` updates after an entry, or `None` if some may have been
    /// evicted.
    #[must_use]
    pub fn after(&self, gateway: NodeId, index: u64, limit: usize) -> Option<Vec<Arc<Update>>> {
        let queue = self.queues.get(&gateway);
        let later = queue.into_iter().flat_map(|Queue { updates, .. }| {
            updates.range(updates.partition_point(|update| update.index <= index)..)
        });
        let is_complete = index >= self.complete_after.max(queue.map_or(0, |it| it.evicted));
        is_complete.then(|| later.take(limit).cloned().collect())
    }

    /// The approximate memory of the retained updates.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
