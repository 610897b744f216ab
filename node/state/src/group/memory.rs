//! Adds up the memory of the components, and enforces the limit (see `node/state/src/memory.rs`).

use std::sync::Arc;

use roomcast_proto::command::{MemoryLimit, Publish};

use super::{GroupState, StateView};
use crate::effects::Refusal;
use crate::footprint;
use crate::memory::{Growth, MemoryDemand, MemoryUse, NamespaceHolding, StateBytes};
use crate::namespaces::{CountPace, KeyScope, NamespaceState, TOMBSTONES_PER_STEP};
use crate::old_rules::OldRule;
use crate::sessions::Session;
use crate::work::LOOKUPS_PER_UNIT;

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
    pub fn of(groups: &[StateView]) -> Self {
        let mut demand = Self {
            all: groups.iter().map(StateView::state_bytes).sum(),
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
    pub(super) fn has_memory_for_revocation(&self) -> bool {
        let (Some(memory), Some(identity)) = (self.memory_use(), self.data.log.identity()) else {
            return true;
        };
        let groups = 1 + u64::from(identity.table.iter().copied().max().unwrap_or(0));
        memory.admits_revocation(self.revocation_bytes().saturating_mul(groups))
    }

    pub(super) fn limit_memory(&mut self, limit: MemoryLimit) {
        let adjusted = self.adjusted_limit(limit);
        self.data.settings.set_memory_limit(Some(adjusted));
    }

    fn adjusted_limit(&self, limit: MemoryLimit) -> MemoryLimit {
        if self.data.log.replays(OldRule::OneMemoryBudget) {
            return self.old_adjusted_limit(limit);
        }
        self.memory_use_under(limit)
            .adjusted_limit(self.memory_use())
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
            let namespace = self.data.namespaces.get(namespace)?;
            Some(NamespaceHolding {
                footprint: namespace.counted(),
                of_identity: identity.and_then(|identity| namespace.usage().of_user(identity)),
                of_session: session.map_or(0, |session| session.footprint().of_user),
            })
        };
        let is_admitted = match self.data.log.replays(OldRule::OneMemoryBudget) {
            true => self.old_admits(growth, holding()),
            false => self
                .memory_use()
                .is_none_or(|it| it.admits(growth, holding)),
        };
        is_admitted.then_some(()).ok_or(Refusal::Overloaded)
    }

    /// Returns the most sets that a room gains when so many sessions enter it.
    pub(super) fn room_sets(&self, sessions: usize, has_subscriber: bool) -> u64 {
        if self.data.log.replays(OldRule::OneMemoryBudget) {
            return 1;
        }
        1 + u64::from(sessions > 1) + u64::from(has_subscriber)
    }

    /// Returns the pins that a publish must reserve.
    pub(super) fn pins_for(&self, publish: &Publish, namespace: &NamespaceState) -> u64 {
        if self.data.log.replays(OldRule::OneMemoryBudget) {
            return 0;
        }
        if publish.request.is_some() {
            return 0;
        }
        namespace.addressed_subscribers(&publish.rooms)
    }

    pub(super) fn count_pace(&self) -> CountPace {
        CountPace::new(
            self.data.log.time_us(),
            self.data.namespaces.session_bytes(),
        )
    }

    /// Releases the reserved pins of acknowledged events, within the entry's allowance.
    pub(super) fn count_reserved_pins(&mut self) {
        while self.work.backlog.is_available()
            && let Some(name) = self.data.namespaces.pop_pin_count(self.data.log.time_us())
        {
            let namespace = &self.data.namespaces[&name];
            let (mut pending, mut lookups) = (0, 0);
            for id in namespace.sessions.subscribers().values() {
                let session = &self.data.sessions[id];
                let cursor = self.data.producers.effective_cursor(session);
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
        if self.data.log.replays(OldRule::OneMemoryBudget) {
            return self.old_deposit_for(publish, namespace, scope);
        }
        match namespace.events.has_rule_for(&publish.rooms) {
            true => footprint::deposit(!has_share(publish, namespace, scope)),
            false => 0,
        }
    }

    /// Like [`Self::admit`], for bytes that an existing session gains.
    pub(super) fn admit_to_session(&self, session: &Session, bytes: u64) -> Result<(), Refusal> {
        let (identity, growth) = (session.identity.as_deref(), Growth::Sessions(bytes));
        self.admit_for(&session.namespace, identity, Some(session), growth)
    }

    /// Discards excess tombstones from the largest sets, within the entry's allowance.
    pub(super) fn shed_tombstones(&mut self) {
        while self.work.backlog.is_available()
            && self.data.namespaces.tombstone_bytes() > self.spare_memory()
        {
            self.work.backlog.spend(TOMBSTONES_PER_STEP);
            self.data.namespaces.shed_tombstones(&self.data.settings);
        }
    }

    /// Counts the sessions that have changed, and their namespaces.
    pub(super) fn count_sessions(&mut self) {
        while let Some((session, counted)) = self.data.sessions.pop_changed() {
            self.data.namespaces.recount_session(session, counted);
        }
    }
}

impl StateView {
    /// Returns the memory that this state counts for. It is equal on all replicas.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.namespaces.memory_bytes()
            + self.records.footprint()
            + self.access.fences().bytes()
            + self.access.revocation_bytes()
    }

    /// Returns [`Self::memory_bytes`], and the part of it that sessions take.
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
        }
    }

    /// Whether the leader must write a limit that it has measured just now.
    #[must_use]
    pub fn needs_memory_limit(&self, limit: MemoryLimit) -> bool {
        self.memory_use()
            .is_none_or(|memory| memory.is_outdated_by(limit))
    }

    /// Returns the part of [`Self::memory_bytes`] that revocations take.
    #[must_use]
    pub fn revocation_bytes(&self) -> u64 {
        self.access.revocation_bytes()
    }

    /// Returns the limit that a leader has last written.
    #[must_use]
    pub fn memory_limit(&self) -> Option<MemoryLimit> {
        self.settings.memory_limit()
    }

    /// Returns the bytes that this group considers free for events.
    #[must_use]
    pub fn free_memory(&self) -> u64 {
        self.memory_use().map_or(u64::MAX, MemoryUse::free)
    }

    /// Returns the namespace that holds the most memory. It visits all namespaces, and the
    /// identities of one.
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

    /// Returns the pins that a namespace has reserved.
    #[must_use]
    pub fn reserved_pins(&self, namespace: &str) -> u64 {
        let namespace = self.namespaces.get(namespace);
        namespace.map_or(0, |known| known.reserved_pins.count())
    }

    /// Returns the bytes that lifecycle records may hold, and likewise tombstones.
    pub(super) fn spare_memory(&self) -> u64 {
        if self.log.replays(OldRule::OneMemoryBudget) {
            return self.old_spare_memory();
        }
        self.memory_use().map_or(u64::MAX, MemoryUse::spare)
    }

    /// Whether records or tombstones have yet to shrink.
    pub(super) fn must_shed(&self) -> bool {
        self.namespaces
            .tombstone_bytes()
            .max(self.records.footprint())
            > self.spare_memory()
    }
}

/// Whether a publisher probably has an account in the busiest room of its publish.
pub(super) fn has_share(publish: &Publish, namespace: &NamespaceState, scope: &KeyScope) -> bool {
    let rooms = publish
        .rooms
        .iter()
        .filter_map(|it| namespace.rooms.find(it));
    let busiest = rooms.max_by_key(|(_, room)| room.track.len());
    busiest.is_some_and(|(name, room)| {
        let (track, owner) = (&room.track, scope.owner());
        let sample = (0..track.len()).rev().take(SAMPLED_EVENTS);
        let mut sample = sample.filter_map(|index| namespace.events.get(track.get(index)?));
        sample.any(|event| event.owner == owner)
            || namespace.events.has_protected_share(name, owner.as_deref())
    })
}
