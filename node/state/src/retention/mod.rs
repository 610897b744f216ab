//! The replayable events of one namespace, and why each is still there
//! (docs/internals/retention.md).
//!
//! - `states`: the states of an event and the transitions between them. Start here.
//! - `event`, `targets`: what is stored of an event, and its list of rooms.
//! - `aging`: takes old events out of retention, unless a room rule or a grace period extends them.
//! - `extended`, `hidden`: the indexes of the events in these states.
//! - `protection`: evicts events at the size limits.
//! - `pins`: the events that durable subscribers keep.
//! - `preview`: predicts the effect of changed settings.
//! - `encoding`: the events in a snapshot.
//! - `old_rules`: protection and eviction at the levels that are only replayed.

mod aging;
mod encoding;
mod event;
mod extended;
mod hidden;
mod old_rules;
mod pins;
mod preview;
mod protection;
mod states;
mod targets;

use roomcast_types::ids::{Position, SocketId};

pub(crate) use self::event::{EventKind, EventMeta};
use self::extended::Extended;
use self::hidden::Hidden;
use self::pins::PinnedEvent;
pub use self::preview::Removals;
use self::protection::Rechecks;
pub(crate) use self::targets::Targets;
use crate::collections::SortedMap;
use crate::eviction::{Capacity, FairQueue, in_log_order};
use crate::footprint;
use crate::footprint::Usage;
use crate::group_settings::GroupSettings;
use crate::old_rules::{FeatureLevel, OldRule};
use crate::rooms::RoomTable;
use crate::settings::RetentionPolicy;
use crate::work::Allowance;

/// The events of a namespace that can be replayed. Their payloads stay in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RetainedEvents {
    /// The events *in retention*, oldest first: the extended and hidden ones, then the recent ones.
    queue: FairQueue<EventMeta>,
    extended: Extended,
    hidden: Hidden,
    /// The events in `queue` whose protection may be outdated.
    rechecks: Rechecks,
    /// The events that are yet to be pinned or dropped. Empty between operations.
    leaving: Vec<EventMeta>,
    /// The pinned and the released events.
    pinned: SortedMap<Position, PinnedEvent>,
    /// The bytes charged for the events in `pinned`.
    pinned_bytes: u64,
    /// How many events in `queue` and `pinned` are deleted.
    deleted_count: usize,
    /// The newest event that has left retention.
    low_water_mark: Position,
    /// The retention times and room rules that apply to this namespace.
    policy: RetentionPolicy,
    /// The different policies of the running grace periods.
    former: Vec<RetentionPolicy>,
    /// The room rules of all these policies.
    rule_count: usize,
    /// [`OldRule::InexactRoomRules`], while the group replays it.
    old_rule: Option<OldRule>,
    /// A position that all sessions have acknowledged. With grace periods, it is tracked from the
    /// first change on, because an extended event may then wait for a session.
    acknowledged: Option<Position>,
    /// The earliest log time of the next early-drop check, in microseconds. It is set when a check
    /// stops at an unacknowledged event.
    check_after_us: u64,
}

/// The only way to change the state of an event. It keeps the namespace's rooms and its memory
/// count up to date.
#[derive(Debug)]
pub(crate) struct Transitions<'a> {
    events: &'a mut RetainedEvents,
    rooms: &'a mut RoomTable,
    usage: &'a mut Usage,
    /// Without durable subscribers, an event that leaves retention is dropped at once.
    has_subscribers: bool,
}

impl RetainedEvents {
    /// A deleted namespace of the same name may have had events up to `low_water_mark`.
    pub(crate) fn new(
        namespace: &str,
        low_water_mark: Position,
        settings: &GroupSettings,
        level: FeatureLevel,
    ) -> Self {
        let mut events = Self {
            queue: FairQueue::new(settings.event_capacity()),
            extended: Extended::default(),
            hidden: Hidden::default(),
            rechecks: Rechecks::default(),
            leaving: Vec::new(),
            pinned: SortedMap::default(),
            pinned_bytes: 0,
            deleted_count: 0,
            low_water_mark,
            policy: RetentionPolicy::of(settings, namespace),
            former: Vec::new(),
            rule_count: 0,
            old_rule: level.replayed(OldRule::InexactRoomRules),
            acknowledged: None,
            check_after_us: 0,
        };
        events.adopt_former(namespace, settings.former());
        events
    }

