//! The routing table: which gateways have connected sessions in each room. It is derived from the
//! sessions, so snapshots omit it.

use std::sync::Arc;

use imbl::OrdMap;
use roomcast_types::ids::NodeId;

use crate::sessions::Session;

/// The routing table of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Routes {
    namespaces: OrdMap<Arc<str>, NamespaceRoutes>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct NamespaceRoutes {
    sessions: Counts,
    rooms: OrdMap<Arc<str>, Counts>,
}

/// The number of sessions of each gateway, sorted by node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Counts(Vec<(NodeId, u32)>);

impl Counts {
    fn add(&mut self, node: NodeId) {
        match self.0.binary_search_by_key(&node, |(node, _)| *node) {
            Ok(at) => self.0[at].1 += 1,
            Err(at) => {
                // Most rooms are private, and so have one gateway.
                self.0.reserve_exact(1);
                self.0.insert(at, (node, 1));
            }
        }
    }

    /// Returns whether no session is left.
    fn remove(&mut self, node: NodeId) -> bool {
        if let Ok(at) = self.0.binary_search_by_key(&node, |(node, _)| *node) {
            self.0[at].1 -= 1;
            if self.0[at].1 == 0 {
                self.0.remove(at);
            }
        }
        self.0.is_empty()
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().map(|(node, _)| *node)
    }
}

impl Routes {
    /// Counts a session that a gateway now holds, with all of its rooms.
    pub(super) fn add(&mut self, node: NodeId, session: &Session) {
        let routes = self.namespaces.entry(Arc::clone(&session.namespace));
        routes.or_default().sessions.add(node);
        self.enter(node, &session.namespace, session.rooms());
    }

    /// Reverses [`Self::add`].
    pub(super) fn remove(&mut self, node: NodeId, session: &Session) {
        self.leave(node, &session.namespace, session.rooms());
        let routes = self.namespaces.get_mut(&session.namespace);
        if routes.is_some_and(|routes| routes.sessions.remove(node)) {
            self.namespaces.remove(&session.namespace);
        }
    }

    /// Counts a gateway's session in further rooms.
    pub(super) fn enter<'a>(
        &mut self,
        node: NodeId,
        namespace: &str,
        rooms: impl IntoIterator<Item = &'a Arc<str>>,
    ) {
        if let Some(routes) = self.namespaces.get_mut(namespace) {
            for room in rooms {
                routes.rooms.entry(Arc::clone(room)).or_default().add(node);
            }
        }
    }

    /// Reverses [`Self::enter`].
    pub(super) fn leave<'a>(
        &mut self,
        node: NodeId,
        namespace: &str,
        rooms: impl IntoIterator<Item = &'a Arc<str>>,
    ) {
        if let Some(routes) = self.namespaces.get_mut(namespace) {
            for room in rooms {
                if routes.rooms.get_mut(room).is_some_and(|it| it.remove(node)) {
                    routes.rooms.remove(room);
                }
            }
        }
    }

    /// Returns the gateways that have a session in any of the rooms, or in the namespace if `rooms`
    /// is empty. The list is sorted and has no duplicates.
    pub(super) fn gateways(&self, namespace: &str, rooms: &[impl AsRef<str>]) -> Vec<NodeId> {
        let Some(routes) = self.namespaces.get(namespace) else {
            return Vec::new();
        };
        if rooms.is_empty() {
            return routes.sessions.nodes().collect();
        }
        let counts = rooms.iter().filter_map(|it| routes.rooms.get(it.as_ref()));
        let mut nodes: Vec<NodeId> = counts.flat_map(Counts::nodes).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}
