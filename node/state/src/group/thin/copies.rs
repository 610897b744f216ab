//! The changes to a gateway's copies of its sessions.
//!
//! A gateway receives a whole session when it attaches it, and after that only what has changed.
//! A copy's owner, generation, presence, data, token, rooms and room grants stay current. Its
//! other mutable fields keep the values that they had at the attach.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Incarnation, Position};

use super::journal::Touch;
use crate::format::{wire_enum, wire_struct};
use crate::room_grant::RoomGrant;
use crate::session::{OpenInterval, Presence, Session};
use crate::token::Token;

/// All that one entry has changed in one session.
#[derive(Debug, Default)]
pub(super) struct Touched {
    is_attached: bool,
    has_data: bool,
    rooms: Vec<Arc<str>>,
}

/// What a gateway must do to its copy of a session.
#[derive(Debug)]
pub(super) enum Change {
    Remove,
    Replace(Arc<Session>),
    Patch(Patch),
}

/// The changed parts of a session.
#[derive(Debug)]
pub(super) struct Patch {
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

wire_enum! { Change { 0 => Remove, 1 => Replace(session), 2 => Patch(patch) } }
wire_struct! { Patch { owner, generation, presence, data, rooms } }
wire_struct! { Token { issued_s, id } }
wire_struct! { Membership { from, by_server, grant } }

impl Touched {
    pub(super) fn add(&mut self, touch: &Touch) {
        match touch {
            Touch::Attached | Touch::Moved { .. } => self.is_attached = true,
            Touch::Owner => {}
            Touch::Data => self.has_data = true,
            Touch::Room(room) => self.rooms.push(Arc::clone(room)),
        }
    }

    pub(super) fn add_rooms(&mut self, rooms: &[Arc<str>]) {
        self.rooms.extend_from_slice(rooms);
    }

    /// `session` is the session after the entry.
    pub(super) fn into_change(mut self, session: Option<&Arc<Session>>) -> Change {
        let Some(session) = session else {
            return Change::Remove;
        };
        if self.is_attached {
            return Change::Replace(Arc::clone(session));
        }
        self.rooms.sort_unstable();
        self.rooms.dedup();
        let membership = |room: Arc<str>| {
            let grant = session.find_grant(&room).ok();
            let membership = session.find(&room).ok().map(|at| Membership {
                from: session.open[at].from,
                by_server: session.open[at].by_server,
                grant: grant.map(|at| session.grants[at].clone()),
            });
            (room, membership)
        };
        Change::Patch(Patch {
            owner: session.owner,
            generation: session.generation,
            presence: session.presence,
            data: (self.has_data)
                .then(|| (session.data.clone(), session.token.as_deref().cloned())),
            rooms: self.rooms.into_iter().map(membership).collect(),
        })
    }
}

impl Patch {
    pub(super) fn apply(self, copy: &mut Session) {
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
