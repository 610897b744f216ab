//! Takes a namespace's events out of retention as they age, unless a room rule extends them
//! (docs/internals/design.md, "Room rules").
//!
//! Events reach the end of the namespace's retention in log order. The extended events therefore
//! precede all others in the queue.

use std::ops::Bound;

use imbl::{OrdMap, OrdSet};
use roomcast_proto::command::RoomRetention;
use roomcast_types::ids::Position;

use super::{EventMeta, Namespace};
use crate::budget::Budget;
use crate::codec::{Reader, SnapshotError, Writer};
use crate::settings::{Retention, Settings};

/// The deadline of an event that a rule retains without a time limit.
const NEVER: u64 = u64::MAX;

/// A displaced event stays for this fraction of the minimum retention. With the whole minimum,
/// every event of a busy room would be extended briefly. Part of the format.
const GRACE_DIVISOR: u64 = 4;

/// The retained events that only a room rule keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Extended {
    /// The log time at which each event is reviewed, in microseconds.
    deadlines: OrdMap<Position, u64>,
    by_deadline: OrdSet<(u64, Position)>,
    /// Set after a change of the rules: the events after this position are yet to be reviewed.
    reviewed_through: Option<Position>,
}

impl Extended {
    pub(crate) fn len(&self) -> usize {
        self.deadlines.len()
    }

    fn insert(&mut self, position: Position, deadline_us: u64) {
        self.deadlines.insert(position, deadline_us);
        if deadline_us != NEVER {
            self.by_deadline.insert((deadline_us, position));
        }
    }

    /// Returns whether the event was extended.
    pub(crate) fn remove(&mut self, position: Position) -> bool {
        let Some(deadline_us) = self.deadlines.remove(&position) else {
            return false;
        };
        self.by_deadline.remove(&(deadline_us, position));
        true
    }

    /// Returns the next event to review, if one is due.
    fn next_due(&mut self, now_us: u64) -> Option<Position> {
        if let Some(through) = self.reviewed_through {
            let mut later = self
                .deadlines
                .range((Bound::Excluded(through), Bound::Unbounded));
            self.reviewed_through = later.next().map(|(position, _)| *position);
        }
        let first = self
            .by_deadline
            .get_min()
            .filter(|(due_us, _)| *due_us <= now_us);
        self.reviewed_through
            .or(first.map(|(_, position)| *position))
    }
}

impl Namespace {
    /// Writes the protected events, and the deadlines of the extended ones.
    pub(crate) fn write_extended(&self, out: &mut Writer) {
        let protected = self.events.protected_items();
        out.count(protected.len());
        protected.iter().for_each(|at| out.position(*at));
        out.option(self.extended.reviewed_through, Writer::position);
        out.count(self.extended.deadlines.len());
        self.extended
            .deadlines
            .values()
            .for_each(|at_us| out.int(*at_us));
    }

    /// Reads what [`Self::write_extended`] wrote, after the events have been restored and charged.
    pub(crate) fn read_extended(&mut self, from: &mut Reader<'_>) -> Result<(), SnapshotError> {
        for position in from.list(Reader::position)? {
            self.events.set_protected(position, true);
        }
        self.extended.reviewed_through = from.option(Reader::position)?;
        let deadlines = from.list(Reader::int)?;
        if deadlines.len() > self.events.charged_count() {
            return Err(SnapshotError::Invalid("extended event"));
        }
        for (event, deadline_us) in self.events.iter().zip(deadlines) {
            self.extended.insert(event.position, deadline_us);
        }
        Ok(())
    }

    /// Adopts changed retention times and room rules, or a new feature level.
    pub(crate) fn configure_retention(&mut self, settings: &Settings, has_exact_rules: bool) {
        let retention = settings.retention_of(&self.name);
        let rules = settings.room_rules_of(&self.name);
        let is_changed = retention != self.retention || rules != self.room_rules;
        if is_changed && !self.extended.deadlines.is_empty() {
            self.extended.reviewed_through = Some(Position::ZERO);
        }
        (self.retention, self.room_rules) = (retention, rules);
        let is_outdated = has_exact_rules && (is_changed || !self.has_exact_rules);
        if is_outdated && self.uses_protection() && self.events.charged_count() > 0 {
            self.events.unweighed = Some(Position::ZERO);
        }
        if has_exact_rules {
            self.tombstones.adopt_rules(&self.room_rules);
        }
        self.has_exact_rules = has_exact_rules;
    }

    /// Returns the latest log time at which [`Self::expire`] visits an event.
    pub(super) fn next_review_us(&self, event: &EventMeta) -> u64 {
        let extended = self.extended.deadlines.get(&event.position).copied();
        extended.unwrap_or(event.at_us + self.retention.max_us)
    }

    /// Returns the position before which events are replayable only as an exception: they are
    /// extended or pinned. Returns `None` if no event is extended.
    pub(crate) fn sparse_before(&self) -> Option<Position> {
        self.extended.deadlines.get_min()?;
        let oldest = self.oldest_unextended().map(|event| event.position);
        Some(oldest.unwrap_or(Position::new(u64::MAX, 0)))
    }

    /// Returns the oldest event that is still within the namespace's own retention.
    fn oldest_unextended(&self) -> Option<&EventMeta> {
        match self.extended.deadlines.get_max() {
            None => self.events.front(),
            Some((last, _)) => self.events.first_after_charged(*last),
        }
    }

