//! Two clusters that meet: a node of one responds at an address that the other has for a member or
//! a seed. Both raise an alert, and [`crate::rules::meeting`] decides which one stops serving.

use std::io::ErrorKind;
use std::time::Duration;

use roomcast_platform::files::read_json;
use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::NODE_ID_MAX;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::api::StartError;
use crate::local::{LocalNode, Meeting};
use crate::rules::PeerResponses;
use crate::rules::meeting::{Side, yields};
use crate::rules::rejoin::forked_from;

/// Keeps a cluster that has stopped serving from serving again after a restart.
pub(crate) const FILE_NAME: &str = "superseded.json";
/// The alert ends when the other cluster has not been met for this long.
const ALERT_LASTS: Duration = Duration::from_secs(10);

/// The content of the file.
#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    cluster_id: String,
    address: String,
}

/// Reads whether this cluster was superseded in an earlier run. Blocks.
pub(crate) fn load(local: &LocalNode) -> Result<(), StartError> {
    let dir = local.data_dir.clone();
    let stored = match read_json(&dir, FILE_NAME) {
        Ok(stored) => stored,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        // The file's existence is the decision. Its content only names the other cluster.
        Err(error) if error.kind() == ErrorKind::InvalidData => Stored {
            cluster_id: "(unknown)".to_owned(),
            address: "(unknown)".to_owned(),
        },
        Err(source) => return Err(StartError::DataDir { dir, source }),
    };
    let other = pb::OtherCluster {
        cluster_id: stored.cluster_id,
        address: stored.address,
    };
    stop_serving(local, other);
    Ok(())
}

/// A request counts if it was sent to an address that this node advertises. Any other request came
/// by a stale DNS entry, and was not meant for this machine.
pub(super) fn on_request(local: &LocalNode, request: &pb::IdentifyRequest) {
    if let Some(cluster) = &request.cluster
        && local.advertised.contains(&request.dialed)
    {
        let address = request.addresses.first().map_or("", String::as_str);
        let claims = request.dialed_member;
        let side = Side { cluster, claims };
        met(local, request.from, &request.cluster_id, address, side);
    }
}

/// A response counts if the responder advertises the address.
pub(super) fn on_response(local: &LocalNode, dialed: &str, response: &pb::IdentifyResponse) {
    if let Some(cluster) = &response.cluster
        && response.addresses.iter().any(|address| address == dialed)
    {
        let mut members = response.members.values();
        let claims = members.any(|address| local.advertised.contains(address));
        let side = Side { cluster, claims };
        met(local, response.node_id, &response.cluster_id, dialed, side);
    }
}

fn met(local: &LocalNode, node: NodeId, cluster_id: &str, address: &str, side: Side<'_>) {
    let Some(own) = local.cluster() else {
        return;
    };
    if cluster_id.is_empty() || node > NODE_ID_MAX {
        return;
    }
    if cluster_id == local.peers.cluster_id() {
        // When one member has stopped, the whole cluster stops. A member that takes itself for the
        // sole voter may have an old disk, and speaks only for itself.
        if let Some(other) = &side.cluster.superseded_by
            && side.cluster.voters > 1
        {
            stop_serving(local, other.clone());
        }
        return;
    }
    let other = pb::OtherCluster {
        cluster_id: cluster_id.to_owned(),
        address: address.to_owned(),
    };
    if yields(&own, side) {
        stop_serving(local, other.clone());
    }
    if recent(local).is_none() {
        tracing::warn!(
            cluster = cluster_id,
            address,
            "met a node of another cluster"
        );
    }
    let at = Instant::now();
    *local.meeting.lock() = Some(Meeting { other, at });
}

/// The peer which proves that this node has served alone from an old disk, if there is one.
pub(crate) fn fork(local: &LocalNode, responses: &PeerResponses) -> Option<pb::OtherCluster> {
    let leads = local.started().iter().any(|group| group.raft.is_leader());
    let peer = forked_from(local.disk(&local.log_ends()), responses, leads)?;
    Some(pb::OtherCluster {
        cluster_id: peer.cluster_id.clone(),
        address: peer.addresses.first().cloned().unwrap_or_default(),
    })
}

/// From now on this node does not vote, lead or accept entries.
pub(crate) fn stop_serving(local: &LocalNode, other: pb::OtherCluster) {
    let reason = describe_superseded(local, &other);
    if local.generations.barrier.superseded_by.set(other).is_ok() {
        tracing::error!("{reason}");
        roomcast_platform::metrics::other_cluster().set(2.0);
    }
}

fn describe_superseded(local: &LocalNode, other: &pb::OtherCluster) -> String {
    if other.cluster_id == local.peers.cluster_id() {
        return format!(
            "this node has stopped serving because it ran as the only voter from an old disk, \
             while the cluster at {} has more voters. Stop this node, move its data directory \
             aside and start it as a replacement",
            other.address
        );
    }
    format!(
        "this cluster has stopped serving because it met cluster {} at {}, which takes precedence. \
         To join that cluster, stop this node, move its data directory aside and start it as a \
         replacement. To keep this cluster instead, separate the two, stop all of its nodes and \
         delete {FILE_NAME} in each data directory",
        other.cluster_id, other.address
    )
}

pub(super) fn recent(local: &LocalNode) -> Option<pb::OtherCluster> {
    let meeting = local.meeting.lock().clone()?;
    (meeting.at.elapsed() < ALERT_LASTS).then_some(meeting.other)
}

pub(super) async fn store(local: &LocalNode, other: &pb::OtherCluster) -> bool {
    let stored = Stored {
        cluster_id: other.cluster_id.clone(),
        address: other.address.clone(),
    };
    let files = local.files.clone();
    let write = move || files.replace(FILE_NAME, &stored);
    let written = local.writes.run(write).await;
    if let Err(error) = &written {
        tracing::warn!(%error, "{FILE_NAME} was not written; trying again");
    }
    written.is_ok()
}

/// Describes the other cluster that this node has met, if there is one.
pub(crate) fn describe(local: &LocalNode) -> Option<String> {
    if let Some(other) = local.generations.barrier.superseded_by.get() {
        return Some(describe_superseded(local, other));
    }
    let other = recent(local)?;
    Some(format!(
        "the node at {} belongs to another cluster, {}",
        other.address, other.cluster_id
    ))
}
