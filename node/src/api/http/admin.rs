//! The admin commands: their routes and their implementation for a node.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use futures_util::stream::BoxStream;
use roomcast_cluster::Cluster;
use roomcast_raft::MissingEvents;
use roomcast_types::ids::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::error::{AdminError, HttpError};
use super::forward::Forwarding;
use super::json::Done;
use super::node::NodeHandle;
use crate::config::host_port;

/// The path of the backup route.
pub(crate) const BACKUP_PATH: &str = "/v1/backup";

/// The routes of the admin commands.
pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Admin>)> {
    vec![
        ("/v1/drain", post(drain)),
        ("/v1/transfer-leader", post(transfer_leader)),
        ("/v1/snapshot", post(snapshot)),
        ("/v1/add-node", post(add_node)),
        ("/v1/remove-node", post(remove_node)),
    ]
}

/// The backup route. A backup contains all data, so the route is closed on a production node
/// without API tokens, unlike the other admin commands.
pub(super) fn backup_routes() -> Vec<(&'static str, MethodRouter<Admin>)> {
    vec![(BACKUP_PATH, post(backup))]
}

/// The body of a command without arguments: `{}`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Nothing"))]
#[cfg_attr(test, schemars(extend("properties" = {})))]
#[serde(deny_unknown_fields)]
pub(super) struct NoArguments {}

#[derive(Deserialize)]
#[cfg_attr(
    test,
    derive(schemars::JsonSchema),
    schemars(rename = "TransferLeader")
)]
#[serde(deny_unknown_fields)]
pub(super) struct Transfer {
    group: GroupId,
    to: NodeId,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Snapshot {
    /// Snapshot only this group. Default: all groups.
    group: Option<GroupId>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "NewNode"))]
#[serde(deny_unknown_fields)]
pub(super) struct AddNode {
    /// The new node's ID. Default: the next unused ID. IDs are never reused.
    #[cfg_attr(test, schemars(range(min = 1, max = roomcast_types::limits::NODE_ID_MAX)))]
    id: Option<NodeId>,
    /// The address at which other nodes reach the new node's peer port, as HOST:PORT.
    address: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "OldNode"))]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveNode {
    id: NodeId,
    /// Removes a voter that does not respond even if it may have the only copy of events.
    #[serde(default)]
    accept_missing_events: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Added {
    ok: bool,
    /// The new node's ID.
    id: NodeId,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Snapshots {
    ok: bool,
    snapshots: Vec<SnapshotReport>,
}

type Admin = Arc<dyn Commands>;
type JsonResult<T> = Result<Json<T>, HttpError>;
type Body<T> = Result<Json<T>, JsonRejection>;

async fn drain(State(admin): State<Admin>, body: Body<NoArguments>) -> JsonResult<Done> {
    let Json(NoArguments {}) = body?;
    admin.drain().await?;
    Ok(Json(Done::from(())))
}

async fn transfer_leader(State(admin): State<Admin>, body: Body<Transfer>) -> JsonResult<Done> {
    let Json(Transfer { group, to }) = body?;
    admin.transfer_leader(group, to).await?;
    Ok(Json(Done::from(())))
}

async fn snapshot(State(admin): State<Admin>, body: Body<Snapshot>) -> JsonResult<Snapshots> {
    let Json(Snapshot { group }) = body?;
    let snapshots = admin.snapshot(group).await?;
    Ok(Json(Snapshots {
        ok: true,
        snapshots,
    }))
}

async fn add_node(State(admin): State<Admin>, body: Body<AddNode>) -> JsonResult<Added> {
    let Json(AddNode { id, address }) = body?;
    let address = host_port(&address).map_err(|(wrong, right)| {
        AdminError::Invalid(format!("address: {wrong}; expected: {right}"))
    })?;
    if id == Some(0) {
        return Err(AdminError::Invalid(
            "id: 0 is not a valid node ID; expected: 1 or higher".to_owned(),
        )
        .into());
    }
    let id = admin.add_node(id, address).await?;
    Ok(Json(Added { ok: true, id }))
}

async fn remove_node(State(admin): State<Admin>, body: Body<RemoveNode>) -> JsonResult<Done> {
    let Json(request) = body?;
    let missing = match request.accept_missing_events {
        true => MissingEvents::Accept,
        false => MissingEvents::Reject,
    };
    admin.remove_node(request.id, missing).await?;
    Ok(Json(Done::from(())))
}

async fn backup(
    State(admin): State<Admin>,
    body: Body<NoArguments>,
) -> Result<Response, HttpError> {
    let Json(NoArguments {}) = body?;
    let stream = admin.backup().await?;
    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, axum::body::Body::from_stream(stream)).into_response())
}

/// The bytes of a backup file, streamed as they are read. A partial stream is not a valid backup.
pub(crate) type BackupStream = BoxStream<'static, io::Result<Bytes>>;

