//! Predicts what a change of the settings would do to the retained events.

use roomcast_types::ids::Position;

use super::RetainedEvents;
use crate::eviction::Capacity;
use crate::rooms::RoomTable;
use crate::settings::RetentionPolicy;

/// What a change of the settings would do to the retained events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Removals {
    /// The visible events that would be too old.
    pub expired: u64,
    /// An estimate of the events that would be dropped permanently: those beyond the size
    /// limits, and the hidden ones whose grace period would end.
    pub evicted: u64,
    /// The hidden events that would be visible again.
    pub restored: u64,
    /// How long the expired events would stay stored, in milliseconds.
    pub grace_ms: u64,
}

impl RetainedEvents {
    /// Counts the events that would not fit a capacity, as if the oldest were evicted first.
    pub(crate) fn excess(&self, capacity: Capacity) -> u64 {
        let (mut count, mut bytes) = (self.queue.len() as u64, self.queue.bytes());
        let evicted = self.queue.iter().take_while(|event| {
            let is_over = count > capacity.count || bytes > capacity.bytes;
            (count, bytes) = (count - 1, bytes - u64::from(event.bytes));
            is_over
        });
        evicted.filter(|event| !event.is_deleted()).count() as u64
    }

    /// Adds the events whose state would change under a policy and its `former` policies.
    pub(crate) fn preview(
        &self,
        rooms: &RoomTable,
        (policy, former): (&RetentionPolicy, &[RetentionPolicy]),
        acknowledged: Option<Position>,
        now_us: u64,
        removals: &mut Removals,
    ) {
        for event in self.queue.iter().filter(|event| !event.is_deleted()) {
            let is_kept = |by| self.kept_until_us(rooms, by, event, acknowledged, now_us) > now_us;
            match (self.hidden.contains(event), is_kept(policy)) {
                (true, true) => removals.restored += 1,
                (false, false) => removals.expired += u64::from(is_kept(&self.policy)),
                (true, false) => removals.evicted += u64::from(!former.iter().any(is_kept)),
                (false, true) => {}
            }
        }
    }
}
