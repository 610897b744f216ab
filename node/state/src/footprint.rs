//! The memory that each part of the state counts for (see `node/state/src/group/memory.rs`).
//!
//! Every number here is part of the format. Each is a measured cost, including the indexes.
//!
//! Apply cannot read the heap, so each item counts for a fixed number of bytes. The sums are
//! functions of the state, and a snapshot omits them.

use std::sync::Arc;

use imbl::OrdMap;
use xxhash_rust::xxh3::xxh3_64;

use crate::namespace::{EventMeta, Namespace};
use crate::room::Room;
use crate::session::Session;

pub(crate) const NAMESPACE: u64 = 4_000;
/// A namespace's copy of a room rule.
const RULE: u64 = 128;
/// The first nodes of a namespace's sets of sessions.
const SESSION_SETS: u64 = 1_500;
const USER: u64 = 64;
const ROOM: u64 = 190;
/// A room's list of events.
const TRACK: u64 = 48;
/// The first node of a persistent set.
const SET: u64 = 300;
const EVENT: u64 = 80;
/// An event's place in a room or in an account.
const POSITION: u64 = 16;
/// The list of an event that has several rooms, and each name in it.
const TARGETS: u64 = 48;
const TARGET: u64 = 16;
/// An entry in an index of deadlines or of pinned events.
const INDEXED: u64 = 32;
/// A share or an identity in the accounts of a fair queue.
const ACCOUNT: u64 = 216;
/// A room's list of hidden events.
const HIDDEN_LIST: u64 = 64;
const PIN: u64 = 36;
const KEY: u64 = 200;
const TOMBSTONE: u64 = 160;
const SESSION: u64 = 720;
const MEMBERSHIP: u64 = 130;
/// A past membership, a join replay or a token.
const DETAIL: u64 = 128;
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

/// The cost of `memberships` in rooms that are all new.
pub(crate) fn join(rooms: &[impl AsRef<str>], memberships: usize) -> u64 {
    new_rooms(rooms) + SET * rooms.len() as u64 + MEMBERSHIP * memberships as u64
}

/// The cost of a session whose rooms are all new.
pub(crate) fn connect(rooms: &[impl AsRef<str>], data: &[u8]) -> u64 {
    SESSION + ROOM + text(data.len()) + join(rooms, rooms.len() + 1)
}

/// Extending or pinning an event cannot be rejected, so its publish sets that memory aside. The
/// result is in units of one pin.
pub(crate) fn deposit(has_rule: bool, has_new_share: bool, pins: usize) -> u16 {
    let indexes = u64::from(has_rule) + u64::from(pins > 0);
    let bytes = INDEXED * indexes + ACCOUNT * u64::from(has_rule && has_new_share);
    u16::try_from(bytes.div_ceil(PIN) + pins as u64).unwrap_or(u16::MAX)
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
    }
}

/// A session's bytes for its namespace, and for its user.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SessionFootprint {
    own: u64,
    pins: u64,
    of_user: u64,
}

/// The running sums of one namespace. A snapshot omits them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Its events, rooms and sessions.
    pub(crate) items: Footprint,
    pins: u64,
    deposits: u64,
    /// The events and sessions of each identity. They count as if they shared no room with others.
    /// The key is the identity's hash, which is cheaper to compare.
    users: OrdMap<u64, (u64, Arc<str>)>,
    /// What the group's sum contains of this namespace.
    pub(crate) counted: Footprint,
}

impl Usage {
    pub(crate) fn of_user(&self, identity: &str) -> Option<u64> {
        Some(self.users.get(&xxh3_64(identity.as_bytes()))?.0)
    }

    pub(crate) fn heaviest_user(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.users.values().max()?.1))
    }

    pub(crate) fn add_event(&mut self, event: &EventMeta) {
        self.items.events += event.footprint();
        self.deposits += u64::from(event.deposit);
        self.charge_user(event.owner.as_ref(), 0, publish(&event.rooms));
    }

    pub(crate) fn remove_event(&mut self, event: &EventMeta) {
        self.items.events -= event.footprint();
        self.deposits -= u64::from(event.deposit);
        self.charge_user(event.owner.as_ref(), publish(&event.rooms), 0);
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

impl EventMeta {
    fn footprint(&self) -> u64 {
        event(self.rooms.len())
    }
}

impl Room {
    pub(crate) fn footprint(&self, name: &str) -> Footprint {
        let own = ROOM + text(name.len());
        let track = TRACK * u64::from(self.track.has_events());
        // The set of away members counts in advance, because going away cannot be rejected.
        let sets = u64::from(!self.private)
            + u64::from(self.members.len() > 1)
            + u64::from(!self.subscribers.is_empty());
        let (events, sessions) = match self.members.is_empty() {
            true => (own + track, 0),
            false => (track, own + SET * sets),
        };
        Footprint {
            events,
            sessions,
            tombstones: 0,
        }
    }
}

impl Session {
    pub(crate) fn footprint(&self) -> SessionFootprint {
        let detail = |name: &str| DETAIL + text(name.len());
        let replayed = self.replays.iter().flat_map(|it| &it.intervals);
        let details = (self.closed.iter().map(|it| detail(&it.room)))
            .chain(replayed.map(|it| detail(&it.room)))
            .chain(self.token.iter().map(|it| detail(&it.id)))
            .chain(self.subscription.iter().map(|it| SET + detail(&it.name)))
            .chain((self.grants.iter()).map(|it| detail(&it.room) + detail(&it.token.id)));
        let texts = self.data.len()
            + self.status.as_deref().map_or(0, <[u8]>::len)
            + self.identity.as_deref().map_or(0, str::len);
        let rooms = self.open.len() as u64;
        let sessions = SESSION + text(texts) + MEMBERSHIP * rooms + details.sum::<u64>();
        SessionFootprint {
            own: sessions,
            pins: self.spared_count() as u64,
            of_user: sessions + (ROOM + SET) * rooms,
        }
    }
}

impl Namespace {
    pub(crate) fn footprint(&self) -> Footprint {
        let charged = self.events.charged_count() + self.keys.of_clients.charged_count();
        let accounts = self.events.account_count() + self.keys.of_clients.account_count();
        let indexed = self.extended.candidate_count() + 2 * self.rechecks.len() + self.pinned.len();
        let indexes = POSITION * (charged + self.hidden.position_count) as u64
            + HIDDEN_LIST * self.hidden.room_count() as u64
            + INDEXED * indexed as u64
            + ACCOUNT * accounts as u64
            + PIN * self.usage.pins;
        let indexes = indexes.max(PIN * self.usage.deposits);
        let own = NAMESPACE + RULE * self.rule_count as u64;
        let sets = SESSION_SETS * u64::from(!self.sessions.is_empty());
        // An empty namespace is kept only for its last dropped positions.
        let dormant = own * u64::from(self.is_empty());
        Footprint {
            events: own - dormant + self.usage.items.events + self.keys.footprint() + indexes,
            sessions: sets + self.usage.items.sessions + USER * self.usage.users.len() as u64,
            tombstones: dormant + self.tombstones.footprint(),
        }
    }
}