    pub(crate) fn transitions<'a>(
        &'a mut self,
        rooms: &'a mut RoomTable,
        usage: &'a mut Usage,
        has_subscribers: bool,
    ) -> Transitions<'a> {
        Transitions {
            events: self,
            rooms,
            usage,
            has_subscribers,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.pinned.is_empty()
    }

    /// Returns the bytes that retention charges for all events.
    pub(crate) fn bytes(&self) -> u64 {
        self.queue.bytes() + self.pinned_bytes
    }

    /// Returns the newest event that has left retention.
    pub(crate) fn low_water_mark(&self) -> Position {
        self.low_water_mark
    }

    /// Returns the position after which a stream of the whole namespace finds every event.
    pub(crate) fn visible_after(&self) -> Position {
        self.low_water_mark.max(self.hidden.through)
    }

    /// Returns the oldest replayable event.
    pub(crate) fn oldest(&self) -> Option<Position> {
        let pinned = self.pinned.at(0).map(|(position, _)| *position);
        let retained = self.queue.front().map(|event| event.position);
        pinned.into_iter().chain(retained).min()
    }

    /// Returns the newest replayable event.
    pub(crate) fn newest(&self) -> Option<Position> {
        let retained = self.queue.back().map(|event| event.position);
        retained.max(self.pinned.last().map(|(position, _)| *position))
    }

    /// Returns the first replayable event after `after`.
    pub(crate) fn first_after(&self, after: Position) -> Option<&EventMeta> {
        let pinned = self.pinned.values_from(after.next()).map(|it| &it.event);
        in_log_order(pinned, self.queue.after(after)).next()
    }

    /// Iterates over the pinned and the retained events, in log order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &EventMeta> {
        let pinned = self.pinned.iter().map(|(_, pinned)| &pinned.event);
        in_log_order(pinned, self.queue.iter())
    }

    /// Iterates over the events whose payloads the log must keep, in log order.
    pub(crate) fn readable(&self) -> impl Iterator<Item = &EventMeta> {
        self.all().filter(|event| !event.is_deleted())
    }

    /// Counts [`Self::readable`].
    pub(crate) fn readable_count(&self) -> usize {
        self.stored_count() - self.deleted_count
    }

    /// Counts [`Self::all`].
    pub(crate) fn stored_count(&self) -> usize {
        self.queue.len() + self.pinned.len()
    }

    /// Looks up a pinned or retained event.
    pub(crate) fn get(&self, position: Position) -> Option<&EventMeta> {
        let pinned = || self.pinned.get(&position).map(|pinned| &pinned.event);
        self.queue.get(position).or_else(pinned)
    }

    /// Whether an event is recent, extended or hidden.
    pub(crate) fn is_in_retention(&self, position: Position) -> bool {
        self.queue.get(position).is_some()
    }

    /// Iterates over the readable events in retention after a position.
    pub(crate) fn readable_after(&self, after: Position) -> impl Iterator<Item = &EventMeta> {
        self.queue.after(after).filter(|event| !event.is_deleted())
    }

    /// Iterates over the readable events from `first` to `last`, the pinned ones first.
    pub(crate) fn readable_between(
        &self,
        first: Position,
        last: Position,
    ) -> impl Iterator<Item = &EventMeta> {
        let is_within = move |event: &&EventMeta| event.position <= last;
        let pinned = self.pinned.values_from(first).map(|pinned| &pinned.event);
        let retained = self.queue.starting_at(first).take_while(is_within);
        pinned
            .take_while(is_within)
            .chain(retained)
            .filter(|event| !event.is_deleted())
    }

    /// Returns the position after which a reader that was not in a room finds all of its events.
    ///
    /// The room of an ended socket leaves no tombstone, so any dropped event may have been for it.
    pub(crate) fn complete_after(&self, rooms: &RoomTable, room: &str) -> Position {
        let is_forgotten = SocketId::parse(room).is_some_and(SocketId::is_generated)
            && rooms.get(room).is_none_or(|room| !room.private);
        let last = rooms.last_dropped(room).max(self.hidden.last_of(room));
        match is_forgotten {
            true => last.max(self.low_water_mark),
            false => last,
        }
    }

    /// Returns a room's newest hidden event, or zero. Readers see only the events after it.
    pub(crate) fn last_hidden(&self, room: &str) -> Position {
        self.hidden.last_of(room)
    }

    pub(crate) fn hidden_count(&self) -> usize {
        self.hidden.event_count
    }

    pub(crate) fn policy(&self) -> &RetentionPolicy {
        &self.policy
    }

    /// Whether a current or former rule applies to one of the rooms.
    pub(crate) fn has_rule_for(&self, rooms: &[String]) -> bool {
        self.rule_count > 0
            && rooms
                .iter()
                .any(|room| self.rules_of(room).next().is_some())
    }

    /// Whether a publisher has a protected event in a room.
    pub(crate) fn has_protected_share(&self, room: &str, publisher: Option<&str>) -> bool {
        self.queue.has_protected_share(room, publisher)
    }

    /// Whether [`Transitions::enforce_size`] has nothing to do.
    pub(crate) fn fits(&self, capacity: Capacity) -> bool {
        self.queue.fits(capacity)
    }

    /// Whether the accounts that choose evictions are being rebuilt.
    pub(crate) fn is_rebuilding(&self) -> bool {
        self.queue.is_rebuilding()
    }

    /// Whether extended events may wait for sessions, so that [`Self::note_acknowledged`] matters.
    pub(crate) fn tracks_acknowledged(&self) -> bool {
        self.acknowledged.is_some()
    }

    pub(crate) fn note_acknowledged(&mut self, position: Option<Position>) {
        self.acknowledged = self.acknowledged.max(position);
    }

    /// Returns the memory of the room rules.
    pub(crate) fn rule_bytes(&self) -> u64 {
        footprint::RULE * self.rule_count as u64
    }

    /// Returns the memory of the indexes and accounts.
    pub(crate) fn index_bytes(&self) -> u64 {
        let positions = self.queue.charged_count() + self.hidden.position_count;
        let indexed = self.extended.candidate_count() + 2 * self.rechecks.len() + self.pinned.len();
        footprint::POSITION * positions as u64
            + footprint::HIDDEN_LIST * self.hidden.room_count() as u64
            + footprint::INDEXED * indexed as u64
            + footprint::ACCOUNT * self.queue.account_count() as u64
    }
}

