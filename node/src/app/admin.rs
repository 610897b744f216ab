//! Implements the status, the readiness probe and the admin commands for a running node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_proto::peer::AskResponse;
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::adapter::{Adapter, Digest, MembersError, NodeRequestError};
use crate::api::http::{
    AdminError, AdminSource, BackupStream, GatewayReport, GroupReport, NodeReport, OtherNodes,
    PeerReport, SnapshotReport, StatusSource,
};
use crate::backend::{BackendDoor, Backends};
use crate::backup;
use crate::client_port::Readiness;
use crate::config::ServeConfig;
use roomcast_base::late::Late;
use roomcast_core::ids::{GroupId, NodeId};
use roomcast_core::limits;
use roomcast_raft::peers::PeerAddress;
use roomcast_raft::{PeerContact, Waits};

/// The node as the API port sees it. It also responds before the node has joined its cluster.
pub(super) struct Admin {
    node: NodeId,
    zone: Option<String>,
    adapter: Late<Arc<Adapter>>,
    backends: BackendDoor,
    drain: Notify,
    waits: Waits,
}

impl Admin {
    pub(super) fn new(config: &ServeConfig, backends: BackendDoor) -> Self {
        Self {
            node: config.node_id,
            zone: config.zone.clone(),
            adapter: Late::new(),
            backends,
            drain: Notify::new(),
            waits: Waits::default(),
        }
    }

    /// The handle through which Raft reports what the node is waiting for during startup.
    pub(super) fn waits(&self) -> Waits {
        self.waits.clone()
    }

    pub(super) fn adapter_started(&self, adapter: &Arc<Adapter>) {
        self.adapter.set(Arc::clone(adapter));
    }

    pub(super) async fn drain_asked(&self) {
        self.drain.notified().await;
    }

    fn started(&self) -> Result<&Arc<Adapter>, AdminError> {
        let waiting = || {
            let what = self.waits.what();
            let rest = if what.is_empty() { "" } else { ": it needs " };
            AdminError::Unavailable(format!("this node is waiting for its cluster{rest}{what}"))
        };
        self.adapter.get().ok_or_else(waiting)
    }

    /// Forwards a leadership transfer to the leader. Each hop knows a later term, so forwarding
    /// cannot loop.
    async fn transfer_at(
        &self,
        leader: NodeId,
        group: GroupId,
        to: NodeId,
    ) -> Result<(), AdminError> {
        let body = json!({ "group": group, "to": to }).to_string();
        let path = "/v1/transfer-leader".to_owned();
        let answer = self.ask(leader, path, Some(body.into())).await?;
        let Some(answer) = answer.filter(|answer| answer.status != 200) else {
            return Ok(());
        };
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let message = body["error"]["message"].as_str().unwrap_or_default();
        Err(match answer.status {
            400 => AdminError::Invalid(message.to_owned()),
            _ => AdminError::Unavailable(format!("node {leader}: {message}")),
        })
    }

    /// Checks that `group` exists.
    fn known(adapter: &Adapter, group: GroupId) -> Result<GroupId, AdminError> {
        let last = adapter.groups().len() - 1;
        if group as usize <= last {
            return Ok(group);
        }
        let there_are = match last {
            0 => "unknown group; expected: 0".to_owned(),
            last => format!("unknown group; expected: 0 to {last}"),
        };
        Err(AdminError::Invalid(there_are))
    }
}

impl Readiness for Admin {
    fn ready(&self) -> Result<(), String> {
        let adapter = self.started().map_err(|error| error.to_string())?;
        adapter.ready().map_err(|reason| {
            let nodes = adapter.consensus().contacts().into_iter();
            let missing = nodes.filter_map(|node| Some(format!("; {}", node.complaint()?)));
            let other = adapter.consensus().other_cluster();
            let other = other.filter(|other| *other != reason);
            let other = other.map(|other| format!("; {other}"));
            reason + &missing.chain(other).collect::<String>()
        })
    }
}

