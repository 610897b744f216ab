//! Encodes the state as a snapshot, decodes it, and continues it as a new log after a restore.
//!
//! - `events`: the events of a namespace.
//!
//! A snapshot is the same on every replica. Derived data (room members, events by room, timers and
//! indexes) is not written but rebuilt. A restore is as deterministic as apply, so nodes that
//! restore the same backup start with equal states.

mod events;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Incarnation, Pid, Position};
use xxhash_rust::xxh3::Xxh3;

use self::events::{read_events, write_events};
use super::grace::Periods;
use super::{GivenNode, GroupState, LOG_TIME_MAX_US, OpContext};
use crate::backlog::Backlog;
use crate::budget::Budget;
use crate::encoding::{
    read_grace_ms, read_identity, read_key, read_producer, read_session, read_settings,
    write_identity, write_key, write_producer, write_session, write_settings,
};
use crate::features::{FEATURE_LEVEL, Feature, Features};
use crate::footprint::SessionFootprint;
use crate::format::{Format, Reader, SnapshotError, Wire, Writer};
use crate::lineage::Lineage;
use crate::namespace::{Extended, Hidden, Namespace};
use crate::records::Records;
use crate::revocations::Revocations;
use crate::room::{Room, Track};
use crate::room_rules::RoomRules;
use crate::rule_bounds::RuleBounds;
use crate::session::{Presence, Session};
use crate::settings::Settings;
use crate::subscribers::EndedByLimit;
use crate::timers::TimerKey;
use crate::tombstones::Tombstones;

const MAGIC: &[u8; 4] = b"RCGS";

const LATEST: Format = Format::with(Feature::Fences);

