//! Evicts events at the size limits, and protects those that a room rule covers.
//!
//! A charged event is protected exactly while a rule covers it. Each change that may affect this
//! schedules a *recheck*, and evictions wait for the due rechecks.
//!
//! Without protection, these events would lose against a flood of rooms with one event each,
//! because they are the oldest. A displaced event loses its protection so that a busy gauge cannot
//! fill the protected quarter.

use roomcast_types::ids::Position;

use super::aging::time_limit_us;
use super::event::EventMeta;
use super::{RetainedEvents, Transitions};
use crate::collections::SortedMap;
use crate::effects::WindowCuts;
use crate::eviction::Capacity;
use crate::format::{SnapshotError, ValueReader, ValueWriter};
use crate::old_rules::OldRule;
use crate::rooms::RoomTable;
use crate::work::Allowance;

/// The charged events whose protection must be decided again, each with a log time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rechecks {
    by_event: SortedMap<Position, u64>,
    by_time: SortedMap<(u64, Position), ()>,
}

impl Rechecks {
    pub(crate) fn len(&self) -> usize {
        self.by_event.len()
    }

    fn insert(&mut self, position: Position, due_us: u64) {
        self.remove(position);
        self.by_event.insert((position, due_us));
        self.by_time.insert(((due_us, position), ()));
    }

    pub(super) fn remove(&mut self, position: Position) {
        if let Some((_, due_us)) = self.by_event.remove(&position) {
            self.by_time.remove(&(due_us, position));
        }
    }

    pub(super) fn pop_due(&mut self, now_us: u64) -> Option<Position> {
        let &((due_us, position), ()) = self.by_time.at(0)?;
        if due_us > now_us {
            return None;
        }
        self.remove(position);
        Some(position)
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        self.by_event.iter().map(|(position, _)| *position)
    }
}

impl RetainedEvents {
    /// Whether an event may gain or lose its protection.
    pub(super) fn uses_protection(&self) -> bool {
        self.rule_count > 0 || self.queue.protected_count() > 0
    }

    /// Whether a change in a room can affect the protection of an event.
    pub(super) fn needs_rechecks(&self) -> bool {
        if self.replays(OldRule::InexactRoomRules) {
            return false;
        }
        self.uses_protection() && self.queue.charged_count() > 0
    }

    /// Returns the log time until which a rule covers an event; 0 if none does.
    pub(super) fn covered_until_us(&self, rooms: &RoomTable, event: &EventMeta) -> u64 {
        // Beside current rules, former ones protect only events that `evict` can take instead.
        let is_replaceable = event.review_us > 0 && !event.is_deleted();
        let count = match is_replaceable || self.policy.rules.all().is_empty() {
            true => usize::MAX,
            false => 1,
        };
        let limits = event.rooms.iter().filter_map(|name| {
            let rules = self
                .policies()
                .take(count)
                .filter_map(|it| it.rules.of_room(name));
            let covering =
                rules.filter(|it| rooms.displacer(event.position, name, it.last).is_none());
            covering.map(|rule| time_limit_us(event, rule)).max()
        });
        limits.max().unwrap_or(0)
    }

    pub(super) fn write_protected(&self, out: &mut ValueWriter) {
        let count = self.queue.protected_count();
        out.count(count);
        for event in self.queue.iter().filter(|it| it.is_protected).take(count) {
            out.position(event.position);
        }
    }

    /// The events must have been restored and charged.
    pub(super) fn read_protected(
        &mut self,
        from: &mut ValueReader<'_>,
    ) -> Result<(), SnapshotError> {
        for _ in 0..from.count()? {
            let (index, event) = self.queue.items().find(&from.position()?);
            if event.is_none() || index >= self.queue.charged_count() {
                return Err(SnapshotError::Invalid("protected event"));
            }
            self.queue
                .change_protection(index, |it| it.is_protected = true);
        }
        Ok(())
    }

    pub(crate) fn write_rechecks(&self, out: &mut ValueWriter) {
        out.count(self.rechecks.len());
        for (position, due_us) in self.rechecks.by_event.iter() {
            out.position(*position);
            out.int(*due_us);
        }
    }

    pub(crate) fn read_rechecks(
        &mut self,
        from: &mut ValueReader<'_>,
    ) -> Result<(), SnapshotError> {
        for _ in 0..from.count()? {
            let position = from.position()?;
            if !self.queue.is_charged(position) {
                return Err(SnapshotError::Invalid("protected event"));
            }
            self.rechecks.insert(position, from.int()?);
        }
        Ok(())
    }
}

