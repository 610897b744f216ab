//! Pins the events that leave retention for the durable subscribers that still need them, and
//! releases them (see `node/state/src/sessions/subscribers.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};

use super::{GroupState, OpContext};
use crate::effects::Effect;
use crate::old_rules::OldRule;
use crate::retention::EventMeta;
use crate::work::LOOKUPS_PER_UNIT;

impl GroupState {
    /// Pins or drops each event that has just left retention.
    pub(super) fn pin_or_drop(&mut self, name: &str, leaving: Vec<EventMeta>) {
        let mut before_pinned = Vec::new();
        for event in leaving {
            let pending = self.pending_subscribers(name, &event);
            self.work.count_pins(pending.len());
            let namespace = self
                .data
                .namespaces
                .get_mut(name)
                .expect("the event has left this namespace");
            self.work
                .count(namespace.sessions.leavers().len() / LOOKUPS_PER_UNIT);
            if pending.is_empty() {
                namespace.transitions().drop_event(&event);
                if namespace.events.has_pinned_after(event.position) {
                    before_pinned.push(event);
                }
                continue;
            }
            namespace.transitions().pin(event.clone(), pending.len());
            for id in pending {
                if self.data.sessions.pin(&id, &event, self.cursor(&id)) {
                    self.record_earlier_drops(&id);
                }
                self.data
                    .sessions
                    .note_if_over_limit(id, &self.data.settings);
            }
        }
        self.record_later_drops(name, &before_pinned);
    }

    /// Records in a subscriber what its rooms have dropped before its first pinned event. A room
    /// cannot tell that later, because it goes on to drop events from after a leave.
    pub(super) fn record_earlier_drops(&mut self, id: &SocketId) {
        let session = &self.data.sessions[id];
        let namespace = self.data.namespaces.get(&session.namespace);
        let (Some(namespace), Some(cursor)) = (namespace, self.cursor(id)) else {
            return;
        };
        self.work.count(session.work() / LOOKUPS_PER_UNIT);
        let drops = session
            .unfinished_intervals(cursor)
            .filter_map(|(room, from, _)| {
                Some(namespace.rooms.last_dropped(room).min(cursor)).filter(|last| *last > from)
            });
        if let Some(last) = drops.max() {
            self.record_drop(id, last);
        }
    }

    /// Records dropped events in their subscribers that still have pinned events.
    /// One entry can release a long backlog, so each subscriber is visited once for all events.
    pub(super) fn record_later_drops(&mut self, name: &str, events: &[EventMeta]) {
        if events.is_empty() || self.data.sessions.pinning().is_empty() {
            return;
        }
        let mut drops: BTreeMap<&Arc<str>, BTreeSet<Position>> = BTreeMap::new();
        for event in events {
            for room in &*event.rooms {
                drops.entry(room).or_default().insert(event.position);
            }
        }
        for id in self.possible_subscribers(name, drops.keys().copied()) {
            let Some(cursor) = self
                .cursor(&id)
                .filter(|_| self.data.sessions.pinning().contains(&id))
            else {
                continue;
            };
            self.work
                .count(self.data.sessions[&id].work().div_ceil(LOOKUPS_PER_UNIT));
            let intervals = self.data.sessions[&id].unfinished_intervals(cursor);
            let inside = intervals.filter_map(|(room, from, to)| {
                let end = to.map_or(Bound::Unbounded, Bound::Excluded);
                let last = drops.get(room)?.range((Bound::Unbounded, end)).next_back();
                last.copied().filter(|last| *last > from)
            });
            if let Some(last) = inside.max() {
                self.record_drop(&id, last);
            }
        }
    }

    fn record_drop(&mut self, id: &SocketId, position: Position) {
        if self.data.log.replays(OldRule::PinsCountAsDropped) {
            return;
        }
        if position > self.data.sessions[id].lost_through {
            self.data.sessions.get_mut(id).lost_through = position;
        }
    }

    /// Returns the durable subscribers that an event is addressed to and that have not acknowledged
    /// it.
    pub(super) fn pending_subscribers(&self, name: &str, event: &EventMeta) -> BTreeSet<SocketId> {
        let namespace = self.data.namespaces.get(name);
        let least =
            namespace.and_then(|namespace| self.least_of(namespace.sessions.subscriber_cursors()));
        if least.is_none_or(|least| least >= event.position) {
            return BTreeSet::new();
        }
        let mut pending = self.possible_subscribers(name, event.rooms.iter());
        if event.rooms.is_empty() {
            pending.extend(self.data.namespaces[name].sessions.subscribers().values());
        }
        pending.retain(|id| {
            self.cursor(id) < Some(event.position)
                && self
                    .data
                    .sessions
                    .get(id)
                    .is_some_and(|s| s.is_recipient(event))
        });
        pending
    }

