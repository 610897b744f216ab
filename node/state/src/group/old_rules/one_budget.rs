//! The bodies of `OldRule::OneMemoryBudget`. The numbers are those of level 9, and never change.

use roomcast_proto::command::{MemoryLimit, Publish};
use roomcast_types::ids::SocketId;
use roomcast_types::limits::is_within_share;

use crate::footprint;
use crate::group::memory::has_share;
use crate::group::{GroupState, StateView};
use crate::memory::{Growth, NamespaceHolding};
use crate::namespaces::{KeyScope, NamespaceState};
use crate::old_rules::OldRule;

/// The other groups, which are assumed to grow as fast as this one.
const RIVALS: u64 = 3;
/// This fraction of the capacity is reserved for light owners.
const RESERVE_DIVISOR: u64 = 16;
/// A light owner holds at most this fraction of the capacity.
const LIGHT_DIVISOR: u64 = 256;
/// Growth must leave this many times its size of the reserve.
const HEADROOM_FACTOR: u64 = 16;
/// What a new namespace must leave in addition.
const NAMESPACE_HEADROOM: u64 = 112_000;
/// Events up to this size may exceed the capacity by an eighth.
const SMALL_EVENT_BYTES: u64 = 1024;
/// The subscribers of a room whose lag a publish examines.
const SAMPLED_SUBSCRIBERS: usize = 8;

/// The only budget, and the bytes of this group.
#[derive(Debug, Clone, Copy)]
struct OneBudget {
    limit: MemoryLimit,
    own: u64,
}

impl OneBudget {
    fn used(self) -> u64 {
        self.own.saturating_add(self.limit.other_bytes)
    }

    fn unused(self) -> u64 {
        self.limit.capacity.saturating_sub(self.used())
    }

    fn free(self) -> u64 {
        let assumed = self.own.saturating_sub(self.limit.own_bytes);
        self.unused().saturating_sub(assumed.saturating_mul(RIVALS))
    }

    fn admits(self, growth: Growth, holding: Option<NamespaceHolding>) -> bool {
        let footprint = holding.map(|it| it.footprint).unwrap_or_default();
        let (bytes, held) = match growth {
            Growth::Events(bytes) => (bytes, footprint.events),
            Growth::Sessions(bytes) => (bytes, footprint.sessions),
        };
        let (capacity, free) = (self.limit.capacity, self.free().saturating_sub(bytes));
        if bytes == 0 || free > capacity / 2 {
            return true;
        }
        let of_identity = holding.and_then(|holding| holding.of_identity);
        let is_identity_within = of_identity.is_none_or(|own| held.min(own) + bytes <= free);
        let headroom = HEADROOM_FACTOR * bytes + holding.map_or(NAMESPACE_HEADROOM, |_| 0);
        let is_light = held + bytes <= capacity / LIGHT_DIVISOR && headroom <= free;
        let respects_reserve = is_light || free >= capacity / RESERVE_DIVISOR;
        let is_small_event = matches!(growth, Growth::Events(..=SMALL_EVENT_BYTES));
        (is_identity_within && respects_reserve && is_within_share(held + bytes, free))
            || (holding.is_some() && is_small_event && self.may_overdraw(held, bytes))
    }

    fn may_overdraw(self, held: u64, bytes: u64) -> bool {
        let capacity = self.limit.capacity;
        let left = (capacity.saturating_add(capacity / 8)).saturating_sub(self.used());
        let own = held.saturating_sub(footprint::NAMESPACE) + bytes;
        own <= (capacity / LIGHT_DIVISOR).min(left / HEADROOM_FACTOR)
    }
}

impl GroupState {
    pub(in crate::group) fn old_adjusted_limit(&self, limit: MemoryLimit) -> MemoryLimit {
        let budget = self.one_budget(limit);
        let unprotected = (budget.unused()).saturating_sub(limit.capacity / RESERVE_DIVISOR);
        MemoryLimit {
            own_bytes: (limit.own_bytes).max(budget.own.saturating_sub(unprotected / RIVALS)),
            own_session_bytes: 0,
            other_session_bytes: 0,
            groups: 0,
            ..limit
        }
    }

    pub(in crate::group) fn old_admits(
        &self,
        growth: Growth,
        holding: Option<NamespaceHolding>,
    ) -> bool {
        let limit = self.data.settings.memory_limit();
        limit.is_none_or(|limit| self.one_budget(limit).admits(growth, holding))
    }

    /// The deposit includes the pins of the subscribers that lag, by a sample of each room.
    pub(in crate::group) fn old_deposit_for(
        &self,
        publish: &Publish,
        namespace: &NamespaceState,
        scope: &KeyScope,
    ) -> u16 {
        if self.data.log.replays(OldRule::NoDeposits) {
            return 0;
        }
        let lags = |id: &&SocketId| {
            namespace.sessions.away().contains(*id) || self.data.sessions.pinning().contains(*id)
        };
        let lagging = |count: usize, ids: &mut dyn Iterator<Item = &SocketId>| {
            count * ids.take(SAMPLED_SUBSCRIBERS).filter(lags).count()
                / count.clamp(1, SAMPLED_SUBSCRIBERS)
        };
        let subscribers = namespace.sessions.subscribers();
        let rooms = publish
            .rooms
            .iter()
            .filter_map(|it| namespace.rooms.find(it));
        let pins = match publish.rooms.is_empty() {
            true => lagging(subscribers.len(), &mut subscribers.values()),
            false => rooms
                .map(|(_, it)| lagging(it.subscribers.len(), &mut it.subscribers.iter()))
                .sum(),
        };
        let pins = pins.min(subscribers.len()) as u64;
        let has_rule = namespace.events.has_rule_for(&publish.rooms);
        let needs_account = has_rule && !has_share(publish, namespace, scope);
        let bytes = footprint::INDEXED * (u64::from(has_rule) + u64::from(pins > 0))
            + footprint::ACCOUNT * u64::from(needs_account);
        u16::try_from(bytes.div_ceil(footprint::PIN) + pins).unwrap_or(u16::MAX)
    }
}

impl StateView {
    fn one_budget(&self, limit: MemoryLimit) -> OneBudget {
        let own = self.memory_bytes();
        OneBudget { limit, own }
    }

    pub(in crate::group) fn old_spare_memory(&self) -> u64 {
        self.settings.memory_limit().map_or(u64::MAX, |limit| {
            (self.one_budget(limit).free() / 8).max(limit.capacity / 256 / (1 + RIVALS))
        })
    }
}
