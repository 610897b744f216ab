//! What apply records about an entry for the router: the gateways of each event, and the changes to
//! gateways' sessions that no effect reports.

use std::sync::Arc;

use roomcast_types::ids::{Incarnation, NodeId, Position, SocketId};

use crate::group::GroupState;
use crate::session::Session;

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
    /// Returns the node of an incarnation, if that is a registered gateway.
    pub(super) fn gateway_node(&self, incarnation: Incarnation) -> Option<NodeId> {
        self.producers.get(&incarnation)?.gateway_node()
    }

    /// Returns the gateway under which the routing table counts a session.
    pub(in crate::group) fn route_of(&self, session: &Session) -> Option<NodeId> {
        let owner = Some(session.owner).filter(|_| session.is_connected())?;
        self.owner(owner)?.gateway_node()
    }

    /// Records a change to a session, if a gateway owns it.
    pub(in crate::group) fn touch(&mut self, socket: &SocketId, touch: impl FnOnce() -> Touch) {
        if self.routes.gateway_count > 0
            && let Some(session) = self.sessions.get(socket)
            && let Some(node) = self.gateway_node(session.owner)
        {
            self.journal.touched.push((node, *socket, touch()));
        }
    }

    /// Records which gateways have a session in the rooms of the event at `position`.
    pub(in crate::group) fn route_event(
        &mut self,
        position: Position,
        namespace: &str,
        rooms: &[Arc<str>],
    ) {
        let nodes = self.routes.gateways(namespace, rooms);
        if !nodes.is_empty() {
            self.journal.routes.push((position.op, nodes));
        }
    }

    /// Returns the gateways that have a connected session in any of the rooms, or in the namespace
    /// if `rooms` is empty.
    #[must_use]
    pub fn gateways_of(&self, namespace: &str, rooms: &[Arc<str>]) -> Vec<NodeId> {
        self.routes.gateways(namespace, rooms)
    }
}
