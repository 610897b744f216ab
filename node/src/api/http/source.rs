//! The traits through which the API port reads and controls the node, and the status types.

use std::io;

use async_trait::async_trait;
use axum::body::Bytes;
use futures_util::stream::BoxStream;
use serde::{Deserialize, Serialize};

use crate::adapter::SettingInForce;
use crate::api::messages::BackendReport;
use roomcast_core::ids::{GroupId, NodeId};

/// Reports a node's status.
#[async_trait]
pub trait StatusSource: Send + Sync + 'static {
    /// Returns the current status. Its cost does not depend on the size of the state, because it
    /// reports the most recently computed hashes.
    async fn report(&self) -> NodeReport;

    /// Returns the status with a new hash of each group's state. This takes as long as a snapshot.
    async fn hashed_report(&self) -> NodeReport {
        self.report().await
    }

    /// Returns the group of a namespace, or `None` before the cluster is bootstrapped.
    fn group_of(&self, namespace: &str) -> Option<GroupId>;
}

/// The bytes of a backup file, streamed as they are read. A partial stream is not a valid backup.
pub type BackupStream = BoxStream<'static, io::Result<Bytes>>;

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

/// The reason why an admin command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The command is invalid, for example for an unknown group or node. HTTP 400.
    #[error("{0}")]
    Invalid(String),
    /// A temporary failure, such as a missing leader or quorum. Retry later or on another node.
    /// HTTP 503.
    #[error("{0}")]
    Unavailable(String),
    /// An internal error. HTTP 500.
    #[error("{0}")]
    Failed(String),
}

/// The body of `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// This node's ID.
    pub node_id: NodeId,
    /// The cluster's ID. Empty before the cluster is bootstrapped.
    pub cluster_id: String,
    /// The Roomcast version.
    pub version: String,
    /// The node's failure zone, if configured.
    pub zone: Option<String>,
    /// Whether `/readyz` succeeds.
    pub ready: bool,
    /// Why the node is not ready.
    pub reason: Option<String>,
    /// The cluster's members, ordered by ID. Empty before the cluster is bootstrapped.
    #[serde(default)]
    pub nodes: Vec<PeerReport>,
    /// The gateways (nodes that serve clients without a Raft log), ordered by ID.
    #[serde(default)]
    pub gateways: Vec<GatewayReport>,
    /// The Raft groups, ordered by number.
    pub groups: Vec<GroupReport>,
    /// The backends that are connected to any node.
    #[serde(default)]
    pub backends: Vec<BackendReport>,
    /// The cluster settings in effect. Empty before this node has joined.
    #[serde(default)]
    pub settings: Vec<SettingInForce>,
}

/// A cluster member, as seen by the reporting node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    /// The member's ID.
    pub id: NodeId,
    /// The address of the member's peer port.
    pub address: String,
    /// Whether the member responds.
    pub up: bool,
    /// Milliseconds since the last contact. `None` if there was none since the reporting node
    /// started.
    pub last_contact_ms: Option<u64>,
    /// Why the member does not respond.
    pub error: Option<String>,
    /// Whether the member is a voter. A learner stores and serves the same data, as a standby.
    #[serde(default = "yes")]
    pub votes: bool,
}

/// A gateway, as recorded in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayReport {
    /// The gateway's ID.
    pub id: NodeId,
    /// The address of the gateway's peer port.
    pub address: String,
    /// The number of connected clients.
    pub connected: u64,
}

/// The default for `votes`. Releases that omit the field had only voters.
fn yes() -> bool {
    true
}

/// One Raft group, as seen by this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The group's number.
    pub group: GroupId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// The index of the last entry applied on this node.
    pub applied: u64,
    /// The index of the first entry in this node's Raft log.
    pub first: u64,
    /// The number of the group's connected sessions, on all nodes.
    pub connected: u64,
    /// The number of the group's sessions that are disconnected but still recoverable.
    pub away: u64,
    /// The most recently requested hash of the replicated state, in hex. Empty before the first
    /// request. It is equal on all replicas at the same index.
    pub hash: String,
    /// The applied index at which `hash` was computed.
    #[serde(default)]
    pub hash_at: Option<u64>,
}

/// The group of a namespace, as returned by `GET /v1/status?namespace=/chat`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceReport {
    /// The namespace's name.
    pub name: String,
    /// The group that stores the namespace.
    pub group: GroupId,
    /// The group's leader, if known.
    pub leader: Option<NodeId>,
}

/// A snapshot that was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotReport {
    /// The group's number.
    pub group: GroupId,
    /// The index of the last entry that the snapshot covers.
    pub index: u64,
}
