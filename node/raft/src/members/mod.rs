//! Membership changes (docs/design.md, "Members"). Group 0 decides: its leader adds and removes
//! nodes on request, and assigns votes automatically. The leader of each other group follows it.
//!
//! - `roll`: the membership of one group, and single changes to it.
//! - `evidence`: the check before a change of voters.
//! - `drive`: the steps that leaders take automatically.
//! - `joining`: when a node that has started may report ready.
//! - `removal`: how a node learns that it was removed.
//! - `by_hand`: changes to all groups by one node that leads them all.

mod by_hand;
mod drive;
mod evidence;
mod joining;
mod removal;
mod roll;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::api::ChangeError;
use super::consensus::{Consensus, Inner, Part};
use super::group::Group;
use super::rules::change::{Roll, has_vote, pending};
use super::rules::plan::stands_in_for;
use crate::peers::PeerAddress;
use roomcast_core::ids::{GroupId, NodeId};

use by_hand::not_here;
pub(super) use drive::watch;
pub(super) use removal::check_removed;
use roll::rolls;

/// How long all groups may take to commit one step of a change.
const COMMIT_DEADLINE: Duration = Duration::from_secs(10);
const COMMIT_POLL: Duration = Duration::from_millis(50);

impl Consensus {
    /// Adds a node as a learner, if this node leads group 0. Returns after every group has it.
    pub async fn admit(&self, node: PeerAddress) -> Result<(), ChangeError> {
        let inner = self.inner().ok_or_else(not_here)?;
        let turn = inner.group(0).changing.lock().await;
        let first = inner.first_led()?;
        // Remove learners that were added at this address earlier but never learned their id.
        let roll = first.roll();
        let stale = roll.nodes.iter().filter(|(id, address)| {
            !roll.voters.contains(id) && **address == node.address && **id != node.id
        });
        let stale: BTreeSet<NodeId> = stale.map(|(id, _)| *id).collect();
        if !stale.is_empty() {
            first.forget(stale).await?;
        }
        roomcast_base::metrics::members_changed("added").increment(1);
        first
            .set_addresses([(node.id, node.address)].into())
            .await?;
        drop(turn);
        let has_it = |roll: &Roll| roll.is_settled && roll.nodes.contains_key(&node.id);
        inner.committed(|rolls| rolls.iter().all(has_it)).await
    }

    /// Removes a node, if this node leads group 0. Returns after every group has committed that.
    /// The node first loses its vote in every group, and keeps running until then. A leader that is
    /// to be removed transfers its leadership first, and the caller asks the next one.
    pub async fn dismiss(&self, node: NodeId) -> Result<(), ChangeError> {
        let inner = self.inner().ok_or_else(not_here)?;
        let first = inner.first_led()?;
        if node == self.node_id() && first.roll().voters.len() > 1 {
            if let Some(next) = first.successors().first() {
                first.hand_to(*next).await.ok();
            }
            return Err(not_here());
        }
        inner.committed(|rolls| pending(rolls).is_empty()).await?;
        {
            let _turn = first.changing.lock().await;
            let mut voters = inner.first_led()?.roll().voters;
            if voters.remove(&node) {
                evidence::change_voters(&inner.local, first, voters).await?;
            }
            // `drive` does the rest, also if the caller stops waiting.
            inner.local.leaving.lock().insert(node);
        }
        let is_gone = |rolls: &[Roll]| {
            let mut rolls = rolls.iter();
            rolls.all(|roll| roll.is_settled && !roll.nodes.contains_key(&node))
        };
        // The next leader of group 0 does not know of the removal, so the caller has to repeat it.
        let is_deposed = |rolls: &[Roll]| {
            !inner.local.leaving.lock().contains(&node) && rolls[0].nodes.contains_key(&node)
        };
        let outcome = inner.committed(|rolls| is_gone(rolls) || is_deposed(rolls));
        outcome.await?;
        match first.roll().nodes.contains_key(&node) {
            true => Err(not_here()),
            false => Ok(()),
        }
    }

