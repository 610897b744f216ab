//! The events that each durable subscriber has pinned, and its limits on them.

use imbl::OrdSet;
use roomcast_types::ids::{Incarnation, Position, SocketId};

use super::SessionTable;
use super::session::Session;
use super::subscribers::Subscription;
use crate::effects::SubscriberLimit;
use crate::format::Decoded;
use crate::retention::{EventMeta, RetainedEvents};
use crate::settings::Settings;

impl SessionTable {
    /// Returns the durable subscribers that have pinned events.
    pub(crate) fn pinning(&self) -> &OrdSet<SocketId> {
        &self.pinning
    }

    /// Adds a pin to a subscriber. Returns whether its cursor has passed all of its other pins,
    /// which then only await their release.
    pub(crate) fn pin(
        &mut self,
        id: &SocketId,
        event: &EventMeta,
        cursor: Option<Position>,
    ) -> bool {
        let subscription = self.subscription_mut(id);
        let is_first = subscription.pinned.get_max().copied() <= cursor;
        subscription.pinned.insert(event.position);
        subscription.pinned_bytes += u64::from(event.bytes);
        self.pinning.insert(*id);
        is_first
    }

    /// Removes a subscriber's pins up to a position. [`Self::subtract_pinned_bytes`] must follow.
    pub(crate) fn take_pins_through(&mut self, id: &SocketId, through: Position) -> Vec<Position> {
        let pinned = &mut self.subscription_mut(id).pinned;
        let taken: Vec<Position> = pinned.range(..=through).copied().collect();
        if taken.len() == pinned.len() {
            pinned.clear();
            self.pinning.remove(id);
        } else {
            for position in &taken {
                pinned.remove(position);
            }
        }
        taken
    }

    /// Removes the pins of the events that are no longer addressed to a session.
    /// [`Self::subtract_pinned_bytes`] must follow.
    pub(crate) fn take_unaddressed_pins(
        &mut self,
        id: &SocketId,
        events: &RetainedEvents,
    ) -> Vec<Position> {
        let session = &self[id];
        let is_addressed = |position: &Position| {
            events
                .pinned_event(*position)
                .is_some_and(|event| session.is_recipient(event))
        };
        let (kept, taken): (Vec<Position>, Vec<Position>) = session.pins().partition(is_addressed);
        if !taken.is_empty() {
            if kept.is_empty() {
                self.pinning.remove(id);
            }
            self.subscription_mut(id).pinned = kept.into_iter().collect();
        }
        taken
    }

    pub(crate) fn subtract_pinned_bytes(&mut self, id: &SocketId, bytes: u64) {
        self.subscription_mut(id).pinned_bytes -= bytes;
    }

    /// Removes all pins of an event, and returns their number.
    pub(crate) fn remove_pins_of(&mut self, event: &EventMeta) -> usize {
        let has_pin = |id: &&SocketId| {
            let subscription = self[*id].subscription.as_ref();
            subscription.is_some_and(|subscription| subscription.pinned.contains(&event.position))
        };
        let subscribers: Vec<SocketId> = self.pinning.iter().filter(has_pin).copied().collect();
        for id in &subscribers {
            let subscription = self.subscription_mut(id);
            subscription.pinned.remove(&event.position);
            subscription.pinned_bytes -= u64::from(event.bytes);
            if subscription.pinned.is_empty() {
                self.pinning.remove(id);
            }
        }
        subscribers.len()
    }

    /// Queues a subscriber whose cursor may have passed pinned events.
    pub(crate) fn defer_unpin(&mut self, id: SocketId) {
        self.to_unpin.insert(id);
    }

    /// Queues the subscribers with pinned events that follow an incarnation's cursor.
    pub(crate) fn defer_unpins_of(&mut self, incarnation: Incarnation) {
        let follows = |id: &&SocketId| self.by_id[*id].follows() == Some(incarnation);
        self.to_unpin
            .extend(self.pinning.iter().filter(follows).copied());
    }

    pub(crate) fn pop_deferred_unpin(&mut self) -> Option<SocketId> {
        self.to_unpin.remove_min()
    }

    /// Returns the limit on pinned events that a session exceeds, if any.
    pub(crate) fn exceeded_limit(
        &self,
        id: &SocketId,
        settings: &Settings,
    ) -> Option<SubscriberLimit> {
        let subscription = self.get(id)?.subscription.as_ref()?;
        if subscription.pinned.len() as u64 > settings.subscriber_events {
            return Some(SubscriberLimit::Events);
        }
        let is_over = subscription.pinned_bytes > settings.subscriber_bytes;
        is_over.then_some(SubscriberLimit::Bytes)
    }

    /// Queues a subscriber to be ended, if it exceeds a limit.
    pub(crate) fn note_if_over_limit(&mut self, id: SocketId, settings: &Settings) {
        if self.exceeded_limit(&id, settings).is_some() {
            self.over_limit.insert(id);
        }
    }

    pub(crate) fn pop_over_limit(&mut self) -> Option<SocketId> {
        self.over_limit.remove_min()
    }

    fn subscription_mut(&mut self, id: &SocketId) -> &mut Subscription {
        let subscription = self.get_mut(id).subscription.as_mut();
        subscription.expect("only a durable subscriber has pins")
    }
}

impl Session {
    /// Iterates over the events that are pinned for the session, oldest first.
    pub(crate) fn pins(&self) -> impl Iterator<Item = Position> {
        self.subscription
            .iter()
            .flat_map(|subscription| &subscription.pinned)
            .copied()
    }

    /// Returns the bytes charged for those events.
    pub(crate) fn pinned_bytes(&self) -> u64 {
        self.subscription
            .as_ref()
            .map_or(0, |subscription| subscription.pinned_bytes)
    }

    /// Registers the pins of a decoded session with their events.
    pub(crate) fn restore_pins(&mut self, events: &mut RetainedEvents) -> Decoded<()> {
        if let Some(subscription) = &mut self.subscription {
            for position in &subscription.pinned {
                subscription.pinned_bytes += events.restore_pin(*position)?;
            }
        }
        Ok(())
    }
}
