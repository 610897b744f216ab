//! [`FirstJoin`]: replaces the first join of a subscription with rooms in the CONNECT.
//!
//! A join enters all of its rooms or none, but a CONNECT can enter some. The subscription then
//! sends the join, and treats the socket as being in none of the rooms until that succeeds.

use std::collections::BTreeSet;

use crate::event::Notice;
use crate::inbox::Entry;
use crate::pubsub::Joined;
use crate::resume::SessionNumber;
use crate::socket_core::SocketCore;

/// Exists until the first session has joined the rooms that need no token.
pub(super) struct FirstJoin {
    rooms: Vec<String>,
    is_started: bool,
    /// The rooms that the CONNECT has entered.
    entered: BTreeSet<String>,
}

impl FirstJoin {
    pub(super) fn new(rooms: Vec<String>) -> Self {
        Self {
            rooms,
            is_started: false,
            entered: BTreeSet::new(),
        }
    }

    /// Runs at each poll. The rooms of a subscription that is never polled would fill the inbox.
    pub(super) fn start(&mut self, core: &SocketCore) {
        if !std::mem::replace(&mut self.is_started, true) {
            core.name_rooms(self.rooms.clone());
        }
    }

    /// The equivalent of the join's acknowledgement, if the session has started in all rooms.
    pub(super) fn result(&mut self, core: &SocketCore, session: SessionNumber) -> Option<Joined> {
        let grant = core.take_grant(session)?;
        let entered = self.rooms.iter().filter(|it| grant.rooms.contains(*it));
        self.entered = entered.cloned().collect();
        (self.entered.len() == self.rooms.len()).then_some(Joined {
            offset: grant.offset,
            complete: false,
        })
    }

    /// Whether an event has arrived only because the CONNECT has entered some of the rooms.
    pub(super) fn is_early(&self, entry: &Entry) -> bool {
        let Notice::Event(event) = &entry.notice else {
            return false;
        };
        let meta = event.args.last().filter(|_| entry.has_meta);
        let is_entered = |room: &str| self.entered.contains(room);
        meta.and_then(|it| it["rooms"].as_array())
            .filter(|rooms| !rooms.is_empty())
            .is_some_and(|rooms| rooms.iter().all(|it| it.as_str().is_some_and(is_entered)))
    }

    /// Leaves the entered rooms after the subscription has failed.
    pub(super) fn undo(self, core: &SocketCore) {
        for room in self.entered {
            if let Err(error) = core.emit("leave", room.as_str().into()) {
                tracing::debug!(room, %error, "room not left");
            }
        }
    }
}
