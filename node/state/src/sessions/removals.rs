//! The removals from rooms that a session's client has not requested, and may not know of.
//!
//! The node announces a removal at its position, like an event. The session stores the removal
//! until its cursor has passed that position, so that a resume on any node announces it too.

use std::sync::Arc;

use roomcast_types::ids::Position;

use super::session::Session;
use crate::format::{wire_enum, wire_struct};

/// The most rooms of earlier removals that a session stores. A resume from before a discarded
/// removal fails with `dropped`. Part of the format.
const REMOVALS_MAX: usize = 1024;

/// Why a session has left a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalCause {
    /// The API, a backend or a handler has removed it.
    Server,
    /// The policy no longer allows the room.
    Permission,
    /// The policy did not allow the room at a resume. The replay omits the room's missed events.
    PermissionAtResume,
}

/// The removal of a session from one room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    pub position: Position,
    pub room: Arc<str>,
    pub cause: RemovalCause,
}

/// A session's removals in log order. It is never empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RemovalList {
    list: Vec<Removal>,
}

wire_enum! { RemovalCause { 0 => Server, 1 => Permission, 2 => PermissionAtResume } }
wire_struct! { Removal { position, room, cause } }
wire_struct! { RemovalList { list } }

impl Session {
    /// Returns the removals that the client may not know of, in log order.
    #[must_use]
    pub fn removals(&self) -> &[Removal] {
        self.removals.as_ref().map_or(&[], |stored| &stored.list)
    }

    /// Stores a removal, unless the client is not told of it. Only a client with metadata is told
    /// of the server's removals, because Socket.IO has no such event.
    pub(crate) fn add_removal(
        &mut self,
        position: Position,
        rooms: &[Arc<str>],
        cause: RemovalCause,
    ) {
        if rooms.is_empty() || cause == RemovalCause::Server && self.lacks_meta {
            return;
        }
        let list = &mut self.removals.get_or_insert_default().list;
        let excess = list.len().saturating_sub(REMOVALS_MAX);
        if let Some(discarded) = list.drain(..excess).next_back() {
            self.lost_through = self.lost_through.max(discarded.position);
        }
        list.extend(rooms.iter().map(|room| Removal {
            position,
            room: Arc::clone(room),
            cause,
        }));
    }

    /// Forgets the removals whose notices the client has received.
    pub(crate) fn forget_removals(&mut self, through: Position) {
        self.removals.take_if(|stored| {
            stored.list.retain(|removal| removal.position > through);
            stored.list.is_empty()
        });
    }
}