impl GroupState {
    /// Encodes the whole state. Equal states give equal bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        self.write(&mut out);
        out.finish()
    }

    /// Computes a digest of the whole state, which is equal on all replicas at the same index. It
    /// takes as long as [`GroupState::encode`].
    #[must_use]
    pub fn hash(&self) -> u128 {
        self.digest(0).digest128()
    }

    /// Returns a hasher that has read the output of [`GroupState::encode`].
    pub fn digest(&self, seed: u64) -> Box<Xxh3> {
        let mut out = Writer::digesting(seed);
        self.write(&mut out);
        out.digest()
    }

    /// Returns the newest format that every node of the cluster can read.
    fn format(&self) -> Format {
        let oldest = if self.is_restored() {
            Format::WITH_LINEAGE
        } else {
            Format::FIRST
        };
        Format::of_level(self.features.level()).clamp(oldest, LATEST)
    }

    fn write(&self, out: &mut Writer) {
        out.format = self.format();
        out.raw(MAGIC);
        out.byte(out.format.0);
        out.int(self.index);
        out.int(self.log_time_us);
        out.option(self.identity.as_ref(), write_identity);
        write_settings(out, &self.settings);
        out.int(u64::from(self.features.level()));
        out.count(self.producers.len());
        self.producers
            .values()
            .for_each(|producer| write_producer(out, producer));
        out.count(self.retired.len());
        self.retired
            .iter()
            .for_each(|incarnation| out.int(*incarnation));
        out.count(self.expired.len());
        self.expired.iter().for_each(|pid| out.raw(&pid.0));
        self.tombstones.write(out);
        self.ended_by_limit.write(out);
        self.records.write(out);
        if out.format.has(Feature::Permissions) {
            self.revocations.write(out);
        }
        if out.format.has(Feature::Gateways) {
            out.int(self.assigned_node.node);
            out.int(self.assigned_node.token);
        }
        if out.format >= Format::WITH_LINEAGE {
            self.lineage.write(out);
        }
        if out.format.has(Feature::Slices) {
            self.backlog.write(out);
            self.settings.room_rules.write(out);
        }
        if out.format.has(Feature::MemoryLimits) {
            self.ledger.write(out);
        }
        if out.format.has(Feature::ExactRules) {
            self.rule_bounds.write(out);
        }
        if out.format.has(Feature::Grace) {
            out.int(self.settings.retention_grace_ms);
            self.grace.write(out);
        }
        if out.format.has(Feature::Fences) {
            self.fences.put(out);
        }
        out.count(self.namespaces.len());
        for namespace in self.namespaces.values() {
            self.write_namespace(out, namespace);
        }
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    /// If the snapshot is corrupt or was written by a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let mut from = Reader::new(bytes);
        if from.array::<4>().ok().as_ref() != Some(MAGIC) {
            return Err(SnapshotError::NotASnapshot);
        }
        from.format = Format(from.byte()?);
        if !(Format::FIRST..=LATEST).contains(&from.format) {
            return Err(SnapshotError::UnknownVersion(from.format.0));
        }
        let mut state = Self::new();
        state.index = from.counter()?;
        state.log_time_us = from.int_up_to(LOG_TIME_MAX_US, "log time")?;
        (from.last_index, from.now_us) = (state.index, state.log_time_us);
        state.identity = from.option(read_identity)?;
        let settings = read_settings(&mut from)?;
        state.features = Features::of_level(from.int32()?);
        if state.features.level() > FEATURE_LEVEL {
            return Err(SnapshotError::UnknownLevel(state.features.level()));
        }
        if from.format.has(Feature::Epochs) && !state.features().has(Feature::Epochs) {
            return Err(SnapshotError::Invalid("feature level"));
        }
        let producers = from.list(read_producer)?;
        state.producers = producers
            .into_iter()
            .map(|producer| (producer.incarnation, producer))
            .collect();
        let gateways = state.producers.values().filter(|it| it.gateway.is_some());
        state.routes.gateway_count = gateways.count();
        state.retired = from.list(Reader::int)?.into_iter().collect();
        state.expired = from
            .list(|from| Ok(Pid(from.array()?)))?
            .into_iter()
            .collect();
        state.expired_set = state.expired.iter().copied().collect();
        state.tombstones = Tombstones::read(&mut from)?;
        state.ended_by_limit = EndedByLimit::read(&mut from)?;
        state.records = Records::read(&mut from)?;
        if from.format.has(Feature::Permissions) {
            state.revocations = Revocations::read(&mut from)?;
        }
        if from.format.has(Feature::Gateways) {
            state.assigned_node = GivenNode {
                node: from.int()?,
                token: from.int()?,
            };
        }
        if from.format >= Format::WITH_LINEAGE {
            state.lineage = Lineage::read_from_snapshot(&mut from)?;
        }
        state.read_recent_parts(&mut from, settings)?;
        for _ in 0..from.count()? {
            state.read_namespace(&mut from)?;
        }
        from.finish()?;
        Ok(state)
    }

    /// Reads what the formats from 11 on have added to the group and to its settings.
    fn read_recent_parts(
        &mut self,
        from: &mut Reader<'_>,
        mut settings: Settings,
    ) -> Result<(), SnapshotError> {
        if from.format.has(Feature::Slices) {
            self.backlog = Backlog::read(from)?;
            settings.room_rules = RoomRules::read(from)?;
        }
        if from.format.has(Feature::MemoryLimits) {
            self.ledger.read(from)?;
        }
        if from.format.has(Feature::ExactRules) {
            self.rule_bounds = RuleBounds::read(from, &settings.room_rules)?;
        }
        if from.format.has(Feature::Grace) {
            settings.retention_grace_ms = read_grace_ms(from)?;
            self.grace = Periods::read(from)?;
        }
        if from.format.has(Feature::Fences) {
            self.fences = Wire::get(from)?;
        }
        self.set_settings(settings);
        Ok(())
    }

    fn write_namespace(&self, out: &mut Writer, namespace: &Namespace) {
        out.text(&namespace.name);
        out.position(namespace.low_water_mark);
        out.int(namespace.check_after_us);
        out.position(namespace.broadcasts.last_dropped);
        namespace.tombstones.write(out);
        out.count(namespace.keys.len());
        namespace
            .keys
            .iter()
            .for_each(|(name, record)| write_key(out, name, record));
        out.count(namespace.rooms.len());
        // Collecting sorted names takes linear time.
        let names = namespace.rooms.iter().map(|(name, _)| &**name);
        let numbers: BTreeMap<&str, usize> = names.zip(0..).collect();
        for (name, room) in namespace.rooms.iter() {
            out.text(name);
            out.position(room.track.last_dropped);
            out.flag(room.private);
        }
        write_events(out, namespace, &numbers);
        if out.format.has(Feature::UntrustedUsers) {
            out.count(namespace.events.charged_count());
            out.count(namespace.keys.of_clients.charged_count());
            out.option(namespace.creator.as_deref(), Writer::text);
        }
        if out.format.has(Feature::Slices) {
            namespace.write_protected(out);
            namespace.extended.write(out, &namespace.events);
        }
        if out.format.has(Feature::BoundedEntries) {
            out.option(namespace.events.unweighed, |out, first| {
                out.position(first);
                out.count(namespace.events.former_accounts);
            });
        }
        if out.format.has(Feature::Grace) {
            out.option(namespace.acknowledged, Writer::position);
            namespace.hidden.write(out);
        }
        if out.format.has(Feature::Fences) {
            out.int(namespace.frozen_until_us);
        }
        if out.format.has(Feature::ExactRules) {
            namespace.write_rechecks(out);
            namespace.tombstones.write_ruled(out);
        }
        out.count(namespace.sessions.len());
        for session in namespace
            .sessions
            .iter()
            .filter_map(|id| self.sessions.get(id))
        {
            write_session(out, session, &numbers);
        }
    }

    fn read_namespace(&mut self, from: &mut Reader<'_>) -> Result<(), SnapshotError> {
        let name = from.text()?;
        let mut namespace = self.new_namespace(&name, from.position()?);
        namespace.check_after_us = from.int()?;
        namespace.broadcasts.last_dropped = from.position()?;
        namespace.tombstones = Tombstones::read(from)?;
        let mut last_key = None;
        for _ in 0..from.count()? {
            let (name, record) = read_key(from)?;
            // Each key has its own name and its own position.
            if namespace.keys.get(&name).is_some() || last_key >= Some(record.first) {
                return Err(SnapshotError::Invalid("idempotency key"));
            }
            last_key = Some(record.first);
            namespace.keys.insert(name, record);
        }
        let names = from.list(|from| {
            let name = from.text()?;
            let track = Track::starting_at(from.position()?);
            let room = Room {
                private: from.flag()?,
                track,
                ..Room::default()
            };
            if namespace
                .rooms
                .last()
                .is_some_and(|(last, _)| *last >= name)
            {
                return Err(SnapshotError::Invalid("room"));
            }
            namespace.rooms.push((Arc::clone(&name), room));
            Ok(name)
        })?;
        read_events(from, &mut namespace, &names)?;
        read_shares(from, &mut namespace)?;
        if from.format.has(Feature::ExactRules) {
            namespace
                .tombstones
                .read_ruled(from, &namespace.policy.rules)?;
        }
        if let Some(creator) = namespace.creator.clone() {
            self.creators.insert((creator, Arc::clone(&name)));
        }
        for _ in 0..from.count()? {
            self.restore_session(&mut namespace, read_session(from, &name, &names)?)?;
        }
        namespace.count_restored_rooms();
        for (position, _) in namespace.pinned.iter().filter(|it| it.1.pin_count == 0) {
            if !from.format.has(Feature::BoundedEntries) {
                return Err(SnapshotError::Invalid("pinned event"));
            }
            self.backlog.unpinned.insert((Arc::clone(&name), *position));
        }
        if self
            .namespaces
            .insert(Arc::clone(&name), Arc::new(namespace))
            .is_some()
        {
            return Err(SnapshotError::Invalid("namespace"));
        }
        self.reconcile_namespace(&name);
        Ok(())
    }

    fn restore_session(
        &mut self,
        namespace: &mut Namespace,
        mut session: Session,
    ) -> Result<(), SnapshotError> {
        let id = session.id;
        let is_subscriber = session.subscription.is_some();
        namespace.sessions.insert(id);
        namespace
            .cursors_mut(is_subscriber)
            .add(session.cursor_key());
        for interval in &session.open {
            let room = namespace.rooms.value_mut(&interval.room);
            let room = room.ok_or(SnapshotError::Invalid("room"))?;
            room.enter(id, is_subscriber);
            room.set_connected(id, session.is_connected());
        }
        self.restore_subscriber(namespace, &mut session)?;
        let (usage, identity) = (&mut namespace.usage, session.identity.as_ref());
        usage.replace_session(identity, SessionFootprint::default(), session.footprint());
        match session.presence {
            Presence::Connected => {
                self.own(&session);
                self.hold(&id, session.held_by());
            }
            Presence::Away { expires_us } => {
                namespace.away.insert(id);
                self.timers.arm(expires_us, TimerKey::Session(id));
            }
        }
        if let Some(pid) = session.pid {
            self.pids.insert(pid, id);
        }
        self.session_index.insert(&session);
        match self.sessions.insert(id, Arc::new(session)) {
            None => Ok(()),
            Some(_) => Err(SnapshotError::Invalid("session")),
        }
    }

    fn restore_subscriber(
        &mut self,
        namespace: &mut Namespace,
        session: &mut Session,
    ) -> Result<(), SnapshotError> {
        let (id, name) = (session.id, session.subscriber_name());
        let Some((name, subscription)) = name.zip(session.subscription.as_mut()) else {
            return Ok(());
        };
        if !session.closed.is_empty() {
            namespace.subscribers.leavers.insert(id);
        }
        for position in &subscription.pinned {
            let pinned = namespace.pinned.value_mut(position);
            let pinned = pinned.ok_or(SnapshotError::Invalid("pinned event"))?;
            pinned.pin_count += 1;
            subscription.pinned_bytes += u64::from(pinned.event.bytes);
            self.pinning.insert(id);
        }
        match namespace.subscribers.by_name.insert(name, id) {
            None => Ok(()),
            Some(_) => Err(SnapshotError::Invalid("subscriber")),
        }
    }

    /// Turns the state of a backup into the first state of a new log. Every position stays valid.
    /// Offsets of the old log stay valid up to entry `shared_through`. One added entry marks all
    /// connected sessions as away.
    ///
    /// Nothing more is applied until a `Founding` command brings the new epoch. The first leader
    /// chooses it at random, so two restores of one backup never share an epoch.
    pub fn begin_restored_log(&mut self, shared_through: u64, wall_ms: u64) {
        if let Some(epoch) = self.epoch() {
            self.lineage.branch(epoch, shared_through, self.index + 1);
            self.lineage.copies = 0;
            self.lineage.awaits_epoch = true;
        }
        self.index += 1;
        // The new cluster has other nodes.
        self.ledger.limit = None;
        let ctx = OpContext {
            position: Position::new(self.index, 0),
            incarnation: 0,
            wall_ms,
        };
        // No fan-out is running yet, so the effects are discarded.
        let mut effects = Vec::new();
        self.budget = Budget::UNLIMITED;
        self.sweep(ctx, &mut effects);
        let producers: Vec<Incarnation> = self.producers.keys().copied().collect();
        for incarnation in producers {
            self.detach(ctx, incarnation, &mut effects);
        }
        self.end_over_limit(ctx, &mut effects);
        (self.budget, self.work) = (Budget::default(), 0);
        self.commit_records();
    }
}

