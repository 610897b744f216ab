//! All namespaces of the cluster, and how much there is in each.

use serde::Serialize;

use crate::adapter::Adapter;
use roomcast_core::ids::{GroupId, NodeId};

/// One namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct NamespaceLine {
    pub(crate) name: String,
    group: GroupId,
    /// The group's leader, when one is known.
    leader: Option<NodeId>,
    pub(crate) connected: usize,
    away: usize,
    /// Those of sockets left out.
    rooms: usize,
    /// That can be replayed.
    events: usize,
    /// Theirs, as retention charges them.
    event_bytes: u64,
}

/// By name.
pub(super) fn all(adapter: &Adapter) -> Vec<NamespaceLine> {
    let mut lines = Vec::new();
    for group in adapter.groups() {
        let leader = adapter.consensus().leader(group.id);
        lines.extend(group.view().namespace_counts().map(|of| NamespaceLine {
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
    lines
}
