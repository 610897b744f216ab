//! Tells a client of a removal from rooms, at the removal's position among its events.
//!
//! Every client is told of the rooms that the policy no longer allows. Only a client with metadata
//! is told of the server's removals.
//!
//! The effect of a leave does not say who requested it. A client's own leaves and those of the
//! policy are submitted by its node, which therefore remembers them while they are pending. A
//! resume or a move announces the removals that its session has stored (see
//! `node/state/src/sessions/removals.rs`).

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use roomcast_platform::clock::unix_ms;
use roomcast_proto::offset::ResumeOffset;
use roomcast_state::{Numbering, Removal, RemovalCause};
use roomcast_types::ids::Position;
use serde_json::{Value, json};

use super::LocalSocket;
use super::delivery::Mode;
use super::meta::BACKEND_ROOM_PREFIX;
use super::notices::notice_meta;

/// Suppresses the notice for some rooms until it is dropped.
#[derive(Debug)]
pub struct SilentLeave {
    _rooms: Arc<BTreeSet<String>>,
}

/// How a socket's removals are announced.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// Whether a policy reserves the name `left`. Otherwise it belongs to the application.
    has_policy: bool,
    /// The rooms of each [`SilentLeave`]. The limit on pending operations bounds the list.
    silent: Vec<Weak<BTreeSet<String>>>,
}

impl LocalSocket {
    /// Announces removals with the event `left`, as the policy does.
    pub fn announce_removals_as_left(&self) {
        if let Some(meta) = &self.meta {
            meta.removals.lock().has_policy = true;
        }
    }

    /// Whether the policy file applies to a socket with metadata. It is false for any other socket.
    #[must_use]
    pub fn announces_removals_as_left(&self) -> bool {
        (self.meta.as_ref()).is_some_and(|meta| meta.removals.lock().has_policy)
    }

    /// Buffers the notices of a resumed socket until its replay reaches them.
    pub(crate) fn announce_stored_removals(
        self: &Arc<Self>,
        removals: &[Removal],
        numbering: &Numbering,
    ) {
        for removal in removals.chunk_by(|first, next| first.position == next.position) {
            let (at, cause) = (removal[0].position, removal[0].cause);
            let rooms = Vec::from_iter(removal.iter().map(|it| Arc::clone(&it.room)));
            match cause {
                RemovalCause::Server => self.announce_removal(at, &rooms, numbering),
                RemovalCause::Permission | RemovalCause::PermissionAtResume => {
                    self.announce_lost_permission(at, &rooms, numbering);
                }
            }
        }
        if let Mode::CatchingUp(backlog) = &mut self.delivery.lock().mode {
            backlog.early.sort();
        }
    }

    /// Sends `left` for rooms that the policy no longer allows. Its metadata has an offset, because
    /// the client would otherwise resume before it, and get it again.
    pub fn announce_lost_permission(
        self: &Arc<Self>,
        at: Position,
        rooms: &[impl AsRef<str>],
        numbering: &Numbering,
    ) {
        let rooms: Value = rooms.iter().map(AsRef::as_ref).collect();
        let meta = self.meta.as_ref().map(|_| {
            let offset = numbering.offset(at).to_string();
            json!({
                "offset": offset, "stored": false, "at": unix_ms(), "rooms": [], "origin": "server",
            })
        });
        let data = ["left".into(), rooms].into_iter().chain(meta).collect();
        self.send_removal(at, &data, numbering);
    }

    fn send_removal(self: &Arc<Self>, at: Position, data: &Value, numbering: &Numbering) {
        self.ack_at(at, self.notice_frames(data, numbering.offset(at).into()));
        self.delivery.lock().stamp_min = at;
    }

    /// Prepares a leave of which the client learns in another way.
    pub fn expect_leave(&self, rooms: &[String]) -> Option<SilentLeave> {
        let mut removals = self.meta.as_ref()?.removals.lock();
        let rooms = Arc::new(BTreeSet::from_iter(rooms.iter().cloned()));
        removals.silent.retain(|rooms| rooms.strong_count() > 0);
        removals.silent.push(Arc::downgrade(&rooms));
        Some(SilentLeave { _rooms: rooms })
    }

    /// Sends the notice of the server's removal in log order, so that it follows the last event of
    /// the rooms.
    pub(crate) fn announce_removal(
        self: &Arc<Self>,
        at: Position,
        rooms: &[Arc<str>],
        numbering: &Numbering,
    ) {
        // A socket leaves its private room only when its session ends.
        let Some(meta) = self
            .meta
            .as_ref()
            .filter(|_| !rooms.contains(&self.id_text))
        else {
            return;
        };
        let mut rooms: Vec<&str> = self.shown_rooms(rooms).collect();
        let removals = meta.removals.lock();
        for silent in removals.silent.iter().filter_map(Weak::upgrade) {
            rooms.retain(|room| !silent.contains(*room));
            if rooms.is_empty() {
                break;
            }
        }
        let name = if removals.has_policy {
            "left"
        } else {
            "roomcast:left"
        };
        drop(removals);
        if rooms.is_empty() {
            return;
        }
        // The event has exactly one argument before its metadata.
        let mut meta = notice_meta(ResumeOffset::from(numbering.offset(at)));
        meta["reason"] = "removed".into();
        self.send_removal(at, &json!([name, rooms, meta]), numbering);
    }

    /// Omits the rooms that only address this socket.
    pub(super) fn shown_rooms<'a>(&self, rooms: &'a [Arc<str>]) -> impl Iterator<Item = &'a str> {
        let is_private = move |room: &str| {
            room.strip_prefix(BACKEND_ROOM_PREFIX).unwrap_or(room) == &*self.id_text
        };
        rooms
            .iter()
            .map(|room| &**room)
            .filter(move |room| !is_private(room))
    }
}
