//! Decides which growth the state has memory for.
//!
//! The state has two budgets. One is for sessions, and for the rooms and namespaces that they are
//! in. The other is for events and everything else.
//!
//! - **Events leave an eighth of the capacity free**, so that clients can connect.
//! - **Each budget has at least an eighth of the capacity**, whatever the other one holds. Clients
//!   can therefore connect even if events exceed the capacity, for example after it was lowered.
//!
//! These rules apply within each budget:
//!
//! - **Each namespace is an owner** under the rule of P13. An identity may hold only as much as is
//!   free.
//! - **The last sixteenth is for owners that hold at most 1/256.** Otherwise a few floods in a row
//!   would leave almost nothing. Growth must leave 16 times its size there, and a new namespace
//!   must leave more. Small events are therefore rejected last. Those of the lightest namespaces
//!   have an overdraft, because floods in several groups can overshoot the budget.
//! - **The last eighth of the sessions' budget is for the small sessions of light owners**, and
//!   the sixteenth before it for their other sessions. Joins therefore cannot keep a quiet
//!   customer's users from connecting, even if several groups overshoot together.
//! - **A group's lifecycle records may hold an eighth of the events' free memory, and so may the
//!   last dropped positions of deleted rooms.** Their readers already handle gaps.
//! - **A publish pays in advance** if a room rule will extend its event, and for each durable
//!   subscriber that may pin it (see `node/state/src/namespaces/reserved_pins.rs`).
//!
//! The state gets less than half of a node's limit, because a node that installs a snapshot holds
//! the old state and the new one. Groups load and install one at a time, so only the largest group
//! counts twice.

use roomcast_proto::command::MemoryLimit;
use roomcast_types::limits::is_within_share;

use crate::footprint;
use crate::footprint::Footprint;

/// Until the leader measures again, a group assumes that all other groups grow as fast as itself,
/// and that there are at least this many. Part of the format.
const RIVALS_MIN: u64 = 3;

/// Each budget has at least this fraction of the capacity, and events leave as much free. With an
/// eighth, one namespace can still fill two thirds of the capacity. Part of the format.
const GUARANTEE_DIVISOR: u64 = 8;

/// This fraction of a budget is reserved for light owners. Part of the format.
const RESERVE_DIVISOR: u64 = 16;

/// A light owner holds at most this fraction of a budget. Part of the format.
const LIGHT_DIVISOR: u64 = 256;

/// This fraction of the sessions' budget is reserved for the small sessions of light owners. Floods
/// of joins in four groups have overshot by more than a twentieth. Part of the format.
const SMALL_SESSIONS_DIVISOR: u64 = 8;

/// A small session counts for at most this much, or about eight rooms. Part of the format.
const SMALL_SESSION_BYTES: u64 = 8 * 1024;

/// Growth must leave this many times its size of the reserve. Part of the format.
const HEADROOM_FACTOR: u64 = 16;

/// What a new namespace must leave in addition. Part of the format.
const NAMESPACE_HEADROOM: u64 = 112_000;

/// This fraction of the events' memory is withheld from their budget, for the overdraft of small
/// events. Part of the format.
const OVERDRAFT_DIVISOR: u64 = 32;

/// Revocations may exceed the capacity by this fraction. Part of the format.
const EXCESS_DIVISOR: u64 = 8;

/// The largest growth that counts as a small event. Part of the format.
const SMALL_EVENT_BYTES: u64 = 1024;

/// The memory that a state counts for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StateBytes {
    /// All of it.
    pub total: u64,
    /// The part in the budget of sessions.
    pub sessions: u64,
}

impl std::iter::Sum for StateBytes {
    fn sum<I: Iterator<Item = Self>>(states: I) -> Self {
        states.fold(Self::default(), |sum, state| Self {
            total: sum.total + state.total,
            sessions: sum.sessions + state.sessions,
        })
    }
}

/// What decides whether the states of all groups could still grow under another limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryDemand {
    /// The bytes of all groups.
    pub all: StateBytes,
    /// The most that one namespace holds of events.
    pub namespace_events: u64,
    /// The most that one namespace holds of sessions.
    pub namespace_sessions: u64,
}

