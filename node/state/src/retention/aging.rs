//! Takes a namespace's events out of retention as they age, unless a room rule or a grace period
//! extends them.
//!
//! A rule of `retention_by_room` *extends* an event that would leave retention because of its age
//! or because all sessions have acknowledged it. The event stays until no rule of its rooms covers
//! it any more. It still counts towards the size limits.
//!
//! A rule never shortens retention. One session is usually in several rooms. If a dashboard room
//! kept only its last value, every client that missed two values would lose its whole session.
//!
//! - A rule with a count covers an event while its room has fewer counted events after it. A
//!   displaced event stays for a quarter of `retention_min`, so that a join that has just chosen it
//!   can replay it.
//! - A publish reviews the events that it displaces. A change of the rules reviews all extended
//!   events, in slices.
//! - The notice of a deletion displaces no event. Otherwise it would replace a room's last value.
//! - A rule without a time limit covers neither a deleted event nor a notice, because their room
//!   could then never be freed. This is the only case in which a deletion drops an event.

use std::sync::Arc;

use roomcast_proto::command::RoomRetention;
use roomcast_types::ids::Position;

use super::event::EventMeta;
use super::extended::NEVER;
use super::{RetainedEvents, Transitions};
use crate::old_rules::OldRule;
use crate::rooms::RoomTable;
use crate::settings::{Retention, RetentionPolicy, Settings};
use crate::work::Allowance;

/// A displaced event stays for this fraction of the minimum retention. With the whole minimum,
/// every event of a busy room would be extended briefly. Part of the format.
const DELAY_DIVISOR: u64 = 4;

/// Consulting this many former policies costs as much as dropping the event. Part of the format.
const POLICIES_PER_UNIT: usize = 8;

/// The interval, in microseconds of log time, between checks of a namespace whose oldest event is
/// waiting for an acknowledgement. All checks are aligned, so that an idle log needs one tick for
/// all of them. Part of the format.
const DROP_CHECK_INTERVAL_US: u64 = 5_000_000;

impl RetainedEvents {
    /// Adopts the settings of the grace periods. Returns whether that changes anything.
    pub(super) fn adopt_former<'a>(
        &mut self,
        namespace: &str,
        all: impl Iterator<Item = &'a Settings>,
    ) -> bool {
        let before = std::mem::take(&mut self.former);
        for policy in all.map(|settings| RetentionPolicy::of(settings, namespace)) {
            if self.policies().all(|known| *known != policy) {
                self.former.push(policy);
                self.acknowledged.get_or_insert_default();
            }
        }
        self.rule_count = self.policies().map(|it| it.rules.all().len()).sum();
        self.former != before
    }

    /// Iterates over the policies that decide which events are stored.
    pub(super) fn policies(&self) -> impl Iterator<Item = &RetentionPolicy> {
        std::iter::once(&self.policy).chain(&self.former)
    }

    /// Iterates over a room's rule in each of those policies.
    pub(super) fn rules_of(&self, room: &str) -> impl Iterator<Item = &RoomRetention> {
        self.policies().filter_map(|it| it.rules.of_room(room))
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
        self.queue.items().at(self.extended.len())
    }

    /// Returns the log time at which [`Self::expire`] has something to do.
    pub(crate) fn next_expiry_us(&self) -> Option<u64> {
        let oldest = self.oldest_unextended();
        let due = [
            oldest.map(|event| event.at_us + self.policy.times.max_us),
            self.extended.next_due_us(),
        ];
        due.into_iter().flatten().min()
    }

    /// Returns the log time of the next early-drop check, or `None` if the oldest event expires
    /// first.
    pub(crate) fn next_check_us(&self) -> Option<u64> {
        let at_us = self.oldest_unextended()?.at_us;
        let Retention { max_us, min_us } = self.policy.times;
        let due_us = at_us.saturating_add(min_us).max(self.check_after_us);
        (due_us < at_us + max_us).then_some(due_us)
    }

    /// Returns the end of the deleted events that a change at a position can affect. A rule without
    /// a time limit covers no deleted event.
    pub(super) fn deleted_before(&self, rule: &RoomRetention, change: Position) -> Position {
        if self.replays(OldRule::InexactRoomRules) {
            return change;
        }
        match rule.retention_ms == 0 {
            true => Position::ZERO,
            false => change,
        }
    }

    /// Returns a log time until which a policy retains an event, by its rules or by its times.
    /// An event after `acknowledged` is reviewed whenever its age has doubled.
    pub(super) fn kept_until_us(
        &self,
        rooms: &RoomTable,
        policy: &RetentionPolicy,
        event: &EventMeta,
        acknowledged: Option<Position>,
        now_us: u64,
    ) -> u64 {
        if self.replays(OldRule::InexactRoomRules) {
            return self.deadline_us(rooms, policy, event);
        }
        let mut age_us = policy.shortest_us();
        if acknowledged.is_some_and(|acknowledged| acknowledged < event.position) {
            let doubled_us = now_us.saturating_sub(event.at_us).saturating_mul(2);
            age_us = age_us.max(doubled_us.min(policy.times.max_us));
        }
        self.deadline_us(rooms, policy, event)
            .max(event.at_us + age_us)
    }

    /// Returns the log time until which the rules of an event's rooms retain it; 0 if none does.
    pub(super) fn deadline_us(
        &self,
        rooms: &RoomTable,
        policy: &RetentionPolicy,
        event: &EventMeta,
    ) -> u64 {
        let deadlines = event.rooms.iter().filter_map(|name| {
            let rule = policy.rules.of_room(name)?;
            let successor = rooms.displacer(event.position, name, rule.last);
            let successor = successor.and_then(|position| self.get(position));
            // The delay lets a join that has just chosen a displaced event replay it.
            let by_count_us = successor.map(|it| it.at_us + policy.shortest_us() / DELAY_DIVISOR);
            Some(time_limit_us(event, rule).min(by_count_us.unwrap_or(NEVER)))
        });
        deadlines.max().unwrap_or(0)
    }
}

