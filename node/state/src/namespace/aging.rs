//! Takes a namespace's events out of retention as they age, unless a room rule extends them
//! (docs/internals/design.md, "Room rules").

use roomcast_proto::command::RoomRetention;
use roomcast_types::ids::Position;

use super::extended::NEVER;
use super::{EventMeta, Namespace};
use crate::budget::Budget;
use crate::settings::{Retention, Settings};

/// A displaced event stays for this fraction of the minimum retention. With the whole minimum,
/// every event of a busy room would be extended briefly. Part of the format.
const GRACE_DIVISOR: u64 = 4;

impl Namespace {
    /// Adopts changed retention times and room rules, or a new feature level.
    pub(crate) fn configure_retention(&mut self, settings: &Settings, has_exact_rules: bool) {
        let retention = settings.retention_of(&self.name);
        let rules = settings.room_rules_of(&self.name);
        let is_changed = retention != self.retention || rules != self.room_rules;
        if is_changed {
            self.extended.review_all();
        }
        (self.retention, self.room_rules) = (retention, rules);
        let is_outdated = has_exact_rules && (is_changed || !self.has_exact_rules);
        if is_outdated && self.uses_protection() && self.events.charged_count() > 0 {
            self.events.begin_rebuild();
        }
        if has_exact_rules {
            self.tombstones.adopt_rules(&self.room_rules);
        }
        self.has_exact_rules = has_exact_rules;
    }

    /// Returns the position before which events are replayable only as an exception: they are
    /// extended or pinned. Returns `None` if no event is extended.
    pub(crate) fn sparse_before(&self) -> Option<Position> {
        if self.extended.len() == 0 {
            return None;
        }
        let oldest = self.oldest_unextended().map(|event| event.position);
        Some(oldest.unwrap_or(Position::new(u64::MAX, 0)))
    }

    /// Returns the oldest event that is still within the namespace's own retention.
    fn oldest_unextended(&self) -> Option<&EventMeta> {
        self.events.items().at(self.extended.len())
    }

    /// Returns the log time at which [`Self::expire`] has something to do.
    pub(crate) fn next_expiry_us(&self) -> Option<u64> {
        let oldest = self.oldest_unextended();
        let due = [
            oldest.map(|event| event.at_us + self.retention.max_us),
            self.extended.next_due_us(),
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
            && let Some(position) = self.extended.next_due(&self.events, now_us)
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
            self.extend_or_remove(self.extended.len(), now_us);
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
        if self.extended.len() == 0 && !self.needs_rechecks() {
            return;
        }
        for name in rooms {
            let Some(rule) = self.room_rules.of_room(name).filter(|it| it.last > 0) else {
                continue;
            };
            let end = self.deleted_before(rule, Position::MAX);
            let room = self.rooms.get(name);
            let displaced = room.map(|room| room.track.displaced(rule.last as usize, end));
            for position in displaced.into_iter().flatten() {
                self.recheck(position);
                if budget.has_work() {
                    budget.spend(self.review(position, now_us));
                } else if let Some(index) = self.extended.index_of(&self.events, position) {
                    self.extended.set(&mut self.events, index, now_us);
                }
            }
        }
    }

    /// Returns the end of the deleted events that a change at a position can affect. A rule without
    /// a time limit covers no deleted event, but the released levels review them too.
    pub(super) fn deleted_before(&self, rule: &RoomRetention, change: Position) -> Position {
        match self.has_exact_rules && rule.retention_ms == 0 {
            true => Position::ZERO,
            false => change,
        }
    }

    /// Decides again how long an event stays, if it is extended. Returns the work done.
    pub(super) fn review(&mut self, position: Position, now_us: u64) -> usize {
        let index = self.extended.index_of(&self.events, position);
        index.map_or(0, |index| self.extend_or_remove(index, now_us))
    }

    /// Returns the work done for the event at an index of the queue.
    fn extend_or_remove(&mut self, index: usize, now_us: u64) -> usize {
        let event = self
            .events
            .items()
            .at(index)
            .expect("the event is retained");
        let (position, work, deadline_us) = (event.position, event.work(), self.deadline_us(event));
        if deadline_us > now_us {
            self.extended.set(&mut self.events, index, deadline_us);
            self.update_protection(position, now_us);
            if index == self.events.charged_count() {
                self.events.charge(1);
            }
        } else if let Some(event) = self.events.remove_at(index) {
            self.leave_retention(event);
        }
        work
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
