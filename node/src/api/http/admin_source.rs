//! The released trait [`AdminSource`], and its conversion to the routes' [`Commands`].

use std::sync::Arc;

use async_trait::async_trait;
use roomcast_raft::MissingEvents;
use roomcast_types::ids::{GroupId, NodeId};

use super::admin::{BackupStream, Commands, SnapshotReport};
use super::error::{AdminError, HttpError};

/// Runs admin commands.
#[async_trait]
pub trait AdminSource: Send + Sync + 'static {
    /// Starts draining: the node becomes unready, transfers leadership and closes sessions
    /// gradually. Returns as soon as draining has started.
    async fn drain(&self) -> Result<(), AdminError>;

    /// Transfers a group's leadership. Returns once the target node has been asked to lead.
    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), AdminError>;

    /// Adds a node to the cluster with the given ID or the next one, and returns the ID.
    async fn add_node(&self, id: Option<NodeId>, address: String) -> Result<NodeId, AdminError> {
        let _: (Option<NodeId>, String) = (id, address);
        Err(AdminError::Unavailable(
            "this server cannot add nodes".into(),
        ))
    }

    /// Removes a node from the cluster.
    async fn remove_node(&self, id: NodeId) -> Result<(), AdminError> {
        let _: NodeId = id;
        Err(AdminError::Unavailable(
            "this server cannot remove nodes".into(),
        ))
    }

    /// Builds a snapshot of one group, or of all groups for `None`.
    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, AdminError>;

    /// Starts a backup of the whole cluster.
    async fn backup(&self) -> Result<BackupStream, AdminError> {
        Err(AdminError::Unavailable(
            "this server cannot make backups".into(),
        ))
    }
}

#[async_trait]
impl Commands for Arc<dyn AdminSource> {
    async fn drain(&self) -> Result<(), HttpError> {
        Ok(self.as_ref().drain().await?)
    }

    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), HttpError> {
        Ok(self.as_ref().transfer_leader(group, to).await?)
    }

    async fn add_node(&self, id: Option<NodeId>, address: String) -> Result<NodeId, HttpError> {
        Ok(self.as_ref().add_node(id, address).await?)
    }

    async fn remove_node(&self, id: NodeId, _: MissingEvents) -> Result<(), HttpError> {
        Ok(self.as_ref().remove_node(id).await?)
    }

    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, HttpError> {
        Ok(self.as_ref().snapshot(group).await?)
    }

    async fn backup(&self) -> Result<BackupStream, HttpError> {
        Ok(self.as_ref().backup().await?)
    }
}
