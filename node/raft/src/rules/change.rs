//! When a membership change is safe, and when it is finished.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;

/// The membership of one group, as one node's log has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Membership {
    /// The voters; during a change, the voters after it.
    pub(crate) voters: BTreeSet<NodeId>,
    /// The nodes that vote in every configuration of the last committed membership.
    pub(crate) committed_voters: BTreeSet<NodeId>,
    /// Voters and learners, with their addresses.
    pub(crate) nodes: BTreeMap<NodeId, String>,
    /// Whether the membership is committed and has a single configuration.
    pub(crate) is_settled: bool,
}

impl Membership {
    /// Whether two groups have committed the same voters and learners.
    pub(crate) fn has_same_members(&self, other: &Self) -> bool {
        let are_settled = self.is_settled && other.is_settled;
        are_settled && self.voters == other.voters && self.nodes.keys().eq(other.nodes.keys())
    }
}

/// The groups that have not committed the membership of group 0. A change is finished when there
/// are none.
pub(crate) fn pending(groups: &[Membership]) -> Vec<usize> {
    let numbers = 0..groups.len();
    numbers
        .filter(|group| !groups[*group].has_same_members(&groups[0]))
        .collect()
}

/// Whether a node's vote is committed in every group.
pub(crate) fn has_vote(node: NodeId, groups: &[Membership]) -> bool {
    let mut groups = groups.iter();
    groups.all(|membership| membership.committed_voters.contains(&node))
}

/// Whether a group may move to these voters, given the nodes that have just stored a new entry and
/// have room for more. The change cannot be undone without a majority of the new voters.
pub(crate) fn is_safe(voters: &BTreeSet<NodeId>, stored: &BTreeSet<NodeId>) -> bool {
    voters.intersection(stored).count() * 2 > voters.len()
}

/// What one node reports about its log of group 0.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogReport {
    /// The node considers itself the leader. It may have been replaced without knowing it.
    leads: bool,
    term: u64,
    last_index: u64,
}

impl LogReport {
    pub(crate) fn of(leads: bool, end: &pb::LogEnd) -> Self {
        Self {
            leads,
            term: end.term,
            last_index: end.last.as_ref().map_or(0, |last| last.index),
        }
    }
}

/// An index that covers every entry that was committed before the reports were requested, as in
/// Raft's `ReadIndex`. It is the end of a leader's log, if a majority has seen no later term.
pub(crate) fn read_index(
    voters: &BTreeSet<NodeId>,
    reports: &BTreeMap<NodeId, LogReport>,
) -> Option<u64> {
    let leaders = reports.values().filter(|report| report.leads);
    let leader = leaders.max_by_key(|report| report.term)?;
    let confirming = reports.iter().filter(|(_, it)| it.term <= leader.term);
    let confirming = confirming.map(|(id, _)| *id).collect();
    is_safe(voters, &confirming).then_some(leader.last_index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 led term 1 up to index 10 and has not noticed its successor. Node 2 was elected for
    /// term 2 by some majority and has committed index 20. Any subset of the nodes responds.
    #[test]
    fn a_replaced_leader_never_supplies_the_read_index() {
        let subsets = |all: &BTreeSet<NodeId>| -> Vec<BTreeSet<NodeId>> {
            let subset = |bits: u32| {
                all.iter()
                    .copied()
                    .filter(move |id| bits >> (id - 1) & 1 == 1)
            };
            (0..1 << all.len())
                .map(|bits| subset(bits).collect())
                .collect()
        };
        for size in 3..=5 {
            let voters: BTreeSet<NodeId> = (1..=size).collect();
            let mut electorates = subsets(&voters);
            electorates.retain(|it| is_safe(&voters, it) && it.contains(&2) && !it.contains(&1));
            for electorate in &electorates {
                let report = |id: &NodeId| {
                    let term = 1 + u64::from(electorate.contains(id));
                    let (leads, last_index) = (*id <= 2, term * 10);
                    (
                        *id,
                        LogReport {
                            leads,
                            term,
                            last_index,
                        },
                    )
                };
                for responding in subsets(&voters) {
                    let reports = responding.iter().map(report).collect();
                    let is_known = responding.contains(&2) && is_safe(&voters, &responding);
                    assert_eq!(
                        read_index(&voters, &reports),
                        is_known.then_some(20),
                        "elected by {electorate:?}, responses of {responding:?}"
                    );
                }
            }
        }
    }
}
