//! Protects the events that a room rule covers from eviction (see
//! `node/state/src/namespace/aging.rs`).
//!
//! From `Feature::ExactRules` on, a charged event is protected exactly while a rule covers it.
//! Each change that may affect this schedules a *recheck*, and evictions wait for the due rechecks.
//! Below that level, an event never loses its protection.
//!
//! Without protection, these events would lose against a flood of rooms with one event each,
//! because they are the oldest. A displaced event loses its protection so that a busy gauge cannot
//! fill the protected quarter.

use roomcast_types::ids::Position;

use super::aging::time_limit_us;
use super::{EventMeta, Namespace};
use crate::fair_queue::Capacity;
use crate::format::{Reader, SnapshotError, Writer};
use crate::sorted::SortedMap;

/// The charged events whose protection must be decided again, each with a log time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rechecks {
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
}

impl Namespace {
    pub(crate) fn write_protected(&self, out: &mut Writer) {
        let count = self.events.protected_count();
        out.count(count);
        for event in self.events.iter().filter(|it| it.is_protected).take(count) {
            out.position(event.position);
        }
    }

    /// The events must have been restored and charged.
    pub(crate) fn read_protected(&mut self, from: &mut Reader<'_>) -> Result<(), SnapshotError> {
        for _ in 0..from.count()? {
            let (index, event) = self.events.items().find(&from.position()?);
            if event.is_none() || index >= self.events.charged_count() {
                return Err(SnapshotError::Invalid("protected event"));
            }
            self.events
                .change_protection(index, |it| it.is_protected = true);
        }
        Ok(())
    }

    pub(crate) fn write_rechecks(&self, out: &mut Writer) {
        out.count(self.rechecks.len());
        for (position, due_us) in self.rechecks.by_event.iter() {
            out.position(*position);
            out.int(*due_us);
        }
    }

    pub(crate) fn read_rechecks(&mut self, from: &mut Reader<'_>) -> Result<(), SnapshotError> {
        for _ in 0..from.count()? {
            let position = from.position()?;
            if !self.events.is_charged(position) {
                return Err(SnapshotError::Invalid("protected event"));
            }
            self.rechecks.insert(position, from.int()?);
        }
        Ok(())
    }

    /// Whether an event may gain or lose its protection.
    pub(super) fn uses_protection(&self) -> bool {
        self.rule_count > 0 || self.events.protected_count() > 0
    }

    /// Decides on an event that is charged, or that is about to be. Returns the work done.
    pub(super) fn update_protection(&mut self, position: Position, now_us: u64) -> usize {
        if !self.uses_protection() {
            return 0;
        }
        let (index, event) = self.events.items().find(&position);
        let event = event.expect("the event is retained");
        let (until_us, work) = (self.covered_until_us(event), event.rooms.len());
        let review_us = match index < self.extended.len() {
            true => event.review_us,
            false => event.at_us + self.policy.times.max_us,
        };
        let is_protected = now_us < until_us;
        if self.has_exact_rules && is_protected && until_us < review_us {
            self.rechecks.insert(position, until_us);
        } else {
            self.rechecks.remove(position);
        }
        if event.is_protected != is_protected {
            self.events
                .change_protection(index, |it| it.is_protected = is_protected);
        }
        work
    }

    /// Returns the log time until which a rule covers an event; 0 if none does.
    pub(super) fn covered_until_us(&self, event: &EventMeta) -> u64 {
        if !self.has_exact_rules {
            return self.deadline_us(&self.policy, event);
        }
        // Beside current rules, former ones protect only events that `evict` can take instead.
        let is_replaceable = event.review_us > 0 && !event.is_deleted;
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
                rules.filter(|it| self.displacer(event.position, name, it.last).is_none());
            covering.map(|rule| time_limit_us(event, rule)).max()
        });
        limits.max().unwrap_or(0)
    }

    /// Removes an event from the queue if it exceeds its capacity. A hidden event takes the place
    /// of an event that a current rule retains.
    pub(super) fn evict(&mut self, capacity: Capacity, now_us: u64) -> Option<EventMeta> {
        if !self.events.exceeds(capacity) {
            return None;
        }
        let is_exposed = match self.has_exact_rules {
            true => self.events.protects_too_much(capacity),
            false => self.events.protects_too_much_weight(capacity),
        };
        let hidden = self.hidden.first().filter(|_| {
            let chosen = self.events.heaviest(is_exposed);
            let chosen = chosen.and_then(|position| self.events.get(position));
            chosen.is_some_and(|it| it.is_protected && self.deadline_us(&self.policy, it) > now_us)
        });
        let hidden = hidden.and_then(|position| self.events.remove(position));
        hidden.or_else(|| self.events.evict(capacity, is_exposed))
    }

    /// Whether a change in a room can affect the protection of an event.
    pub(super) fn needs_rechecks(&self) -> bool {
        self.has_exact_rules && self.uses_protection() && self.events.charged_count() > 0
    }

    /// Has an event's protection decided again before the next eviction.
    pub(super) fn recheck(&mut self, position: Position) {
        if self.needs_rechecks() && self.events.is_charged(position) {
            self.rechecks.insert(position, 0);
        }
    }

    /// Rechecks the events that are among their rooms' last ones again, after a later event was
    /// deleted or dropped.
    pub(super) fn recheck_predecessors(&mut self, gone: &EventMeta) {
        if !self.needs_rechecks() {
            return;
        }
        let mut predecessors = Vec::new();
        for name in gone.rooms.iter() {
            for rule in self.rules_of(name).filter(|it| it.last > 0) {
                if self.displacer(gone.position, name, rule.last).is_none()
                    && let Some(room) = self.rooms.get(name)
                {
                    let end = self.deleted_before(rule, gone.position);
                    predecessors.extend(room.track.displaced(rule.last as usize - 1, end));
                }
            }
        }
        predecessors.into_iter().for_each(|it| self.recheck(it));
    }
}
