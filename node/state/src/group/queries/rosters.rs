//! The changes to the members of all rooms that a node watches, from one pass over the lifecycle
//! records.
//!
//! The steps and the bytes of the query are bounded. Where a namespace exceeds its share of them,
//! the result only names the room or the namespace, and the caller reads those rooms separately.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::rooms::RosterMember;
use crate::format::wire_struct;
use crate::group::StateView;
use crate::records::{CompactRecord, LifecycleKind};
use crate::sessions::Session;

/// Keeping so many bytes of a room's name counts as one step.
const NAME_BYTES_PER_STEP: usize = 32;

/// A set of `room_bucket`s in at most 8 KiB. A room that shares its bucket with a watched room
/// only makes the result larger.
#[derive(Debug, Clone, Default)]
pub struct WatchedRooms {
    /// One bit per bucket.
    words: Vec<u64>,
}

impl WatchedRooms {
    /// Returns the buckets that select a room: that of its namespace, and its own.
    #[must_use]
    pub fn buckets(namespace: &str, room: &str) -> [u64; 2] {
        [room_bucket(namespace, ""), room_bucket(namespace, room)]
    }

    /// Adds or removes a bucket.
    pub fn set(&mut self, bucket: u64, is_watched: bool) {
        let (index, bit) = (bucket as usize / 64, bucket % 64);
        if index >= self.words.len() {
            self.words.resize(index + 1, 0);
        }
        self.words[index] = (self.words[index] & !(1 << bit)) | (u64::from(is_watched) << bit);
    }

    /// Whether a room may be watched. The empty name stands for any room of the namespace.
    fn contains(&self, namespace: &str, room: &str) -> bool {
        let bucket = room_bucket(namespace, room);
        let word = self.words.get(bucket as usize / 64);
        word.is_some_and(|word| (word >> (bucket % 64)) & 1 == 1)
    }
}

/// Lists the changes to the watched rooms after a position. The result is `None` if the lifecycle
/// records are no longer retained or not yet written.
#[derive(Debug, Clone)]
pub struct RosterChanges {
    pub after: Position,
    pub watched: WatchedRooms,
    /// The most records and rooms to examine. A namespace stops when it has used as many steps as
    /// remain, so it cannot use up those of the others.
    pub steps_max: usize,
    /// The most [`RosterMember::bytes`] in the result. The namespaces share them equally.
    pub bytes_max: usize,
}

/// The changes of one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceChanges {
    pub namespace: Arc<str>,
    /// The changed rooms. `None` means that any room may have changed.
    pub rooms: Option<Vec<ChangedRoster>>,
    /// The changed members. Each is listed once, however many rooms it is in.
    pub members: Vec<RosterMember>,
}

/// The changes of one room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedRoster {
    pub room: Arc<str>,
    /// Each changed socket, with its index in [`NamespaceChanges::members`] if it is a member now.
    /// `None` means that the members did not fit.
    pub sockets: Option<Vec<(SocketId, Option<usize>)>>,
}

wire_struct! { WatchedRooms { words } }
wire_struct! { RosterChanges { after, watched, steps_max, bytes_max } }
wire_struct! { NamespaceChanges { namespace, rooms, members } }
wire_struct! { ChangedRoster { room, sockets } }

/// What the records of one namespace have shown.
#[derive(Debug, Default)]
struct Scan {
    steps: usize,
    is_abandoned: bool,
    rooms: BTreeMap<Arc<str>, BTreeSet<SocketId>>,
    /// The sockets whose rooms have been examined.
    expanded: BTreeSet<SocketId>,
}

impl StateView {
    /// Iterates over the lifecycle records after a position, newest first.
    pub(super) fn records_after(&self, after: Position) -> impl Iterator<Item = &CompactRecord> {
        let newest_first = self.records.retained().iter().rev();
        newest_first.take_while(move |record| record.position > after)
    }

    /// Iterates over the rooms that a join, a leave or a change of a session concerns. A session's
    /// rooms are listed only once, when its socket enters `expanded`. They are its current rooms:
    /// a room that it has left since then has a record of its own.
    pub(super) fn rooms_of_record<'a>(
        &'a self,
        record: &'a CompactRecord,
        expanded: &mut BTreeSet<SocketId>,
    ) -> impl Iterator<Item = &'a Arc<str>> + use<'a> {
        let (room, session) = match &record.kind {
            LifecycleKind::Joined { room } | LifecycleKind::Left { room } => (Some(room), None),
            LifecycleKind::Away | LifecycleKind::Back | LifecycleKind::Updated => {
                // A session of another namespace may have the id of one that has ended.
                let session = self.session_by_id(&record.socket);
                let session = session.filter(|session| session.namespace == record.info.namespace);
                (None, session.filter(|session| expanded.insert(session.id)))
            }
            _ => (None, None),
        };
        room.into_iter()
            .chain(session.into_iter().flat_map(Session::rooms))
    }
}

