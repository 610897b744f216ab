//! Members that are added to every group at once, or removed, and why openraft refuses that.

use futures_util::future::join_all;
use openraft::ChangeMembers;
use openraft::errors::{ClientWriteError, RaftError};

use crate::api::ChangeError;
use crate::consensus::Consensus;
use crate::peers::PeerAddress;
use crate::types::{PeerNode, TypeConfig};
use roomcast_core::ids::{GroupId, NodeId};

impl Consensus {
    /// Adds a voter to every group; this node must lead all of them. The new node, with an empty
    /// directory and a fresh id, takes the cluster's id by itself. Waits until it has caught up.
    ///
    /// # Errors
    /// See [`ChangeError`]; earlier groups keep the change, a repeat goes on from there.
    pub async fn add_node(&self, node: &PeerAddress) -> Result<(), ChangeError> {
        let Some(inner) = self.inner() else {
            return Err(not_here());
        };
        let _turns = join_all(inner.groups.iter().map(|it| it.changing.lock())).await;
        for group in &inner.groups {
            let learner = PeerNode {
                address: node.address.clone(),
            };
            let added = group.raft.add_learner(node.id, learner, true).await;
            added.map_err(|e| change_error(group.id, e))?;
            let voter = ChangeMembers::AddVoterIds([node.id].into());
            let changed = group.raft.change_membership(voter, false).await;
            changed.map_err(|e| change_error(group.id, e))?;
        }
        Ok(())
    }

    /// Removes a node from every group; this node must lead all of them. Its id is never used
    /// again.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn remove_node(&self, node: NodeId) -> Result<(), ChangeError> {
        let Some(inner) = self.inner() else {
            return Err(not_here());
        };
        let _turns = join_all(inner.groups.iter().map(|it| it.changing.lock())).await;
        for group in &inner.groups {
            let removed = ChangeMembers::RemoveVoters([node].into());
            let changed = group.raft.change_membership(removed, false).await;
            changed.map_err(|e| change_error(group.id, e))?;
        }
        Ok(())
    }
}

/// A gateway has no part in who is a member.
pub(super) fn not_here() -> ChangeError {
    ChangeError::NotLeader {
        group: 0,
        leader: None,
    }
}

/// Why openraft did not change the members.
pub(super) type ChangeFailure = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

pub(super) fn change_error(group: GroupId, error: ChangeFailure) -> ChangeError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => ChangeError::NotLeader {
            group,
            leader: forward.leader_id,
        },
        other => ChangeError::Refused {
            group,
            reason: other.to_string(),
        },
    }
}
