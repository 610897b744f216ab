//! Keeps the state within its memory limit.
//!
//! From feature level 9, apply rejects growth that the state has no memory for.
//!
//! - **A namespace's events and its sessions are two owners** under the rule of P13. An identity
//!   may hold only as much as is free.
//! - **The last sixteenth is for owners that hold at most 1/256.** Otherwise a few floods in a row
//!   would leave almost nothing. Growth must leave 16 times its size there, and a new namespace
//!   must leave more. Small events are therefore rejected last. Those of the lightest namespaces
//!   may exceed the capacity by an eighth, because floods in several groups can overshoot it.
//! - **A group's lifecycle records may hold an eighth of the free memory, and so may the last
//!   dropped positions of deleted rooms.** Their readers already handle gaps.
//! - **A publish pays in advance** if a room rule will extend its event, or if durable subscribers
//!   already lag behind. Subscribers that fall behind later can take the state above its capacity,
//!   by 36 bytes for each of their pinned events.
//! - **The state gets less than half of the limit**, because a node that installs a snapshot holds
//!   the old state and the new one. Groups load and install one at a time, so only the largest
//!   group counts twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdSet;
use roomcast_proto::command::{MemoryLimit, Publish};
use roomcast_types::ids::SocketId;
use roomcast_types::limits::is_within_share;

use super::GroupState;
use crate::effect::Refusal;
use crate::features::Feature;
use crate::footprint;
use crate::footprint::{Footprint, SessionFootprint};
use crate::format::{Reader, SnapshotError, Writer};
use crate::idempotency::KeyScope;
use crate::namespace::Namespace;
use crate::session::Session;
use crate::tombstones::Tombstones;

/// Until the leader measures again, a group assumes that this many other groups grow as fast as
/// itself. Part of the format.
const RIVALS: u64 = 3;
/// This fraction of the capacity is reserved for light owners. Part of the format.
const RESERVE_DIVISOR: u64 = 16;
/// A light owner holds at most this fraction of the capacity. Part of the format.
const LIGHT_DIVISOR: u64 = 256;
/// Growth must leave this many times its size of the reserve. Part of the format.
const HEADROOM_FACTOR: u64 = 16;
/// What a new namespace must leave in addition. Part of the format.
const NAMESPACE_HEADROOM: u64 = 112_000;
/// Small events may exceed the capacity by this fraction. Part of the format.
const OVERDRAFT_DIVISOR: u64 = 8;
/// The largest growth that counts as a small event. Part of the format.
const SMALL_EVENT_BYTES: u64 = 1024;
/// The subscribers of a room whose lag a publish examines. Part of the format.
const SAMPLED_SUBSCRIBERS: usize = 8;
/// The last events of a room among which a publish looks for its publisher. Part of the format.
const SAMPLED_EVENTS: usize = 4;
/// The most tombstones that one step discards. Part of the format.
const TOMBSTONES_PER_STEP: usize = 32;

/// A group's memory limit and its use. A snapshot contains only the limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Ledger {
    pub(super) limit: Option<MemoryLimit>,
    /// The sum over all namespaces.
    counted: Footprint,
    /// The namespaces that have tombstones, ordered by the logarithm of their bytes.
    by_tombstones: OrdSet<(u32, Arc<str>)>,
    /// The sessions that may have changed, each as it is counted. Empty between operations.
    changed: BTreeMap<SocketId, SessionFootprint>,
}

/// The bytes that an operation may add, by the part of the namespace that grows.
#[derive(Debug, Clone, Copy)]
pub(super) enum Growth {
    Events(u64),
    Sessions(u64),
}

/// The memory of one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceMemory {
    /// The name, with its leading slash.
    pub name: Arc<str>,
    /// The bytes of its events and idempotency keys, and of their rooms.
    pub event_bytes: u64,
    /// The bytes of its sessions, and of their rooms.
    pub session_bytes: u64,
    /// The identity that holds the most.
    pub heaviest_user: Option<Arc<str>>,
}

impl Ledger {
    /// Must be called before a session changes.
    pub(super) fn note_change(&mut self, session: &Session) {
        let counted = self.changed.entry(session.id);
        counted.or_insert_with(|| session.footprint());
    }