impl Transitions<'_> {
    /// Adds a replayable event, after [`RoomTable::add_to_track`] for each room. The caller must
    /// then call [`Self::enforce_size`].
    pub(crate) fn record(&mut self, event: EventMeta, allowance: &mut Allowance) {
        if event.rooms.is_empty() {
            self.rooms.add_broadcast(event.position);
        }
        self.usage
            .add_event(event.owner.as_ref(), &event.rooms, event.deposit);
        let (rooms, now_us) = (event.rooms.clone(), event.at_us);
        let (position, is_counted) = (event.position, event.is_counted());
        self.events.queue.push_back(event);
        match is_counted {
            true => self.review_displaced(&rooms, now_us, allowance),
            false => self.rooms.mark_notice(&rooms, position),
        }
    }

    /// Deletes an event on request. No rule retains a deleted event without a time limit.
    pub(crate) fn delete(&mut self, position: Position, kind: EventKind, now_us: u64) {
        self.mark(position, kind);
        self.recheck(position);
        if let Some(event) = self.events.get(position).cloned() {
            self.recheck_predecessors(&event);
        }
        self.review(position, now_us);
    }

    /// Evicts one event, unless it has already left the queue.
    pub(crate) fn evict_at(&mut self, position: Position) {
        if let Some(event) = self.events.queue.remove(position) {
            self.leave_retention(event);
        }
    }

    /// Handles an event that has left the queue. It may still be pinned for a durable subscriber.
    fn leave_retention(&mut self, mut event: EventMeta) {
        self.unindex(&event);
        (event.is_protected, event.review_us) = (false, 0);
        self.events.low_water_mark = self.events.low_water_mark.max(event.position);
        if !self.has_subscribers {
            self.drop_event(&event);
        } else {
            self.events.leaving.push(event);
        }
    }

    /// Must be called directly after an event was removed from the queue.
    fn unindex(&mut self, event: &EventMeta) {
        self.events.extended.note_removal(&self.events.queue, event);
        self.events.rechecks.remove(event.position);
        self.events.hidden.set(event, false);
    }

    /// Drops a retained or pinned event whose payload is lost.
    pub(crate) fn lose(&mut self, event: &EventMeta) {
        if self.events.queue.remove(event.position).is_some() {
            self.unindex(event);
        } else if self.events.pinned.remove(&event.position).is_some() {
            self.events.pinned_bytes -= u64::from(event.bytes);
        }
        self.drop_event(event);
        // A stream of the whole namespace learns of a gap only from this mark.
        self.events.low_water_mark = self.events.low_water_mark.max(event.position);
    }

    /// Changes an event's kind. An announced deletion stays announced.
    fn mark(&mut self, position: Position, kind: EventKind) {
        let events = &mut *self.events;
        let pinned = events
            .pinned
            .value_mut(&position)
            .map(|pinned| &mut pinned.event);
        let Some(event) = pinned.or_else(|| events.queue.get_mut(position)) else {
            return;
        };
        if kind == EventKind::Notice {
            event.kind = kind;
            return self.rooms.mark_notice(&event.rooms, position);
        }
        events.deleted_count += usize::from(!event.is_deleted());
        if event.kind != EventKind::Announced {
            event.kind = kind;
        }
        events.hidden.set(event, false);
        self.rooms.mark_deleted(&event.rooms, position);
    }

    /// Drops an event that is neither in retention nor pinned any more.
    pub(crate) fn drop_event(&mut self, event: &EventMeta) {
        self.events.deleted_count -= usize::from(event.is_deleted());
        self.rooms.drop_event(&event.rooms, event.position);
        if event.is_counted() {
            self.recheck_predecessors(event);
        }
        self.usage
            .remove_event(event.owner.as_ref(), &event.rooms, event.deposit);
    }
}
