//! The read-only routes of a node: `/metrics`, `/v1/status`, `/v1/problems` and the OpenAPI
//! document.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use roomcast_cluster::{Cluster, Digest, SettingInForce};
use roomcast_platform::metrics::Metrics;
use roomcast_raft::PeerContact;
use roomcast_raft::peers::PeerAddress;
use roomcast_types::ids::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::diagnostics;
use super::error::HttpError;
use super::json::OPENAPI;
use super::node::NodeHandle;
use super::parameters::{Parameters, RawQuery};
use crate::api::messages::BackendReport;
use crate::client_port::Readiness;
use crate::diagnostics::{Diagnostics, Problems};
use crate::document::DocumentStatus;
use crate::spelling;

/// The state of these routes.
#[derive(Clone)]
pub(super) struct Sources {
    pub(super) status: Arc<dyn StatusSource>,
    pub(super) metrics: Metrics,
    pub(super) diagnostics: Arc<Diagnostics>,
}

/// The routes that describe the node. Only those in `api-open` need no token.
pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Sources>)> {
    vec![
        ("/metrics", get(metrics)),
        ("/v1/status", get(status)),
        ("/v1/problems", get(problems)),
        ("/v1/openapi.json", get(openapi)),
    ]
}

/// Serves the OpenAPI document.
async fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn metrics(State(sources): State<Sources>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], sources.metrics.render()).into_response()
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Status"))]
pub(super) struct StatusResponse {
    #[serde(flatten)]
    node: NodeReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "NamespaceReport"))]
    namespace: Option<NamespaceReport>,
    /// The highest feature level of any group, or null before this node has joined. A version with
    /// a lower level cannot run in this cluster.
    feature_level: Option<u32>,
    /// The keys that have changed in this node's configuration file, and that take effect at its
    /// next start. Absent over gRPC.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    awaiting_restart: Option<Vec<String>>,
}

/// The optional parts of a status request.
#[derive(Debug, Default)]
pub(crate) struct StatusOptions {
    /// Report the group of this namespace.
    pub(crate) namespace: Option<String>,
    /// Compute the hash of each group's state.
    pub(crate) hash: bool,
}

async fn status(
    State(sources): State<Sources>,
    raw_query: RawQuery,
) -> Result<Json<StatusResponse>, HttpError> {
    let mut query = Parameters::of(raw_query)?;
    let options = StatusOptions {
        namespace: query.one("namespace")?.map(spelling::namespace),
        hash: query.flag("hash", false)?,
    };
    query.end()?;
    Ok(Json(
        status_response(&*sources.status, options, Some(&sources.diagnostics)).await,
    ))
}

async fn problems(
    State(sources): State<Sources>,
    raw_query: RawQuery,
) -> Result<Json<Problems>, HttpError> {
    diagnostics::problems(&sources.diagnostics, raw_query).await
}

/// Returns the body of `GET /v1/status`, for the gRPC service.
pub(crate) async fn status_json(status: &dyn StatusSource, options: StatusOptions) -> String {
    let status_response = status_response(status, options, None).await;
    serde_json::to_string(&status_response).expect("strings and numbers serialize to JSON")
}

async fn status_response(
    status: &dyn StatusSource,
    options: StatusOptions,
    diagnostics: Option<&Diagnostics>,
) -> StatusResponse {
    let mut node = match options.hash {
        true => status.hashed_report().await,
        false => status.report().await,
    };
    let namespace = options.namespace.and_then(|name| {
        let group = status.group_of(&name)?;
        let known = node.groups.iter().find(|report| report.group == group);
        Some(NamespaceReport {
            name,
            group,
            leader: known.and_then(|report| report.leader),
        })
    });
    let hosts = diagnostics.map(Diagnostics::hosts).unwrap_or_default();
    let members = node.nodes.iter_mut().map(|it| (it.id, &mut it.host));
    let gateways = node.gateways.iter_mut().map(|it| (it.id, &mut it.host));
    for (id, host) in members.chain(gateways) {
        let known = hosts.iter().find(|it| it.node == id);
        *host = known.map(|it| it.host.clone());
    }
    StatusResponse {
        node,
        namespace,
        awaiting_restart: diagnostics.map(Diagnostics::awaiting_restart),
        feature_level: diagnostics.and_then(|diagnostics| {
            let groups = diagnostics.cluster().ok()?.groups().iter();
            groups.map(|group| group.feature_level()).max()
        }),
    }
}

/// Reports a node's status.
#[async_trait]
pub(crate) trait StatusSource: Send + Sync + 'static {
    /// Returns the current status. Its cost does not depend on the size of the state, because it
    /// reports the most recently computed hashes.
    async fn report(&self) -> NodeReport;

    /// Returns the status with a new hash of each group's state. This takes as long as a snapshot.
    async fn hashed_report(&self) -> NodeReport;

    /// Returns the group of a namespace, or `None` before the cluster is bootstrapped.
    fn group_of(&self, namespace: &str) -> Option<GroupId>;
}