impl RosterChanges {
    pub(super) fn read(&self, state: &StateView) -> Option<Vec<NamespaceChanges>> {
        if state.has_unrecorded_detach(self.after) || self.after < state.records.complete_after() {
            return None;
        }
        let mut scans = Vec::from_iter(self.scan(state));
        // The larger namespaces share the bytes that the smaller ones leave.
        scans.sort_by_key(|(_, scan)| std::cmp::Reverse(scan.steps));
        let (mut changes, mut bytes_left) = (Vec::new(), self.bytes_max);
        while let Some((namespace, scan)) = scans.pop() {
            let mut listing = Listing {
                state,
                namespace,
                bytes_left: bytes_left / (scans.len() + 1),
                members: Vec::new(),
                indexes: BTreeMap::new(),
            };
            bytes_left -= listing.bytes_left;
            let rooms = scan.rooms.into_iter().map(|(room, sockets)| ChangedRoster {
                sockets: listing.list(&room, &sockets),
                room,
            });
            let rooms = (!scan.is_abandoned).then(|| rooms.collect());
            bytes_left += listing.bytes_left;
            changes.push(NamespaceChanges {
                namespace: Arc::clone(namespace),
                rooms,
                members: listing.members,
            });
        }
        Some(changes)
    }

    /// Finds the changed sockets of each watched room.
    fn scan<'a>(&self, state: &'a StateView) -> BTreeMap<&'a Arc<str>, Scan> {
        let (mut scans, mut steps_left) = (BTreeMap::<_, Scan>::new(), self.steps_max);
        for record in state.records_after(self.after) {
            let namespace = &record.info.namespace;
            if !self.watched.contains(namespace, "") {
                continue;
            }
            let scan = scans.entry(namespace).or_default();
            scan.is_abandoned |= scan.steps >= steps_left;
            if scan.is_abandoned {
                continue;
            }
            // A socket's private room has no records of joins and leaves.
            let private: Option<Arc<str>> = match record.kind {
                LifecycleKind::Connected
                | LifecycleKind::Disconnected { .. }
                | LifecycleKind::Expired => Some(record.socket.to_string().into()),
                _ => None,
            };
            let mut steps = 1;
            let rooms = state.rooms_of_record(record, &mut scan.expanded);
            for room in rooms.chain(&private) {
                steps += 1 + room.len() / NAME_BYTES_PER_STEP;
                if self.watched.contains(namespace, room) {
                    let sockets = scan.rooms.entry(Arc::clone(room)).or_default();
                    sockets.insert(record.socket);
                }
            }
            scan.steps += steps;
            steps_left = steps_left.saturating_sub(steps);
        }
        scans.retain(|_, scan| scan.is_abandoned || !scan.rooms.is_empty());
        scans
    }
}

/// Collects the changed members of one namespace.
struct Listing<'a> {
    state: &'a StateView,
    namespace: &'a str,
    bytes_left: usize,
    members: Vec<RosterMember>,
    indexes: BTreeMap<SocketId, usize>,
}

impl Listing<'_> {
    /// Returns the value of [`ChangedRoster::sockets`].
    fn list(
        &mut self,
        room: &str,
        sockets: &BTreeSet<SocketId>,
    ) -> Option<Vec<(SocketId, Option<usize>)>> {
        let mut listed = Vec::with_capacity(sockets.len());
        for id in sockets {
            let index = match self.state.session_in(self.namespace, room, id) {
                Some(session) => Some(self.index_of(session)?),
                None => None,
            };
            listed.push((*id, index));
        }
        Some(listed)
    }

    /// Returns a session's index in `members`, or `None` if it does not fit.
    fn index_of(&mut self, session: &Session) -> Option<usize> {
        if let Some(index) = self.indexes.get(&session.id) {
            return Some(*index);
        }
        let (member, index) = (self.state.as_roster_member(session), self.members.len());
        self.bytes_left = self.bytes_left.checked_sub(member.bytes())?;
        self.members.push(member);
        self.indexes.insert(session.id, index);
        Some(index)
    }
}

/// Maps a room to one of 65,536 numbers, so that a set of rooms has a bounded size.
fn room_bucket(namespace: &str, room: &str) -> u64 {
    xxh3_64_with_seed(room.as_bytes(), xxh3_64(namespace.as_bytes())) >> 48
}
