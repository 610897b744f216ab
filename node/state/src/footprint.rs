//! The memory that each part of the state counts for (see `node/state/src/memory.rs`).
//!
//! Every number here is part of the format. Each is a measured cost, including the indexes.
//!
//! Apply cannot read the heap, so each item counts for a fixed number of bytes. The sums are
//! functions of the state, and a snapshot omits them.

use std::sync::Arc;

use imbl::OrdMap;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const NAMESPACE: u64 = 4_000;
/// A namespace's copy of a room rule.
pub(crate) const RULE: u64 = 128;
/// The first nodes of a namespace's sets of sessions.
pub(crate) const SESSION_SETS: u64 = 1_500;
const USER: u64 = 64;
pub(crate) const ROOM: u64 = 190;
/// A room's list of events.
pub(crate) const TRACK: u64 = 48;
/// The first node of a persistent set.
pub(crate) const SET: u64 = 300;
const EVENT: u64 = 80;
/// An event's place in a room or in an account.
pub(crate) const POSITION: u64 = 16;
/// The list of an event that has several rooms, and each name in it.
const TARGETS: u64 = 48;
const TARGET: u64 = 16;
/// An entry in an index of deadlines or of pinned events.
pub(crate) const INDEXED: u64 = 32;
/// A share or an identity in the accounts of a fair queue.
pub(crate) const ACCOUNT: u64 = 216;
/// A room's list of hidden events.
pub(crate) const HIDDEN_LIST: u64 = 64;
pub(crate) const PIN: u64 = 36;
const KEY: u64 = 200;
const TOMBSTONE: u64 = 160;
pub(crate) const SESSION: u64 = 720;
pub(crate) const MEMBERSHIP: u64 = 130;
/// A past membership, a join replay or a token.
pub(crate) const DETAIL: u64 = 128;
pub(crate) const REVOCATION: u64 = 320;

/// Text counts twice, because a snapshot copies it.
pub(crate) const fn text(bytes: usize) -> u64 {
    2 * bytes as u64
}

pub(crate) fn key(key: &str) -> u64 {
    KEY + text(key.len())
}

pub(crate) fn tombstone(name: &str) -> u64 {
    TOMBSTONE + text(name.len())
}

/// The cost of an event whose rooms are all new.
pub(crate) fn publish(rooms: &[impl AsRef<str>]) -> u64 {
    event(rooms.len()) + new_rooms(rooms) + TRACK * rooms.len() as u64
}

/// The cost of `memberships` in rooms that are all new, and that each get `sets`.
pub(crate) fn join(rooms: &[impl AsRef<str>], sets: u64, memberships: usize) -> u64 {
    new_rooms(rooms) + SET * sets * rooms.len() as u64 + MEMBERSHIP * memberships as u64
}

/// The cost of a session's detail that has a name.
pub(crate) fn detail(name: &str) -> u64 {
    DETAIL + text(name.len())
}

/// The cost of a session whose rooms are all new.
pub(crate) fn connect(rooms: &[impl AsRef<str>], sets: u64, data: &[u8]) -> u64 {
    SESSION + ROOM + text(data.len()) + join(rooms, sets, rooms.len() + 1)
}

/// Extending an event cannot be rejected, so its publish sets that memory aside. The result is in
/// units of one pin.
pub(crate) fn deposit(has_new_share: bool) -> u16 {
    (INDEXED + ACCOUNT * u64::from(has_new_share)).div_ceil(PIN) as u16
}

/// The most that `count` pins cost, if there are so many events to pin.
pub(crate) fn pins(count: u64, events: usize) -> u64 {
    PIN * count + INDEXED * count.min(events as u64)
}

fn event(rooms: usize) -> u64 {
    match rooms {
        0 | 1 => EVENT + POSITION,
        _ => EVENT + TARGETS + (TARGET + POSITION) * rooms as u64,
    }
}

fn new_rooms(rooms: &[impl AsRef<str>]) -> u64 {
    let names = rooms.iter().map(|name| name.as_ref().len());
    ROOM * rooms.len() as u64 + text(names.sum())
}