#[async_trait]
impl StatusSource for NodeHandle {
    async fn report(&self) -> NodeReport {
        let reason = self.ready().err();
        let cluster = self.cluster.get();
        let groups = cluster.map_or(Vec::new(), |cluster| {
            let groups = cluster.groups().iter();
            groups
                .map(|group| group_report(cluster, group.id))
                .collect()
        });
        let nodes = cluster.map_or(Vec::new(), |cluster| cluster.consensus().contacts());
        let without_vote = cluster.map_or(Vec::new(), |cluster| cluster.consensus().without_vote());
        NodeReport {
            node_id: cluster.map_or(self.node, |cluster| cluster.consensus().node_id()),
            cluster_id: cluster
                .map_or("", |a| a.consensus().cluster_id())
                .to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            zone: self.zone.clone(),
            ready: reason.is_none(),
            reason,
            nodes: nodes
                .into_iter()
                .map(|node| PeerReport {
                    votes: !without_vote.contains(&node.id),
                    ..peer_report(node)
                })
                .collect(),
            gateways: cluster.map_or(Vec::new(), |cluster| gateways(cluster)),
            groups,
            backends: (self.backends)(),
            settings: cluster.map_or(Vec::new(), |cluster| cluster.settings_in_force()),
            document: cluster.map(|_| self.documents.status()),
        }
    }

    async fn hashed_report(&self) -> NodeReport {
        let mut digests = Vec::new();
        if let Some(cluster) = self.cluster.get() {
            for group in cluster.groups() {
                digests.push(cluster.digest(group.id).await);
            }
        }
        let mut report = self.report().await;
        for (group, digest) in report.groups.iter_mut().zip(digests) {
            if let Some(digest) = digest {
                // Report the hash's index as applied, so that nodes are compared at the same index.
                group.applied = digest.index;
                (group.hash, group.hash_at) = hash(digest);
            }
        }
        report
    }

    fn group_of(&self, namespace: &str) -> Option<GroupId> {
        self.cluster
            .get()
            .map(|cluster| cluster.group_of(namespace).id)
    }
}

fn gateways(cluster: &Cluster) -> Vec<GatewayReport> {
    let gateways = cluster.gateways().into_iter();
    let gateway = |(node, connected): (PeerAddress, usize)| GatewayReport {
        id: node.id,
        address: node.address,
        connected: connected as u64,
        host: None,
    };
    gateways.map(gateway).collect()
}

fn peer_report(contact: PeerContact) -> PeerReport {
    let silent = contact.silent.map(|silent| silent.as_millis());
    let up = contact.is_up();
    PeerReport {
        id: contact.id,
        address: contact.address,
        up,
        last_contact_ms: silent.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
        error: contact.failure,
        votes: true,
        host: None,
    }
}

fn hash(digest: Digest) -> (String, Option<u64>) {
    (format!("{:032x}", digest.hash), Some(digest.index))
}

fn group_report(cluster: &Cluster, id: GroupId) -> GroupReport {
    let status = cluster.consensus().status(id);
    let group = &cluster.groups()[id as usize];
    let (position, (connected, away)) = group.with_state(|it| (it.position(), it.session_counts()));
    let (hash, hash_at) = cluster.last_digest(id).map(hash).unwrap_or_default();
    GroupReport {
        group: id,
        leader: cluster.consensus().leader(id),
        term: status.term,
        applied: position.index,
        first: status.first,
        connected: connected as u64,
        away: away as u64,
        hash,
        hash_at,
        document_version: group.with_state(|it| it.document().version),
    }
}

/// The body of `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    pub nodes: Vec<PeerReport>,
    /// The gateways (nodes that serve clients without a Raft log), ordered by ID.
    pub gateways: Vec<GatewayReport>,
    /// The Raft groups, ordered by number.
    pub groups: Vec<GroupReport>,
    /// The backends that are connected to any node.
    pub backends: Vec<BackendReport>,
    /// The cluster settings in effect. Empty before this node has joined.
    #[cfg_attr(test, schemars(with = "Vec<super::tests::schemas::Setting>"))]
    pub settings: Vec<SettingInForce>,
    /// The state of the document on this node, or `None` before this node has joined.
    #[cfg_attr(test, schemars(with = "Option<super::tests::schemas::DocumentState>"))]
    pub document: Option<DocumentStatus>,
}

/// A cluster member, as seen by the reporting node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub struct PeerReport {
    /// The member's ID.
    pub id: NodeId,
    /// The address of the node's peer port.
    pub address: String,
    /// Whether the member responds.
    pub up: bool,
    /// Milliseconds since the last contact, or `None` if there was none since the responding node
    /// started.
    pub last_contact_ms: Option<u64>,
    /// Why the member does not respond.
    pub error: Option<String>,
    /// Whether the member is a voter. A learner stores and serves the same data, as a standby.
    pub votes: bool,
    /// The node's host name, if the responding node knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub host: Option<String>,
}

/// A gateway, as recorded in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub struct GatewayReport {
    /// The gateway's ID.
    pub id: NodeId,
    /// The address of the node's peer port.
    pub address: String,
    /// The number of connected clients.
    pub connected: u64,
    /// The node's host name, if the responding node knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub host: Option<String>,
}

/// One Raft group, as seen by this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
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
    /// The hash of the group's state from the most recent request with hash=true. Empty before the
    /// first such request. It is equal on all nodes at the same index.
    pub hash: String,
    /// The applied index at which hash was computed.
    pub hash_at: Option<u64>,
    /// The version of the document whose settings this group has.
    #[serde(default)]
    pub document_version: u64,
}

/// The group of a namespace, as returned by `GET /v1/status?namespace=/chat`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct NamespaceReport {
    /// The namespace's name.
    pub name: String,
    /// The group that stores the namespace.
    pub group: GroupId,
    /// The group's leader, if known.
    pub leader: Option<NodeId>,
}
