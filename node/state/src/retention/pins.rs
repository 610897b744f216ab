//! The events that have left retention and that durable subscribers still need (see
//! `node/state/src/sessions/subscribers.rs`). The caller decides for whom an event is pinned.

use roomcast_types::ids::Position;

use super::event::EventMeta;
use super::{RetainedEvents, Transitions};
use crate::format::{Decoded, SnapshotError};
use crate::work::Allowance;

/// An event that has left retention and is pinned for durable subscribers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PinnedEvent {
    pub(super) event: EventMeta,
    /// The number of subscribers that pin it; 0 while the event waits in the backlog to be dropped.
    pub(super) pin_count: u32,
}

impl RetainedEvents {
    pub(crate) fn pinned_count(&self) -> usize {
        self.pinned.len()
    }

    pub(crate) fn pinned_event(&self, position: Position) -> Option<&EventMeta> {
        Some(&self.pinned.get(&position)?.event)
    }

    pub(crate) fn has_pinned_after(&self, position: Position) -> bool {
        self.pinned.last().is_some_and(|(last, _)| *last > position)
    }

    /// Iterates over the pinned events with their numbers of pins. A released event has none.
    pub(crate) fn pin_counts(&self) -> impl Iterator<Item = (Position, u32)> {
        self.pinned
            .iter()
            .map(|(position, pinned)| (*position, pinned.pin_count))
    }

    /// Returns the events that have just left retention, if there are any. The caller must pass
    /// each of them to [`Transitions::pin`] or to [`Transitions::drop_event`].
    pub(crate) fn take_leaving(&mut self) -> Option<Vec<EventMeta>> {
        if self.leaving.is_empty() {
            return None;
        }
        Some(std::mem::take(&mut self.leaving))
    }

    /// Counts a pin that a decoded session has, and returns the bytes charged for the event.
    pub(crate) fn restore_pin(&mut self, position: Position) -> Decoded<u64> {
        let pinned = self.pinned.value_mut(&position);
        let pinned = pinned.ok_or(SnapshotError::Invalid("pinned event"))?;
        pinned.pin_count += 1;
        Ok(u64::from(pinned.event.bytes))
    }
}

impl Transitions<'_> {
    /// Pins an event that is leaving for so many subscribers.
    pub(crate) fn pin(&mut self, event: EventMeta, subscribers: usize) {
        let pin_count = u32::try_from(subscribers).expect("the count is at most subscribers_max");
        self.events.pinned_bytes += u64::from(event.bytes);
        self.events
            .pinned
            .insert((event.position, PinnedEvent { event, pin_count }));
    }

    /// Removes one pin from an event. Returns the bytes charged for the event, and whether that was
    /// its last pin.
    pub(crate) fn unpin(&mut self, position: Position) -> (u64, bool) {
        let Some(pinned) = self.events.pinned.value_mut(&position) else {
            debug_assert!(false, "an event in a subscriber's list is pinned");
            return (0, false);
        };
        pinned.pin_count -= 1;
        (u64::from(pinned.event.bytes), pinned.pin_count == 0)
    }

    /// Drops an event that has lost its last pin.
    pub(crate) fn drop_released(
        &mut self,
        position: Position,
        allowance: &mut Allowance,
    ) -> Option<EventMeta> {
        let (_, PinnedEvent { event, .. }) = self.events.pinned.remove(&position)?;
        allowance.spend(event.work());
        self.events.pinned_bytes -= u64::from(event.bytes);
        self.drop_event(&event);
        Some(event)
    }
}
