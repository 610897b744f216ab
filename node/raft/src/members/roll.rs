//! The members of one group as its log has them, and single steps from there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Instant as _};
use tokio::time::timeout;

use super::by_hand::{ChangeFailure, change_error};
use crate::api::ChangeError;
use crate::group::Group;
use crate::local::Local;
use crate::rules::change::Roll;
use crate::types::PeerNode;
use roomcast_core::ids::NodeId;

/// How long one step of a change may take to commit. After that, the step is reconsidered.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The membership of every group, by number.
pub(super) fn rolls(local: &Local) -> Vec<Roll> {
    local.started().iter().map(|group| group.roll()).collect()
}

impl Group {
    pub(super) fn roll(&self) -> Roll {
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
        Roll {
            // In a joint configuration, the last set is the target.
            voters: configs.last().cloned().unwrap_or_default(),
            committed_voters: committed.voter_ids().filter(in_all).collect(),
            nodes: effective.nodes().map(address).collect(),
            is_settled: is_committed && configs.len() == 1,
        }
    }

    /// The ids of the learners.
    pub(crate) fn without_vote(&self) -> Vec<NodeId> {
        let roll = self.roll();
        let nodes = roll.nodes.into_keys();
        nodes.filter(|id| !roll.voters.contains(id)).collect()
    }

    /// The time since each member last responded to this leader. Omits members that never have.
    pub(super) fn silences(&self) -> BTreeMap<NodeId, Duration> {
        let metrics = self.raft.metrics();
        let heard = metrics.borrow_watched().heartbeat.clone();
        let heard = heard.into_iter().flatten();
        heard
            .filter_map(|(id, at)| Some((id, at?.elapsed())))
            .collect()
    }

    /// The members that have stored this leader's log up to an index.
    pub(super) fn stored(&self, index: u64) -> BTreeSet<NodeId> {
        let matched = self.matched().into_iter();
        let stored = matched.filter(|(_, matched)| *matched >= index);
        stored.map(|(id, _)| id).collect()
    }

    /// Commits an empty entry, and returns its index.
    pub(super) async fn write_blank(&self) -> Result<u64, ChangeError> {
        let written = self.within_timeout(self.raft.write_blank()).await?;
        Ok(written.log_id.index)
    }

    /// Records the addresses of these members. A node that is not a member becomes a learner.
    pub(super) async fn set_addresses(
        &self,
        nodes: BTreeMap<NodeId, String>,
    ) -> Result<(), ChangeError> {
        let nodes = nodes.into_iter();
        let nodes = nodes.map(|(id, address)| (id, PeerNode { address }));
        let change = ChangeMembers::SetNodes(nodes.collect());
        self.bounded(self.raft.change_membership(change, true))
            .await
    }

    /// Makes exactly these members voters, without a quorum check. Other voters become learners.
    pub(super) async fn give_votes(&self, voters: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        let change = ChangeMembers::ReplaceAllVoters(voters);
        self.bounded(self.raft.change_membership(change, true))
            .await
    }

    /// Removes learners from the membership.
    pub(super) async fn forget(&self, nodes: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        let change = ChangeMembers::RemoveNodes(nodes);
        self.bounded(self.raft.change_membership(change, true))
            .await
    }

    async fn bounded<T>(
        &self,
        change: impl Future<Output = Result<T, ChangeFailure>>,
    ) -> Result<(), ChangeError> {
        self.within_timeout(change).await.map(drop)
    }

    async fn within_timeout<T>(
        &self,
        change: impl Future<Output = Result<T, ChangeFailure>>,
    ) -> Result<T, ChangeError> {
        match timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(outcome)) => Ok(outcome),
            Ok(Err(error)) => Err(change_error(self.id, error)),
            Err(_) => Err(ChangeError::Refused {
                group: self.id,
                reason: "no majority has confirmed the change in time; it may still be committed"
                    .to_owned(),
            }),
        }
    }
}