impl MemoryDemand {
    /// Whether a new namespace and the heaviest one could each add an event and a room member, if
    /// the smallest node had `capacity` bytes for the state.
    #[must_use]
    pub fn fits(self, capacity: u64) -> bool {
        // The least growth to which no exception for small events or small sessions applies.
        const BYTES: u64 = SMALL_EVENT_BYTES + 1;
        let sessions = self.all.sessions.min(self.all.total);
        let memory = MemoryUse {
            limit: MemoryLimit {
                capacity,
                other_bytes: self.all.total,
                other_session_bytes: sessions,
                ..MemoryLimit::default()
            },
            own: StateBytes::default(),
        };
        let heaviest = NamespaceHolding {
            footprint: Footprint {
                events: self.namespace_events,
                sessions: self.namespace_sessions,
                ..Footprint::default()
            },
            of_identity: None,
            of_session: SMALL_SESSION_BYTES,
        };
        let is_admitted = |it| memory.admits(it, || Some(heaviest)) && memory.admits(it, || None);
        is_admitted(Growth::Events(BYTES)) && is_admitted(Growth::Sessions(BYTES))
    }
}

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
    pub(crate) own: StateBytes,
}

/// What a namespace holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NamespaceHolding {
    pub(crate) footprint: Footprint,
    /// The part that belongs to the identity that asks for more, if it has one.
    pub(crate) of_identity: Option<u64>,
    /// The part that belongs to the session that grows, or 0.
    pub(crate) of_session: u64,
}

/// The memory for one kind of growth in all groups, as one group sees it.
#[derive(Debug, Clone, Copy)]
struct Budget {
    capacity: u64,
    /// The bytes of this group.
    own: u64,
    /// The bytes of this group at the last measurement.
    measured: u64,
    /// The bytes of the other groups at the last measurement.
    others: u64,
    rivals: u64,
}

impl Budget {
    fn free(self) -> u64 {
        let assumed = self.own.saturating_sub(self.measured);
        self.unused()
            .saturating_sub(assumed.saturating_mul(self.rivals))
    }

    /// Returns the bytes that are free unless the other groups have grown.
    fn unused(self) -> u64 {
        self.capacity
            .saturating_sub(self.own.saturating_add(self.others))
    }

    /// Returns the bytes that only light owners may use.
    fn reserve(self) -> u64 {
        self.capacity / RESERVE_DIVISOR
    }

    /// Returns the measurement to store. The group may have grown since it was taken. What the
    /// group assumes about the others for that time must not take the `protected` bytes.
    fn adjusted_measurement(self, protected: u64) -> u64 {
        let unprotected = self.unused().saturating_sub(protected);
        self.measured
            .max(self.own.saturating_sub(unprotected / self.rivals))
    }

    /// Returns by how much the group may be wrong about the others, which `current` has measured
    /// just now. A wrong measurement and a wrong assumption must not cancel out, because the group
    /// would then never learn that the others have grown.
    fn error(self, current: Self) -> u64 {
        let assumed = self.own.abs_diff(self.measured).saturating_mul(self.rivals);
        assumed.saturating_add(self.others.abs_diff(current.others))
    }
}

impl MemoryUse {
    /// Returns the bytes that this group considers free for events.
    pub(crate) fn free(self) -> u64 {
        self.events().free()
    }

    /// Returns the bytes that lifecycle records may hold, and likewise tombstones. No promise
    /// covers them, so they shrink as the memory fills.
    pub(crate) fn spare(self) -> u64 {
        let events = self.events();
        (events.free() / 8).max(self.limit.capacity / 256 / (1 + events.rivals))
    }

    /// Returns the limit to store in place of `previous`.
    ///
    /// A delayed measurement must not take the reserve or the overdraft, or a busy log would lock
    /// out the light owners. It must not refill them either: if this group has used them, the
    /// others may have done so too, and the measurement does not show that yet.
    pub(crate) fn adjusted_limit(self, previous: Option<Self>) -> MemoryLimit {
        let adjusted = |budget: fn(Self) -> Budget, protected: u64| {
            let left = previous.map_or(u64::MAX, |previous| budget(previous).free());
            budget(self).adjusted_measurement(protected.min(left))
        };
        let overdraft = self.events_with_overdraft().capacity - self.events().capacity;
        let events = adjusted(
            Self::events_with_overdraft,
            self.events().reserve() + overdraft,
        );
        let sessions = adjusted(Self::sessions, self.sessions().reserve());
        MemoryLimit {
            own_bytes: events.saturating_add(sessions),
            own_session_bytes: sessions,
            ..self.limit
        }
    }

    /// Whether the stored limit must give way to one that was measured just now. That is so if the
    /// group may be wrong by an eighth of the free memory.
    pub(crate) fn is_outdated_by(self, limit: MemoryLimit) -> bool {
        let current = Self { limit, ..self };
        let (events, sessions) = (current.events(), current.sessions());
        let error = (self.events().error(events)).max(self.sessions().error(sessions));
        let free = events.free().min(sessions.free());
        (self.limit.capacity, self.limit.node_id) != (limit.capacity, limit.node_id)
            || self.events().rivals != events.rivals
            || error > (free / 8).max(limit.capacity / 1024)
    }

