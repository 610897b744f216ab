//! Counts the sessions, rooms and events of each namespace in the cluster.

use roomcast_state::queries::NamespaceSizes;
use roomcast_types::ids::{GroupId, NodeId};
use serde::Serialize;

use crate::adapter::{Adapter, NoReplica};

/// The counts of one namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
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
pub(super) async fn all(adapter: &Adapter) -> Result<Vec<NamespaceStats>, NoReplica> {
    let mut lines = Vec::new();
    for group in adapter.groups() {
        let leader = adapter.consensus().leader(group.id);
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
