//! When a membership change is safe, and when it is finished.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::NodeId;

/// The membership of one group, as one node's log has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::raft) struct Roll {
    /// The voters; during a change, the voters after it.
    pub(in crate::raft) voters: BTreeSet<NodeId>,
    /// The nodes that vote in every configuration of the last committed membership.
    pub(in crate::raft) committed_voters: BTreeSet<NodeId>,
    /// Voters and learners, with their addresses.
    pub(in crate::raft) nodes: BTreeMap<NodeId, String>,
    /// Whether the membership is committed and has a single configuration.
    pub(in crate::raft) is_settled: bool,
}

impl Roll {
    /// Whether two groups have committed the same voters and learners.
    pub(in crate::raft) fn is_like(&self, other: &Self) -> bool {
        let are_settled = self.is_settled && other.is_settled;
        are_settled && self.voters == other.voters && self.nodes.keys().eq(other.nodes.keys())
    }
}

/// The groups that have not committed the membership of group 0. A change is finished when there
/// are none.
pub(in crate::raft) fn pending(groups: &[Roll]) -> Vec<usize> {
    let numbers = 0..groups.len();
    numbers
        .filter(|group| !groups[*group].is_like(&groups[0]))
        .collect()
}

/// Whether a node's vote is committed in every group.
pub(in crate::raft) fn has_vote(node: NodeId, groups: &[Roll]) -> bool {
    let mut groups = groups.iter();
    groups.all(|roll| roll.committed_voters.contains(&node))
}

/// Whether a group may move to these voters, given the nodes that have just stored a new entry and
/// have room for more. The change cannot be undone without a majority of the new voters.
pub(in crate::raft) fn is_safe(voters: &BTreeSet<NodeId>, stored: &BTreeSet<NodeId>) -> bool {
    voters.intersection(stored).count() * 2 > voters.len()
}
