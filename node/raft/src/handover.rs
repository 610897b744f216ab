//! Leadership transfer, and the choice of nodes that can take over.

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};

use super::api::ProposeError;
use super::consensus::Consensus;
use super::group::Group;
use roomcast_core::ids::{GroupId, NodeId};

/// How many entries a voter may lack and still take over. It receives them within milliseconds, and
/// the group waits for that.
const BEHIND_MAX: u64 = 512;

impl Group {
    /// Returns why a node cannot take over from this leader. The check matters because a leader
    /// accepts no entries from the start of a transfer until the next election ends.
    pub(crate) fn obstacle(&self, to: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let (own, group) = (metrics.id, self.id);
        if to == own {
            return Some(format!("node {to} already leads group {group}"));
        }
        if !metrics.membership_config.voter_ids().any(|id| id == to) {
            return Some(format!("node {to} is not a voter of group {group}"));
        }
        let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(&to));
        let heard = heard.and_then(|at| at.as_ref()).map(|at| at.elapsed());
        let is_alive = heard.is_some_and(|ago| ago < self.lease);
        (!is_alive).then(|| format!("node {to} does not respond to the leader of group {group}"))
    }

    /// The voters that respond to this leader but lag far behind.
    fn behind(&self) -> Vec<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or_default();
        let matched = metrics.replication.iter().flatten();
        let behind = matched.filter(|(_, has)| {
            let has = Option::as_ref(has).map_or(0, |id| id.index);
            has + BEHIND_MAX < last
        });
        let mut behind: Vec<NodeId> = behind.map(|(id, _)| *id).collect();
        drop(metrics);
        behind.retain(|id| self.obstacle(*id).is_none());
        behind
    }

    /// The nodes that can take over leadership, starting with the next higher id.
    pub(crate) fn successors(&self) -> Vec<NodeId> {
        let own = self.raft.metrics().borrow_watched().id;
        let mut others: Vec<NodeId> = self.voters().into_iter().map(|(id, _)| id).collect();
        others.retain(|id| self.obstacle(*id).is_none());
        others.sort_unstable_by_key(|id| (*id < own, *id));
        others
    }

    /// Transfers leadership, if this node is the leader and the target can take over.
    pub(crate) async fn hand_to(&self, to: NodeId) -> Result<(), ProposeError> {
        if let Some(reason) = self.obstacle(to) {
            tracing::warn!(group = self.id, to, reason, "not transferring leadership");
            return Ok(());
        }
        let transfer = self.raft.trigger().transfer_leader(to).await;
        transfer.map_err(|_| ProposeError::Stopped)
    }
}

impl Consensus {
    /// Transfers a group's leadership to a voter.
    ///
    /// Does nothing if this node is not the leader, or if [`Self::transfer_obstacle`] returns a
    /// reason. The target may still reject the transfer; [`Self::watch`] shows the outcome.
    ///
    /// # Errors
    /// The group is stopped.
    pub async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), ProposeError> {
        match self.group(group) {
            Some(group) => group.hand_to(to).await,
            None => Ok(()),
        }
    }

    /// Returns why a node cannot take over a group that this node leads: it is this node, is not a
    /// voter, or does not respond.
    #[must_use]
    pub fn transfer_obstacle(&self, group: GroupId, to: NodeId) -> Option<String> {
        self.group(group)?.obstacle(to)
    }

    /// The nodes that could take over a group that this one leads.
    #[must_use]
    pub fn successors(&self, group: GroupId) -> Vec<NodeId> {
        let group = self.group(group);
        group.map_or_else(Vec::new, |group| group.successors())
    }

    /// The voters of a group.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> Vec<NodeId> {
        let voters = self.group(group).map(|group| group.voters());
        let voters = voters.into_iter().flatten();
        voters.map(|(id, _)| id).collect()
    }

    /// The successors that lag so far behind that the group would have to wait for them.
    #[must_use]
    pub fn behind(&self, group: GroupId) -> Vec<NodeId> {
        let group = self.group(group);
        group.map_or_else(Vec::new, |group| group.behind())
    }
}
