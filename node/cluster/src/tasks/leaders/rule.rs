//! The pure rule that balances leaders.
//!
//! Nodes with the same view compute the same transfer, and only the group's leader executes it.
//!
//! The rule moves a group from the node with the most groups to the node with the fewest, as long
//! as that improves the balance.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use roomcast_types::ids::{GroupId, NodeId};

/// A node's view of the leaders.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LeaderView {
    /// The leader of each group, indexed by group id; `None` if unknown.
    pub(super) leaders: Vec<Option<NodeId>>,
    /// The voters that are eligible to lead.
    pub(super) eligible: BTreeSet<NodeId>,
}

/// A leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) group: GroupId,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
}

impl LeaderView {
    fn count(&self, node: NodeId) -> usize {
        let leaders = self.leaders.iter().flatten();
        leaders.filter(|leader| **leader == node).count()
    }

    /// The eligible node, other than `except`, with the fewest groups. The lowest id breaks a tie.
    pub(super) fn least_loaded(&self, except: NodeId) -> Option<NodeId> {
        let others = self.eligible.iter().copied().filter(|node| *node != except);
        others.min_by_key(|node| (self.count(*node), *node))
    }

    fn first_group_of(&self, node: NodeId) -> Option<GroupId> {
        let groups = self.leaders.iter().zip(0..);
        let mut led = groups.filter(|(leader, _)| **leader == Some(node));
        led.next().map(|(_, group)| group)
    }

    /// The next transfer, from the eligible node with the most groups to the one with the fewest.
    /// `None` if that would not improve the balance, or while a group has no leader.
    pub(super) fn spread(&self) -> Option<Transfer> {
        if self.leaders.contains(&None) {
            return None;
        }
        let most = self.eligible.iter().copied();
        let from = most.max_by_key(|node| (self.count(*node), Reverse(*node)))?;
        let to = self.least_loaded(from)?;
        let group = self.first_group_of(from)?;
        (self.count(from) > self.count(to) + 1).then_some(Transfer { group, from, to })
    }

    /// Whether a majority accepts leadership. If not, a transfer away from a slow disk would make
    /// no commit faster, and its votes would wait for busy disks.
    pub(super) fn majority_keeps_up(&self, voters: usize) -> bool {
        2 * self.eligible.len() > voters
    }

    /// The view after a transfer.
    pub(super) fn after(mut self, transfer: Transfer) -> Self {
        self.leaders[transfer.group as usize] = Some(transfer.to);
        self
    }
}

/// Whether a quorum can work without the leader, and the leader cannot serve a quorum. `answering`
/// counts the other voters that respond to it, and `calling` those of them that can connect to it.
pub(super) fn is_cut_off(voters: usize, answering: usize, calling: usize) -> bool {
    2 * answering > voters && 2 * (calling + 1) <= voters
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZES: [u64; 4] = [1, 3, 4, 5];

    fn view(leaders: impl IntoIterator<Item = NodeId>, nodes: u64) -> LeaderView {
        LeaderView {
            leaders: leaders.into_iter().map(Some).collect(),
            eligible: (1..=nodes).collect(),
        }
    }

    /// Balances until no transfer is left. Returns the number of transfers.
    fn settle(mut view: LeaderView) -> (LeaderView, usize) {
        for moves in 0..=view.leaders.len() {
            match view.spread() {
                None => return (view, moves),
                Some(next) => view = view.after(next),
            }
        }
        panic!("it does not come to rest: {view:?}");
    }

    fn transfer_all(mut view: LeaderView, node: NodeId) -> LeaderView {
        view.eligible.remove(&node);
        while let (Some(group), Some(to)) = (view.first_group_of(node), view.least_loaded(node)) {
            let from = node;
            view = view.after(Transfer { group, from, to });
        }
        view
    }

    fn assert_spread(view: &LeaderView) {
        let counts = view.eligible.iter().map(|node| view.count(*node));
        let (least_loaded, most) = (counts.clone().min().unwrap(), counts.clone().max().unwrap());
        assert!(most - least_loaded <= 1, "{view:?}");
        assert_eq!(counts.sum::<usize>(), view.leaders.len(), "{view:?}");
    }

    #[test]
    fn leaders_converge_to_a_balanced_distribution_from_any_start() {
        for nodes in SIZES {
            for groups in 1..=16_u64 {
                for first in 1..=nodes {
                    let heap = view((0..groups).map(|_| first), nodes);
                    let (spread, moves) = settle(heap);
                    assert_spread(&spread);
                    let stay = groups.div_ceil(nodes);
                    assert_eq!(moves as u64, groups - stay, "no move is in vain");
                }
                let (spread, moves) = settle(view((0..groups).map(|of| of % nodes + 1), nodes));
                assert_spread(&spread);
                assert_eq!(moves, 0, "what is spread stays");
            }
        }
    }

    #[test]
    fn a_rolling_restart_leaves_leaders_spread() {
        for nodes in SIZES.into_iter().filter(|nodes| *nodes > 1) {
            for groups in 1..=16_u64 {
                let mut now = view((0..groups).map(|_| 1), nodes);
                for node in 1..=nodes {
                    now = transfer_all(now, node);
                    assert_eq!(now.count(node), 0);
                    now.eligible.insert(node);
                    // An operator may restart the next node before balancing has finished.
                    if node % 2 == 0 {
                        now = settle(now).0;
                    }
                }
                assert_spread(&settle(now).0);
            }
        }
    }

    #[test]
    fn an_unfit_node_gets_no_group_and_transfers_only_to_fit_nodes() {
        let mut sick = view([1, 1, 2, 3], 3);
        sick.eligible.remove(&3);
        assert_eq!(sick.spread(), None, "two and one");
        let relieved = transfer_all(sick.clone(), 3);
        assert_eq!(relieved.leaders, [1, 1, 2, 2].map(Some));
        sick.eligible.clear();
        assert_eq!(
            transfer_all(sick.clone(), 3),
            sick,
            "nobody could do better"
        );
        assert_eq!(sick.spread(), None);
    }

    #[test]
    fn nothing_moves_while_a_group_has_no_leader() {
        let mut view = view([1, 1, 1, 1], 3);
        view.leaders[3] = None;
        assert_eq!(view.spread(), None);
        view.leaders[3] = Some(1);
        let expected = Transfer {
            group: 0,
            from: 1,
            to: 2,
        };
        assert_eq!(view.spread(), Some(expected));
    }

    #[test]
    fn a_slow_leader_stays_unless_a_majority_keeps_up() {
        for (voters, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            // The last voter is the slow leader, which is never eligible.
            for fast in 0..voters {
                let moves = view([voters], fast).majority_keeps_up(voters as usize);
                assert_eq!(moves, fast >= majority, "{fast} of {voters}");
            }
        }
    }

    #[test]
    fn an_unreachable_leader_stays_only_if_its_peers_lack_a_quorum_without_it() {
        for (voters, answering, calling, expected) in [
            (1, 0, 0, false),
            (2, 1, 0, false),
            (3, 2, 2, false),
            (3, 2, 1, false),
            (3, 2, 0, true),
            (3, 1, 0, false),
            (5, 4, 2, false),
            (5, 4, 1, true),
            (5, 3, 0, true),
            (5, 2, 0, false),
        ] {
            let is = is_cut_off(voters, answering, calling);
            assert_eq!(is, expected, "{voters}, {answering}, {calling}");
        }
    }
}
