//! Membership changes.
//!
//! - `reconcile`: the steps that leaders take automatically.
//! - `readiness`: when a node that has started may report ready.
//! - `removal`: how a node learns that it was removed.
//!
//! This file has the quorum check, and the single steps that call openraft. The requests are in
//! `consensus::membership`.
//!
//! Group 0 decides: its leader adds and removes nodes on request, and promotes learners
//! automatically. The leader of each other group follows it.
//!
//! A change of voters cannot be undone without a majority of the new voters. [`set_voters`]
//! therefore checks every such change, in every group, immediately before it is made.
//!
//! - **Node IDs come from the log.** The leader of group 0 writes each ID that it assigns to the
//!   log, so no ID is assigned twice. A request to add a node can arrive twice. The same leader
//!   then returns the same ID if the new node has stored nothing yet. Any leader rejects the
//!   request if the node responds under its ID.
//! - **A learner becomes a voter after it has everything**: each group's entries on its disk, all
//!   retained events, and its leases. Otherwise replacing two disks in a row could lose events that
//!   a majority still had.
//! - **Before a change of voters**, a majority of the new voters must report a healthy disk, and
//!   must then store a new entry. Heartbeats do not count, because a node with a full disk still
//!   responds to them.
//! - **A silent voter leaves only if a remaining voter has all retained events**, or if the
//!   operator accepts their loss. Group 0 decides that for all groups.
//! - **Only one change runs at a time.** If the leader changes, the next leader finishes it.
//! - **The leader records a member's new address** after the member has advertised it as its first
//!   choice and has responded there. If a node is added at the old address first, the same entry
//!   records the move, so that the new node does not count as a replacement. A node discards what a
//!   member has advertised if the membership then gets another address for that member.
//! - **A removed node drains and exits** after a leader has notified it. If it uses seeds, it moves
//!   its old data aside on its next start and joins as a new node.

mod readiness;
mod reconcile;
mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, MembershipError, RaftError};
use openraft::{ChangeMembers, Instant as _, Precondition};
pub(super) use reconcile::watch;
pub(super) use removal::{check_alone, check_removed, last_membership};
use roomcast_platform::edge::is_planted;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::VOTER_SILENT_AFTER;
use tokio::time::{Instant, sleep, timeout};

use crate::api::{ChangeError, MissingEvents};
use crate::group::RaftGroup;
use crate::identify::survey::identify_members;
use crate::local::LocalNode;
use crate::peers::QUERY_TIMEOUT;
use crate::rules::change::{Membership, is_safe};
use crate::storage::space;
use crate::types::{Payload, PeerNode, RaftMembership, TypeConfig};

/// How long one group may take to commit one step. After that, the step is reconsidered.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the new voters may take to store an entry.
const STORE_DEADLINE: Duration = Duration::from_secs(3);
const STORE_POLL: Duration = Duration::from_millis(10);
/// How long a change waits for the new voters to fetch the retained events.
const BACKFILL_DEADLINE: Duration = Duration::from_secs(3);
const BACKFILL_POLL: Duration = Duration::from_millis(250);

/// The membership of every group, indexed by group id.
pub(crate) fn memberships(local: &LocalNode) -> Vec<Membership> {
    local
        .started()
        .iter()
        .map(|group| group.membership())
        .collect()
}

/// Makes exactly these members voters in a group that this node leads, if the quorum check passes.
pub(crate) async fn set_voters(
    local: &LocalNode,
    group: &RaftGroup,
    voters: BTreeSet<NodeId>,
    missing: MissingEvents,
) -> Result<(), ChangeError> {
    if !is_planted("removal-without-quorum-check") || voters.is_empty() {
        check_change(local, group, &voters, missing).await?;
    }
    group.set_voters_unchecked(voters).await
}

