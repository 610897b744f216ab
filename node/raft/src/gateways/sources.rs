//! Chooses the replica that a gateway follows. Gateways prefer followers, so that they do not load
//! the leader, and spread evenly over them.
//!
//! A replica that lags by 500 ms rejects a gateway that comes from a responding replica. The
//! gateway returns to that one, or tries the remaining replicas first if it was stale.

use roomcast_types::ids::{GroupId, NodeId};
use xxhash_rust::xxh3::xxh3_64;

/// Chooses among the replicas of one group, and remembers their failures.
#[derive(Debug)]
pub(super) struct Sources {
    gateway: NodeId,
    group: GroupId,
    /// The replicas that have failed in this round, in that order.
    failed: Vec<NodeId>,
    /// The replica that failed last in the previous round, which is the last choice in this one. A
    /// second attempt at a stale replica would use up the rest of the gateway's lease. As after
    /// any failure, the gateway may then stay with the leader until that stream ends.
    last_choice: Option<NodeId>,
}

impl Sources {
    pub(super) fn new(gateway: NodeId, group: GroupId) -> Self {
        Self {
            gateway,
            group,
            failed: Vec::new(),
            last_choice: None,
        }
    }

    /// Returns the next replica to follow. If all have failed, returns `None` and begins a new
    /// round.
    pub(super) fn next(
        &mut self,
        nodes: impl Iterator<Item = NodeId>,
        leader: Option<NodeId>,
    ) -> Option<NodeId> {
        let open = nodes.filter(|node| !self.failed.contains(node));
        let order = |node| (self.has_failed(node), Some(node) == leader, self.rank(node));
        let next = open.min_by_key(|node| order(*node));
        if next.is_none() {
            self.last_choice = self.failed.pop();
            self.failed.clear();
        }
        next
    }

    /// A hash that spreads the gateways over the replicas.
    fn rank(&self, node: NodeId) -> u64 {
        let numbers = [self.gateway, u64::from(self.group), node];
        xxh3_64(&numbers.map(u64::to_le_bytes).concat())
    }

    pub(super) fn failed(&mut self, node: NodeId) {
        self.failed.push(node);
    }

    /// Forgets all failures.
    pub(super) fn reset(&mut self) {
        self.failed.clear();
        self.last_choice = None;
    }

    pub(super) fn has_failed(&self, node: NodeId) -> bool {
        self.failed.contains(&node) || self.last_choice == Some(node)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_leader_is_the_last_choice_and_gateways_spread() {
        let mut first = BTreeSet::new();
        for gateway in 100..120 {
            let mut sources = Sources::new(gateway, 0);
            let mut order = Vec::new();
            while let Some(next) = sources.next(1..=3, Some(2)) {
                order.push(next);
                sources.failed(next);
            }
            first.insert(order[0]);
            assert_eq!((order.len(), order[2]), (3, 2));
            assert_eq!(sources.next(1..=3, Some(2)), Some(order[0]), "anew");
        }
        assert_eq!(first, BTreeSet::from([1, 3]));
    }

    #[test]
    fn a_new_round_tries_the_replica_that_just_failed_last() {
        for (earlier, stale) in [(1, 3), (3, 1)] {
            let mut sources = Sources::new(100, 0);
            for node in [2, earlier, stale] {
                sources.failed(node);
            }
            assert_eq!(sources.next(1..=3, Some(2)), None);
            for expected in [earlier, 2, stale] {
                assert_eq!(sources.next(1..=3, Some(2)), Some(expected));
                sources.failed(expected);
            }
        }
    }
}
