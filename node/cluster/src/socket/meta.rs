//! The metadata argument, which a client can request on every event.
//!
//! The publisher's node writes the origin and the sender into the publish, so that history and
//! replay have them after the session has ended. Retention charges these bytes. An event is the
//! server's only if it is marked as such.
//!
//! Apply does not read these fields. The fan-out decodes them from the entry only if a recipient
//! has asked for metadata. Receivers differ in their rooms and in whether they see the sender, and
//! the fan-out encodes one frame for each combination that occurs. The frames of a large event
//! share its payload. The permission `sender` is evaluated at delivery, so a replay follows the
//! current policy.
//!
//! `at` is the leader's wall clock, which every entry has. For an event that bypasses the Raft log,
//! and for a backend's packet, the receiver's node reads its own clock.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use roomcast_platform::clock::unix_time;
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_proto::peer::SenderRooms;
use roomcast_state::{Event, Source};
use roomcast_types::ids::SocketId;
use roomcast_types::rights::Rights;
use serde_json::Value;

use super::LocalSocket;
use super::removals::Removals;
use crate::replica::Replica;

/// `@roomcast/backend` addresses a socket through a room with this prefix before the socket's ID.
pub(super) const BACKEND_ROOM_PREFIX: &str = "roomcast:socket:";

/// Decides in which rooms a socket with metadata sees senders.
#[derive(Debug)]
pub struct SenderAccess {
    by_policy: Mutex<SenderRooms>,
    /// Whether the session may have room tokens. Only then does a delivery read the state.
    has_room_grants: AtomicBool,
    replica: Arc<Replica>,
    /// Stored here so that sockets without metadata do not pay for it.
    pub(super) removals: Mutex<Removals>,
}

impl SenderAccess {
    pub(crate) fn new(by_policy: SenderRooms, replica: &Arc<Replica>, socket: SocketId) -> Self {
        let has_room_grants = replica.with_state(|state| {
            let session = state.own_session(&socket);
            session.is_some_and(|session| !session.room_grants().is_empty())
        });
        Self {
            by_policy: Mutex::new(by_policy),
            has_room_grants: AtomicBool::new(has_room_grants),
            replica: Arc::clone(replica),
            removals: Mutex::default(),
        }
    }

    pub fn by_policy(&self) -> SenderRooms {
        self.by_policy.lock().clone()
    }

    fn allows(&self, socket: &LocalSocket, room: &str) -> bool {
        self.by_policy_alone(socket, room)
            .unwrap_or_else(|| self.by_room_token(socket, room))
    }

    /// Returns `None` if the result depends on the session's room tokens.
    fn by_policy_alone(&self, socket: &LocalSocket, room: &str) -> Option<bool> {
        let by_policy = self.by_policy.lock();
        if room == &*socket.id_text {
            return Some(by_policy.private);
        }
        if by_policy
            .rooms
            .binary_search_by(|name| name.as_str().cmp(room))
            .is_ok()
            || by_policy
                .prefixes
                .iter()
                .any(|prefix| room.starts_with(prefix))
        {
            return Some(true);
        }
        (!self.has_room_grants.load(Ordering::Acquire)).then_some(false)
    }

    fn by_room_token(&self, socket: &LocalSocket, room: &str) -> bool {
        self.replica.with_state(|state| {
            let session = state.own_session(&socket.id);
            let grant = session.and_then(|of| of.room_grant(room, unix_time().as_secs()));
            grant.is_some_and(|of| Rights::parse_known(of.rights()).contains(Rights::SENDER))
        })
    }
}

impl LocalSocket {
    /// Sets the rooms in which the policy lets a socket with metadata see senders.
    pub fn set_sender_rooms(&self, rooms: impl FnOnce() -> SenderRooms) {
        if let Some(access) = &self.meta {
            *access.by_policy.lock() = rooms();
            self.sender_version.fetch_add(1, Ordering::Release);
        }
    }

    /// Must be called before a join with a room token is submitted.
    pub fn expect_room_grants(&self) {
        if let Some(access) = &self.meta {
            access.has_room_grants.store(true, Ordering::Release);
            self.sender_version.fetch_add(1, Ordering::Release);
        }
    }
}

/// Whether one socket sees senders in one room, with the socket's `sender_version` at the time of
/// that decision. It is stored with the membership. The lists of a [`SenderAccess`] would cost
/// several cache misses for each delivery.
#[derive(Debug, Default)]
pub(crate) struct SenderCache(Cell<Option<(u32, bool)>>);

/// The part of the metadata that depends on the receiver. Receivers with equal views share a frame.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetaView {
    /// The sorted target rooms that the receiver is in. `None` stands for all target rooms.
    rooms: Option<Vec<Arc<str>>>,
    shows_sender: bool,
}

