//! Protects the events that a room rule covers from eviction (docs/internals/design.md, "Room
//! rules").
//!
//! From `LEVEL_OF_EXACT_RULES` on, a charged event is protected exactly while a rule covers it.
//! Each change that may affect this schedules a *recheck*, and evictions wait for the due rechecks.
//! Below that level, an event never loses its protection.

use imbl::{OrdMap, OrdSet};
use roomcast_types::ids::Position;

use super::aging::time_limit_us;
use super::{EventMeta, Namespace};
use crate::codec::{Reader, SnapshotError, Writer};

/// The charged events whose protection must be decided again, each with a log time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rechecks {
    by_event: OrdMap<Position, u64>,
    by_time: OrdSet<(u64, Position)>,
}

impl Rechecks {
    pub(crate) fn len(&self) -> usize {
        self.by_event.len()
    }

    fn insert(&mut self, position: Position, due_us: u64) {
        self.remove(position);
        self.by_event.insert(position, due_us);
        self.by_time.insert((due_us, position));
    }

    pub(crate) fn remove(&mut self, position: Position) {
        if let Some(due_us) = self.by_event.remove(&position) {
            self.by_time.remove(&(due_us, position));
        }
    }

    pub(super) fn pop_due(&mut self, now_us: u64) -> Option<Position> {
        let &(_, position) = self.by_time.get_min().filter(|it| it.0 <= now_us)?;
        self.remove(position);
        Some(position)
    }
}

impl Namespace {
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
        !self.room_rules.all().is_empty() || self.events.protected_count() > 0
    }

    /// Decides whether a charged event is protected. Returns the work done.
    pub(super) fn update_protection(&mut self, position: Position, now_us: u64) -> usize {
        if !self.uses_protection() {
            return 0;
        }
        let event = self.events.get(position).expect("the event is retained");
        let (until_us, work) = (self.covered_until_us(event), event.rooms.len());
        let review_us = self.next_review_us(event);
        if self.has_exact_rules && now_us < until_us && until_us < review_us {
            self.rechecks.insert(position, until_us);
        } else {
            self.rechecks.remove(position);
        }
        self.events.set_protected(position, now_us < until_us);
        work
    }

    /// Returns the log time until which a rule covers an event; 0 if none does.
    pub(super) fn covered_until_us(&self, event: &EventMeta) -> u64 {
        if !self.has_exact_rules {
            return self.deadline_us(event);
        }
        let limits = event.rooms.iter().filter_map(|name| {
            let rule = self.room_rules.of_room(name)?;
            let successor = self.displacer(event.position, name, rule.last);
            successor.is_none().then(|| time_limit_us(event, rule))
        });
        limits.max().unwrap_or(0)
    }

    /// Has an event's protection decided again before the next eviction.
    pub(super) fn recheck(&mut self, position: Position) {
        if self.has_exact_rules && self.uses_protection() && self.events.is_charged(position) {
            self.rechecks.insert(position, 0);
        }
    }

    /// Rechecks the events that are among their rooms' last ones again, after a later event was
    /// deleted or dropped.
    pub(super) fn recheck_predecessors(&mut self, gone: &EventMeta) {
        for name in gone.rooms.iter() {
            let last = self.room_rules.of_room(name).map_or(0, |rule| rule.last);
            if last > 0
                && self.displacer(gone.position, name, last).is_none()
                && let Some(room) = self.rooms.get(name)
            {
                for position in room.track.displaced(last as usize - 1) {
                    self.recheck(position);
                }
            }
        }
    }
}
