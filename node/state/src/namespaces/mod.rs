//! All namespaces of a group, their timers and their memory.
//!
//! - `namespace`: one namespace, which holds its rooms and its retained events.
//! - `idempotency`: the idempotency keys of a namespace.
//! - `reserved_pins`: the memory that a namespace sets aside for its durable subscribers.
//! - `shares`: each identity's share of the namespaces and of the durable subscribers.
//! - `encoding`: the namespaces in a snapshot.
//!
//! A *dormant* namespace is empty, but once had events. It is kept so that history pages know what
//! its rooms have dropped.

mod encoding;
mod idempotency;
mod namespace;
mod reserved_pins;
mod shares;

use std::ops::Index;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use roomcast_types::ids::Position;

pub(crate) use self::idempotency::{KeyName, KeyRecord, KeyScope, body_digest};
use self::namespace::Schedule;
pub(crate) use self::namespace::{FROZEN, NamespaceState};
pub(crate) use self::reserved_pins::CountPace;
use crate::collections::Timers;
use crate::footprint::{Footprint, SessionFootprint};
use crate::group_settings::GroupSettings;
use crate::invariant::{Checked, ensure};
use crate::old_rules::FeatureLevel;
use crate::retention::EventMeta;
use crate::rooms::{RuleBounds, Tombstones};
use crate::sessions::{Session, SessionTable};
use crate::settings::{RoomRules, Settings};
use crate::work::Allowance;

/// The most empty namespaces that are kept. Part of the format: every replica must delete the same
/// ones.
const DORMANT_MAX: usize = 64;

/// The most tombstones that one step discards. Part of the format.
pub(crate) const TOMBSTONES_PER_STEP: usize = 32;

/// What a timer is for. Timers with equal times fire in variant order, which is part of the format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NamespaceTimer {
    /// An event of the namespace leaves retention, or is reviewed.
    Retention(Arc<str>),
    /// The oldest idempotency key of the namespace expires.
    Keys(Arc<str>),
}

/// The namespaces that have a session, a replayable event or a key, and the dormant ones. Indexing
/// by name panics if the namespace is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NamespaceTable {
    by_name: OrdMap<Arc<str>, Arc<NamespaceState>>,
    /// The dormant namespaces, ordered by low-water mark; at most `DORMANT_MAX`.
    dormant: OrdSet<(Position, Arc<str>)>,
    /// The creator and the name of each namespace that has a creator.
    creators: OrdSet<(Arc<str>, Arc<str>)>,
    /// The low-water marks of deleted namespaces.
    tombstones: Tombstones,
    /// What the rooms of each rule have dropped in deleted namespaces.
    rule_bounds: RuleBounds,
    timers: Timers<NamespaceTimer>,
    /// The next early-drop check of each namespace. A due check may be deferred to a later entry.
    drop_checks: Timers<Arc<str>>,
    /// The next count of each namespace's reserved pins. It runs in any later entry.
    pin_counts: Timers<Arc<str>>,
    /// Namespaces that have yet to meet their size limits, and whether evictions raise alerts.
    oversized: OrdMap<Arc<str>, bool>,
    /// The events that have lost their last pin and are yet to be dropped.
    released: OrdSet<(Arc<str>, Position)>,
    memory: MemorySum,
}

/// The memory of all namespaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct MemorySum {
    footprint: Footprint,
    /// The namespaces that have tombstones, ordered by the logarithm of their bytes.
    by_tombstones: OrdSet<(u32, Arc<str>)>,
}

impl MemorySum {
    /// Brings the sum up to date with a namespace.
    fn count(&mut self, namespace: &mut NamespaceState) {
        let after = namespace.footprint();
        let before = std::mem::replace(&mut namespace.counted, after);
        self.replace(&namespace.name, before, after);
    }

    fn replace(&mut self, name: &Arc<str>, before: Footprint, after: Footprint) {
        self.footprint.replace(before, after);
        let (before, after) = (
            before.tombstones.checked_ilog2(),
            after.tombstones.checked_ilog2(),
        );
        if before != after {
            if let Some(rank) = before {
                self.by_tombstones.remove(&(rank, Arc::clone(name)));
            }
            self.by_tombstones
                .extend(after.map(|rank| (rank, Arc::clone(name))));
        }
    }
}

impl Index<&str> for NamespaceTable {
    type Output = NamespaceState;

    fn index(&self, name: &str) -> &NamespaceState {
        &self.by_name[name]
    }
}

impl NamespaceTable {
    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&NamespaceState> {
        Some(self.by_name.get(name)?)
    }

