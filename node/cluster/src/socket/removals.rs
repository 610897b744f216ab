//! Tells a client with metadata that the server has removed it from rooms.
//!
//! The Raft log does not say who requested a leave. A client's own leaves are submitted by its
//! node, which therefore remembers them while they are pending.
//!
//! The notice is not replicated, so `roomcast:session` lists the rooms after a resume. A removal
//! during the move of a connection is not announced.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use roomcast_proto::offset::ResumeOffset;
use roomcast_types::ids::Position;
use serde_json::json;

use super::LocalSocket;
use super::meta::BACKEND_ROOM_PREFIX;
use super::notices::notice_meta;
use crate::replica::offset;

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

    /// Prepares a leave of which the client learns in another way.
    pub fn expect_leave(&self, rooms: &[String]) -> Option<SilentLeave> {
        let mut removals = self.meta.as_ref()?.removals.lock();
        let rooms = Arc::new(BTreeSet::from_iter(rooms.iter().cloned()));
        removals.silent.retain(|rooms| rooms.strong_count() > 0);
        removals.silent.push(Arc::downgrade(&rooms));
        Some(SilentLeave { _rooms: rooms })
    }

    /// Sends the notice in log order, so that it follows the last event of the rooms.
    pub(crate) fn announce_removal(self: &Arc<Self>, at: Position, rooms: &[Arc<str>], epoch: u64) {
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
        let stamp = ResumeOffset::from(offset(epoch, at));
        // Released clients recognise `left` only with exactly one argument.
        let mut meta = notice_meta(stamp);
        meta["reason"] = "removed".into();
        self.ack_at(at, self.notice_frames(&json!([name, rooms, meta]), stamp));
        self.delivery.lock().stamp_min = at;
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
