//! Plans the membership changes that the leader of group 0 makes automatically.
//!
//! A learner that has caught up is promoted if it replaces an unreachable voter, or if the number
//! of voters becomes odd. Four voters would tolerate no more failures than three.
//!
//! A voter is replaced automatically in two cases. In the first, a learner has appeared at the
//! voter's address, and the voter has not responded for 5 seconds. In the second, the voter has not
//! responded for 5 minutes, and a spare learner is available. In the second case, the former voter
//! remains a member. In the first case, it is removed after the votes have been exchanged.

use core::time::Duration;
use std::collections::BTreeSet;

use roomcast_types::ids::NodeId;
use roomcast_types::limits::{VOTER_GONE_AFTER, VOTER_SILENT_AFTER, VOTERS_MAX};

use super::change::{Membership, has_vote, pending};

/// A member, as seen by the leader of group 0.
#[derive(Debug, Clone)]
pub(crate) struct MemberView {
    pub(crate) id: NodeId,
    pub(crate) address: String,
    pub(crate) votes: bool,
    /// The time since its last response.
    pub(crate) silent: Duration,
    /// Whether it has everything that a voter needs.
    pub(crate) is_complete: bool,
}

/// One membership change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Change {
    /// The voters after the change.
    pub(crate) voters: BTreeSet<NodeId>,
    /// The nodes that are removed from the cluster.
    pub(crate) removed: BTreeSet<NodeId>,
}

/// The next change, if there is one to make.
pub(crate) fn plan(members: &[MemberView]) -> Option<Change> {
    let voters: BTreeSet<NodeId> = ids(members, |member| member.votes);
    let ready = |member: &&MemberView| !member.votes && member.is_complete && is_responsive(member);
    let ready: Vec<&MemberView> = members.iter().filter(ready).collect();
    let newcomer = ready.first()?;
    let gone = |after: Duration| {
        let voters = members.iter().filter(|member| member.votes);
        voters.filter(move |member| member.silent >= after)
    };
    // A learner at the address of an unreachable voter is its new disk or machine.
    let replaces = |old: &MemberView| ready.iter().find(|new| new.address == old.address);
    let mut replaced = gone(VOTER_SILENT_AFTER);
    let replaced = replaced.find_map(|old| Some((old.id, replaces(old)?.id)));
    let change = if let Some((old, new)) = replaced {
        Change {
            voters: exchanged(&voters, old, new),
            removed: [old].into(),
        }
    } else if let Some(old) = gone(VOTER_GONE_AFTER).next() {
        // The voter becomes a learner, and is the spare if it returns.
        Change {
            voters: exchanged(&voters, old.id, newcomer.id),
            ..Change::default()
        }
    } else {
        let room = VOTERS_MAX.saturating_sub(voters.len());
        // A learner at a voter's address waits to replace that voter.
        let waits = |new: &MemberView| {
            let mut voters = members.iter().filter(|member| member.votes);
            voters.any(|old| old.address == new.address)
        };
        let more = ready.iter().filter(|new| !waits(new)).take(room);
        let mut more: Vec<NodeId> = more.map(|member| member.id).collect();
        if (voters.len() + more.len()).is_multiple_of(2) {
            more.pop();
        }
        if more.is_empty() {
            return None;
        }
        Change {
            voters: voters.into_iter().chain(more).collect(),
            ..Change::default()
        }
    };
    has_majority(members, &change.voters).then_some(change)
}

/// The former voters whose replacement was interrupted. A replacement first exchanges the votes and
/// then removes the old node, and the leader can change between these steps.
pub(crate) fn replaced_learners(members: &[MemberView]) -> BTreeSet<NodeId> {
    ids(members, |old| {
        // IDs increase, so a learner with a higher ID is waiting to replace the voter instead.
        let replaces = |new: &MemberView| {
            new.votes && is_responsive(new) && new.address == old.address && new.id > old.id
        };
        !old.votes && !is_responsive(old) && members.iter().any(replaces)
    })
}

/// Why a node must not report ready yet: the cluster would tolerate one
/// failure less than the operator expects. `None` when its vote is committed in every group, or
/// when no vote is due to it. `complete` lists the learners that have everything.
pub(crate) fn awaited_vote(
    node: NodeId,
    groups: &[Membership],
    complete: &BTreeSet<NodeId>,
) -> Option<String> {
    if has_vote(node, groups) {
        return None;
    }
    let first = &groups[0];
    if let Some(lost) = stands_in_for(node, first) {
        return Some(format!("the vote of node {lost}, which it replaces"));
    }
    if !pending(groups).is_empty() || !first.nodes.contains_key(&node) {
        return Some("its membership to be committed in every group".to_owned());
    }
    if !complete.contains(&node) {
        return Some("a copy of all retained events".to_owned());
    }
    let members = first.nodes.iter().map(|(id, address)| MemberView {
        id: *id,
        address: address.clone(),
        votes: first.voters.contains(id),
        silent: Duration::ZERO,
        is_complete: complete.contains(id),
    });
    let change = plan(&members.collect::<Vec<_>>())?;
    Some(format!("the voters to become {:?}", change.voters))
}

