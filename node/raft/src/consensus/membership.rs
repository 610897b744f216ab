//! The requests that add and remove nodes, and the state of a change. `members` has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roomcast_platform::edge::is_planted;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::time::{Instant, sleep};

use super::{Consensus, MemberState, Role};
use crate::api::{ChangeError, MissingEvents};
use crate::group::RaftGroup;
use crate::identify::survey::identify_members;
use crate::members::{memberships, set_voters};
use crate::peers::{PeerAddress, QUERY_TIMEOUT, SECRET_FORM};
use crate::rules::change::{Membership, has_vote, pending};
use crate::rules::plan::stands_in_for;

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
                set_voters(&state.local, first, voters, MissingEvents::Reject).await?;
            }
        }
        state.wait_until(|all| has_vote(node.id, all)).await
    }

    /// Adds a learner, and returns after every group has committed it. This node must lead group 0.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn add_learner(&self, node: PeerAddress) -> Result<(), ChangeError> {
        let state = self.member_state().ok_or_else(not_leader)?;
        if !state.local.peers.tls.has_secret() {
            let reason = format!(
                "this node has no secret, so it accepts no other node; expected: {SECRET_FORM}"
            );
            return Err(ChangeError::Refused { group: 0, reason });
        }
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
    pub async fn member_at(&self, address: &str) -> Option<NodeId> {
        let local = &self.member_state()?.local;
        let mut members = local.other_members();
        members.retain(|member| member.address == address);
        let responses = identify_members(local, &members, QUERY_TIMEOUT).await;
        responses.first().map(|response| response.node_id)
    }

    /// Whether this node leads group 0, and a learner that stays has not stored any of its entries.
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
    /// [`ChangeError::Refused`] if the remaining voters would have no working majority, or would
    /// lack retained events.
    /// [`ChangeError::NotLeader`] if the call must be repeated at the leader. That includes the
    /// removal of this node itself, which first transfers its leadership.
    pub async fn remove_node(
        &self,
        node: NodeId,
        missing: MissingEvents,
    ) -> Result<(), ChangeError> {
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
                set_voters(&state.local, first, voters, missing).await?;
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
    fn led_group_zero(&self) -> Result<&Arc<RaftGroup>, ChangeError> {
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