    /// Iterates over the namespaces in order of name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &NamespaceState> {
        self.by_name.values().map(AsRef::as_ref)
    }

    pub(crate) fn names(&self) -> Vec<Arc<str>> {
        self.by_name.keys().cloned().collect()
    }

    /// [`Self::reconcile`] must follow, unless the sessions, events and keys stay the same.
    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut NamespaceState> {
        self.by_name.get_mut(name).map(Arc::make_mut)
    }

    /// Like [`Self::get_mut`]. A new namespace must always be reconciled.
    pub(crate) fn get_or_create(
        &mut self,
        name: &str,
        settings: &GroupSettings,
        level: FeatureLevel,
    ) -> &mut NamespaceState {
        if !self.by_name.contains_key(name) {
            let low_water_mark = self.tombstones.take(name);
            let namespace = self.new_namespace(name.into(), low_water_mark, settings, level);
            self.by_name
                .insert(Arc::clone(&namespace.name), Arc::new(namespace));
        }
        self.get_mut(name)
            .expect("a missing namespace was created above")
    }

    /// Returns an empty namespace that knows what a deleted one of its name may have dropped.
    fn new_namespace(
        &self,
        name: Arc<str>,
        low_water_mark: Position,
        settings: &GroupSettings,
        level: FeatureLevel,
    ) -> NamespaceState {
        let by_rule = self.rule_bounds.of_namespace(&name, low_water_mark);
        NamespaceState::new(name, (low_water_mark, by_rule), settings, level)
    }

    /// Counts a changed namespace's memory, rearms its timers, and deletes it or makes it dormant
    /// if it is empty. If events are leaving retention, it only returns them. The caller must then
    /// pin or drop them, and call this again.
    #[must_use]
    pub(crate) fn reconcile(&mut self, name: &str, settings: &Settings) -> Option<Vec<EventMeta>> {
        let namespace = Arc::make_mut(self.by_name.get_mut(name)?);
        if let Some(leaving) = namespace.events.take_leaving() {
            return Some(leaving);
        }
        let pins_max = namespace.pins_max();
        namespace.reserved_pins.limit_to(pins_max);
        self.memory.count(namespace);
        let new = namespace.needed_schedule(settings);
        let old = std::mem::replace(&mut namespace.schedule, new);
        if old == new {
            return None;
        }
        let name = Arc::clone(&namespace.name);
        if let Some(creator) = namespace.creator.take_if(|_| new.dormant_at.is_some()) {
            self.creators.remove(&(creator, Arc::clone(&name)));
        }
        self.timers.rearm(
            old.retention_us,
            new.retention_us,
            NamespaceTimer::Retention(Arc::clone(&name)),
        );
        self.timers.rearm(
            old.keys_us,
            new.keys_us,
            NamespaceTimer::Keys(Arc::clone(&name)),
        );
        self.drop_checks
            .rearm(old.check_us, new.check_us, Arc::clone(&name));
        self.pin_counts
            .rearm(old.pins_us, new.pins_us, Arc::clone(&name));
        self.update_dormant(old.dormant_at, new.dormant_at, &name);
        None
    }

    /// Like [`Self::reconcile`], after a change that took no event out of retention.
    fn reconcile_settled(&mut self, name: &str, settings: &Settings) {
        let leaving = self.reconcile(name, settings);
        assert!(leaving.is_none(), "no event has left retention");
    }

    /// An empty namespace that never dropped an event is deleted immediately. Otherwise it is
    /// deleted when too many namespaces are dormant.
    fn update_dormant(&mut self, old: Option<Position>, new: Option<Position>, name: &Arc<str>) {
        if let Some(old) = old {
            self.dormant.remove(&(old, Arc::clone(name)));
        }
        match new {
            None => {}
            Some(Position::ZERO) => self.delete_dormant(name),
            Some(low_water_mark) => {
                self.dormant.insert((low_water_mark, Arc::clone(name)));
                if self.dormant.len() > DORMANT_MAX
                    && let Some((_, oldest)) = self.dormant.get_min().cloned()
                {
                    self.delete_dormant(&oldest);
                }
            }
        }
    }

    /// Deletes a dormant namespace. Only a tombstone remains, if it has dropped events.
    pub(crate) fn delete_dormant(&mut self, name: &Arc<str>) {
        let namespace = self.by_name.remove(name).expect("the namespace exists");
        let low_water_mark = namespace
            .schedule
            .dormant_at
            .expect("the namespace is dormant");
        self.dormant.remove(&(low_water_mark, Arc::clone(name)));
        self.rule_bounds
            .add_namespace(&namespace.rooms.tombstones().highest_by_rule());
        self.memory
            .replace(name, namespace.counted, Footprint::default());
        self.tombstones.remember(Arc::clone(name), low_water_mark);
    }

    /// Must be called after the room rules have changed.
    pub(crate) fn adopt_rules(&mut self, rules: &RoomRules) {
        self.rule_bounds.adopt(rules, self.tombstones.highest());
    }

    /// Returns the last event of a namespace that has left retention or is hidden, or zero. The
    /// namespace may have been deleted.
    pub(crate) fn visible_after(&self, name: &str) -> Position {
        match self.get(name) {
            Some(namespace) => namespace.events.visible_after(),
            None => self.tombstones.last_dropped(name),
        }
    }

    /// Like [`NamespaceState::complete_after`], but the namespace may have been deleted.
    pub(crate) fn complete_after(&self, name: &str, room: &str) -> Position {
        if let Some(namespace) = self.get(name) {
            return namespace.complete_after(room);
        }
        let low_water_mark = self.tombstones.last_dropped(name);
        let by_rule = self.rule_bounds.of_namespace(name, low_water_mark);
        by_rule.of_room(room).unwrap_or(low_water_mark)
    }

    pub(crate) fn next_timer_us(&self) -> Option<u64> {
        self.timers.next_due_us()
    }

    /// Returns a due timer. The next [`Self::reconcile`] of its namespace arms it again.
    pub(crate) fn pop_timer(&mut self, now_us: u64) -> Option<NamespaceTimer> {
        let timer = self.timers.pop_due(now_us)?;
        match &timer {
            NamespaceTimer::Retention(name) => self.schedule_mut(name).retention_us = None,
            NamespaceTimer::Keys(name) => self.schedule_mut(name).keys_us = None,
        }
        Some(timer)
    }

    pub(crate) fn next_drop_check_us(&self) -> Option<u64> {
        self.drop_checks.next_due_us()
    }

    /// Like [`Self::pop_timer`], for the early-drop checks.
    pub(crate) fn pop_drop_check(&mut self, now_us: u64) -> Option<Arc<str>> {
        let name = self.drop_checks.pop_due(now_us)?;
        self.schedule_mut(&name).check_us = None;
        Some(name)
    }

    /// Like [`Self::pop_timer`], for the counts of reserved pins.
    pub(crate) fn pop_pin_count(&mut self, now_us: u64) -> Option<Arc<str>> {
        let name = self.pin_counts.pop_due(now_us)?;
        self.schedule_mut(&name).pins_us = None;
        Some(name)
    }

    fn schedule_mut(&mut self, name: &str) -> &mut Schedule {
        &mut self
            .get_mut(name)
            .expect("a namespace with a timer exists")
            .schedule
    }

    /// Returns whether a namespace's evictions raise alerts, if they wait in the backlog.
    pub(crate) fn oversized(&self, name: &str) -> Option<bool> {
        self.oversized.get(name).copied()
    }

    pub(crate) fn next_oversized(&self) -> Option<(Arc<str>, bool)> {
        self.oversized.get_min().cloned()
    }

    pub(crate) fn defer_evictions(&mut self, name: &Arc<str>, is_reported: bool) {
        self.oversized.insert(Arc::clone(name), is_reported);
    }

    pub(crate) fn finish_evictions(&mut self, name: &str) {
        self.oversized.remove(name);
    }

    /// Leaves events that have lost their last pin to the backlog.
    pub(crate) fn defer_drops(&mut self, name: &Arc<str>, released: Vec<Position>) {
        self.released.extend(
            released
                .into_iter()
                .map(|position| (Arc::clone(name), position)),
        );
    }

    /// Must be called if an event is dropped that may wait in the backlog.
    pub(crate) fn cancel_drop(&mut self, name: &Arc<str>, position: Position) {
        self.released.remove(&(Arc::clone(name), position));
    }

    /// Drops released events of one namespace within an allowance. Returns the namespace, which
    /// must be reconciled, and the events.
    pub(crate) fn drop_released(
        &mut self,
        allowance: &mut Allowance,
    ) -> Option<(Arc<str>, Vec<EventMeta>)> {
        let (name, _) = self
            .released
            .get_min()
            .filter(|_| allowance.is_available())?
            .clone();
        let namespace = self
            .by_name
            .get_mut(&name)
            .expect("released events keep their namespace");
        let mut transitions = Arc::make_mut(namespace).transitions();
        let mut dropped = Vec::new();
        while allowance.is_available()
            && self.released.get_min().is_some_and(|(of, _)| *of == name)
            && let Some((_, position)) = self.released.remove_min()
        {
            dropped.extend(transitions.drop_released(position, allowance));
        }
        Some((name, dropped))
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.oversized.is_empty() || !self.released.is_empty()
    }

    /// Returns the memory of all namespaces, including the deleted ones' tombstones.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory.footprint.total() + self.tombstones.footprint()
    }

    /// Returns the part of that memory that is in the budget of sessions.
    pub(crate) fn session_bytes(&self) -> u64 {
        self.memory.footprint.sessions + self.memory.footprint.inhabited
    }

    /// Returns the part of that memory that only records what was dropped.
    pub(crate) fn tombstone_bytes(&self) -> u64 {
        self.memory.footprint.tombstones + self.tombstones.footprint()
    }

    /// Counts a session again, which its namespace has counted as `before`.
    pub(crate) fn recount_session(&mut self, session: &Session, before: SessionFootprint) {
        let after = session.footprint();
        if after != before
            && let Some(namespace) = self.by_name.get_mut(&session.namespace)
        {
            let namespace = Arc::make_mut(namespace);
            namespace
                .usage
                .replace_session(session.identity.as_ref(), before, after);
            self.memory.count(namespace);
        }
    }

    /// Discards up to [`TOMBSTONES_PER_STEP`] of the largest set of tombstones, or one dormant
    /// namespace.
    pub(crate) fn shed_tombstones(&mut self, settings: &Settings) {
        let fold = |set: &mut Tombstones| (0..TOMBSTONES_PER_STEP).for_each(|_| set.fold_oldest());
        let own_rank = self.tombstones.footprint().checked_ilog2();
        let largest = self.memory.by_tombstones.get_max().cloned();
        let Some((_, name)) = largest.filter(|(rank, _)| Some(*rank) > own_rank) else {
            return fold(&mut self.tombstones);
        };
        let namespace = self
            .get_mut(&name)
            .expect("a namespace with tombstones exists");
        if namespace.is_dormant() && namespace.rooms.tombstones().len() == 0 {
            self.delete_dormant(&name);
        } else {
            fold(namespace.rooms.tombstones_mut());
            self.reconcile_settled(&name, settings);
        }
    }

    /// Checks each namespace, and that the timers, lists and sums are those of the namespaces.
    pub(crate) fn check(&self, sessions: &SessionTable, settings: &Settings) -> Checked {
        let mut rebuilt = Self::default();
        for (name, namespace) in &self.by_name {
            namespace
                .check(sessions)
                .map_err(|error| format!("namespace {name}: {error}"))?;
            let schedule = namespace.schedule;
            ensure!(
                schedule == namespace.needed_schedule(settings),
                "namespace {name} was not reconciled"
            );
            let name = || Arc::clone(name);
            rebuilt.timers.rearm(
                None,
                schedule.retention_us,
                NamespaceTimer::Retention(name()),
            );
            rebuilt
                .timers
                .rearm(None, schedule.keys_us, NamespaceTimer::Keys(name()));
            rebuilt.drop_checks.rearm(None, schedule.check_us, name());
            rebuilt.pin_counts.rearm(None, schedule.pins_us, name());
            rebuilt
                .dormant
                .extend(schedule.dormant_at.map(|mark| (mark, name())));
            rebuilt
                .creators
                .extend(namespace.creator.clone().map(|creator| (creator, name())));
            let released = namespace
                .events
                .pin_counts()
                .filter(|(_, count)| *count == 0);
            rebuilt
                .released
                .extend(released.map(|(position, _)| (name(), position)));
            rebuilt
                .memory
                .replace(&name(), Footprint::default(), namespace.counted);
        }
        ensure!(
            rebuilt.timers == self.timers
                && rebuilt.drop_checks == self.drop_checks
                && rebuilt.pin_counts == self.pin_counts,
            "the timers differ from the namespaces"
        );
        ensure!(
            rebuilt.dormant == self.dormant && rebuilt.creators == self.creators,
            "the dormant namespaces or the creators differ from the namespaces"
        );
        ensure!(
            rebuilt.released == self.released,
            "the backlog differs from the released events"
        );
        ensure!(
            rebuilt.memory == self.memory,
            "the memory of the namespaces is miscounted"
        );
        ensure!(
            self.iter()
                .map(|namespace| namespace.sessions.len())
                .sum::<usize>()
                == sessions.len(),
            "a session is in no namespace"
        );
        Ok(())
    }
}
