//! Raft is abstracted to one committed log per group, of which each disk has a prefix. Each commit
//! reaches any quorum, which covers every order of crashes and restarts. A node is elected by the
//! membership in its own prefix. Uncommitted entries and terms are not modelled.

use std::collections::BTreeSet;

use super::super::change::Membership;
use super::address;

const SLOTS_MAX: usize = 5;
const GROUPS_MAX: usize = 2;

/// A set of node ids.
pub(super) type Ids = u8;
/// How many entries of each group a disk has.
pub(super) type Lengths = [u8; GROUPS_MAX];

pub(super) fn each(ids: Ids) -> impl Iterator<Item = u64> {
    (1..8).filter(move |id| ids & (1 << id) != 0)
}

pub(super) fn set(ids: Ids) -> BTreeSet<u64> {
    each(ids).collect()
}

pub(super) fn bits(ids: &BTreeSet<u64>) -> Ids {
    ids.iter().map(|id| 1 << id).sum()
}

/// How many more of each event may happen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct FaultBudget {
    pub(super) writes: u8,
    pub(super) rollbacks: u8,
    pub(super) disk_losses: u8,
    pub(super) full_disks: u8,
    pub(super) removals: u8,
}

/// An entry, reduced to the membership that is in force from it on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Entry {
    pub(super) old: Ids,
    pub(super) new: Ids,
    pub(super) nodes: Ids,
}

impl Entry {
    pub(super) fn is_quorum(self, ids: Ids) -> bool {
        let has = |voters: Ids| (voters & ids).count_ones() * 2 > voters.count_ones();
        has(self.old) && has(self.new)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Trust {
    #[default]
    Trusted,
    InDoubt,
    Needs(Lengths),
}

/// The node at an address; id 0 while there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) id: u8,
    pub(super) has: Lengths,
    pub(super) trust: Trust,
    pub(super) is_full: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) logs: [Vec<Entry>; GROUPS_MAX],
    pub(super) nodes: [Node; SLOTS_MAX],
    /// The slot of each id from 1 on.
    pub(super) homes: Vec<u8>,
    pub(super) leaving: Ids,
    pub(super) budget: FaultBudget,
}

impl State {
    pub(super) fn ids(&self, which: impl Fn(&Node) -> bool) -> Ids {
        let nodes = self.nodes.iter().filter(|node| node.id > 0 && which(node));
        nodes.map(|node| 1 << node.id).sum()
    }

    pub(super) fn entry(&self, group: usize, length: u8) -> Entry {
        let last = usize::from(length).checked_sub(1);
        last.map_or_else(Entry::default, |last| self.logs[group][last])
    }

    pub(super) fn length(&self, group: usize) -> u8 {
        self.logs[group].len() as u8
    }

    pub(super) fn last(&self, group: usize) -> Entry {
        self.entry(group, self.length(group))
    }

    pub(super) fn membership(&self, entry: Entry) -> Membership {
        let home = |id: u64| (id, address(self.homes[id as usize - 1].into()));
        Membership {
            voters: set(entry.new),
            committed_voters: set(entry.old & entry.new),
            nodes: each(entry.nodes).map(home).collect(),
            is_settled: entry.old == entry.new,
        }
    }

    /// Whether a node can win an election among these nodes.
    pub(super) fn can_lead(&self, group: usize, node: &Node, among: Ids) -> bool {
        let length = node.has[group];
        let votes = |voter: &Node| match voter.trust {
            Trust::Trusted => voter.has[group] <= length,
            Trust::InDoubt => false,
            Trust::Needs(needs) => voter.has[group].max(needs[group]) <= length,
        };
        let (entry, own) = (self.entry(group, length), 1 << node.id);
        let stands = (entry.old | entry.new) & among & own != 0 && votes(node);
        stands && entry.is_quorum(self.ids(votes) & among)
    }

    pub(super) fn can_store(&self) -> Ids {
        self.ids(|node| !node.is_full && node.trust != Trust::InDoubt)
    }

    /// Commits an entry in every way: with each quorum that can store it and accepts the change.
    pub(super) fn commit(
        &self,
        group: usize,
        entry: Entry,
        accepts: impl Fn(Ids) -> bool,
    ) -> Vec<Self> {
        let able = self.can_store() & entry.nodes;
        let quorums = (0..=Ids::MAX).filter(|ids| ids & !able == 0 && entry.is_quorum(*ids));
        let has_leader = |ids: &Ids| self.nodes.iter().any(|it| self.can_lead(group, it, *ids));
        let stored = |ids: Ids| {
            let mut next = self.clone();
            next.logs[group].push(entry);
            let nodes = next.nodes.iter_mut().filter(|it| ids & (1 << it.id) != 0);
            nodes.for_each(|node| node.has[group] = self.length(group) + 1);
            next
        };
        let quorums = quorums.filter(has_leader).filter(|ids| accepts(*ids));
        quorums.map(stored).collect()
    }
}
