//! Chooses the replica that a gateway follows. Gateways prefer followers, so that they do not load
//! the leader, and spread evenly over them.

use std::collections::BTreeSet;

use roomcast_core::ids::{GroupId, NodeId};
use xxhash_rust::xxh3::xxh3_64;

/// Chooses among the replicas of one group, and remembers their failures.
#[derive(Debug)]
pub(super) struct Sources {
    gateway: NodeId,
    group: GroupId,
    /// The replicas that have failed since the last reset.
    failed: BTreeSet<NodeId>,
}

impl Sources {
    pub(super) fn new(gateway: NodeId, group: GroupId) -> Self {
        Self {
            gateway,
            group,
            failed: BTreeSet::new(),
        }
    }

    /// Returns the next replica to follow. If all have failed, returns `None` and resets.
    pub(super) fn next(
        &mut self,
        nodes: impl Iterator<Item = NodeId>,
        leader: Option<NodeId>,
    ) -> Option<NodeId> {
        let open = nodes.filter(|node| !self.failed.contains(node));
        let next = open.min_by_key(|node| (Some(*node) == leader, self.rank(*node)));
        if next.is_none() {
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
        self.failed.insert(node);
    }

    /// Forgets all failures.
    pub(super) fn reset(&mut self) {
        self.failed.clear();
    }

    pub(super) fn has_failed(&self, node: NodeId) -> bool {
        self.failed.contains(&node)
    }
}

#[cfg(test)]
mod tests {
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
}