    /// Every group stores each revocation for weeks, so the `bytes` of all groups must leave a
    /// quarter of the capacity. They may overdraw it, so that a user who has filled the state can
    /// be revoked.
    pub(crate) fn admits_revocation(self, bytes: u64) -> bool {
        let capacity = self.limit.capacity;
        let overdrawn = bytes.min(self.used().saturating_sub(capacity));
        bytes <= capacity / 4 * 3 && overdrawn <= capacity / EXCESS_DIVISOR
    }

    /// Whether growth stays within the shares of its namespace and its identity. `holding` returns
    /// `None` for a new namespace.
    pub(crate) fn admits(
        self,
        growth: Growth,
        holding: impl FnOnce() -> Option<NamespaceHolding>,
    ) -> bool {
        let (budget, bytes) = match growth {
            Growth::Events(bytes) => (self.events(), bytes),
            Growth::Sessions(bytes) => (self.sessions(), bytes),
        };
        let capacity = budget.capacity;
        let free = budget.free().saturating_sub(bytes);
        // The group will assume this growth of its rivals too, which must not take the reserve.
        let assumed = bytes.saturating_mul(budget.rivals);
        if bytes == 0 || free.saturating_sub(assumed) > capacity / 2 {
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
        let kept = match growth {
            Growth::Sessions(_) => capacity / SMALL_SESSIONS_DIVISOR,
            Growth::Events(_) => 0,
        };
        let is_small =
            holding.map_or(0, |holding| holding.of_session) + bytes <= SMALL_SESSION_BYTES;
        let headroom = if is_small {
            headroom
        } else {
            headroom.max(kept)
        };
        let is_light = held + bytes <= capacity / LIGHT_DIVISOR && headroom <= free;
        let respects_reserve = is_light || free.saturating_sub(assumed) >= budget.reserve() + kept;
        (is_identity_within && respects_reserve && is_within_share(held + bytes, free))
            || (holding.is_some() && self.may_overdraw(held, growth))
    }

    /// The groups measure each other with a delay, so floods can take all of the events' budget. A
    /// small event of a light namespace may then exceed it. The lightest namespace is stopped last.
    fn may_overdraw(self, held: u64, growth: Growth) -> bool {
        let Growth::Events(bytes @ ..=SMALL_EVENT_BYTES) = growth else {
            return false;
        };
        let budget = self.events();
        let left = self.events_with_overdraft().free();
        let own = held.saturating_sub(footprint::NAMESPACE) + bytes;
        own <= (budget.capacity / LIGHT_DIVISOR).min(left / HEADROOM_FACTOR)
    }

    /// Returns the bytes of all groups.
    fn used(self) -> u64 {
        self.own.total.saturating_add(self.limit.other_bytes)
    }

    /// Returns the part of [`Self::used`] that is in the budget of sessions.
    fn used_by_sessions(self) -> u64 {
        (self.own.sessions).saturating_add(self.limit.other_session_bytes)
    }

    fn undivided(self) -> Budget {
        let groups = u64::from(self.limit.groups);
        Budget {
            capacity: self.limit.capacity,
            own: self.own.total,
            measured: self.limit.own_bytes,
            others: self.limit.other_bytes,
            rivals: groups.saturating_sub(1).max(RIVALS_MIN),
        }
    }

    fn events(self) -> Budget {
        let mut budget = self.events_with_overdraft();
        budget.capacity -= budget.capacity / OVERDRAFT_DIVISOR;
        budget
    }

    fn events_with_overdraft(self) -> Budget {
        let (all, limit) = (self.undivided(), self.limit);
        let guaranteed = all.capacity / GUARANTEE_DIVISOR;
        let left = (all.capacity - guaranteed).saturating_sub(self.used_by_sessions());
        Budget {
            capacity: left.max(guaranteed),
            own: all.own - self.own.sessions,
            measured: all.measured.saturating_sub(limit.own_session_bytes),
            others: all.others.saturating_sub(limit.other_session_bytes),
            ..all
        }
    }

    fn sessions(self) -> Budget {
        let all = self.undivided();

        let guaranteed = all.capacity / GUARANTEE_DIVISOR;
        let events = self.used().saturating_sub(self.used_by_sessions());
        Budget {
            capacity: all.capacity - events.clamp(guaranteed, all.capacity - guaranteed),
            own: self.own.sessions,
            measured: self.limit.own_session_bytes,
            others: self.limit.other_session_bytes,
            ..all
        }
    }
}
