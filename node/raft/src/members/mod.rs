//! Membership changes.
//!
//! - `reconcile`: the steps that leaders take automatically.
//! - `readiness`: when a node that has started may report ready.
//! - `removal`: how a node learns that it was removed.
//!
//! This file has the requests ([`Consensus::add_node`], [`Consensus::remove_node`]), the quorum
//! check, and the single steps that call openraft.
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
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, MembershipError, RaftError};
use openraft::{ChangeMembers, Instant as _, Precondition};
pub(super) use reconcile::watch;
pub(super) use removal::{check_removed, last_membership};
use roomcast_platform::edge::is_planted;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_types::limits::VOTER_SILENT_AFTER;
use tokio::time::{Instant, sleep, timeout};

use crate::api::ChangeError;
use crate::consensus::{Consensus, MemberState, Role};
use crate::group::Group;
use crate::local::LocalNode;
use crate::network::survey::identify_members;
use crate::peers::{PeerAddress, QUERY_TIMEOUT};
use crate::rules::change::{Membership, has_vote, is_safe, pending};
use crate::rules::plan::stands_in_for;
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
/// How long all groups may take to commit one step of a change.
const COMMIT_DEADLINE: Duration = Duration::from_secs(10);
const COMMIT_POLL: Duration = Duration::from_millis(50);

impl Consensus {
    /// Adds a voter. This node must lead group 0.
    ///
    /// The node joins as a learner, and is promoted after it has caught up with the log of group 0.
    /// Returns after every group has committed its vote. The new node needs an empty data directory
    /// and an id that was never used.
    ///
    /// `roomcast add-node` only adds a learner, which the leader promotes automatically.
    ///
    /// # Errors
    /// See [`ChangeError`]. The node may remain a learner; repeating the call continues from there.
    pub async fn add_node(&self, node: &PeerAddress) -> Result<(), ChangeError> {
        let state = self.member_state().ok_or_else(not_leader)?;
        let members = state.led_group_zero()?.membership().nodes;
        if let Some(address) = members
            .get(&node.id)
            .filter(|known| **known != node.address)
        {
            return Err(ChangeError::Refused {
                group: 0,
                reason: format!("node {} is already a member, at {address}", node.id),
            });
        }
        self.add_learner(node.clone()).await?;
        let first = state.led_group_zero()?;
        let index = first.applied();
        while !first.stored_by(index).contains(&node.id) {
            let members = state.led_group_zero()?.membership().nodes;
            if !members.contains_key(&node.id) {
                return Err(ChangeError::Refused {
                    group: 0,
                    reason: format!("node {} was removed before it had caught up", node.id),
                });
            }
            sleep(COMMIT_POLL).await;
        }
        state.wait_until(|all| pending(all).is_empty()).await?;
        {
            let _guard = first.change_lock.lock().await;
            let mut voters = state.led_group_zero()?.membership().voters;
            if voters.insert(node.id) {
                set_voters(&state.local, first, voters).await?;
            }
        }
        state.wait_until(|all| has_vote(node.id, all)).await
    }

    /// Adds a learner, and returns after every group has committed it. This node must lead group 0.
    ///
    /// # Errors
    /// See [`ChangeError`].
    #[doc(hidden)]
    pub async fn add_learner(&self, node: PeerAddress) -> Result<(), ChangeError> {
        let state = self.member_state().ok_or_else(not_leader)?;
        let guard = state.group(0).change_lock.lock().await;
        let first = state.led_group_zero()?;
        let membership = first.membership();
        let mut addresses = BTreeMap::from([(node.id, node.address.clone())]);
        let mut stale = BTreeSet::new();
        let others = membership.nodes.iter().filter(|(id, _)| **id != node.id);
        for (&id, _) in others.filter(|(_, address)| **address == node.address) {
            let current = state.local.peers.preferred_address(id);
            if let Some(address) = current.filter(|it| *it != node.address) {
                // Record the move now, or the new node would count as this member's replacement.
                addresses.insert(id, address);
            } else if !membership.voters.contains(&id) {
                // This learner has lost its disk, or has never learned its id.
                stale.insert(id);
            }
        }
        if !stale.is_empty() {
            first.remove_learners(stale).await?;
        }
        roomcast_platform::metrics::members_changed("added").increment(1);
        first.set_addresses(addresses).await?;
        drop(guard);
        let has_it = |it: &Membership| it.is_settled && it.nodes.contains_key(&node.id);
        state.wait_until(|all| all.iter().all(has_it)).await
    }

    /// Asks which member runs at an address now.
    #[doc(hidden)]
    pub async fn member_at(&self, address: &str) -> Option<NodeId> {
        let local = &self.member_state()?.local;
        let mut members = local.other_members();
        members.retain(|member| member.address == address);
        let responses = identify_members(local, &members, QUERY_TIMEOUT).await;
        responses.first().map(|response| response.node_id)
    }