    /// Returns how a session that has just ended was counted.
    pub(super) fn take_counted(&mut self, session: &Session) -> SessionFootprint {
        let counted = self.changed.remove(&session.id);
        counted.unwrap_or_else(|| session.footprint())
    }

    /// Brings the sum up to date with a namespace.
    pub(super) fn count(&mut self, namespace: &mut Namespace) {
        let after = namespace.footprint();
        let before = std::mem::replace(&mut namespace.usage.counted, after);
        self.replace(&namespace.name, before, after);
    }

    fn replace(&mut self, name: &Arc<str>, before: Footprint, after: Footprint) {
        self.counted.replace(before, after);
        let (before, after) = (
            before.tombstones.checked_ilog2(),
            after.tombstones.checked_ilog2(),
        );
        if before != after {
            if let Some(rank) = before {
                self.by_tombstones.remove(&(rank, Arc::clone(name)));
            }
            let ranked = after.map(|rank| (rank, Arc::clone(name)));
            self.by_tombstones.extend(ranked);
        }
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.option(self.limit, |out, it| {
            for number in [it.capacity, it.node_id, it.own_bytes, it.other_bytes] {
                out.int(number);
            }
        });
    }

    pub(super) fn read(&mut self, from: &mut Reader<'_>) -> Result<(), SnapshotError> {
        self.limit = from.option(|from| {
            Ok(MemoryLimit {
                capacity: from.int()?,
                node_id: from.int()?,
                own_bytes: from.int()?,
                other_bytes: from.int()?,
            })
        })?;
        Ok(())
    }
}