/// Requires that these voters have a working majority and the retained events. It waits briefly
/// for a voter that fetches events.
async fn check_change(
    local: &LocalNode,
    group: &RaftGroup,
    voters: &BTreeSet<NodeId>,
    missing: MissingEvents,
) -> Result<(), ChangeError> {
    // One entry for all rounds, because a distant voter never stores a new entry first.
    let index = check_quorum(local, group, voters).await?;
    // After the check, which a silent voter prolongs, so that there is time for a second round.
    let deadline = Instant::now() + BACKFILL_DEADLINE;
    while let Some(reason) = needed_for_events(local, group, voters, index, missing).await {
        if Instant::now() >= deadline {
            let group = group.id;
            return Err(ChangeError::Refused { group, reason });
        }
        sleep(BACKFILL_POLL).await;
        check_quorum(local, group, voters).await?;
    }
    Ok(())
}

/// Requires that a majority of these voters has healthy disks and stores an entry written now.
/// Returns the index of that entry.
async fn check_quorum(
    local: &LocalNode,
    group: &RaftGroup,
    voters: &BTreeSet<NodeId>,
) -> Result<u64, ChangeError> {
    let mut others = local.other_members();
    others.retain(|member| voters.contains(&member.id));
    let responses = identify_members(local, &others, QUERY_TIMEOUT)
        .await
        .into_iter();
    let healthy = responses.filter(|it| !it.cannot_store && !it.in_doubt);
    let mut healthy: BTreeSet<NodeId> = healthy.map(|it| it.node_id).collect();
    if space::can_store(&group.wal) && !local.generations.barrier.is_closed() {
        healthy.insert(local.peers.node_id());
    }
    if !is_safe(voters, &healthy) {
        return Err(unsafe_change(group, voters, &healthy));
    }
    let index = group.write_blank().await?;
    let deadline = Instant::now() + STORE_DEADLINE;
    loop {
        let stored = &group.stored_by(index) & &healthy;
        if is_safe(voters, &stored) {
            return Ok(index);
        }
        if Instant::now() >= deadline {
            return Err(unsafe_change(group, voters, &stored));
        }
        sleep(STORE_POLL).await;
    }
}

/// The reason why a voter must keep its vote for the sake of retained events, if there is one.
///
/// A running voter stays until every majority of the new voters has a node with all events. A
/// silent voter cannot supply events, so one such node suffices. Without any, the silent voter may
/// have the only copy. `index` is an entry that was written for this change.
async fn needed_for_events(
    local: &LocalNode,
    group: &RaftGroup,
    voters: &BTreeSet<NodeId>,
    index: u64,
    missing: MissingEvents,
) -> Option<String> {
    let leaving = &group.membership().voters - voters;
    if leaving.is_empty() {
        return None;
    }
    // Before the query, because a voter may install a snapshot in order to store the entry.
    let stored = &group.stored_by(index) & voters;
    let responses = identify_members(local, &local.other_members(), QUERY_TIMEOUT).await;
    let responses = responses.iter().map(|it| (it.node_id, it.lacks_events));
    let own = (local.peers.node_id(), local.lacks_events());
    let lacks_events: BTreeMap<NodeId, bool> = responses.chain([own]).collect();
    let has_all = |id: &&NodeId| lacks_events.get(id) == Some(&false);
    // One failed query does not show that a voter is down.
    let is_running = |id: &NodeId| {
        lacks_events.contains_key(id) || local.peers.contacts.was_heard(*id, VOTER_SILENT_AFTER)
    };
    let (complete, remaining) = (
        stored.iter().filter(has_all).count(),
        Vec::from_iter(voters),
    );
    if leaving.iter().any(is_running) {
        return (complete * 2 < voters.len()).then(|| {
            format!(
                "too few of the remaining voters {remaining:?} have all retained events; try again \
                 after their `roomcast_history_holes` is 0"
            )
        });
    }
    (complete == 0 && missing == MissingEvents::Reject).then(|| {
        format!(
            "nodes {:?} do not respond and may have the only copy of acknowledged events, because \
             none of the remaining voters {remaining:?} has all retained events; start them, and \
             try again after `roomcast_history_holes` is 0. If their disks are lost, run \
             `roomcast remove-node` with --accept-missing-events",
            Vec::from_iter(&leaving)
        )
    })
}

