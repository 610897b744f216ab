//! The bodies of `OldRule::InexactRoomRules` (see `node/state/src/old_rules.rs`). Its levels have
//! no rechecks, no hidden events and no limit on the work of an eviction.

use roomcast_types::ids::Position;

use super::{RetainedEvents, Transitions};
use crate::eviction::Capacity;
use crate::old_rules::OldRule;
use crate::work::Allowance;

impl RetainedEvents {
    pub(super) fn replays(&self, rule: OldRule) -> bool {
        self.old_rule == Some(rule)
    }
}

impl Transitions<'_> {
    /// Charges up to `charges_max` events, and evicts until the count and byte limits are met.
    /// Small and large protected events share one quarter.
    pub(crate) fn old_enforce_size(&mut self, capacity: Capacity, charges_max: usize, now_us: u64) {
        let (queue, mut unlimited) = (&mut self.events.queue, Allowance::UNLIMITED);
        while queue.reweigh_next(capacity, &mut unlimited).is_some() {}
        for _ in 0..charges_max {
            let Some(position) = self.events.queue.overflow(capacity) else {
                break;
            };
            self.update_protection(position, now_us);
            self.events.queue.charge(1);
        }
        let weight_max = (capacity.unit().saturating_mul(capacity.count)).min(capacity.bytes) / 4;
        loop {
            let is_exposed = self.events.queue.protected_weight() > weight_max;
            let Some(event) = self.events.queue.evict(capacity, is_exposed) else {
                return;
            };
            self.leave_retention(event);
        }
    }

    /// Protects an event if a rule retains it at this moment. Nothing schedules a recheck.
    pub(super) fn old_update_protection(&mut self, position: Position, now_us: u64) -> usize {
        let events = &mut *self.events;
        let (index, event) = events.queue.items().find(&position);
        let event = event.expect("the event is retained");
        let work = event.rooms.len();
        let is_protected = now_us < events.deadline_us(self.rooms, &events.policy, event);
        if event.is_protected != is_protected {
            (events.queue).change_protection(index, |it| it.is_protected = is_protected);
        }
        work
    }

    pub(crate) fn end_inexact_room_rules(&mut self) {
        self.events.old_rule = None;
        self.rebuild_protection();
        (self.rooms.tombstones_mut()).adopt_rules(&self.events.policy.rules);
    }
}