    /// The members whose vote is not committed in every group, as far as this node knows.
    #[must_use]
    pub fn without_vote(&self) -> Vec<NodeId> {
        match &*self.part {
            Part::Member(inner) => {
                let rolls = rolls(&inner.local);
                let members = rolls[0].nodes.keys().copied();
                members.filter(|id| !has_vote(*id, &rolls)).collect()
            }
            Part::Gateway(gateway) => gateway.group(0).without_vote(),
        }
    }

    /// A description of the membership change that is not committed in every group, if there is
    /// one.
    pub fn pending_change(&self) -> Option<String> {
        describe_pending(&rolls(&self.inner()?.local))
    }

    /// Returns the lost voter that this learner replaces, because it runs at that voter's address.
    /// Until the learner is promoted, the cluster tolerates one failure less.
    #[must_use]
    pub fn stands_in_for(&self) -> Option<NodeId> {
        stands_in_for(self.node_id(), &self.group(0)?.roll())
    }

    /// Waits until the cluster has removed this node.
    pub async fn removed(&self) {
        match self.inner() {
            Some(inner) => inner.local.removed.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Records whether this node has all retained events and holds its leases. A learner is
    /// promoted only then.
    pub fn is_complete(&self, is_complete: bool) {
        if let Some(inner) = self.inner() {
            let known = &inner.local.is_complete;
            known.store(is_complete, Ordering::Relaxed);
        }
    }
}

fn describe_pending(rolls: &[Roll]) -> Option<String> {
    let groups = pending(rolls);
    let members: Vec<&NodeId> = rolls[0].nodes.keys().collect();
    (!groups.is_empty()).then(|| {
        format!(
            "the change to members {members:?} with voters {:?} is not committed in groups \
             {groups:?}",
            Vec::from_iter(&rolls[0].voters)
        )
    })
}

impl Inner {
    /// Waits until the memberships of the groups fulfil a condition.
    async fn committed(&self, holds: impl Fn(&[Roll]) -> bool) -> Result<(), ChangeError> {
        let deadline = Instant::now() + COMMIT_DEADLINE;
        loop {
            let rolls = rolls(&self.local);
            if holds(&rolls) {
                return Ok(());
            }
            if let Some(change) = describe_pending(&rolls).filter(|_| Instant::now() >= deadline) {
                let late = pending(&rolls).first().copied().unwrap_or_default();
                return Err(ChangeError::Refused {
                    group: GroupId::try_from(late).unwrap_or_default(),
                    reason: format!(
                        "{change} yet. It continues in the background; `roomcast status` shows \
                         when it is finished"
                    ),
                });
            }
            if Instant::now() >= deadline + COMMIT_DEADLINE {
                return Err(not_here());
            }
            sleep(COMMIT_POLL).await;
        }
    }

    fn first_led(&self) -> Result<&Arc<Group>, ChangeError> {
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

#[cfg(test)]
pub(super) mod test {
    use super::*;

    /// The check before a removal.
    pub(crate) async fn spared(at: &Consensus, node: NodeId) -> Result<(), ChangeError> {
        let inner = at.inner().expect("it has groups");
        let mut voters = inner.group(0).roll().voters;
        voters.remove(&node);
        evidence::check(&inner.local, inner.group(0), &voters).await
    }

    /// The leader of group 0 gives up its vote, as when it finishes its own removal.
    pub(crate) async fn demote_leader(at: &Consensus) -> Result<(), ChangeError> {
        let first = at.inner().expect("it has groups").group(0);
        let mut voters = first.roll().voters;
        voters.remove(&at.node_id());
        first.give_votes(voters).await
    }

    /// Who votes, by group.
    pub(crate) fn votes(consensus: &Consensus) -> Vec<Vec<NodeId>> {
        let inner = consensus.inner().expect("it has groups");
        let voters = inner.groups.iter().map(|group| group.roll().voters);
        voters.map(|voters| voters.into_iter().collect()).collect()
    }
}
