//! Adds up the memory of the components, and enforces the limit (see `node/state/src/memory.rs`).

use std::sync::Arc;

use roomcast_proto::command::{MemoryLimit, Publish};
use roomcast_types::ids::SocketId;

use super::GroupState;
use crate::effects::Refusal;
use crate::features::Feature;
use crate::footprint;
use crate::memory::{Growth, MemoryDemand, MemoryUse, NamespaceHolding, StateBytes};
use crate::namespaces::{CountPace, KeyScope, NamespaceState, TOMBSTONES_PER_STEP};
use crate::sessions::Session;
use crate::work::LOOKUPS_PER_UNIT;

/// The subscribers of a room whose lag a publish examines below level 10. Part of the format.
const SAMPLED_SUBSCRIBERS: usize = 8;
/// The last events of a room among which a publish looks for its publisher. Part of the format.
const SAMPLED_EVENTS: usize = 4;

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

impl MemoryDemand {
    /// Measures the states of all groups. It visits all namespaces.
    #[must_use]
    pub fn of(groups: &[GroupState]) -> Self {
        let mut demand = Self {
            all: groups.iter().map(GroupState::state_bytes).sum(),
            ..Self::default()
        };
        for namespace in groups.iter().flat_map(|group| group.namespaces.iter()) {
            let counted = namespace.counted();
            demand.namespace_events = demand.namespace_events.max(counted.events);
            demand.namespace_sessions = demand.namespace_sessions.max(counted.sessions);
        }
        demand
    }
}