/// Bytes of a namespace. Its two parts have separate shares, so that a flood of events does not
/// lock out its clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// Events, idempotency keys, and rooms without members.
    pub(crate) events: u64,
    /// Sessions, and rooms with members.
    pub(crate) sessions: u64,
    pub(crate) tombstones: u64,
    /// The part of `events` that the namespace itself takes, while it has sessions. A connect can
    /// create a namespace, so these bytes are in the group's budget of sessions.
    pub(crate) inhabited: u64,
}

impl Footprint {
    pub(crate) fn total(self) -> u64 {
        self.events + self.sessions + self.tombstones
    }

    /// Updates a sum after one of its terms has changed.
    pub(crate) fn replace(&mut self, before: Self, after: Self) {
        self.events = self.events + after.events - before.events;
        self.sessions = self.sessions + after.sessions - before.sessions;
        self.tombstones = self.tombstones + after.tombstones - before.tombstones;
        self.inhabited = self.inhabited + after.inhabited - before.inhabited;
    }
}

/// A session's bytes for its namespace, and for its user.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SessionFootprint {
    pub(crate) own: u64,
    pub(crate) pins: u64,
    pub(crate) of_user: u64,
}

/// The running sums of one namespace. A snapshot omits them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Its events and sessions.
    items: Footprint,
    pins: u64,
    deposits: u64,
    /// The events and sessions of each identity. They count as if they shared no room with others.
    /// The key is the identity's hash, which is cheaper to compare.
    users: OrdMap<u64, (u64, Arc<str>)>,
}

impl Usage {
    pub(crate) fn of_user(&self, identity: &str) -> Option<u64> {
        Some(self.users.get(&xxh3_64(identity.as_bytes()))?.0)
    }

    pub(crate) fn heaviest_user(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.users.values().max()?.1))
    }

    /// Returns the bytes of the events, sessions and users. `indexes` is the size of the
    /// namespace's indexes, which list `pinned` events. The bytes `reserved` have paid in advance
    /// for the pins and for that list, and the events' deposits for the rest.
    pub(crate) fn footprint(&self, indexes: u64, pinned: usize, reserved: u64) -> Footprint {
        let covered = reserved.min(PIN * self.pins + INDEXED * pinned as u64);
        let rest = (indexes + PIN * self.pins - covered).max(PIN * self.deposits);
        Footprint {
            events: self.items.events + reserved + rest,
            sessions: self.items.sessions + USER * self.users.len() as u64,
            ..Footprint::default()
        }
    }

    pub(crate) fn add_event(
        &mut self,
        publisher: Option<&Arc<str>>,
        rooms: &[Arc<str>],
        deposit: u16,
    ) {
        self.items.events += event(rooms.len());
        self.deposits += u64::from(deposit);
        self.charge_user(publisher, 0, publish(rooms));
    }

    pub(crate) fn remove_event(
        &mut self,
        publisher: Option<&Arc<str>>,
        rooms: &[Arc<str>],
        deposit: u16,
    ) {
        self.items.events -= event(rooms.len());
        self.deposits -= u64::from(deposit);
        self.charge_user(publisher, publish(rooms), 0);
    }

    pub(crate) fn replace_session(
        &mut self,
        identity: Option<&Arc<str>>,
        before: SessionFootprint,
        after: SessionFootprint,
    ) {
        self.items.sessions = self.items.sessions + after.own - before.own;
        self.pins = self.pins + after.pins - before.pins;
        self.charge_user(identity, before.of_user, after.of_user);
    }

    /// Clients without an identity cannot be told apart, so only their namespace is charged.
    fn charge_user(&mut self, identity: Option<&Arc<str>>, before: u64, after: u64) {
        let Some(identity) = identity.filter(|it| !it.is_empty() && before != after) else {
            return;
        };
        let key = xxh3_64(identity.as_bytes());
        match self.users.get_mut(&key) {
            Some((bytes, _)) if *bytes + after > before => *bytes = *bytes + after - before,
            Some(_) => drop(self.users.remove(&key)),
            None => drop(self.users.insert(key, (after, Arc::clone(identity)))),
        }
    }
}