/// Runs the admin commands.
#[async_trait]
pub(crate) trait Commands: Send + Sync + 'static {
    /// Starts draining: the node becomes unready, transfers leadership and closes sessions
    /// gradually. Returns as soon as draining has started.
    async fn drain(&self) -> Result<(), HttpError>;
    /// Transfers a group's leadership. Returns once the target node has been asked to lead.
    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), HttpError>;
    /// Adds a node to the cluster with the given ID or the next one, and returns the ID.
    async fn add_node(&self, id: Option<NodeId>, address: String) -> Result<NodeId, HttpError>;
    /// Removes a node from the cluster.
    async fn remove_node(&self, id: NodeId, missing: MissingEvents) -> Result<(), HttpError>;
    /// Builds a snapshot of one group, or of all groups for `None`.
    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, HttpError>;
    /// Starts a backup of the whole cluster.
    async fn backup(&self) -> Result<BackupStream, HttpError>;
}

/// A snapshot that was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct SnapshotReport {
    /// The group's number.
    pub group: GroupId,
    /// The index of the last entry that the snapshot covers.
    pub index: u64,
}

#[async_trait]
impl Commands for NodeHandle {
    async fn drain(&self) -> Result<(), HttpError> {
        self.started()?;
        self.drain.notify_one();
        Ok(())
    }

    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), HttpError> {
        let cluster = self.started()?;
        check_group(cluster, group)?;
        // A leader accepts no proposals while it waits for an unknown node to take over.
        if !cluster
            .consensus()
            .members()
            .iter()
            .any(|peer| peer.id == to)
        {
            let reason = format!("node {to} is not a member of the cluster");
            return Err(AdminError::Invalid(reason).into());
        }
        match cluster.consensus().leader(group) {
            None => {
                let reason = format!("group {group} has no leader");
                return Err(AdminError::Unavailable(reason).into());
            }
            Some(leader) if leader == cluster.consensus().node_id() => {}
            Some(leader) if leader == to => return Ok(()),
            Some(leader) => return self.forward_transfer_leader(leader, group, to).await,
        }
        if let Some(reason) = cluster.consensus().transfer_obstacle(group, to) {
            return Err(AdminError::Invalid(reason).into());
        }
        let failed = |error: roomcast_raft::ProposeError| AdminError::Failed(error.to_string());
        Ok(cluster.transfer_leader(group, to).await.map_err(failed)?)
    }

    async fn add_node(&self, id: Option<NodeId>, address: String) -> Result<NodeId, HttpError> {
        Ok(self.started()?.membership.add_node(id, address).await?)
    }

    async fn remove_node(&self, id: NodeId, missing: MissingEvents) -> Result<(), HttpError> {
        Ok(self.started()?.membership.remove_node(id, missing).await?)
    }

    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, HttpError> {
        let cluster = self.started()?;
        if cluster.consensus().is_gateway() {
            let reason = "a gateway has no disk for snapshots; send the request to another node";
            return Err(AdminError::Invalid(reason.to_owned()).into());
        }
        let wanted: Vec<GroupId> = match group {
            Some(group) => vec![check_group(cluster, group)?],
            None => cluster.groups().iter().map(|group| group.id).collect(),
        };
        let mut reports = Vec::new();
        for id in wanted {
            let index = cluster.consensus().snapshot(id).await;
            let index = index.map_err(|error| AdminError::Failed(error.to_string()))?;
            reports.push(SnapshotReport { group: id, index });
        }
        Ok(reports)
    }

    async fn backup(&self) -> Result<BackupStream, HttpError> {
        let backup = crate::backup::stream(self.started()?).await;
        Ok(Box::pin(backup.map_err(AdminError::Unavailable)?))
    }
}

impl NodeHandle {
    /// Forwards a leadership transfer to the leader. Each hop knows a later term, so forwarding
    /// cannot loop.
    async fn forward_transfer_leader(
        &self,
        leader: NodeId,
        group: GroupId,
        to: NodeId,
    ) -> Result<(), HttpError> {
        let body = json!({ "group": group, "to": to }).to_string();
        let path = "/v1/transfer-leader".to_owned();
        let response = self.forward(leader, path, Some(body.into())).await?;
        let Some(response) = response.filter(|response| response.status != 200) else {
            return Ok(());
        };
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let message = body["error"]["message"].as_str().unwrap_or_default();
        Err(match response.status {
            400 => AdminError::Invalid(message.to_owned()).into(),
            503 => AdminError::Unavailable(format!("node {leader}: {message}")).into(),
            _ => HttpError::unknown_outcome(format!("node {leader}: {message}")),
        })
    }
}

/// Checks that `group` exists.
fn check_group(cluster: &Cluster, group: GroupId) -> Result<GroupId, AdminError> {
    let last = cluster.groups().len() - 1;
    if group as usize <= last {
        return Ok(group);
    }
    let message = match last {
        0 => "unknown group; expected: 0".to_owned(),
        last => format!("unknown group; expected: 0 to {last}"),
    };
    Err(AdminError::Invalid(message))
}
