//! What the API port asks of the node.

use std::io;

use async_trait::async_trait;
use axum::body::Bytes;
use futures_util::stream::BoxStream;
use serde::{Deserialize, Serialize};

use crate::adapter::SettingInForce;
use crate::api::messages::BackendReport;
use roomcast_core::ids::{GroupId, NodeId};

/// Answers what a node is and how it stands.
#[async_trait]
pub trait StatusSource: Send + Sync + 'static {
    /// The node now. It costs the same however much there is: the groups' hashes are the last ones
    /// that were asked for.
    async fn report(&self) -> NodeReport;

    /// The node now, each group with the hash of its state: that takes as long as a snapshot.
    async fn hashed_report(&self) -> NodeReport {
        self.report().await
    }

    /// The group of a namespace; `None` before the cluster is founded.
    fn group_of(&self, namespace: &str) -> Option<GroupId>;
}

/// The bytes of a backup's file, as they are read. A reader that ends early has no backup.
pub type BackupStream = BoxStream<'static, io::Result<Bytes>>;

/// Carries out an operator's commands.
#[async_trait]
pub trait AdminSource: Send + Sync + 'static {
    /// Starts draining: not ready, leadership handed over, sessions closed at their pace. Answers
    /// when it has begun.
    async fn drain(&self) -> Result<(), AdminError>;

    /// Hands a group over to a node; answers when that node is asked to lead.
    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), AdminError>;

    /// Takes a node into the cluster, under this id or the next one: answers with the id.
    async fn add_node(&self, id: Option<NodeId>, address: String) -> Result<NodeId, AdminError> {
        let _: (Option<NodeId>, String) = (id, address);
        Err(AdminError::Unavailable("no nodes are added here".into()))
    }

    /// Lets a node go.
    async fn remove_node(&self, id: NodeId) -> Result<(), AdminError> {
        let _: NodeId = id;
        Err(AdminError::Unavailable("no nodes are removed here".into()))
    }

    /// Builds a snapshot of one group or of all.
    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, AdminError>;

    /// Begins a backup of the whole cluster.
    async fn backup(&self) -> Result<BackupStream, AdminError> {
        Err(AdminError::Unavailable("no backups are made here".into()))
    }
}

/// Why a command was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The command makes no sense here: an unknown group or node. HTTP 400.
    #[error("{0}")]
    Invalid(String),
    /// It may work later or on another node: not the leader, no quorum. HTTP 503.
    #[error("{0}")]
    Unavailable(String),
    /// Something broke. HTTP 500.
    #[error("{0}")]
    Failed(String),
}

/// `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// This node's id.
    pub node_id: NodeId,
    /// Empty before the cluster is founded.
    pub cluster_id: String,
    /// Version of this program.
    pub version: String,
    /// Failure zone, if it has one.
    pub zone: Option<String>,
    /// True when `/readyz` says so.
    pub ready: bool,
    /// Why it is not ready.
    pub reason: Option<String>,
    /// The members of the cluster, by id; empty before it is founded.
    #[serde(default)]
    pub nodes: Vec<PeerReport>,
    /// Nodes without a log that serve clients, by id.
    #[serde(default)]
    pub gateways: Vec<GatewayReport>,
    /// By group number.
    pub groups: Vec<GroupReport>,
    /// Programs that serve namespaces, at any node.
    #[serde(default)]
    pub backends: Vec<BackendReport>,
    /// The cluster's settings in force; empty before this node has joined.
    #[serde(default)]
    pub settings: Vec<SettingInForce>,
}

/// A node of the cluster, as the answering one sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    /// Its id.
    pub id: NodeId,
    /// Where its peer port is reached.
    pub address: String,
    /// It answers.
    pub up: bool,
    /// Milliseconds since it was last heard; `None`: not since the answering node started.
    pub last_contact_ms: Option<u64>,
    /// Why it does not answer.
    pub error: Option<String>,
    /// It has a vote; others store and serve like it, and are there in reserve.
    #[serde(default = "yes")]
    pub votes: bool,
}

/// A gateway, as the cluster's log knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayReport {
    /// Its id.
    pub id: NodeId,
    /// Where its peer port is reached.
    pub address: String,
    /// Its clients.
    pub connected: u64,
}

/// Of nodes that did not say: before there were others.
fn yes() -> bool {
    true
}

/// One Raft group as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// Its number.
    pub group: GroupId,
    /// Its leader, when one is known.
    pub leader: Option<NodeId>,
    /// Its term.
    pub term: u64,
    /// Last entry applied here.
    pub applied: u64,
    /// First entry in this node's log.
    pub first: u64,
    /// Connected sessions of the group, on any node.
    pub connected: u64,
    /// Sessions of the group whose resume window runs.
    pub away: u64,
    /// The last hash of the replicated state that was asked for, in hex; empty before that. Equal
    /// on all replicas at the same entry.
    pub hash: String,
    /// The last entry applied to the state that `hash` is of.
    #[serde(default)]
    pub hash_at: Option<u64>,
}

/// Where a namespace lives: part of `GET /v1/status?namespace=/chat`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceReport {
    /// Its name.
    pub name: String,
    /// Its group.
    pub group: GroupId,
    /// The group's leader, when one is known.
    pub leader: Option<NodeId>,
}

/// One snapshot that was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotReport {
    /// Of which group.
    pub group: GroupId,
    /// The last entry it covers.
    pub index: u64,
}