fn unsafe_change(
    group: &RaftGroup,
    voters: &BTreeSet<NodeId>,
    able: &BTreeSet<NodeId>,
) -> ChangeError {
    let unable = Vec::from_iter(voters.difference(able));
    let reason = match voters.is_empty() {
        true => "the last voter cannot be removed: that would leave no majority".to_owned(),
        false => format!(
            "the remaining voters {:?} would have no majority: nodes {unable:?} cannot store an \
             entry now (they are down or behind, or their disks are full or in doubt)",
            Vec::from_iter(voters)
        ),
    };
    ChangeError::Refused {
        group: group.id,
        reason,
    }
}

impl RaftGroup {
    /// The newest membership in this node's log.
    pub(crate) fn membership(&self) -> Membership {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let effective = &metrics.membership_config;
        let configs = effective.get_joint_config();
        let committed = &metrics.committed_membership_config;
        let is_committed = effective.log_id() == committed.log_id();
        let in_all = |id: &NodeId| {
            committed
                .get_joint_config()
                .iter()
                .all(|it| it.contains(id))
        };
        let address = |(id, node): (&NodeId, &PeerNode)| (*id, node.address.clone());
        Membership {
            // In a joint configuration, the last set is the target.
            voters: configs.last().cloned().unwrap_or_default(),
            committed_voters: committed.membership().voter_ids().filter(in_all).collect(),
            nodes: effective.nodes().map(address).collect(),
            is_settled: is_committed && configs.len() == 1,
        }
    }

    /// The ids of the learners.
    pub(crate) fn without_vote(&self) -> Vec<NodeId> {
        let membership = self.membership();
        let nodes = membership.nodes.into_keys();
        nodes.filter(|id| !membership.voters.contains(id)).collect()
    }

    /// The time since each member last responded to this leader. Omits members that never have.
    fn time_since_response(&self) -> BTreeMap<NodeId, Duration> {
        let metrics = self.raft.metrics();
        let heard = metrics.borrow_watched().heartbeat.clone();
        let heard = heard.into_iter().flatten();
        heard
            .filter_map(|(id, at)| Some((id, at?.elapsed())))
            .collect()
    }

    /// The members that have stored this leader's log up to an index.
    pub(crate) fn stored_by(&self, index: u64) -> BTreeSet<NodeId> {
        let matched = self.matched().into_iter();
        let stored = matched.filter(|(_, matched)| *matched >= index);
        stored.map(|(id, _)| id).collect()
    }

    /// Commits an empty entry, and returns its index.
    async fn write_blank(&self) -> Result<u64, ChangeError> {
        let written = self.within_timeout(self.raft.write_blank()).await?;
        Ok(written.log_id.index)
    }

    /// Records the addresses of these members. A node that is not a member becomes a learner.
    pub(crate) async fn set_addresses(
        &self,
        nodes: BTreeMap<NodeId, String>,
    ) -> Result<(), ChangeError> {
        let nodes = nodes.into_iter();
        let nodes = nodes.map(|(id, address)| (id, PeerNode { address }));
        let change = ChangeMembers::SetNodes(nodes.collect());
        self.change_membership(change).await
    }

