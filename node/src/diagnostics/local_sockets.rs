//! The delivery progress of this node's sockets, which only this node knows.

use roomcast_cluster::{Cluster, Group, LocalSocket};
use roomcast_proto::offset::Offset;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde::{Deserialize, Serialize};

/// The delivery progress of one socket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SocketProgress {
    pub(crate) namespace: String,
    pub(crate) socket: String,
    pub(crate) identity: Option<String>,
    /// Every event up to this offset was queued on the socket's connection.
    pub(crate) delivered: String,
    /// Every event up to this offset is known to have reached the client.
    pub(crate) arrived: String,
    /// Whether the socket receives events live. If not, it is catching up from the Raft log.
    pub(crate) live: bool,
}

impl SocketProgress {
    fn of(group: &Group, socket: &LocalSocket) -> Self {
        let at = |position| group.numbering().offset(position).to_string();
        let is_live = socket.is_live();
        // A live socket has every event that was fanned out and addressed to it.
        let delivered = match is_live {
            true => socket.delivered().max(group.fanned_out()),
            false => socket.delivered(),
        };
        Self {
            namespace: socket.namespace.to_string(),
            socket: socket.id.to_string(),
            identity: socket.identity.as_deref().map(str::to_owned),
            delivered: at(delivered),
            arrived: at(socket.arrived()),
            live: is_live,
        }
    }

    /// Returns whether an event was sent, and whether it is known to have arrived.
    pub(super) fn has(&self, event: Offset) -> (bool, bool) {
        let reaches = |text: &str| {
            let offset = text.parse::<Offset>().ok();
            offset.is_some_and(|at| (at.index, at.op) >= (event.index, event.op))
        };
        (reaches(&self.delivered), reaches(&self.arrived))
    }
}

/// The progress of one socket, if it is on this node.
pub(super) async fn socket(cluster: &Cluster, id: SocketId) -> Option<SocketProgress> {
    for group in cluster.groups() {
        if let Some(socket) = group.socket(id).await {
            return Some(SocketProgress::of(group, &socket));
        }
    }
    None
}

/// The sockets of this node that are catching up.
pub(super) async fn slow(cluster: &Cluster) -> Vec<SocketProgress> {
    let mut found = Vec::new();
    for group in cluster.groups() {
        let Some(owned) = group.owned_sockets().await else {
            continue;
        };
        let lags =
            |socket: &&std::sync::Arc<LocalSocket>| !socket.is_live() && !socket.is_stopped();
        let room = limits::SLOW_LISTED_MAX - found.len();
        let slow = owned.sockets.iter().filter(lags).take(room);
        found.extend(slow.map(|socket| SocketProgress::of(group, socket)));
    }
    found
}
