//! What apply records about an entry for the router: the gateways of each event, and the changes to
//! gateways' sessions that no effect reports.

use std::sync::Arc;

use roomcast_types::ids::{NodeId, Position, SocketId};

use crate::group::{GroupState, StateView};

/// The records of one entry. They stay empty in a group without gateways.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Journal {
    /// The gateways that had a session in an event's rooms, by the number of its operation.
    pub(super) routes: Vec<(u32, Vec<NodeId>)>,
    /// The changed sessions, each with the gateway that owned it before the change.
    pub(super) touched: Vec<(NodeId, SocketId, Touch)>,
}

/// What has changed in a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Touch {
    /// The session connected or resumed at the gateway.
    Attached,
    /// The session's connection moved to the gateway, and has its events up to `start`.
    Moved { start: Position, at: Position },
    /// The owner or the presence.
    Owner,
    /// The data or the token.
    Data,
    /// The membership of a room, or its grant.
    Room(Arc<str>),
}

impl GroupState {
    /// Records a change to a session, if a gateway owns it.
    pub(in crate::group) fn touch(&mut self, socket: &SocketId, touch: impl FnOnce() -> Touch) {
        if self.data.producers.has_gateways()
            && let Some(session) = self.data.sessions.get(socket)
            && let Some(node) = self.data.producers.gateway_node(session.owner)
        {
            self.notes.journal.touched.push((node, *socket, touch()));
        }
    }

    /// Records which gateways have a session in the rooms of the event at `position`.
    pub(in crate::group) fn route_event(
        &mut self,
        position: Position,
        namespace: &str,
        rooms: &[Arc<str>],
    ) {
        let nodes = self.data.producers.gateways_of(namespace, rooms);
        if !nodes.is_empty() {
            self.notes.journal.routes.push((position.op, nodes));
        }
    }
}

impl StateView {
    /// Returns the gateways that have a connected session in any of the rooms, or in the namespace
    /// if `rooms` is empty.
    #[must_use]
    pub fn gateways_of(&self, namespace: &str, rooms: &[Arc<str>]) -> Vec<NodeId> {
        self.producers.gateways_of(namespace, rooms)
    }
}
