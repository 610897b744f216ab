//! The changes to a gateway's copies of its sessions.
//!
//! A gateway receives a whole session when it attaches it, and after that only what has changed.
//! A copy's owner, generation, presence, data, token, rooms and room grants stay current. Its
//! other mutable fields keep the values that they had at the attach.

use std::sync::Arc;

use super::journal::Touch;
use crate::format::wire_enum;
use crate::sessions::{Patch, Session};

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

wire_enum! { Change { 0 => Remove, 1 => Replace(session), 2 => Patch(patch) } }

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

        Change::Patch(Patch::of(session, self.has_data, self.rooms))
    }
}