    /// Returns the log time at which [`Self::expire`] has something to do.
    pub(crate) fn next_expiry_us(&self) -> Option<u64> {
        let oldest = self.oldest_unextended();
        let due = [
            oldest.map(|event| event.at_us + self.retention.max_us),
            self.extended
                .by_deadline
                .get_min()
                .map(|(due_us, _)| *due_us),
            self.extended.reviewed_through.map(|_| 0),
        ];
        due.into_iter().flatten().min()
    }

    /// Returns the log time of the next early-drop check, or `None` if the oldest event expires
    /// first.
    pub(crate) fn next_check_us(&self) -> Option<u64> {
        let at_us = self.oldest_unextended()?.at_us;
        let Retention { max_us, min_us } = self.retention;
        let due_us = at_us.saturating_add(min_us).max(self.check_after_us);
        (due_us < at_us + max_us).then_some(due_us)
    }

    /// Takes the events that are too old out of retention, within a budget.
    pub(crate) fn expire(&mut self, now_us: u64, budget: &mut Budget) {
        while budget.has_work()
            && let Some(position) = self.extended.next_due(now_us)
        {
            budget.spend(self.events.get(position).map_or(1, EventMeta::work));
            self.review(position, now_us);
        }
        self.drop_acknowledged(None, self.retention.max_us, now_us, budget);
    }

    /// Takes the oldest events out of retention, or extends them, while they are acknowledged and
    /// at least `age_us` old. Returns true if the next event is old enough but not acknowledged.
    pub(crate) fn drop_acknowledged(
        &mut self,
        acknowledged: Option<Position>,
        age_us: u64,
        now_us: u64,
        budget: &mut Budget,
    ) -> bool {
        while let Some(event) = self.oldest_unextended()
            && event.at_us + age_us <= now_us
        {
            if acknowledged.is_some_and(|acknowledged| event.position > acknowledged) {
                return true;
            }
            if !budget.has_work() {
                return false;
            }
            budget.spend(event.work());
            self.extend_or_remove(event.position, self.deadline_us(event), now_us);
        }
        false
    }

    /// Reviews the charged events that a new event has pushed out of a room's last events.
    /// The reviews beyond the budget are left to the namespace's timer.
    pub(super) fn review_displaced(
        &mut self,
        rooms: &[std::sync::Arc<str>],
        now_us: u64,
        budget: &mut Budget,
    ) {
        if self.events.charged_count() == 0 {
            return;
        }
        for name in rooms {
            let last = self.room_rules.of_room(name).map_or(0, |rule| rule.last);
            let room = self.rooms.get(name).filter(|_| last > 0);
            let displaced = room.map(|room| room.track.displaced(last as usize));
            for position in displaced.into_iter().flatten() {
                self.recheck(position);
                if budget.has_work() {
                    budget.spend(self.review(position, now_us));
                } else if self.extended.remove(position) {
                    self.extended.insert(position, now_us);
                }
            }
        }
    }

    /// Decides again how long an event stays, if it is extended. Returns the work done.
    pub(super) fn review(&mut self, position: Position, now_us: u64) -> usize {
        if !self.extended.remove(position) {
            return 0;
        }
        let event = self
            .events
            .get(position)
            .expect("extended events are retained");
        let work = event.work();
        self.extend_or_remove(position, self.deadline_us(event), now_us);
        work
    }

    fn extend_or_remove(&mut self, position: Position, deadline_us: u64, now_us: u64) {
        if deadline_us > now_us {
            if !self.events.is_charged(position) {
                self.events.charge(1);
            }
            self.extended.insert(position, deadline_us);
            self.update_protection(position, now_us);
        } else if let Some(event) = self.events.remove_old(position) {
            self.leave_retention(event);
        }
    }

    /// Returns the log time until which the rules of an event's rooms retain it; 0 if none does.
    pub(super) fn deadline_us(&self, event: &EventMeta) -> u64 {
        let deadlines = event.rooms.iter().filter_map(|name| {
            let rule = self.room_rules.of_room(name)?;
            let by_count_us = self.displaced_us(event, name, rule.last);
            Some(time_limit_us(event, rule).min(by_count_us.unwrap_or(NEVER)))
        });
        deadlines.max().unwrap_or(0)
    }

    /// Returns when an event that is no longer among a room's `last` events may be dropped. The
    /// delay lets a join that has just chosen the event replay it.
    fn displaced_us(&self, event: &EventMeta, room: &str, last: u32) -> Option<u64> {
        let successor = self.displacer(event.position, room, last)?;
        let Retention { max_us, min_us } = self.retention;
        Some(self.event(successor)?.at_us + min_us.min(max_us) / GRACE_DIVISOR)
    }

    /// Returns the event that has pushed a position out of a room's `last` events.
    pub(super) fn displacer(&self, position: Position, room: &str, last: u32) -> Option<Position> {
        let between = last.checked_sub(1)? as usize;
        let track = &self.rooms.get(room)?.track;
        track.get(track.index_after(position) + between)
    }
}

/// Returns the log time until which a rule covers an event that is not displaced.
pub(super) fn time_limit_us(event: &EventMeta, rule: &RoomRetention) -> u64 {
    match rule.retention_ms {
        0 if event.is_deleted => 0,
        0 => NEVER,
        ms => event.at_us + ms * 1000,
    }
}
