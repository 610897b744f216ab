//! Decides which growth the state has memory for.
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

use roomcast_proto::command::MemoryLimit;
use roomcast_types::limits::is_within_share;

use crate::footprint;
use crate::footprint::Footprint;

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

/// The bytes that an operation may add, by the part of the namespace that grows.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Growth {
    Events(u64),
    Sessions(u64),
}

/// A group's memory limit, and the bytes that its state counts for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemoryUse {
    pub(crate) limit: MemoryLimit,
    pub(crate) own: u64,
}

/// What a namespace holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NamespaceHolding {
    pub(crate) footprint: Footprint,
    /// The part that belongs to the identity that asks for more, if it has one.
    pub(crate) of_identity: Option<u64>,
}

impl MemoryUse {
    /// Returns the bytes of the capacity that this group considers free.
    pub(crate) fn free(self) -> u64 {
        let assumed = RIVALS * self.own.saturating_sub(self.limit.own_bytes);
        self.available().saturating_sub(self.own + assumed)
    }

    /// Returns the bytes that lifecycle records may hold, and likewise tombstones. No promise
    /// covers them, so they shrink as the memory fills.
    pub(crate) fn spare(self) -> u64 {
        (self.free() / 8).max(self.limit.capacity / 1024)
    }

    /// Returns the limit to store. The group may have grown since the measurement. What it assumes
    /// about the other groups for that time must not take the reserve, or a busy log would lock out
    /// the light owners.
    pub(crate) fn adjusted_limit(self) -> MemoryLimit {
        let Self { mut limit, own } = self;
        let unreserved = self
            .available()
            .saturating_sub(own + limit.capacity / RESERVE_DIVISOR);
        limit.own_bytes = limit.own_bytes.max(own.saturating_sub(unreserved / RIVALS));
        limit
    }

    /// Every group stores each revocation for weeks, so the `bytes` of all groups must leave a
    /// quarter of the capacity. They may overdraw it, so that a user who has filled the state can
    /// be revoked.
    pub(crate) fn admits_revocation(self, bytes: u64) -> bool {
        let capacity = self.limit.capacity;
        let overdrawn = bytes.min(self.used().saturating_sub(capacity));
        bytes <= capacity / 4 * 3 && overdrawn <= capacity / OVERDRAFT_DIVISOR
    }

    /// Whether growth stays within the shares of its namespace and its identity. `holding` returns
    /// `None` for a new namespace.
    pub(crate) fn admits(
        self,
        growth: Growth,
        holding: impl FnOnce() -> Option<NamespaceHolding>,
    ) -> bool {
        let (Growth::Events(bytes) | Growth::Sessions(bytes)) = growth;
        let capacity = self.limit.capacity;
        let free = self.free().saturating_sub(bytes);
        if bytes == 0 || free > capacity / 2 {
            return true;
        }
        let holding = holding();
        let held = holding.map_or(0, |holding| match growth {
            Growth::Events(_) => holding.footprint.events,
            Growth::Sessions(_) => holding.footprint.sessions,
        });
        let of_identity = holding.and_then(|holding| holding.of_identity);
        // An identity is stopped long before its namespace, so that the other users can continue.
        let is_identity_within = of_identity.is_none_or(|own| held.min(own) + bytes <= free);
        // Many light owners together can use up the reserve, so the smallest growth stops last.
        let headroom = HEADROOM_FACTOR * bytes + holding.map_or(NAMESPACE_HEADROOM, |_| 0);
        let is_light = held + bytes <= capacity / LIGHT_DIVISOR && headroom <= free;
        let respects_reserve = is_light || free >= capacity / RESERVE_DIVISOR;
        (is_identity_within && respects_reserve && is_within_share(held + bytes, free))
            || (holding.is_some() && self.may_overdraw(held, growth))
    }

    /// The groups measure each other with a delay, so floods can take all of the capacity. A small
    /// event of a light namespace may then exceed it. The lightest namespace is stopped last.
    fn may_overdraw(self, held: u64, growth: Growth) -> bool {
        let Growth::Events(bytes @ ..=SMALL_EVENT_BYTES) = growth else {
            return false;
        };
        let capacity = self.limit.capacity;
        let left = capacity
            .saturating_add(capacity / OVERDRAFT_DIVISOR)
            .saturating_sub(self.used());
        let own = held.saturating_sub(footprint::NAMESPACE) + bytes;
        own <= (capacity / LIGHT_DIVISOR).min(left / HEADROOM_FACTOR)
    }

    /// Returns the bytes of all groups.
    fn used(self) -> u64 {
        self.own.saturating_add(self.limit.other_bytes)
    }

    /// Returns the capacity that the other groups leave.
    fn available(self) -> u64 {
        self.limit.capacity.saturating_sub(self.limit.other_bytes)
    }
}