impl Transitions<'_> {
    /// Evicts events until the count and byte limits are met. Counts the evicted events that a room
    /// rule covers, and those that are younger than `window_us`. Each step waits for the previous
    /// one, so the allowance does not change which events are evicted.
    pub(crate) fn enforce_size(
        &mut self,
        capacity: Capacity,

        (now_us, window_us): (u64, u64),
        allowance: &mut Allowance,
    ) -> WindowCuts {
        while let Some(position) = self.events.queue.reweigh_next(capacity, allowance) {
            allowance.spend(self.update_protection(position, now_us));
        }
        while allowance.is_available()
            && let Some(position) = self.events.queue.overflow(capacity)
        {
            allowance.spend(1 + self.update_protection(position, now_us));
            self.events.queue.charge(1);
        }
        let mut cuts = WindowCuts::default();
        while allowance.is_available() {
            if let Some(position) = self.events.rechecks.pop_due(now_us) {
                allowance.spend(1 + self.update_protection(position, now_us));
                continue;
            }
            let Some(event) = self.evict(capacity, now_us) else {
                break;
            };
            allowance.spend(event.work());
            let is_covered = self.events.covered_until_us(self.rooms, &event) > now_us;
            cuts.events += usize::from(now_us - event.at_us < window_us);
            cuts.extended += usize::from(is_covered);
            self.leave_retention(event);
            if is_covered && !self.events.leaving.is_empty() {
                // Unless the caller pins the event, its rule may now cover an earlier one.
                allowance.end_turn();
            }
        }
        cuts
    }

    /// Removes an event from the queue if it exceeds its capacity. A hidden event takes the place
    /// of an event that a current rule retains.
    fn evict(&mut self, capacity: Capacity, now_us: u64) -> Option<EventMeta> {
        if !self.events.queue.exceeds(capacity) {
            return None;
        }
        let is_exposed = self.events.queue.protects_too_much(capacity);
        let hidden = self.events.hidden.first().filter(|_| {
            let chosen = self.events.queue.heaviest(is_exposed);
            let chosen = chosen.and_then(|position| self.events.queue.get(position));
            chosen.is_some_and(|it| {
                it.is_protected
                    && self.events.deadline_us(self.rooms, &self.events.policy, it) > now_us
            })
        });
        let hidden = hidden.and_then(|position| self.events.queue.remove(position));
        hidden.or_else(|| self.events.queue.evict(capacity, is_exposed))
    }

    /// Decides on an event that is charged, or that is about to be. Returns the work done.
    pub(super) fn update_protection(&mut self, position: Position, now_us: u64) -> usize {
        if !self.events.uses_protection() {
            return 0;
        }
        if self.events.replays(OldRule::InexactRoomRules) {
            return self.old_update_protection(position, now_us);
        }
        let (index, event) = self.events.queue.items().find(&position);
        let event = event.expect("the event is retained");
        let (until_us, work) = (
            self.events.covered_until_us(self.rooms, event),
            event.rooms.len(),
        );
        let review_us = match index < self.events.extended.len() {
            true => event.review_us,
            false => event.at_us + self.events.policy.times.max_us,
        };
        let is_protected = now_us < until_us;
        if is_protected && until_us < review_us {
            self.events.rechecks.insert(position, until_us);
        } else {
            self.events.rechecks.remove(position);
        }
        if event.is_protected != is_protected {
            self.events
                .queue
                .change_protection(index, |it| it.is_protected = is_protected);
        }
        work
    }

    /// Has the protection of all charged events decided again, in slices.
    pub(super) fn rebuild_protection(&mut self) {
        if self.events.needs_rechecks() {
            self.events.queue.begin_rebuild();
        }
    }

    /// Has an event's protection decided again before the next eviction.
    pub(super) fn recheck(&mut self, position: Position) {
        if self.events.needs_rechecks() && self.events.queue.is_charged(position) {
            self.events.rechecks.insert(position, 0);
        }
    }

    /// Rechecks the events that are among their rooms' last ones again, after a later event was
    /// deleted or dropped.
    pub(super) fn recheck_predecessors(&mut self, gone: &EventMeta) {
        if !self.events.needs_rechecks() {
            return;
        }
        let mut predecessors = Vec::new();
        for name in gone.rooms.iter() {
            for rule in self.events.rules_of(name).filter(|it| it.last > 0) {
                if self
                    .rooms
                    .displacer(gone.position, name, rule.last)
                    .is_none()
                    && let Some(room) = self.rooms.get(name)
                {
                    let end = self.events.deleted_before(rule, gone.position);
                    predecessors.extend(room.track.displaced(rule.last as usize - 1, end));
                }
            }
        }
        predecessors.into_iter().for_each(|it| self.recheck(it));
    }
}