    /// Whether this node leads group 0, and a learner that stays has not stored any of its entries.
    #[doc(hidden)]
    #[must_use]
    pub fn is_empty_learner(&self, node: NodeId) -> bool {
        self.member_state().is_some_and(|state| {
            let first = state.group(0);
            first.status().leading
                && first.without_vote().contains(&node)
                && !first.stored_by(0).contains(&node)
                && !state.local.leaving.lock().contains(&node)
        })
    }

    /// Removes a node, and returns after every group has committed that. This node must lead
    /// group 0. The caller must not use the id again.
    ///
    /// The node first loses its vote in every group, and keeps running until then.
    ///
    /// # Errors
    /// [`ChangeError::Refused`] if the remaining voters would have no working majority.
    /// [`ChangeError::NotLeader`] if the call must be repeated at the leader. That includes the
    /// removal of this node itself, which first transfers its leadership.
    pub async fn remove_node(&self, node: NodeId) -> Result<(), ChangeError> {
        let state = self.member_state().ok_or_else(not_leader)?;
        let first = state.led_group_zero()?;
        if node == self.node_id() && first.membership().voters.len() > 1 {
            if let Some(next) = first.successors().first() {
                first.transfer_leader(*next).await.ok();
            }
            return Err(not_leader());
        }
        state.wait_until(|all| pending(all).is_empty()).await?;
        {
            let _guard = first.change_lock.lock().await;
            let mut voters = state.led_group_zero()?.membership().voters;
            if voters.remove(&node) {
                set_voters(&state.local, first, voters).await?;
            }
            // `reconcile` does the rest, also if the caller stops waiting.
            state.local.leaving.lock().insert(node);
        }
        let lacks_it = |it: &Membership| it.is_settled && !it.nodes.contains_key(&node);
        let is_gone = |all: &[Membership]| all.iter().all(lacks_it);
        // The next leader of group 0 does not know of the removal, so the caller has to repeat it.
        let is_deposed = |memberships: &[Membership]| {
            !state.local.leaving.lock().contains(&node) && memberships[0].nodes.contains_key(&node)
        };
        let outcome = state.wait_until(|all| is_gone(all) || is_deposed(all));
        outcome.await?;
        match first.membership().nodes.contains_key(&node) {
            true => Err(not_leader()),
            false => Ok(()),
        }
    }

    /// The members whose vote is not committed in every group, as far as this node knows.
    #[must_use]
    pub fn without_vote(&self) -> Vec<NodeId> {
        match &*self.role {
            Role::Member(state) => {
                let memberships = memberships(&state.local);
                let members = memberships[0].nodes.keys().copied();
                members.filter(|id| !has_vote(*id, &memberships)).collect()
            }
            Role::Gateway(gateway) => gateway.group(0).without_vote(),
        }
    }

    /// A description of the membership change that is not committed in every group, if there is
    /// one.
    pub fn pending_change(&self) -> Option<String> {
        describe_pending(&memberships(&self.member_state()?.local))
    }

    /// Returns the lost voter that this learner replaces, because it runs at that voter's address.
    /// Until the learner is promoted, the cluster tolerates one failure less.
    #[must_use]
    pub fn stands_in_for(&self) -> Option<NodeId> {
        stands_in_for(self.node_id(), &self.group(0)?.membership())
    }

    /// What this node waits for before it reports ready. The text completes "waits for".
    pub fn awaited_vote(&self) -> Option<String> {
        let local = &self.member_state()?.local;
        let awaited = local.awaited_vote.lock().clone()?;
        let is_ready = has_vote(self.node_id(), &memberships(local));
        (!is_ready && !is_planted("ready-before-vote")).then_some(awaited)
    }