/// The voter at whose address this learner runs.
pub(crate) fn stands_in_for(node: NodeId, membership: &Membership) -> Option<NodeId> {
    let address = membership.nodes.get(&node)?;
    let mut voters = membership.voters.iter().copied();
    let lost = voters.find(|id| membership.nodes.get(id) == Some(address));
    lost.filter(|_| !membership.voters.contains(&node))
}

/// Whether more than half of these nodes respond.
fn has_majority(members: &[MemberView], voters: &BTreeSet<NodeId>) -> bool {
    let responsive = ids(members, |member| {
        voters.contains(&member.id) && is_responsive(member)
    });
    responsive.len() * 2 > voters.len()
}

fn is_responsive(member: &MemberView) -> bool {
    member.silent < VOTER_SILENT_AFTER
}

fn ids(members: &[MemberView], which: impl Fn(&MemberView) -> bool) -> BTreeSet<NodeId> {
    let chosen = members.iter().filter(|member| which(member));
    chosen.map(|member| member.id).collect()
}

fn exchanged(voters: &BTreeSet<NodeId>, old: NodeId, new: NodeId) -> BTreeSet<NodeId> {
    let rest = voters.iter().copied().filter(|id| *id != old);
    rest.chain([new]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    type Edit = fn(&mut [MemberView]);

    const GONE: Duration = VOTER_GONE_AFTER;
    const SILENT: Duration = VOTER_SILENT_AFTER;

    fn voter(id: NodeId, silent: Duration) -> MemberView {
        MemberView {
            id,
            address: format!("h{id}:1"),
            votes: true,
            silent,
            is_complete: true,
        }
    }

    fn newcomer(id: NodeId, address: &str) -> MemberView {
        MemberView {
            address: address.to_owned(),
            votes: false,
            ..voter(id, Duration::ZERO)
        }
    }

    fn voters(count: u64) -> Vec<MemberView> {
        (1..=count).map(|id| voter(id, Duration::ZERO)).collect()
    }

    fn planned(members: &[MemberView]) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
        let list = |ids: BTreeSet<NodeId>| ids.into_iter().collect();
        plan(members).map(|change| (list(change.voters), list(change.removed)))
    }

    #[test]
    fn learners_are_promoted_only_to_reach_an_odd_number_of_voters() {
        let grown = |count, more: u64| {
            let new = (0..more).map(|n| newcomer(100 + n, "new:1"));
            let members: Vec<MemberView> = voters(count).into_iter().chain(new).collect();
            planned(&members).map(|(voters, _)| voters.len())
        };
        for (count, more, then) in [
            (1, 1, None),
            (1, 2, Some(3)),
            (1, 3, Some(3)),
            (2, 1, Some(3)),
            (3, 0, None),
            (3, 1, None),
            (3, 2, Some(5)),
            (4, 1, Some(5)),
            (5, 4, Some(7)),
            (7, 2, None),
        ] {
            assert_eq!(grown(count, more), then, "{count} and {more}");
        }
        let mut late = voters(3);
        late.extend([newcomer(4, "d:1"), newcomer(5, "e:1")]);
        late[4].is_complete = false;
        assert_eq!(planned(&late), None, "one has not caught up");
    }

    #[test]
    fn a_new_node_replaces_an_unresponsive_voter_at_the_same_address() {
        let mut members = voters(3);
        members.push(newcomer(4, "h2:1"));
        assert_eq!(planned(&members), None, "it still answers");
        members.push(newcomer(5, "e:1"));
        assert_eq!(
            planned(&members),
            None,
            "nor does one in reserve change that"
        );
        members.pop();
        members[1].silent = SILENT;
        assert_eq!(planned(&members), Some((vec![1, 3, 4], vec![2])));
        members[3].address = "elsewhere:1".to_owned();
        assert_eq!(planned(&members), None, "it may come back");
        members[1].silent = GONE;
        assert_eq!(planned(&members), Some((vec![1, 3, 4], vec![])));
    }

    #[test]
    fn a_replacement_that_stopped_after_the_votes_is_completed() {
        let mut members = voters(4);
        members[3].address = members[0].address.clone();
        (members[0].votes, members[0].silent) = (false, SILENT);
        assert_eq!(replaced_learners(&members), [1].into());

        let changes: [(&str, Edit); 5] = [
            ("it still votes", |all| all[0].votes = true),
            ("it responds", |all| all[0].silent = Duration::ZERO),
            ("it is the newer node", |all| all[0].id = 9),
            ("its successor is silent", |all| all[3].silent = SILENT),
            ("it is a spare", |all| all[0].address = "s:1".to_owned()),
        ];
        for (reason, change) in changes {
            let mut members = members.clone();
            change(&mut members);
            assert_eq!(replaced_learners(&members), [].into(), "{reason}");
        }
    }

    #[test]
    fn voters_are_replaced_one_at_a_time_and_only_with_a_majority() {
        let mut members = voters(5);
        members.extend([newcomer(6, "h1:1"), newcomer(7, "h2:1")]);
        (members[0].silent, members[1].silent) = (SILENT, SILENT);
        assert_eq!(planned(&members), Some((vec![2, 3, 4, 5, 6], vec![1])));
        (members[2].silent, members[3].silent) = (SILENT, SILENT);
        assert_eq!(planned(&members), None, "one voter of five is left");
    }
}
