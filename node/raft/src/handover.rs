//! Handing a group's leadership to another node, and who can take it.

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};

use super::api::ProposeError;
use super::consensus::Consensus;
use super::group::Group;
use roomcast_core::ids::{GroupId, NodeId};

/// Entries that a voter may lack and still take over: it gets them within milliseconds, and its
/// group waits for that.
const BEHIND_MAX: u64 = 512;

impl Group {
    /// Why a node cannot take this group's leadership over, when this one leads it. A leader that
    /// hands over takes nothing until another one is elected.
    pub(crate) fn obstacle(&self, to: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let (own, group) = (metrics.id, self.id);
        if to == own {
            return Some(format!("node {to} leads group {group} already"));
        }
        if !metrics.membership_config.voter_ids().any(|id| id == to) {
            return Some(format!("node {to} is no voter of group {group}"));
        }
        let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(&to));
        let heard = heard.and_then(|at| at.as_ref()).map(|at| at.elapsed());
        let is_alive = heard.is_some_and(|ago| ago < self.lease);
        (!is_alive).then(|| format!("node {to} does not answer the leader of group {group}"))
    }

    /// The voters that answer this leader and lack much of the log.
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

    /// The nodes that can take leadership over, the next one by id first.
    pub(crate) fn successors(&self) -> Vec<NodeId> {
        let own = self.raft.metrics().borrow_watched().id;
        let mut others: Vec<NodeId> = self.voters().into_iter().map(|(id, _)| id).collect();
        others.retain(|id| self.obstacle(*id).is_none());
        others.sort_unstable_by_key(|id| (*id < own, *id));
        others
    }

    /// Hands leadership over, if this node has it and the other one can take it.
    pub(crate) async fn hand_to(&self, to: NodeId) -> Result<(), ProposeError> {
        if let Some(reason) = self.obstacle(to) {
            tracing::warn!(group = self.id, to, reason, "leadership stays here");
            return Ok(());
        }
        let transfer = self.raft.trigger().transfer_leader(to).await;
        transfer.map_err(|_| ProposeError::Stopped)
    }
}

impl Consensus {
    /// Hands a group's leadership to a voter; ignored when this node does not lead it, or when
    /// [`Self::transfer_obstacle`] has a reason. Seen in [`Self::watch`]; the other node may turn
    /// out not to be ready for it.
    ///
    /// # Errors
    /// The group is stopped.
    pub async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), ProposeError> {
        match self.group(group) {
            Some(group) => group.hand_to(to).await,
            None => Ok(()),
        }
    }

    /// Why a node cannot take over a group that this one leads: it is this one, or does not answer.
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

    /// The nodes that could take over a group that this one leads, and lack much of its log: it
    /// would wait for them.
    #[must_use]
    pub fn behind(&self, group: GroupId) -> Vec<NodeId> {
        let group = self.group(group);
        group.map_or_else(Vec::new, |group| group.behind())
    }
}
