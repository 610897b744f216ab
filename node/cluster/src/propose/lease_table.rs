//! The leader's in-memory record of each producer's last lease renewal and supported feature level
//! (docs/internals/design.md, "Leases", "Rolling updates").

use std::collections::HashMap;
use std::time::Duration;

use roomcast_types::ids::{Incarnation, NodeId};

/// The last renewal of each producer in a group.
#[derive(Debug, Default)]
pub(crate) struct LeaseTable {
    /// The term in which the renewals were received.
    term: u64,
    known: HashMap<Incarnation, Producer>,
}

#[derive(Debug, Clone, Copy)]
struct Producer {
    renewed: Duration,
    /// 0 until the producer has reported its level.
    level: u32,
    /// The bytes that its node has for the state; 0 if it holds no state.
    capacity: u64,
}

impl LeaseTable {
    /// Records a renewal, with the producer's feature level and its memory for the state.
    pub(crate) fn renew(
        &mut self,
        incarnation: Incarnation,
        renewed: Duration,
        level: u32,
        capacity: u64,
    ) {
        let producer = Producer {
            renewed,
            level,
            capacity,
        };
        self.known.insert(incarnation, producer);
    }

    /// The memory for the state that a producer has reported.
    pub(crate) fn capacity(&self, incarnation: Incarnation) -> Option<u64> {
        let known = self.known.get(&incarnation)?;
        (known.level > 0).then_some(known.capacity)
    }

    /// The producers whose leases have expired.
    pub(crate) fn expired(
        &mut self,
        term: u64,
        now: Duration,
        lease: Duration,
        producers: &[(NodeId, Incarnation)],
    ) -> Vec<Incarnation> {
        if self.term != term {
            // A new leader does not know earlier renewals, so every producer gets a full lease.
            *self = Self {
                term,
                known: HashMap::new(),
            };
        }
        let is_producer = |of: &Incarnation| producers.iter().any(|(_, one)| one == of);
        self.known.retain(|incarnation, _| is_producer(incarnation));
        let mut expired = Vec::new();
        for &(_, incarnation) in producers {
            let new = Producer {
                renewed: now,
                level: 0,
                capacity: 0,
            };
            let known = self.known.entry(incarnation).or_insert(new);
            if now.saturating_sub(known.renewed) > lease {
                expired.push(incarnation);
            }
        }
        expired
    }

    /// The highest feature level that all members and registered gateways support; 0 until each of
    /// them has reported one.
    pub(crate) fn common_level(
        &self,
        members: impl Iterator<Item = NodeId>,
        producers: &[(NodeId, Incarnation)],
    ) -> u32 {
        let level_of = |member: NodeId| {
            let own = producers.iter().filter(|(node, _)| *node == member);
            let known = own.filter_map(|(_, incarnation)| self.known.get(incarnation));
            known.map(|known| known.level).max().unwrap_or_default()
        };
        let nodes = members.chain(producers.iter().map(|(node, _)| *node));
        nodes.map(level_of).min().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_feature_level_is_the_lowest_of_all_nodes_and_zero_if_a_member_is_down() {
        let mut lease_table = LeaseTable::default();
        let producers = [(1, 10), (2, 20), (3, 30)];
        let now = Duration::from_secs(1);
        assert!(lease_table.expired(1, now, now, &producers).is_empty());
        let level =
            |lease_table: &LeaseTable, producers| lease_table.common_level(1..=3, producers);
        assert_eq!(
            level(&lease_table, &producers),
            0,
            "nobody has said anything"
        );
        lease_table.renew(10, now, 3, 0);
        lease_table.renew(20, now, 2, 0);
        assert_eq!(level(&lease_table, &producers), 0);
        lease_table.renew(30, now, 1, 0);
        assert_eq!(level(&lease_table, &producers), 1);
        lease_table.renew(30, now, 4, 0);
        assert_eq!(level(&lease_table, &producers), 2);
        assert_eq!(level(&lease_table, &producers[..2]), 0, "node 3 is away");
        let with_gateway = [(1, 10), (2, 20), (3, 30), (9, 90)];
        assert_eq!(level(&lease_table, &with_gateway), 0);
        lease_table.renew(90, now, 1, 0);
        assert_eq!(
            level(&lease_table, &with_gateway),
            1,
            "a gateway that is there"
        );
        assert!(lease_table.expired(2, now, now, &producers).is_empty());
        assert_eq!(
            level(&lease_table, &producers),
            0,
            "a new leader collects the levels again"
        );
    }
}
