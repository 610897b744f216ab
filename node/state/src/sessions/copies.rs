//! A gateway's copies of its sessions. They are in no index of the state.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Incarnation, Position, SocketId};

use super::SessionTable;
use super::session::{OpenInterval, Presence, Session};
use crate::access::{RoomGrant, Token};
use crate::footprint;
use crate::format::wire_struct;

/// The changed parts of a session.
#[derive(Debug)]
pub(crate) struct Patch {
    owner: Incarnation,
    generation: u64,
    presence: Presence,
    /// The data and the token, if one of them may have changed.
    data: Option<(Bytes, Option<Token>)>,
    /// `None` stands for a room that the session is not in.
    rooms: Vec<(Arc<str>, Option<Membership>)>,
}

#[derive(Debug)]
struct Membership {
    from: Position,
    by_server: bool,
    grant: Option<RoomGrant>,
}

wire_struct! { Patch { owner, generation, presence, data, rooms } }
wire_struct! { Membership { from, by_server, grant } }

impl Patch {
    /// Describes a session's owner, these rooms, and its data and token if `has_data`.
    pub(crate) fn of(session: &Session, has_data: bool, rooms: Vec<Arc<str>>) -> Self {
        let membership = |room: Arc<str>| {
            let grant = session.find_grant(&room).ok();
            let membership = session.find(&room).ok().map(|at| Membership {
                from: session.open[at].from,
                by_server: session.open[at].by_server,
                grant: grant.map(|at| session.grants[at].clone()),
            });
            (room, membership)
        };
        Self {
            owner: session.owner,
            generation: session.generation,
            presence: session.presence,
            data: has_data.then(|| (session.data.clone(), session.token.as_deref().cloned())),
            rooms: rooms.into_iter().map(membership).collect(),
        }
    }

    pub(crate) fn apply(self, copy: &mut Session) {
        (copy.owner, copy.generation) = (self.owner, self.generation);
        copy.presence = self.presence;
        if let Some((data, token)) = self.data {
            (copy.data, copy.token) = (data, token.map(Box::new));
        }
        for (room, membership) in self.rooms {
            if let Ok(at) = copy.find(&room) {
                copy.open.remove(at);
            }
            let grant_at = copy.find_grant(&room);
            if let Ok(at) = grant_at {
                copy.grants.remove(at);
            }
            let Some(membership) = membership else {
                continue;
            };
            if let (Some(grant), Ok(at) | Err(at)) = (membership.grant, grant_at) {
                copy.grants.insert(at, grant);
            }
            copy.open(OpenInterval {
                room,
                from: membership.from,
                by_server: membership.by_server,
            });
        }
    }
}

/// The memory that one more room of a session takes on a gateway. The copy and the fan-out's
/// index each have the name. A room of one socket takes about 200 bytes more, and a large room
/// about 150 bytes less.
#[must_use]
pub fn copied_room_bytes(room: &str) -> usize {
    (footprint::MEMBERSHIP + footprint::ROOM + footprint::text(room.len())) as usize
}

impl Session {
    /// The memory that this session takes on a gateway.
    pub(crate) fn copy_bytes(&self) -> usize {
        let without_rooms = self.footprint().own - footprint::MEMBERSHIP * self.open.len() as u64;
        let rooms = self.rooms().map(|room| copied_room_bytes(room));
        without_rooms as usize + rooms.sum::<usize>()
    }

    /// Removes all rooms and their grants from a copy.
    pub(crate) fn forget_rooms(&mut self) {
        (self.open, self.grants) = Default::default();
    }
}

impl SessionTable {
    pub(crate) fn insert_copy(&mut self, copy: Arc<Session>) {
        self.by_id.insert(copy.id, copy);
    }

    pub(crate) fn remove_copy(&mut self, id: &SocketId) -> Option<Arc<Session>> {
        self.by_id.remove(id)
    }

    pub(crate) fn copy_mut(&mut self, id: &SocketId) -> Option<&mut Session> {
        self.by_id.get_mut(id).map(Arc::make_mut)
    }
}
