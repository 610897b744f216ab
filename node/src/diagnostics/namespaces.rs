//! Counts the sessions, rooms and events of each namespace in the cluster.

use roomcast_cluster::{Cluster, ReadFailure};
use roomcast_state::queries::NamespaceSizes;
use roomcast_types::ids::{GroupId, NodeId};
use serde::Serialize;

/// The counts of one namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NamespaceStats {
    pub(crate) name: String,
    group: GroupId,
    /// The group's leader, when one is known.
    leader: Option<NodeId>,
    pub(crate) connected: usize,
    away: usize,
    /// Excludes each socket's own room.
    rooms: usize,
    /// Events that can be replayed.
    events: usize,
    /// The size of those events, as counted by retention.
    event_bytes: u64,
}

/// All namespaces, sorted by name.
pub(super) async fn all(cluster: &Cluster) -> Result<Vec<NamespaceStats>, ReadFailure> {
    let mut lines = Vec::new();
    for group in cluster.groups() {
        let leader = cluster.consensus().leader(group.id);
        let (_, sizes) = group.query(NamespaceSizes).await?;
        lines.extend(sizes.into_iter().map(|of| NamespaceStats {
            name: of.name.to_string(),
            group: group.id,
            leader,
            connected: of.connected,
            away: of.away,
            rooms: of.rooms,
            events: of.events,
            event_bytes: of.event_bytes,
        }));
    }
    lines.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(lines)
}
