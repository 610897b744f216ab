//! One namespace: its sessions, rooms, replayable events and idempotency keys. Retention has one
//! low-water mark per namespace: no event after it has left retention.
//!
//! - `aging`: takes old events out of retention, unless a room rule extends them.
//! - `extended`: the order in which extended events are reviewed.
//! - `hidden`: the extended events that only former settings retain.
//! - `protection`: protects the events that a room rule covers from eviction.
//! - `targets`: an event's list of rooms.

mod aging;
mod extended;
mod hidden;
mod protection;
mod targets;

use std::sync::Arc;

use imbl::OrdSet;
use roomcast_types::ids::{Position, SocketId};

pub(crate) use self::extended::Extended;
pub(crate) use self::hidden::Hidden;
use self::protection::Rechecks;
use self::targets::Targets;
use crate::accounts::{Item, Owner};
use crate::budget::Budget;
use crate::cursors::Cursors;
use crate::effect::WindowCuts;
use crate::fair_queue::{Capacity, FairQueue, in_log_order};
use crate::footprint::{Footprint, Usage};
use crate::idempotency::Keys;
use crate::members::Members;
use crate::retention_policy::RetentionPolicy;
use crate::room::{Room, Track};
use crate::rule_bounds::RuleBounds;
use crate::settings::Settings;
use crate::sorted::{Keyed, SortedMap};
use crate::subscribers::Subscribers;
use crate::tombstones::Tombstones;

/// The value of `frozen_until_us` while a namespace does not belong to this cell.
pub(super) const FROZEN: u64 = u64::MAX;

/// The metadata of a replayable event. The payload stays in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EventMeta {
    /// The event's position in the log.
    pub(super) position: Position,
    /// Log time, in microseconds.
    pub(super) at_us: u64,
    /// The bytes that retention charges: payload, attachments, names and overhead.
    pub(super) bytes: u32,
    /// The target rooms, without duplicates. Empty for the whole namespace. The event is charged to
    /// the first one.
    pub(super) rooms: Targets,
    /// The publisher. Events from before the group had shares count as the server's.
    pub(super) owner: Owner,
    /// A deleted event is retained, pinned and dropped like any other, but no reader sees it.
    pub(super) is_deleted: bool,
    /// The memory that was set aside for extending or pinning the event; see `footprint::deposit`.
    pub(super) deposit: u16,
    /// Whether a room rule protects the event from eviction.
    pub(super) is_protected: bool,
    /// The log time at which an extended event is reviewed; 0 for other events.
    pub(super) review_us: u64,
}

impl Keyed for EventMeta {
    type Key = Position;

    fn key(&self) -> &Position {
        &self.position
    }
}

impl Item for EventMeta {
    fn bytes(&self) -> u64 {
        u64::from(self.bytes)
    }

    fn owner(&self) -> Owner {
        self.owner.clone()
    }

    fn room(&self) -> Option<&Arc<str>> {
        self.rooms.first()
    }

    fn is_protected(&self) -> bool {
        self.is_protected
    }
}

impl EventMeta {
    /// Returns the cost of dropping the event; see [`crate::budget`]. Part of the format.
    pub(super) fn work(&self) -> usize {
        1 + self.rooms.len()
    }
}

/// An event that has left retention and is pinned for durable subscribers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PinnedEvent {
    pub(super) event: EventMeta,
    /// The number of subscribers that pin it; 0 while the event waits in the backlog to be dropped.
    pub(super) pin_count: u32,
}