impl GroupState {
    /// Returns the memory that this state counts for. It is equal on all replicas.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.namespaces.memory_bytes()
            + self.records.footprint()
            + self.access.fences().bytes()
            + self.access.revocation_bytes()
    }

    /// Returns [`Self::memory_bytes`], and the part of it that sessions take.
    #[doc(hidden)]
    #[must_use]
    pub fn state_bytes(&self) -> StateBytes {
        StateBytes {
            total: self.memory_bytes(),
            sessions: self.namespaces.session_bytes(),
        }
    }

    /// Returns `None` if the group has no limit.
    fn memory_use(&self) -> Option<MemoryUse> {
        Some(self.memory_use_under(self.settings.memory_limit()?))
    }

    fn memory_use_under(&self, limit: MemoryLimit) -> MemoryUse {
        MemoryUse {
            limit,
            own: self.state_bytes(),
            is_divided: self.log.has(Feature::MemoryBudgets),
        }
    }

    /// Whether the leader must write a limit that it has measured just now.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_memory_limit(&self, limit: MemoryLimit) -> bool {
        self.memory_use()
            .is_none_or(|memory| memory.is_outdated_by(limit))
    }

    /// Returns the part of [`Self::memory_bytes`] that revocations take.
    #[doc(hidden)]
    #[must_use]
    pub fn revocation_bytes(&self) -> u64 {
        self.access.revocation_bytes()
    }

    pub(super) fn has_memory_for_revocation(&self) -> bool {
        let (Some(memory), Some(identity)) = (self.memory_use(), self.log.identity()) else {
            return true;
        };
        let groups = 1 + u64::from(identity.table.iter().copied().max().unwrap_or(0));
        memory.admits_revocation(self.revocation_bytes().saturating_mul(groups))
    }

    /// Returns the limit that a leader has last written.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_limit(&self) -> Option<MemoryLimit> {
        self.settings.memory_limit()
    }

    /// Returns the bytes that this group considers free for events.
    #[doc(hidden)]
    #[must_use]
    pub fn free_memory(&self) -> u64 {
        self.memory_use().map_or(u64::MAX, MemoryUse::free)
    }

    /// Returns the namespace that holds the most memory. It visits all namespaces, and the
    /// identities of one.
    #[doc(hidden)]
    #[must_use]
    pub fn heaviest_namespace(&self) -> Option<NamespaceMemory> {
        let namespace = self
            .namespaces
            .iter()
            .max_by_key(|namespace| namespace.counted().total())?;
        let counted = namespace.counted();
        Some(NamespaceMemory {
            name: Arc::clone(&namespace.name),
            event_bytes: counted.events + counted.tombstones,
            session_bytes: counted.sessions,
            heaviest_user: namespace.usage().heaviest_user(),
        })
    }

    pub(super) fn limit_memory(&mut self, limit: MemoryLimit) {
        if self.log.has(Feature::MemoryLimits) {
            let previous = self.memory_use();
            let adjusted = self.memory_use_under(limit).adjusted_limit(previous);
            self.settings.set_memory_limit(Some(adjusted));
        }
    }

    /// Completes a limit that was stored below level 10. Otherwise all sessions would count as
    /// growth since its measurement.
    pub(super) fn begin_memory_budgets(&mut self) {
        let sessions = self.namespaces.session_bytes();
        let limit = self.settings.memory_limit().map(|limit| MemoryLimit {
            own_session_bytes: sessions.min(limit.own_bytes),
            ..limit
        });
        self.settings.set_memory_limit(limit);
    }

    /// Rejects growth beyond the share of a namespace or of an identity.
    pub(super) fn admit(
        &self,
        namespace: &str,
        identity: Option<&str>,
        growth: Growth,
    ) -> Result<(), Refusal> {
        self.admit_for(namespace, identity, None, growth)
    }

    /// Like [`Self::admit`], for growth that concerns an existing session.
    pub(super) fn admit_for(
        &self,
        namespace: &str,
        identity: Option<&str>,
        session: Option<&Session>,
        growth: Growth,
    ) -> Result<(), Refusal> {
        let holding = || {
            let namespace = self.namespaces.get(namespace)?;
            Some(NamespaceHolding {
                footprint: namespace.counted(),
                of_identity: identity.and_then(|identity| namespace.usage().of_user(identity)),
                of_session: session.map_or(0, |session| session.footprint().of_user),
            })
        };
        if self
            .memory_use()
            .is_none_or(|memory| memory.admits(growth, holding))
        {
            Ok(())
        } else {
            Err(Refusal::Overloaded)
        }
    }

    /// Returns the most sets that a room gains when so many sessions enter it.
    pub(super) fn room_sets(&self, sessions: usize, has_subscriber: bool) -> u64 {
        match self.log.has(Feature::MemoryBudgets) {
            true => 1 + u64::from(sessions > 1) + u64::from(has_subscriber),
            false => 1,
        }
    }

    /// Returns the pins that a publish must reserve.
    pub(super) fn pins_for(&self, publish: &Publish, namespace: &NamespaceState) -> u64 {
        if publish.request.is_some() || !self.log.has(Feature::MemoryBudgets) {
            return 0;
        }
        namespace.addressed_subscribers(&publish.rooms)
    }

    /// Returns the pins that a namespace has reserved.
    #[doc(hidden)]
    #[must_use]
    pub fn reserved_pins(&self, namespace: &str) -> u64 {
        let namespace = self.namespaces.get(namespace);
        namespace.map_or(0, |known| known.reserved_pins.count())
    }

    pub(super) fn count_pace(&self) -> CountPace {
        CountPace::new(self.log.time_us(), self.namespaces.session_bytes())
    }

    /// Releases the reserved pins of acknowledged events, within the entry's allowance.
    pub(super) fn count_reserved_pins(&mut self) {
        while self.work.backlog.is_available()
            && let Some(name) = self.namespaces.pop_pin_count(self.log.time_us())
        {
            let namespace = &self.namespaces[&name];
            let (mut pending, mut lookups) = (0, 0);
            for id in namespace.sessions.subscribers().values() {
                let session = &self.sessions[id];
                let cursor = self.producers.effective_cursor(session);
                pending += namespace.pending_count(session, cursor);
                lookups += session.work();
            }
            self.work.backlog.spend(1 + lookups / LOOKUPS_PER_UNIT);
            let pace = self.count_pace();
            self.change_namespace(&name, |namespace| {
                namespace.reserved_pins.settle(pending, pace);
            });
        }
    }

    /// Estimates what an event will cost after it has left its namespace's retention.
    pub(super) fn deposit_for(
        &self,
        publish: &Publish,
        namespace: &NamespaceState,
        scope: &KeyScope,
    ) -> u16 {
        if !self.log.has(Feature::MemoryLimits) {
            return 0;
        }
        let subscribers = namespace.sessions.subscribers();
        let has_rule = namespace.events.has_rule_for(&publish.rooms);
        if !has_rule && subscribers.is_empty() {
            return 0;
        }
        let lags = |id: &&SocketId| {
            namespace.sessions.away().contains(*id) || self.sessions.pinning().contains(*id)
        };
        let lagging = |count: usize, ids: &mut dyn Iterator<Item = &SocketId>| {
            count * ids.take(SAMPLED_SUBSCRIBERS).filter(lags).count()
                / count.clamp(1, SAMPLED_SUBSCRIBERS)
        };
        let rooms = || {
            publish
                .rooms
                .iter()
                .filter_map(|it| namespace.rooms.find(it))
        };
        let pins = match publish.rooms.is_empty() {
            _ if self.log.has(Feature::MemoryBudgets) => 0,
            true => lagging(subscribers.len(), &mut subscribers.values()),
            false => rooms()
                .map(|(_, it)| lagging(it.subscribers.len(), &mut it.subscribers.iter()))
                .sum(),
        };
        let busiest = rooms().max_by_key(|(_, room)| room.track.len());
        let has_share = busiest.filter(|_| has_rule).is_some_and(|(name, room)| {
            let (track, owner) = (&room.track, scope.owner());
            let sample = (0..track.len()).rev().take(SAMPLED_EVENTS);
            let mut sample = sample.filter_map(|index| namespace.events.get(track.get(index)?));
            sample.any(|event| event.owner == owner)
                || namespace.events.has_protected_share(name, owner.as_deref())
        });
        footprint::deposit(has_rule, !has_share, pins.min(subscribers.len()))
    }

    /// Like [`Self::admit`], for bytes that an existing session gains.
    pub(super) fn admit_to_session(&self, session: &Session, bytes: u64) -> Result<(), Refusal> {
        let (identity, growth) = (session.identity.as_deref(), Growth::Sessions(bytes));
        self.admit_for(&session.namespace, identity, Some(session), growth)
    }

    /// Returns the bytes that lifecycle records may hold, and likewise tombstones.
    pub(super) fn spare_memory(&self) -> u64 {
        self.memory_use().map_or(u64::MAX, MemoryUse::spare)
    }

    /// Whether records or tombstones have yet to shrink.
    pub(super) fn must_shed(&self) -> bool {
        self.namespaces
            .tombstone_bytes()
            .max(self.records.footprint())
            > self.spare_memory()
    }

    /// Discards excess tombstones from the largest sets, within the entry's allowance.
    pub(super) fn shed_tombstones(&mut self) {
        while self.work.backlog.is_available()
            && self.namespaces.tombstone_bytes() > self.spare_memory()
        {
            self.work.backlog.spend(TOMBSTONES_PER_STEP);
            self.namespaces.shed_tombstones(&self.settings);
        }
    }

    /// Counts the sessions that have changed, and their namespaces.
    pub(super) fn count_sessions(&mut self) {
        while let Some((session, counted)) = self.sessions.pop_changed() {
            self.namespaces.recount_session(session, counted);
        }
    }
}