#[async_trait]
impl StatusSource for Admin {
    async fn report(&self) -> NodeReport {
        let reason = self.ready().err();
        let adapter = self.adapter.get();
        let groups = adapter.map_or(Vec::new(), |adapter| {
            let groups = adapter.groups().iter();
            groups.map(|group| report(adapter, group.id)).collect()
        });
        let nodes = adapter.map_or(Vec::new(), |adapter| adapter.consensus().contacts());
        let without_vote = adapter.map_or(Vec::new(), |adapter| adapter.consensus().without_vote());
        let backends = self.backends.backends();
        NodeReport {
            node_id: adapter.map_or(self.node, |adapter| adapter.consensus().node_id()),
            cluster_id: adapter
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
                    ..peer(node)
                })
                .collect(),
            gateways: adapter.map_or(Vec::new(), |adapter| gateways(adapter)),
            groups,
            backends: backends.map_or(Vec::new(), Backends::status),
            settings: adapter.map_or(Vec::new(), |adapter| adapter.settings_in_force()),
        }
    }

    async fn hashed_report(&self) -> NodeReport {
        let mut digests = Vec::new();
        if let Some(adapter) = self.adapter.get() {
            for group in adapter.groups() {
                digests.push(adapter.digest(group.id).await);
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
        self.adapter
            .get()
            .map(|adapter| adapter.group_of(namespace).id)
    }
}

fn gateways(adapter: &Adapter) -> Vec<GatewayReport> {
    let gateways = adapter.gateways().into_iter();
    let gateway = |(node, connected): (PeerAddress, usize)| GatewayReport {
        id: node.id,
        address: node.address,
        connected: connected as u64,
    };
    gateways.map(gateway).collect()
}

fn peer(contact: PeerContact) -> PeerReport {
    let silent = contact.silent.map(|silent| silent.as_millis());
    let up = contact.is_up();
    PeerReport {
        id: contact.id,
        address: contact.address,
        up,
        last_contact_ms: silent.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
        error: contact.failure,
        votes: true,
    }
}

fn members_error(error: MembersError) -> AdminError {
    match error {
        MembersError::Refused(reason) => AdminError::Invalid(reason),
        MembersError::Unavailable(reason) => AdminError::Unavailable(reason),
    }
}

fn hash(digest: Digest) -> (String, Option<u64>) {
    (format!("{:032x}", digest.hash), Some(digest.index))
}

fn report(adapter: &Adapter, id: GroupId) -> GroupReport {
    let status = adapter.consensus().status(id);
    let view = adapter.groups()[id as usize].view();
    let (hash, hash_at) = adapter.last_digest(id).map(hash).unwrap_or_default();
    GroupReport {
        group: id,
        leader: adapter.consensus().leader(id),
        term: status.term,
        applied: view.position().index,
        first: status.first,
        connected: view.connected_count() as u64,
        away: view.away_count() as u64,
        hash,
        hash_at,
    }
}

#[async_trait]
impl OtherNodes for Admin {
    async fn ask(
        &self,
        node: NodeId,
        path: String,
        body: Option<Bytes>,
    ) -> Result<Option<AskResponse>, AdminError> {
        let adapter = self.started()?;
        if node == adapter.consensus().node_id() {
            return Ok(None);
        }
        let asked = adapter.request_node(node, path, body, limits::ASK_NODE_TIMEOUT);
        asked.await.map(Some).map_err(|error| match error {
            NodeRequestError::Unknown(_) | NodeRequestError::Unsupported(_) => {
                AdminError::Invalid(error.to_string())
            }
            NodeRequestError::NoResponse(..) => AdminError::Unavailable(error.to_string()),
        })
    }
}

#[async_trait]
impl AdminSource for Admin {
    async fn drain(&self) -> Result<(), AdminError> {
        self.started()?;
        self.drain.notify_one();
        Ok(())
    }

    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), AdminError> {
        let adapter = self.started()?;
        Self::known(adapter, group)?;
        // A leader accepts no proposals while it waits for an unknown node to take over.
        if !adapter
            .consensus()
            .members()
            .iter()
            .any(|peer| peer.id == to)
        {
            return Err(AdminError::Invalid(format!(
                "node {to} is not a member of the cluster"
            )));
        }
        match adapter.consensus().leader(group) {
            None => {
                return Err(AdminError::Unavailable(format!(
                    "group {group} has no leader"
                )));
            }
            Some(leader) if leader == adapter.consensus().node_id() => {}
            Some(leader) if leader == to => return Ok(()),
            Some(leader) => return self.transfer_at(leader, group, to).await,
        }
        if let Some(reason) = adapter.consensus().transfer_obstacle(group, to) {
            return Err(AdminError::Invalid(reason));
        }
        let failed = |error: roomcast_raft::ProposeError| AdminError::Failed(error.to_string());
        adapter.transfer_leader(group, to).await.map_err(failed)
    }

    async fn add_node(&self, id: Option<NodeId>, address: String) -> Result<NodeId, AdminError> {
        let added = self.started()?.add_member(id, address).await;
        added.map_err(members_error)
    }

    async fn remove_node(&self, id: NodeId) -> Result<(), AdminError> {
        let removed = self.started()?.remove_member(id).await;
        removed.map_err(members_error)
    }

    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, AdminError> {
        let adapter = self.started()?;
        if adapter.consensus().is_gateway() {
            let reason = "a gateway has no disk for snapshots; send the request to another node";
            return Err(AdminError::Invalid(reason.to_owned()));
        }
        let wanted: Vec<GroupId> = match group {
            Some(group) => vec![Self::known(adapter, group)?],
            None => adapter.groups().iter().map(|group| group.id).collect(),
        };
        let mut reports = Vec::new();
        for id in wanted {
            let index = adapter.consensus().snapshot(id).await;
            let index = index.map_err(|error| AdminError::Failed(error.to_string()))?;
            reports.push(SnapshotReport { group: id, index });
        }
        Ok(reports)
    }

    async fn backup(&self) -> Result<BackupStream, AdminError> {
        let backup = backup::of_node(self.started()?).await;
        Ok(Box::pin(backup.map_err(AdminError::Unavailable)?))
    }
}
