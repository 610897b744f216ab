//! Who is a member, and who votes (docs/design.md, "Members"). The first group decides: its leader
//! takes nodes in and lets them go, as operators and newcomers ask, and gives votes by itself. The
//! leaders of the other groups do the same after it.

mod by_hand;
mod drive;
mod plan;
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
use crate::ids::NodeId;
use crate::limits::VOTER_SILENT_AFTER;
use crate::peers::PeerAddress;

use by_hand::not_here;
pub(super) use drive::watch;
pub(super) use removal::was_removed;

/// How long the other groups may take to come after the first one.
const FOLLOW_DEADLINE: Duration = Duration::from_secs(10);
const FOLLOW_STEP: Duration = Duration::from_millis(50);
/// How long a new leader may take to hear of everybody.
const HEARD_DEADLINE: Duration = Duration::from_secs(1);

impl Consensus {
    /// Takes a node in, without a vote at first, if this node leads the first group.
    pub(crate) async fn admit(&self, node: PeerAddress) -> Result<(), ChangeError> {
        let inner = self.inner().ok_or_else(not_here)?;
        let _turn = inner.local.changing.lock().await;
        let first = inner.first_led()?;
        // One that was admitted there before, and has never heard of it.
        let roll = first.roll();
        let stale = roll.nodes.iter().filter(|(id, address)| {
            !roll.voters.contains(id) && **address == node.address && **id != node.id
        });
        let stale: BTreeSet<NodeId> = stale.map(|(id, _)| *id).collect();
        if !stale.is_empty() {
            first.forget(stale).await?;
        }
        crate::metrics::members_changed("added").increment(1);
        first.take_in(node.id, node.address).await
    }

    /// Lets a node go, if this node leads the first group. Done when no group counts its vote any
    /// more: until then they need it for their majorities. A leader that is to go hands over first:
    /// ask the next one.
    pub(crate) async fn dismiss(&self, node: NodeId) -> Result<(), ChangeError> {
        let inner = self.inner().ok_or_else(not_here)?;
        let first = inner.first_led()?;
        if node == self.node_id() && first.roll().voters.len() > 1 {
            if let Some(next) = first.successors().first() {
                first.hand_to(*next).await.ok();
            }
            return Err(not_here());
        }
        // One removal after the other.
        inner.all_follow(first).await?;
        inner.spared_by_all(node).await?;
        inner.local.leaving.lock().insert(node);
        {
            let _turn = inner.local.changing.lock().await;
            let mut voters = first.roll().voters;
            if voters.remove(&node) {
                first.give_votes(voters).await?;
            }
        }
        inner.all_follow(first).await?;
        let _turn = inner.local.changing.lock().await;
        crate::metrics::members_changed("removed").increment(1);
        first.forget([node].into()).await?;
        inner.local.leaving.lock().remove(&node);
        Ok(())
    }

    /// Members without a vote, as far as this node knows them.
    #[must_use]
    pub fn without_vote(&self) -> Vec<NodeId> {
        match &self.part {
            Part::Member(inner) => inner.group(0).without_vote(),
            Part::Gateway(gateway) => gateway.group(0).without_vote(),
        }
    }

    /// The lost voter whose place this node is to take: it has come to its address, and has no vote
    /// yet. Until it has, the cluster bears one loss less.
    #[must_use]
    pub fn stands_in_for(&self) -> Option<NodeId> {
        let roll = self.group(0)?.roll();
        let own = self.node_id();
        let address = roll
            .nodes
            .get(&own)
            .filter(|_| !roll.voters.contains(&own))?;
        let mut voters = roll.voters.iter().copied();
        voters.find(|id| roll.nodes.get(id) == Some(address))
    }

    /// Waits until the cluster has let this node go.
    pub async fn removed(&self) {
        match self.inner() {
            Some(inner) => inner.local.removed.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Whether this node has every event that the members keep, and holds its leases: only then it
    /// gets a vote.
    pub(crate) fn is_complete(&self, is_complete: bool) {
        if let Some(inner) = self.inner() {
            let known = &inner.local.is_complete;
            known.store(is_complete, Ordering::Relaxed);
        }
    }
}

impl Inner {
    /// Waits until every group has the first one's voters.
    async fn all_follow(&self, first: &Group) -> Result<(), ChangeError> {
        let deadline = Instant::now() + FOLLOW_DEADLINE;
        loop {
            let wanted = first.roll();
            let late = self.groups.iter().find(|group| {
                let roll = group.roll();
                !wanted.is_settled || !roll.is_settled || roll.voters != wanted.voters
            });
            let Some(late) = late else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                let reason = "it has not come after group 0 yet: an earlier change is on its way";
                return Err(ChangeError::Refused {
                    group: late.id,
                    reason: format!("group {}: {reason}; try again", late.id),
                });
            }
            sleep(FOLLOW_STEP).await;
        }
    }

    /// Whether a majority of the others answers. Only a leader hears them, and a new one not at
    /// once.
    async fn spared_by_all(&self, node: NodeId) -> Result<(), ChangeError> {
        let deadline = Instant::now() + HEARD_DEADLINE;
        loop {
            let spared = self.spared_now(self.first_led()?, node);
            if spared.is_ok() || Instant::now() >= deadline {
                return spared;
            }
            sleep(FOLLOW_STEP).await;
        }
    }

    fn spared_now(&self, first: &Group, node: NodeId) -> Result<(), ChangeError> {
        let mut rest = first.roll().voters;
        if !rest.remove(&node) {
            return Ok(());
        }
        let silences = first.silences();
        let own = self.local.peers.node_id();
        let answers = |id: &NodeId| silences.get(id).is_some_and(|at| *at < VOTER_SILENT_AFTER);
        let there = rest.iter().filter(|id| **id == own || answers(id)).count();
        match there * 2 > rest.len() {
            true => Ok(()),
            false => Err(ChangeError::Refused {
                group: 0,
                reason: format!(
                    "without node {node} only {there} of {} voters would answer, which is no \
                     majority",
                    rest.len()
                ),
            }),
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

    /// What a removal finds when it has waited for its turn.
    pub(in crate::raft) async fn spared(at: &Consensus, node: NodeId) -> Result<(), ChangeError> {
        at.inner().expect("it has groups").spared_by_all(node).await
    }

    /// Who votes, by group.
    pub(in crate::raft) fn votes(consensus: &Consensus) -> Vec<Vec<NodeId>> {
        let inner = consensus.inner().expect("it has groups");
        let voters = inner.groups.iter().map(|group| group.roll().voters);
        voters.map(|voters| voters.into_iter().collect()).collect()
    }
}