/// The state of one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Namespace {
    /// The name, with its leading slash.
    pub(super) name: Arc<str>,
    /// The identity whose connect created the namespace; `None` again once it is empty.
    pub(super) creator: Option<Arc<str>>,
    /// All sessions, including away ones.
    pub(super) sessions: Members,
    /// The sessions that are marked as away.
    pub(super) away: OrdSet<SocketId>,
    /// The cursors of all sessions except durable subscribers.
    pub(super) cursors: Cursors,
    /// Durable subscribers among the sessions.
    pub(super) subscribers: Subscribers,
    /// Rooms that have a member or a replayable event.
    pub(super) rooms: SortedMap<Arc<str>, Room>,
    /// Events for the whole namespace, tracked like a room that every session joins on connect.
    pub(super) broadcasts: Track,
    /// Events within retention, oldest first.
    pub(super) events: FairQueue<EventMeta>,
    /// The events in `events` that have aged out once, and that a room rule or a grace period kept.
    pub(super) extended: Extended,
    /// The extended events that readers do not see.
    pub(super) hidden: Hidden,
    /// The retention times and room rules that apply to this namespace.
    pub(super) policy: RetentionPolicy,
    /// The different policies of the running grace periods.
    former: Vec<RetentionPolicy>,
    /// The room rules of all these policies.
    pub(super) rule_count: usize,
    /// A position that all sessions have acknowledged. With grace periods, it is tracked from the
    /// first change on, because an extended event may then wait for a session.
    pub(super) acknowledged: Option<Position>,
    /// Whether the group has reached `Feature::ExactRules`.
    has_exact_rules: bool,
    /// The events in `events` whose protection may be outdated.
    pub(super) rechecks: Rechecks,
    /// Events that have just left retention and are yet to be pinned or dropped. Empty between
    /// operations; see [`crate::subscribers`].
    pub(super) leaving: Vec<EventMeta>,
    /// Events that have left retention and are pinned for durable subscribers.
    pub(super) pinned: SortedMap<Position, PinnedEvent>,
    /// The bytes charged for the pinned events.
    pub(super) pinned_bytes: u64,
    /// How many of the retained and pinned events are deleted.
    deleted_count: usize,
    /// The low-water mark: the newest event that has left retention.
    pub(super) low_water_mark: Position,
    /// Last dropped positions of deleted rooms.
    pub(super) tombstones: Tombstones,
    /// The memory of its parts and of its users.
    pub(super) usage: Usage,
    /// Idempotency keys.
    pub(super) keys: Keys,
    /// The low-water mark while the namespace is empty; see `GroupState::dormant`.
    pub(super) dormant_at: Option<Position>,
    /// The armed retention timer, in microseconds of log time.
    pub(super) retention_due_us: Option<u64>,
    /// The earliest log time of the next early-drop check, in microseconds. It is set when a check
    /// stops at an unacknowledged event.
    pub(super) check_after_us: u64,
    /// The armed early-drop check, in microseconds of log time.
    pub(super) check_due_us: Option<u64>,
    /// The armed timer of the oldest key, in microseconds of log time.
    pub(super) keys_due_us: Option<u64>,
    /// No event, key or session expires before this log time.
    pub(super) frozen_until_us: u64,
}

impl Namespace {
    /// Creates an empty namespace. A deleted namespace of the same name may have had events up to
    /// `low_water_mark`, or up to `by_rule` in rooms with a rule.
    pub(super) fn new(
        name: Arc<str>,
        low_water_mark: Position,
        settings: &Settings,
        by_rule: RuleBounds,
        has_exact_rules: bool,
    ) -> Self {
        let policy = RetentionPolicy::of(settings, &name);
        Self {
            rule_count: policy.rules.all().len(),
            policy,
            former: Vec::new(),
            acknowledged: None,
            hidden: Hidden::default(),
            has_exact_rules,
            rechecks: Rechecks::default(),
            name,
            creator: None,
            sessions: Members::default(),
            away: OrdSet::new(),
            cursors: Cursors::default(),
            subscribers: Subscribers::default(),
            rooms: SortedMap::default(),
            broadcasts: Track::starting_at(low_water_mark),
            events: FairQueue::new(settings.event_capacity()),
            extended: Extended::default(),
            leaving: Vec::new(),
            pinned: SortedMap::default(),
            pinned_bytes: 0,
            deleted_count: 0,
            low_water_mark,
            tombstones: Tombstones::starting_at(low_water_mark, by_rule),
            usage: Usage::default(),
            keys: Keys::default(),
            dormant_at: None,
            retention_due_us: None,
            check_after_us: 0,
            check_due_us: None,
            keys_due_us: None,
            frozen_until_us: 0,
        }
    }