impl GroupState {
    /// Returns the memory that this state counts for. It is equal on all replicas.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let (records, revocations) = (self.records.footprint(), self.revocation_bytes());
        let names = self.tombstones.footprint() + self.fences.bytes();
        self.ledger.counted.total() + names + records + revocations
    }

    /// Returns the part of [`Self::memory_bytes`] that revocations take.
    #[doc(hidden)]
    #[must_use]
    pub fn revocation_bytes(&self) -> u64 {
        footprint::REVOCATION * self.revocations.len() as u64
    }

    /// Every group stores each revocation for weeks, so together they must leave a quarter of the
    /// capacity. They may overdraw it, so that a user who has filled the state can be revoked.
    pub(super) fn has_memory_for_revocation(&self) -> bool {
        let (Some(limit), Some(identity)) = (self.ledger.limit, &self.identity) else {
            return true;
        };
        let groups = 1 + u64::from(identity.table.iter().copied().max().unwrap_or(0));
        let bytes = self.revocation_bytes().saturating_mul(groups);
        let used = self.memory_bytes().saturating_add(limit.other_bytes);
        let overdrawn = bytes.min(used.saturating_sub(limit.capacity));
        bytes <= limit.capacity / 4 * 3 && overdrawn <= limit.capacity / OVERDRAFT_DIVISOR
    }

    /// Returns the limit that a leader has last written.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_limit(&self) -> Option<MemoryLimit> {
        self.ledger.limit
    }

    /// Returns the bytes of the capacity that this group considers free.
    #[doc(hidden)]
    #[must_use]
    pub fn free_memory(&self) -> u64 {
        let own = self.memory_bytes();
        self.ledger.limit.map_or(u64::MAX, |limit| {
            let assumed = RIVALS * own.saturating_sub(limit.own_bytes);
            let available = limit.capacity.saturating_sub(limit.other_bytes);
            available.saturating_sub(own + assumed)
        })
    }

    /// Returns the namespace that holds the most memory. It visits all namespaces, and the
    /// identities of one.
    #[doc(hidden)]
    #[must_use]
    pub fn heaviest_namespace(&self) -> Option<NamespaceMemory> {
        let all = self.namespaces.values();
        let namespace = all.max_by_key(|it| it.usage.counted.total())?;
        let usage = &namespace.usage;
        Some(NamespaceMemory {
            name: Arc::clone(&namespace.name),
            event_bytes: usage.counted.events + usage.counted.tombstones,
            session_bytes: usage.counted.sessions,
            heaviest_user: usage.heaviest_user(),
        })
    }

    /// The group may have grown since the measurement. What it assumes about the other groups for
    /// that time must not take the reserve, or a busy log would lock out the light owners.
    pub(super) fn limit_memory(&mut self, mut limit: MemoryLimit) {
        if self.features().has(Feature::MemoryLimits) {
            let own = self.memory_bytes();
            let available = limit.capacity.saturating_sub(limit.other_bytes);
            let unreserved = available.saturating_sub(own + limit.capacity / RESERVE_DIVISOR);
            limit.own_bytes = limit.own_bytes.max(own.saturating_sub(unreserved / RIVALS));
            self.ledger.limit = Some(limit);
        }
    }

    /// Rejects growth beyond the share of a namespace or of an identity.
    pub(super) fn admit(
        &self,
        namespace: &str,
        identity: Option<&str>,
        growth: Growth,
    ) -> Result<(), Refusal> {
        let (Growth::Events(bytes) | Growth::Sessions(bytes)) = growth;
        let Some(MemoryLimit { capacity, .. }) = self.ledger.limit.filter(|_| bytes > 0) else {
            return Ok(());
        };
        let free = self.free_memory().saturating_sub(bytes);
        if free > capacity / 2 {
            return Ok(());
        }
        let usage = self.namespaces.get(namespace).map(|it| &it.usage);
        let held = usage.map_or(0, |usage| match growth {
            Growth::Events(_) => usage.counted.events,
            Growth::Sessions(_) => usage.counted.sessions,
        });
        let of_user = identity.and_then(|identity| usage?.of_user(identity));
        // An identity is stopped long before its namespace, so that the other users can continue.
        let is_user_within = of_user.is_none_or(|of_user| held.min(of_user) + bytes <= free);
        // Many light owners together can use up the reserve, so the smallest growth stops last.
        let headroom = HEADROOM_FACTOR * bytes + usage.map_or(NAMESPACE_HEADROOM, |_| 0);
        let is_light = held + bytes <= capacity / LIGHT_DIVISOR && headroom <= free;
        let respects_reserve = is_light || free >= capacity / RESERVE_DIVISOR;
        match is_user_within && respects_reserve && is_within_share(held + bytes, free) {
            true => Ok(()),
            false if usage.is_some() && self.may_overdraw(held, growth) => Ok(()),
            false => Err(Refusal::Overloaded),
        }
    }

    /// The groups measure each other with a delay, so floods can take all of the capacity. A small
    /// event of a light namespace may then exceed it. The lightest namespace is stopped last.
    fn may_overdraw(&self, held: u64, growth: Growth) -> bool {
        let (Some(limit), Growth::Events(bytes @ ..=SMALL_EVENT_BYTES)) =
            (self.ledger.limit, growth)
        else {
            return false;
        };
        let used = self.memory_bytes().saturating_add(limit.other_bytes);
        let left = limit
            .capacity
            .saturating_add(limit.capacity / OVERDRAFT_DIVISOR)
            .saturating_sub(used);
        let own = held.saturating_sub(footprint::NAMESPACE) + bytes;
        own <= (limit.capacity / LIGHT_DIVISOR).min(left / HEADROOM_FACTOR)
    }

    /// Estimates what an event will cost after it has left its namespace's retention.
    pub(super) fn deposit_for(&self, publish: &Publish, scope: &KeyScope) -> u16 {
        let namespace = self.namespaces.get(&*publish.namespace);
        let Some(namespace) = namespace.filter(|_| self.features().has(Feature::MemoryLimits))
        else {
            return 0;
        };
        let subscribers = &namespace.subscribers.by_name;
        let is_ruled = |room: &String| namespace.rules_of(room).next().is_some();
        let has_rule = namespace.rule_count > 0 && publish.rooms.iter().any(is_ruled);
        if !has_rule && subscribers.is_empty() {
            return 0;
        }
        let lags = |id: &&SocketId| namespace.away.contains(*id) || self.pinning.contains(*id);
        let lagging = |count: usize, ids: &mut dyn Iterator<Item = &SocketId>| {
            count * ids.take(SAMPLED_SUBSCRIBERS).filter(lags).count()
                / count.clamp(1, SAMPLED_SUBSCRIBERS)
        };
        let rooms = || {
            publish
                .rooms
                .iter()
                .filter_map(|it| namespace.rooms.find(&**it).1)
        };
        let pins = match publish.rooms.is_empty() {
            true => lagging(subscribers.len(), &mut subscribers.values()),
            false => rooms()
                .map(|(_, it)| lagging(it.subscribers.len(), &mut it.subscribers.iter()))
                .sum(),
        };
        let busiest = rooms().max_by_key(|(_, room)| room.track.len());
        let has_share = busiest.filter(|_| has_rule).is_some_and(|(name, room)| {
            let (track, owner) = (&room.track, scope.owner());
            let sample = (0..track.len()).rev().take(SAMPLED_EVENTS);
            let mut sample = sample.filter_map(|index| namespace.event(track.get(index)?));
            sample.any(|event| event.owner == owner)
                || namespace.events.has_protected_share(name, owner.as_deref())
        });
        footprint::deposit(has_rule, !has_share, pins.min(subscribers.len()))
    }

    /// Like [`Self::admit`], for bytes that an existing session gains.
    pub(super) fn admit_to_session(&self, session: &Session, bytes: u64) -> Result<(), Refusal> {
        let identity = session.identity.as_deref();
        self.admit(&session.namespace, identity, Growth::Sessions(bytes))
    }

    /// Returns the bytes that lifecycle records may hold, and likewise tombstones. No promise
    /// covers them, so they shrink as the memory fills.
    pub(super) fn spare_memory(&self) -> u64 {
        let capacity = self.ledger.limit.map_or(0, |limit| limit.capacity);
        (self.free_memory() / 8).max(capacity / 1024)
    }

    /// Whether records or tombstones have yet to shrink.
    pub(super) fn must_shed(&self) -> bool {
        self.tombstone_bytes().max(self.records.footprint()) > self.spare_memory()
    }

    fn tombstone_bytes(&self) -> u64 {
        self.ledger.counted.tombstones + self.tombstones.footprint()
    }

    /// Discards excess tombstones from the largest sets, within the entry's budget.
    pub(super) fn shed_tombstones(&mut self) {
        let fold = |set: &mut Tombstones| (0..TOMBSTONES_PER_STEP).for_each(|_| set.fold_oldest());
        while self.budget.has_work() && self.tombstone_bytes() > self.spare_memory() {
            self.budget.spend(TOMBSTONES_PER_STEP);
            let own_rank = self.tombstones.footprint().checked_ilog2();
            let largest = self.ledger.by_tombstones.get_max().cloned();
            let Some((_, name)) = largest.filter(|(rank, _)| Some(*rank) > own_rank) else {
                fold(&mut self.tombstones);
                continue;
            };
            let namespace = &self.namespaces[&name];
            if let Some(mark) = namespace
                .dormant_at
                .filter(|_| namespace.tombstones.len() == 0)
            {
                self.dormant.remove(&(mark, Arc::clone(&name)));
                self.delete_namespace(&name);
                self.tombstones.remember(name, mark);
            } else {
                self.change_namespace(&name, |namespace| fold(&mut namespace.tombstones));
            }
        }
    }

    /// Counts the sessions that have changed, and their namespaces.
    pub(super) fn count_sessions(&mut self) {
        while let Some((id, before)) = self.ledger.changed.pop_first() {
            let session = &self.sessions[&id];
            let after = session.footprint();
            if after != before
                && let Some(namespace) = self.namespaces.get_mut(&session.namespace)
            {
                let namespace = Arc::make_mut(namespace);
                let identity = session.identity.as_ref();
                namespace.usage.replace_session(identity, before, after);
                self.ledger.count(namespace);
            }
        }
    }

    pub(super) fn delete_namespace(&mut self, name: &Arc<str>) {
        if let Some(namespace) = self.namespaces.remove(name) {
            self.rule_bounds
                .add_namespace(&namespace.tombstones.highest_by_rule());
            let counted = namespace.usage.counted;
            self.ledger.replace(name, counted, Footprint::default());
        }
    }
}