/// Reads which events and keys are charged, protected, extended and hidden, and the creator.
fn read_shares(from: &mut Reader<'_>, namespace: &mut Namespace) -> Result<(), SnapshotError> {
    namespace.events.unweighed = Some(Position::ZERO);
    if from.format.has(Feature::UntrustedUsers) {
        namespace.events.charge(from.count()?);
        namespace.keys.of_clients.charge(from.count()?);
        namespace.creator = from.option(Reader::text)?;
    }
    if from.format.has(Feature::Slices) {
        namespace.read_protected(from)?;
        namespace.extended = Extended::read(from, &mut namespace.events)?;
    }
    let unweighed = if from.format.has(Feature::BoundedEntries) {
        from.option(Reader::position)?
    } else {
        None
    };
    namespace.events.restore_accounts(unweighed);
    if namespace.events.unweighed.is_some() {
        namespace.events.former_accounts = from.int32()? as usize;
    }
    if from.format.has(Feature::Grace) {
        namespace.acknowledged = from.option(Reader::position)?;
        namespace.hidden = Hidden::read(from, &namespace.rooms)?;
    }
    if from.format.has(Feature::Fences) {
        namespace.frozen_until_us = from.int()?;
    }
    if from.format.has(Feature::ExactRules) {
        namespace.read_rechecks(from)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