    /// Whether the namespace holds nothing except the last dropped positions that history pages
    /// need.
    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
            && self.events.is_empty()
            && self.pinned.is_empty()
            && self.keys.len() == 0
    }

    /// Returns the oldest replayable event.
    pub(super) fn oldest(&self) -> Option<Position> {
        let pinned = self.pinned.at(0).map(|(position, _)| *position);
        let retained = self.events.front().map(|event| event.position);
        pinned.into_iter().chain(retained).min()
    }

    /// Returns the newest replayable event.
    pub(super) fn newest(&self) -> Option<Position> {
        let retained = self.events.back().map(|event| event.position);
        retained.max(self.pinned.last().map(|(position, _)| *position))
    }

    /// Returns the first replayable event after `after`.
    pub(super) fn first_after(&self, after: Position) -> Option<&EventMeta> {
        let pinned = self.pinned.values_from(after.next()).map(|it| &it.event);
        in_log_order(pinned, self.events.after(after)).next()
    }

    /// Iterates over the pinned and the retained events, in log order.
    pub(super) fn all_events(&self) -> impl Iterator<Item = &EventMeta> {
        let pinned = self.pinned.iter().map(|(_, pinned)| &pinned.event);
        in_log_order(pinned, self.events.iter())
    }

    /// Iterates over the events whose payloads the log must keep, in log order.
    pub(super) fn readable_events(&self) -> impl Iterator<Item = &EventMeta> {
        self.all_events().filter(|event| !event.is_deleted)
    }

    /// Counts [`Self::readable_events`].
    pub(super) fn readable_count(&self) -> usize {
        self.events.len() + self.pinned.len() - self.deleted_count
    }

    /// Looks up a pinned or retained event.
    pub(super) fn event(&self, position: Position) -> Option<&EventMeta> {
        let pinned = || self.pinned.get(&position).map(|pinned| &pinned.event);
        self.events.get(position).or_else(pinned)
    }

    /// Marks an event as deleted, and hides it in its rooms.
    pub(super) fn delete(&mut self, position: Position) {
        let pinned = self.pinned.value_mut(&position).map(|it| &mut it.event);
        let Some(event) = pinned.or_else(|| self.events.get_mut(position)) else {
            return;
        };
        self.deleted_count += usize::from(!event.is_deleted);
        event.is_deleted = true;
        self.hidden.set(event, false);
        if event.rooms.is_empty() {
            self.broadcasts.hide(position);
        }
        for name in event.rooms.iter() {
            if let Some(room) = self.rooms.value_mut(name) {
                room.track.hide(position);
            }
        }
    }

    /// Deletes an event on request. No rule retains a deleted event without a time limit.
    pub(super) fn delete_now(&mut self, position: Position, now_us: u64) {
        self.delete(position);
        self.recheck(position);
        if let Some(event) = self.event(position).cloned() {
            self.recheck_predecessors(&event);
        }
        self.review(position, now_us);
    }

    /// Returns an upper bound on the last dropped position of a room.
    pub(super) fn last_dropped(&self, room: &str) -> Position {
        match self.rooms.get(room) {
            Some(room) => room.track.last_dropped,
            None => self.tombstones.last_dropped(room),
        }
    }

    /// Returns the position after which a reader that was not in a room finds all of its events.
    ///
    /// The room of an ended socket leaves no tombstone, so any dropped event may have been for it.
    pub(super) fn complete_after(&self, room: &str) -> Position {
        let is_forgotten = SocketId::parse(room).is_some_and(SocketId::is_generated)
            && self.rooms.get(room).is_none_or(|room| !room.private);
        let last = self.last_dropped(room).max(self.hidden.last_of(room));
        match is_forgotten {
            true => last.max(self.low_water_mark),
            false => last,
        }
    }

    /// Returns the shared copy of a room's name, or a new copy if the room does not exist.
    pub(super) fn intern(&self, room: &str) -> Arc<str> {
        match self.rooms.find(room).1 {
            Some((name, _)) => Arc::clone(name),
            None => Arc::from(room),
        }
    }

    /// Changes a room's members or events. A missing room is created, and an empty one is deleted.
    ///
    /// No resume needs an empty room: an open interval implies a member, and a closed interval
    /// consults the room only while its last event is replayable.
    pub(super) fn change_room<T>(
        &mut self,
        name: &Arc<str>,
        change: impl FnOnce(&mut Room) -> T,
    ) -> T {
        let mut created = None;
        let (before, room) = match self.rooms.value_mut(name) {
            Some(room) => (room.footprint(name), room),
            None => {
                let room = created.insert(Room::default());
                room.track = Track::starting_at(self.tombstones.take(name));
                (Footprint::default(), room)
            }
        };
        let result = change(room);
        if room.is_empty() {
            self.usage.items.replace(before, Footprint::default());
            if !room.private {
                self.tombstones
                    .remember(Arc::clone(name), room.track.last_dropped);
            }
            self.rooms.remove(name);
        } else {
            self.usage.items.replace(before, room.footprint(name));
            if let Some(room) = created {
                self.rooms.insert((Arc::clone(name), room));
            }
        }
        result
    }

    /// Counts the memory of rooms that were read from a snapshot.
    pub(super) fn count_restored_rooms(&mut self) {
        for (name, room) in self.rooms.iter() {
            self.usage
                .items
                .replace(Footprint::default(), room.footprint(name));
        }
    }

    /// Removes a member, and returns the position of the room's last event, dropped or not.
    pub(super) fn remove_member(&mut self, name: &Arc<str>, socket: &SocketId) -> Position {
        self.change_room(name, |room| {
            room.members.remove(socket);
            room.away.remove(socket);
            room.subscribers.remove(socket);
            room.track.last_event()
        })
    }

    /// Adds a new event to a room, and returns the shared copy of the room's name.
    pub(super) fn add_to_track(&mut self, name: &str, position: Position) -> Arc<str> {
        // An existing room needs only one lookup.
        if let Some((shared, room)) = self.rooms.get_mut(name) {
            let before = room.footprint(name);
            room.track.push(position);
            self.usage.items.replace(before, room.footprint(name));
            return Arc::clone(shared);
        }
        let name: Arc<str> = Arc::from(name);
        self.change_room(&name, |room| room.track.push(position));
        name
    }

    /// Adds a replayable event, after [`Self::add_to_track`] for each room. The caller must
    /// then call [`Self::enforce_size`].
    pub(super) fn record(&mut self, event: EventMeta, budget: &mut Budget) {
        if event.rooms.is_empty() {
            self.broadcasts.push(event.position);
        }
        self.usage.add_event(&event);
        let (rooms, now_us) = (event.rooms.clone(), event.at_us);
        self.events.push_back(event);
        self.review_displaced(&rooms, now_us, budget);
    }

    /// Returns an event's rooms, with the first of the busiest rooms moved to the front. Otherwise
    /// events for a busy room could be charged to the quiet rooms that they also name.
    pub(super) fn busiest_first(&self, rooms: &[Arc<str>]) -> Targets {
        let mut ordered = Targets::from(rooms);
        if let Targets::Other(Some(several)) = &mut ordered {
            let count = |index: &usize| {
                self.rooms
                    .get(&rooms[*index])
                    .map_or(0, |it| it.track.len())
            };
            let busiest = (0..rooms.len()).rev().max_by_key(count);
            Arc::make_mut(several).swap(0, busiest.unwrap_or(0));
        }
        ordered
    }

    /// Evicts events until the count and byte limits are met. `charges_max` is `None` in a group
    /// without shares, which evicts the oldest events. Counts the evicted events that a room rule
    /// covers, and those that are younger than `window_us`. Each step waits for the previous one,
    /// so the budget does not change which events are evicted.
    pub(super) fn enforce_size(
        &mut self,
        capacity: Capacity,
        charges_max: Option<usize>,
        (now_us, window_us): (u64, u64),
        budget: &mut Budget,
    ) -> WindowCuts {
        while let Some(position) = self.events.reweigh_next(capacity, budget) {
            if self.has_exact_rules {
                budget.spend(self.update_protection(position, now_us));
            }
        }
        for _ in 0..charges_max.unwrap_or(0) {
            if !budget.has_work() {
                break;
            }
            let Some(position) = self.events.overflow(capacity) else {
                break;
            };
            budget.spend(1 + self.update_protection(position, now_us));
            self.events.charge(1);
        }
        let mut cuts = WindowCuts::default();
        while budget.has_work() {
            if let Some(position) = self.rechecks.pop_due(now_us) {
                budget.spend(1 + self.update_protection(position, now_us));
                continue;
            }
            let Some(event) = self.evict(capacity, now_us) else {
                break;
            };
            budget.spend(event.work());
            let is_covered = self.covered_until_us(&event) > now_us;
            cuts.events += usize::from(now_us - event.at_us < window_us);
            cuts.extended += usize::from(is_covered);
            self.leave_retention(event);
            if self.has_exact_rules && is_covered && !self.leaving.is_empty() {
                // Unless the caller pins the event, its rule may now cover an earlier one.
                budget.end_turn();
            }
        }
        cuts
    }

    /// Handles an event that has left the queue. It may still be pinned for a durable subscriber.
    fn leave_retention(&mut self, mut event: EventMeta) {
        self.unindex(&event);
        (event.is_protected, event.review_us) = (false, 0);
        self.low_water_mark = self.low_water_mark.max(event.position);
        if self.subscribers.by_name.is_empty() {
            self.forget_event(&event);
        } else {
            self.leaving.push(event);
        }
    }

    /// Must be called directly after an event was removed from the queue.
    fn unindex(&mut self, event: &EventMeta) {
        self.extended.note_removal(&self.events, event);
        self.rechecks.remove(event.position);
        self.hidden.set(event, false);
    }

    /// Drops a retained or pinned event whose payload is lost.
    pub(super) fn lose(&mut self, event: &EventMeta) {
        if self.events.remove(event.position).is_some() {
            self.unindex(event);
        } else if self.pinned.remove(&event.position).is_some() {
            self.pinned_bytes -= u64::from(event.bytes);
        }
        self.forget_event(event);
    }

    /// Removes an event that is no longer replayable from its rooms.
    pub(super) fn forget_event(&mut self, event: &EventMeta) {
        self.deleted_count -= usize::from(event.is_deleted);
        if event.rooms.is_empty() {
            self.broadcasts.drop_event(event.position);
        }
        for name in event.rooms.iter() {
            self.change_room(name, |room| room.track.drop_event(event.position));
        }
        if !event.is_deleted {
            self.recheck_predecessors(event);
        }
        self.usage.remove_event(event);
    }

    /// Returns the cursors of either the durable subscribers or the other sessions.
    pub(super) fn cursors_mut(&mut self, is_subscriber: bool) -> &mut Cursors {
        if is_subscriber {
            &mut self.subscribers.cursors
        } else {
            &mut self.cursors
        }
    }

    /// Removes one pin from an event. Returns the bytes charged for the event, and whether that was
    /// its last pin.
    pub(super) fn unpin(&mut self, position: Position) -> (u64, bool) {
        let Some(pinned) = self.pinned.value_mut(&position) else {
            debug_assert!(false, "an event in a subscriber's list is pinned");
            return (0, false);
        };
        pinned.pin_count -= 1;
        (u64::from(pinned.event.bytes), pinned.pin_count == 0)
    }

    /// Drops an event that has lost its last pin.
    pub(super) fn drop_unpinned(
        &mut self,
        position: Position,
        budget: &mut Budget,
    ) -> Option<EventMeta> {
        let (_, PinnedEvent { event, .. }) = self.pinned.remove(&position)?;
        budget.spend(event.work());
        self.pinned_bytes -= u64::from(event.bytes);
        self.forget_event(&event);
        Some(event)
    }
}