    /// Returns the durable subscribers that are in one of the rooms, or that have left some room.
    fn possible_subscribers<'a>(
        &self,
        name: &str,
        rooms: impl Iterator<Item = &'a Arc<str>>,
    ) -> BTreeSet<SocketId> {
        let mut all = BTreeSet::new();
        let Some(namespace) = self.data.namespaces.get(name) else {
            return all;
        };
        for room in rooms.filter_map(|r| namespace.rooms.get(r)) {
            all.extend(&room.subscribers);
        }
        all.extend(namespace.sessions.leavers());
        all
    }

    /// Unpins a session's events up to its cursor.
    pub(super) fn unpin_acknowledged(&mut self, id: &SocketId) {
        if self.data.sessions.pinning().contains(id)
            && let Some(cursor) = self.cursor(id)
        {
            self.unpin_through(id, cursor);
        }
    }

    /// Unpins the events of a subscriber that has pins, up to a position.
    pub(super) fn unpin_through(&mut self, id: &SocketId, through: Position) {
        let unpinned = self.data.sessions.take_pins_through(id, through);
        self.unpin_events(id, unpinned);
    }

    /// Unpins events that were just removed from a session's list. Events that the entry cannot
    /// drop any more stay replayable meanwhile, as if another subscriber had pinned them.
    fn unpin_events(&mut self, id: &SocketId, unpinned: Vec<Position>) {
        if unpinned.is_empty() {
            return;
        }
        self.work.count_pins(unpinned.len());
        let name = Arc::clone(&self.data.sessions[id].namespace);
        let (mut bytes, mut dropped, mut deferred) = (0, Vec::new(), Vec::new());
        let mut allowance = self.allowance();
        self.change_namespace(&name, |namespace| {
            let mut transitions = namespace.transitions();
            for position in unpinned {
                let (size, was_last) = transitions.unpin(position);
                bytes += size;
                if was_last && allowance.is_available() {
                    dropped.extend(transitions.drop_released(position, &mut allowance));
                } else if was_last {
                    deferred.push(position);
                }
            }
        });
        self.work.count(allowance.spent);
        self.data.namespaces.defer_drops(&name, deferred);
        self.record_later_drops(&name, &dropped);
        self.data.sessions.subtract_pinned_bytes(id, bytes);
    }

    /// Drops the events of the backlog that have lost their last pin, within the entry's allowance.
    pub(super) fn drop_released(&mut self) {
        while let Some((name, dropped)) = self.data.namespaces.drop_released(&mut self.work.backlog)
        {
            self.reconcile_namespace(&name);
            self.record_later_drops(&name, &dropped);
        }
    }

    /// Records whether a durable subscriber may have pending events in rooms that it has left.
    pub(super) fn update_leavers(&mut self, id: &SocketId) {
        let session = &self.data.sessions[id];
        let is_listed = self.data.namespaces[&session.namespace]
            .sessions
            .leavers()
            .contains(id);
        if is_listed != session.is_leaver()
            && let Some(namespace) = self.data.namespaces.get_mut(&session.namespace)
        {
            namespace.sessions.update_leaver(session);
        }
    }

    /// Ends the durable subscribers that have exceeded their limits, within the entry's allowance.
    pub(super) fn end_over_limit(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let position = Position::new(ctx.position.index, u32::MAX);
        while self.work.backlog.is_available()
            && let Some(id) = self.data.sessions.pop_over_limit()
        {
            self.work
                .backlog
                .spend(self.data.sessions.get(&id).map_or(1, |it| it.work()));
            // The subscriber may have acknowledged enough events in the meantime.
            self.unpin_acknowledged(&id);
            if let Some(limit) = self.data.sessions.exceeded_limit(&id, &self.data.settings) {
                self.end_at_limit(position, &id, limit, effects);
            }
        }
    }

    /// Unpins the events that are no longer addressed to a durable subscriber.
    pub(super) fn unpin_unaddressed(&mut self, id: &SocketId) {
        let namespace = &self.data.namespaces[&self.data.sessions[id].namespace];
        let unaddressed = self
            .data
            .sessions
            .take_unaddressed_pins(id, &namespace.events);
        self.work
            .count(self.data.sessions[id].spared_count() / LOOKUPS_PER_UNIT);
        self.unpin_events(id, unaddressed);
    }
}