impl Transitions<'_> {
    /// Adopts changed retention times, room rules and grace periods.
    pub(crate) fn configure<'a>(
        &mut self,
        namespace: &str,
        settings: &Settings,
        former: impl Iterator<Item = &'a Settings>,
    ) {
        let policy = RetentionPolicy::of(settings, namespace);
        let is_new = std::mem::replace(&mut self.events.policy, policy) != self.events.policy;
        let is_changed = self.events.adopt_former(namespace, former) || is_new;
        if is_changed {
            self.events.extended.review_all();
        }
        if self.events.replays(OldRule::InexactRoomRules) {
            return;
        }
        if is_new && settings.retention_grace_ms > 0 {
            self.events.acknowledged.get_or_insert_default();
        }
        if is_changed {
            self.rebuild_protection();
        }
        self.rooms
            .tombstones_mut()
            .adopt_rules(&self.events.policy.rules);
    }

    /// Takes the events that are too old out of retention, within an allowance.
    pub(crate) fn expire(&mut self, now_us: u64, allowance: &mut Allowance) {
        while allowance.is_available()
            && let Some(position) = self.events.extended.next_due(&self.events.queue, now_us)
        {
            allowance.spend(self.review(position, now_us).max(1));
        }
        self.drop_acknowledged(None, self.events.policy.times.max_us, now_us, allowance);
    }

    /// Removes events of any age, within an allowance.
    pub(crate) fn purge(&mut self, allowance: &mut Allowance) {
        while allowance.is_available()
            && !self.events.queue.is_empty()
            && let Some(event) = self.events.queue.remove_at(0)
        {
            allowance.spend(event.work());
            self.leave_retention(event);
        }
    }

    /// Takes out the events up to `acknowledged` that have reached the minimum retention. If an
    /// unacknowledged event has reached it, the check is repeated later.
    pub(crate) fn drop_early(
        &mut self,
        acknowledged: Option<Position>,
        now_us: u64,
        allowance: &mut Allowance,
    ) {
        let age_us = self.events.policy.times.min_us;
        if self.drop_acknowledged(acknowledged, age_us, now_us, allowance) {
            let intervals = now_us / DROP_CHECK_INTERVAL_US + 1;
            self.events.check_after_us = intervals.saturating_mul(DROP_CHECK_INTERVAL_US);
        }
    }

    /// Takes the oldest events out of retention, or extends them, while they are acknowledged and
    /// at least `age_us` old. Returns true if the next event is old enough but not acknowledged.
    fn drop_acknowledged(
        &mut self,
        acknowledged: Option<Position>,
        age_us: u64,
        now_us: u64,
        allowance: &mut Allowance,
    ) -> bool {
        while let Some(event) = self.events.oldest_unextended()
            && event.at_us + age_us <= now_us
        {
            if acknowledged.is_some_and(|acknowledged| event.position > acknowledged) {
                return true;
            }
            if !allowance.is_available() {
                return false;
            }
            allowance.spend(self.extend_or_remove(self.events.extended.len(), now_us));
        }
        false
    }

    /// Reviews the charged events that a new event has pushed out of a room's last events.
    /// The reviews beyond the allowance are left to the namespace's timer.
    pub(super) fn review_displaced(
        &mut self,
        rooms: &[Arc<str>],
        now_us: u64,
        allowance: &mut Allowance,
    ) {
        if self.events.extended.len() == 0 && !self.events.needs_rechecks() {
            return;
        }
        for name in rooms {
            let mut displaced = Vec::new();
            for rule in self.events.rules_of(name).filter(|it| it.last > 0) {
                let end = self.events.deleted_before(rule, Position::MAX);
                if let Some(room) = self.rooms.get(name) {
                    displaced.extend(room.track.displaced(rule.last as usize, end));
                }
            }
            for position in displaced {
                self.recheck(position);
                if allowance.is_available() {
                    allowance.spend(self.review(position, now_us));
                } else if let Some(index) =
                    self.events.extended.index_of(&self.events.queue, position)
                {
                    self.events
                        .extended
                        .set(&mut self.events.queue, index, now_us);
                }
            }
        }
    }

    /// Decides again how long an event stays, if it is extended. Returns the work done.
    pub(super) fn review(&mut self, position: Position, now_us: u64) -> usize {
        let index = self.events.extended.index_of(&self.events.queue, position);
        index.map_or(0, |index| self.extend_or_remove(index, now_us))
    }

    /// Returns the work done for the event at an index of the queue.
    fn extend_or_remove(&mut self, index: usize, now_us: u64) -> usize {
        let event = self
            .events
            .queue
            .items()
            .at(index)
            .expect("the event is retained");
        let (position, work) = (
            event.position,
            event.work() * (1 + self.events.former.len() / POLICIES_PER_UNIT),
        );
        let until_us = |policy| {
            self.events
                .kept_until_us(self.rooms, policy, event, self.events.acknowledged, now_us)
        };
        let mut deadline_us = until_us(&self.events.policy);
        let is_hidden = deadline_us <= now_us;
        if is_hidden {
            deadline_us = self.events.former.iter().map(until_us).max().unwrap_or(0);
        }
        if deadline_us > now_us {
            self.events
                .hidden
                .set(event, is_hidden && !event.is_deleted());
            // Only the event of a rule has set memory aside for its account.
            let charged = self.events.queue.charged_count();
            let begins_charge =
                !is_hidden && index == charged && index == self.events.extended.len();
            self.events
                .extended
                .set(&mut self.events.queue, index, deadline_us);
            if index < charged || begins_charge {
                self.update_protection(position, now_us);
            }
            if begins_charge {
                self.events.queue.charge(1);
            }
        } else if let Some(event) = self.events.queue.remove_at(index) {
            self.leave_retention(event);
        }
        work
    }
}

/// Returns the log time until which a rule covers an event that is not displaced.
pub(super) fn time_limit_us(event: &EventMeta, rule: &RoomRetention) -> u64 {
    match rule.retention_ms {
        0 if !event.is_counted() => 0,
        0 => NEVER,
        ms => event.at_us + ms * 1000,
    }
}