impl MetaView {
    /// Returns a recipient's view of an event, or `None` if it has not asked for metadata.
    /// `own_rooms` returns the target rooms that it is in. It is called only if there are several.
    pub fn of(
        socket: &LocalSocket,
        event: &Event,
        own_rooms: impl FnOnce() -> Vec<Arc<str>>,
    ) -> Option<Self> {
        let access = socket.meta.as_ref()?;
        let is_alias =
            |room: &str| room.strip_prefix(BACKEND_ROOM_PREFIX) == Some(&*socket.id_text);
        let rooms = match &event.rooms[..] {
            [] => None,
            [room] => is_alias(room).then(|| event.rooms.clone()),
            _ => Some(own_rooms()),
        };
        let rooms = rooms.map(|mut rooms| {
            for room in rooms.iter_mut().filter(|room| is_alias(room)) {
                *room = Arc::from(&*socket.id_text);
            }
            rooms.sort_unstable();
            rooms.dedup();
            rooms
        });
        let mut shown = rooms.as_ref().unwrap_or(&event.rooms).iter();
        let shows_sender = shown.any(|room| access.allows(socket, room));
        Some(Self {
            rooms,
            shows_sender,
        })
    }

    /// Like [`Self::of`] for an event with one target room, for which [`Self::is_cacheable`] holds.
    /// `cache` must belong to the socket's membership in that room.
    pub(crate) fn cached(socket: &LocalSocket, room: &str, cache: &SenderCache) -> Option<Self> {
        let access = socket.meta.as_ref()?;
        let version = socket.sender_version.load(Ordering::Acquire);
        let shows_sender = match cache.0.get() {
            Some((decided_at, shows_sender)) if decided_at == version => shows_sender,
            _ => {
                let decided = access.by_policy_alone(socket, room);
                cache.0.set(decided.map(|shows| (version, shows)));
                decided.unwrap_or_else(|| access.by_room_token(socket, room))
            }
        };
        Some(Self {
            rooms: None,
            shows_sender,
        })
    }

    /// Whether a room has only members that have joined it, and the same name for all of them.
    pub(crate) fn is_cacheable(room: &str) -> bool {
        !room.starts_with(BACKEND_ROOM_PREFIX) && SocketId::parse(room).is_none()
    }

    /// Whether the receiver sees who has published the event.
    #[must_use]
    pub fn shows_sender(&self) -> bool {
        self.shows_sender
    }

    /// Formats the fields `rooms`, `origin` and `sender`, each after a comma.
    pub fn fields(&self, targets: &[Arc<str>], source: &Source) -> String {
        let rooms = self.rooms.as_deref().unwrap_or(targets);
        let rooms: Value = rooms.iter().map(|room| &**room).collect();
        let fields = format!(r#","rooms":{rooms},"origin":"{}""#, source.origin());
        match self.shows_sender.then(|| source.sender_json()).flatten() {
            Some(sender) => format!(r#"{fields},"sender":{sender}"#),
            None => fields,
        }
    }

    /// The metadata argument of a logged event.
    pub(crate) fn stored(&self, event: &Event, offset: Offset) -> String {
        let (at, fields) = (event.wall_ms, self.fields(&event.rooms, &event.source));
        format!(r#"{{"offset":"{offset}","at":{at}{fields}}}"#)
    }

    /// Like [`Self::stored`] for an ack request, which has its own position but is not retained.
    pub(crate) fn request(&self, event: &Event, offset: Offset) -> String {
        let (at, fields) = (event.wall_ms, self.fields(&event.rooms, &event.source));
        format!(r#"{{"offset":"{offset}","stored":false,"at":{at}{fields}}}"#)
    }

    /// Like [`Self::stored`] for an event without a position, which follows `after`.
    ///
    /// Clients join with `offset`, so it cannot be null. Within an entry, `after` can name another
    /// event. `offset` is then the boundary after that event, which cannot resume a session.
    pub(crate) fn unstored(
        &self,
        after: Offset,
        at: u64,
        targets: &[Arc<str>],
        source: &Source,
    ) -> String {
        let fields = self.fields(targets, source);
        if after.op == u32::MAX {
            return format!(r#"{{"offset":"{after}","stored":false,"at":{at}{fields}}}"#);
        }
        let boundary = ResumeOffset {
            offset: after,
            replayed: Some((after.index, after.op)),
        };
        format!(r#"{{"offset":"{boundary}","resume":"{after}","stored":false,"at":{at}{fields}}}"#)
    }

    /// Like [`Self::stored`] for an event of a join's replay, which continues at `resume`.
    pub(crate) fn replayed(&self, event: &Event, offset: Offset, resume: ResumeOffset) -> String {
        let (at, fields) = (event.wall_ms, self.fields(&event.rooms, &event.source));
        format!(r#"{{"offset":"{offset}","resume":"{resume}","at":{at}{fields}}}"#)
    }
}

/// Appends the metadata argument to the JSON array of an event.
pub(super) fn append(event: &[u8], meta: &str) -> Vec<u8> {
    let open = event.trim_ascii_end().strip_suffix(b"]").unwrap_or(event);
    [open, b",", meta.as_bytes(), b"]"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unstored_event_within_an_entry_has_a_boundary_as_its_offset() {
        let after = "z.5.1".parse().unwrap();
        let meta = MetaView::default().unstored(after, 7, &[], &Source::SERVER);
        let data = append(br#"["e"]"#, &meta);
        let event: Value = serde_json::from_slice(&data).unwrap();
        assert_eq!(event[1]["offset"], "z.5.1.5.1");
        assert_eq!(event[1]["resume"], "z.5.1");
        assert_eq!(event[1]["at"], 7);
    }
}