    /// Makes exactly these members voters, without a quorum check. Other voters become learners.
    ///
    /// Every change passes through a joint configuration, because [`crate::rules::rejoin`] relies
    /// on a majority of the former voters having seen it. openraft would add or remove a single
    /// voter in one step.
    async fn set_voters_unchecked(&self, voters: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        let after = |last_membership_log_id| {
            [Precondition::LastMembershipLogId {
                last_membership_log_id,
            }]
        };
        let raft = &self.raft;
        let change = async {
            let stored = raft.with_raft_state(|it| it.membership_state.effective().clone());
            let stored = stored.await?;
            let (configs, mut last) = (stored.get_joint_config(), *stored.log_id());
            if !configs.contains(&voters) {
                let both = configs
                    .last()
                    .into_iter()
                    .chain([&voters])
                    .cloned()
                    .collect();
                let nodes = stored.nodes().map(|(id, node)| (*id, node.clone()));
                let joint = RaftMembership::new(both, nodes.collect::<BTreeMap<_, _>>());
                let joint = joint.map_err(|error| {
                    let error = MembershipError::from(error).into();
                    RaftError::APIError(ClientWriteError::ChangeMembershipError(error))
                })?;
                let appended = raft.append_membership(joint, Payload::Blank, after(last));
                last = Some(appended.await?.log_id);
            }
            let change = ChangeMembers::ReplaceAllVoters(voters);
            raft.change_membership_if(change, true, after(last)).await
        };
        self.within_timeout(change).await.map(drop)
    }

    /// Removes learners from the membership.
    pub(crate) async fn remove_learners(&self, nodes: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        let change = ChangeMembers::RemoveNodes(nodes);
        self.change_membership(change).await
    }

    async fn change_membership(
        &self,
        change: ChangeMembers<NodeId, PeerNode>,
    ) -> Result<(), ChangeError> {
        let changed = self.raft.change_membership(change, true);
        self.within_timeout(changed).await.map(drop)
    }

    async fn within_timeout<T>(
        &self,
        write: impl Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
    ) -> Result<T, ChangeError> {
        let group = self.id;
        let reason = match timeout(CHANGE_TIMEOUT, write).await {
            Ok(Ok(outcome)) => return Ok(outcome),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
                let leader = forward.leader_id;
                return Err(ChangeError::NotLeader { group, leader });
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                "no majority has confirmed the change in time; it may still be committed".to_owned()
            }
        };
        Err(ChangeError::Refused { group, reason })
    }
}

#[cfg(test)]
pub(super) mod test {
    use super::*;
    use crate::consensus::Consensus;

    /// The check before a removal.
    pub(crate) async fn check_removal(at: &Consensus, node: NodeId) -> Result<(), ChangeError> {
        let state = at.member_state().expect("the node is a member");
        let mut voters = state.group(0).membership().voters;
        voters.remove(&node);
        check_change(&state.local, state.group(0), &voters, MissingEvents::Reject).await
    }

    pub(crate) fn can_become_voter(at: &Consensus) -> bool {
        let state = at.member_state().expect("the node is a member");
        state.local.can_become_voter()
    }

    /// The leader of group 0 gives up its vote, as when it finishes its own removal.
    pub(crate) async fn demote_leader(at: &Consensus) -> Result<(), ChangeError> {
        let first = at.member_state().expect("the node is a member").group(0);
        let _guard = first.change_lock.lock().await;
        let mut voters = first.membership().voters;
        voters.remove(&at.node_id());
        first.set_voters_unchecked(voters).await
    }

    /// The leader of group 0 records a member's address.
    pub(crate) async fn record_address(at: &Consensus, node: NodeId, address: &str) {
        let first = at.member_state().expect("the node is a member").group(0);
        let _guard = first.change_lock.lock().await;
        let addresses = [(node, address.to_owned())].into();
        first.set_addresses(addresses).await.expect("it leads");
    }

    /// The addresses in the membership of group 0.
    pub(crate) fn recorded_addresses(at: &Consensus) -> BTreeMap<NodeId, String> {
        let first = at.member_state().expect("the node is a member").group(0);
        first.membership().nodes
    }

    /// The voters of each group.
    pub(crate) fn votes(consensus: &Consensus) -> Vec<Vec<NodeId>> {
        let state = consensus.member_state().expect("the node is a member");
        let voters = state.groups.iter().map(|group| group.membership().voters);
        voters.map(|voters| voters.into_iter().collect()).collect()
    }
}