    /// Waits until the cluster has removed this node.
    pub async fn removed(&self) {
        match self.member_state() {
            Some(state) => state.local.removed.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Waits until every entry that this node has received is on its disk. Returns `false` if the
    /// log is closed, or if this node has no log.
    #[doc(hidden)]
    pub async fn store_received_entries(&self) -> bool {
        match self.member_state() {
            Some(state) => state.wal.drained().await.is_ok(),
            None => false,
        }
    }

    /// Records whether this node has all retained events and holds its leases. A learner is
    /// promoted only then.
    pub fn set_complete(&self, is_complete: bool) {
        if let Some(state) = self.member_state() {
            let known = &state.local.is_complete;
            known.store(is_complete, Ordering::Relaxed);
        }
    }
}

/// The membership of every group, indexed by group id.
fn memberships(local: &LocalNode) -> Vec<Membership> {
    local
        .started()
        .iter()
        .map(|group| group.membership())
        .collect()
}

/// The error on a gateway, or on a node that has just stopped leading group 0.
fn not_leader() -> ChangeError {
    ChangeError::NotLeader {
        group: 0,
        leader: None,
    }
}

fn describe_pending(memberships: &[Membership]) -> Option<String> {
    let groups = pending(memberships);
    let members: Vec<&NodeId> = memberships[0].nodes.keys().collect();
    (!groups.is_empty()).then(|| {
        format!(
            "the change to members {members:?} with voters {:?} is not committed in groups \
             {groups:?}",
            Vec::from_iter(&memberships[0].voters)
        )
    })
}

impl MemberState {
    /// Waits until the memberships of the groups fulfil a condition.
    async fn wait_until(&self, holds: impl Fn(&[Membership]) -> bool) -> Result<(), ChangeError> {
        let deadline = Instant::now() + COMMIT_DEADLINE;
        loop {
            let memberships = memberships(&self.local);
            if holds(&memberships) {
                return Ok(());
            }
            if let Some(change) =
                describe_pending(&memberships).filter(|_| Instant::now() >= deadline)
            {
                let late = pending(&memberships).first().copied().unwrap_or_default();
                return Err(ChangeError::Refused {
                    group: GroupId::try_from(late).unwrap_or_default(),
                    reason: format!(
                        "{change} yet. It continues in the background; `roomcast status` shows \
                         when it is finished"
                    ),
                });
            }
            if Instant::now() >= deadline + COMMIT_DEADLINE {
                return Err(not_leader());
            }
            sleep(COMMIT_POLL).await;
        }
    }

    /// Returns group 0 if this node leads it.
    fn led_group_zero(&self) -> Result<&Arc<Group>, ChangeError> {
        let first = self.group(0);
        let status = first.status();
        match status.leading {
            true => Ok(first),
            false => Err(ChangeError::NotLeader {
                group: 0,
                leader: status.leader,
            }),
        }
    }
}

/// Makes exactly these members voters in a group that this node leads, if the quorum check passes.
async fn set_voters(
    local: &LocalNode,
    group: &Group,
    voters: BTreeSet<NodeId>,
) -> Result<(), ChangeError> {
    if !is_planted("removal-without-quorum-check") || voters.is_empty() {
        check_change(local, group, &voters).await?;
    }
    group.set_voters_unchecked(voters).await
}

/// Requires that these voters have a working majority and the retained events. It waits briefly
/// for a voter that fetches events.
async fn check_change(
    local: &LocalNode,
    group: &Group,
    voters: &BTreeSet<NodeId>,
) -> Result<(), ChangeError> {
    // One entry for all rounds, because a distant voter never stores a new entry first.
    let index = check_quorum(local, group, voters).await?;
    // After the check, which a silent voter prolongs, so that there is time for a second round.
    let deadline = Instant::now() + BACKFILL_DEADLINE;
    while is_needed_for_events(local, group, voters, index).await {
        if Instant::now() >= deadline {
            return Err(ChangeError::Refused {
                group: group.id,
                reason: format!(
                    "too few of the remaining voters {:?} have all retained events; try again \
                     after their `roomcast_history_holes` is 0",
                    Vec::from_iter(voters)
                ),
            });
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
    group: &Group,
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

/// Whether a voter that loses its vote may have the only copy of some retained events. It keeps
/// its vote until every majority of the new voters has a node with all events. A voter that is down
/// cannot supply them, and may leave. `index` is an entry that was written for this change.
async fn is_needed_for_events(
    local: &LocalNode,
    group: &Group,
    voters: &BTreeSet<NodeId>,
    index: u64,
) -> bool {
    let leaving = &group.membership().voters - voters;
    if leaving.is_empty() {
        return false;
    }
    // Before the query, because a voter may install a snapshot in order to store the entry.
    let stored = &group.stored_by(index) & voters;
    let responses = identify_members(local, &local.other_members(), QUERY_TIMEOUT).await;
    let responses = responses.iter().map(|it| {
        // Version 0.1 reports no cluster, and reports missing events only in `is_complete`.
        let is_old_and_incomplete = it.cluster.is_none() && !it.is_complete;
        (it.node_id, it.lacks_events || is_old_and_incomplete)
    });
    let own = (local.peers.node_id(), local.lacks_events());
    let lacks_events: BTreeMap<NodeId, bool> = responses.chain([own]).collect();
    let has_all = |id: &&NodeId| lacks_events.get(id) == Some(&false);
    // One failed query does not show that a voter is down.
    let is_running = |id: &NodeId| {
        lacks_events.contains_key(id) || local.peers.contacts.was_heard(*id, VOTER_SILENT_AFTER)
    };
    stored.iter().filter(has_all).count() * 2 < voters.len() && leaving.iter().any(is_running)
}

fn unsafe_change(group: &Group, voters: &BTreeSet<NodeId>, able: &BTreeSet<NodeId>) -> ChangeError {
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

impl Group {
    /// The newest membership in this node's log.
    fn membership(&self) -> Membership {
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
    fn stored_by(&self, index: u64) -> BTreeSet<NodeId> {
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
    async fn set_addresses(&self, nodes: BTreeMap<NodeId, String>) -> Result<(), ChangeError> {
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
    async fn remove_learners(&self, nodes: BTreeSet<NodeId>) -> Result<(), ChangeError> {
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

    /// The check before a removal.
    pub(crate) async fn check_removal(at: &Consensus, node: NodeId) -> Result<(), ChangeError> {
        let state = at.member_state().expect("the node is a member");
        let mut voters = state.group(0).membership().voters;
        voters.remove(&node);
        check_change(&state.local, state.group(0), &voters).await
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
