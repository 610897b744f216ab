//! One room: its members, its replayable events and its last dropped position.

use imbl::OrdSet;
use roomcast_types::ids::{Position, SocketId};

use crate::collections::{Members, Positions};
use crate::footprint;
use crate::footprint::Footprint;

/// The replayable events of a room, or of a whole namespace, by position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Track {
    readable: Positions,
    /// The events that were deleted and have not been dropped yet.
    deleted: Positions,
    /// The readable events that announce a deletion. Never empty, and boxed because few rooms have
    /// any. The other readable events are *counted* toward a rule's `last`.
    notices: Option<Box<Positions>>,
    /// The last event that is no longer replayable; zero if there is none. Earlier events may still
    /// be retained or pinned.
    pub(crate) last_dropped: Position,
}

/// One room of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RoomState {
    /// The current members, including away sessions.
    pub(crate) members: Members,
    /// The members that are away, so that connected members can be counted without a scan. Not
    /// maintained for a private room, which has very few members.
    pub(crate) away: OrdSet<SocketId>,
    /// The members that are durable subscribers.
    pub(crate) subscribers: OrdSet<SocketId>,
    /// Whether this is a socket's private room, named by its id. Ids are never reused, so a deleted
    /// private room leaves no tombstone.
    pub(crate) private: bool,
    /// The room's events.
    pub(crate) track: Track,
}

impl Track {
    /// Creates an empty track with a known last dropped position.
    pub(super) fn starting_at(last_dropped: Position) -> Self {
        Self {
            last_dropped,
            ..Self::default()
        }
    }

    /// Appends an event.
    pub(super) fn push(&mut self, position: Position) {
        debug_assert!(
            self.last_event() < position,
            "events are appended in log order"
        );
        self.readable.push(position);
    }

    /// Restores an event from a snapshot. Returns false if it is out of order.
    pub(super) fn restore(&mut self, position: Position) -> bool {
        let is_next = self.newest().is_none_or(|last| last < position);
        if is_next {
            self.readable.push(position);
        }
        is_next
    }

    /// Makes readers skip a deleted event.
    pub(super) fn mark_deleted(&mut self, position: Position) {
        self.readable.remove(position);
        self.deleted.insert(position);
    }

    pub(super) fn mark_notice(&mut self, position: Position) {
        self.notices.get_or_insert_default().insert(position);
    }

    /// Drops the event at `position`.
    pub(super) fn drop_event(&mut self, position: Position) {
        self.readable.remove(position);
        self.deleted.remove(position);
        self.notices.take_if(|notices| {
            notices.remove(position);
            notices.is_empty()
        });
        self.last_dropped = self.last_dropped.max(position);
    }

    /// Returns the newest event, dropped or not; zero if there has been none.
    pub(crate) fn last_event(&self) -> Position {
        self.newest().unwrap_or_default().max(self.last_dropped)
    }

    /// Returns the index of the first replayable event after `after`.
    pub(crate) fn index_after(&self, after: Position) -> usize {
        self.readable.count_through(after)
    }

    /// Whether there is an event, deleted or not.
    pub(crate) fn has_events(&self) -> bool {
        !self.readable.is_empty() || !self.deleted.is_empty()
    }

    /// Counts the replayable events.
    pub(crate) fn len(&self) -> usize {
        self.readable.len()
    }

    /// Returns a replayable event by index.
    pub(crate) fn get(&self, index: usize) -> Option<Position> {
        self.readable.get(index)
    }

    /// Counts the replayable events that are not notices.
    pub(crate) fn counted_len(&self) -> usize {
        self.len() - self.notices.as_deref().map_or(0, Positions::len)
    }

    /// Counts the counted events up to a position.
    pub(crate) fn counted_through(&self, last: Position) -> usize {
        let notices = self.notices.as_ref();
        self.index_after(last) - notices.map_or(0, |notices| notices.count_through(last))
    }

    /// Returns a counted event by its index among the counted ones.
    pub(crate) fn counted(&self, index: usize) -> Option<Position> {
        let skipped_max = self.notices.as_ref().map_or(0, |notices| notices.len());
        let (mut low, mut high) = (index, index + skipped_max);
        while low < high {
            let middle = low.midpoint(high);
            match self.get(middle) {
                Some(position) if self.counted_through(position) <= index => low = middle + 1,
                _ => high = middle,
            }
        }
        self.get(low)
    }

    /// Returns the events that have exactly `count` counted events after them. It omits the
    /// deleted events and the notices from `deleted_before` on.
    pub(crate) fn displaced(
        &self,
        count: usize,
        deleted_before: Position,
    ) -> impl Iterator<Item = Position> {
        let notices = self.notices.as_deref();
        let index = self.counted_len().checked_sub(count);
        let counted = index.and_then(|index| self.counted(index.checked_sub(1)?));
        let next = index.map(|index| self.counted(index).unwrap_or(Position::MAX));
        let end = next.unwrap_or_default().min(deleted_before);
        let lists = std::iter::once(&self.deleted).chain(notices);
        let others = lists.flat_map(move |list| {
            let later = list.after(counted.unwrap_or_default());
            later.take_while(move |position| *position < end)
        });
        counted.into_iter().chain(others)
    }

    fn newest(&self) -> Option<Position> {
        self.readable.last().max(self.deleted.last())
    }

    /// Counts the events, deleted or not.
    pub(crate) fn stored_count(&self) -> usize {
        self.readable.len() + self.deleted.len()
    }

    /// Counts the events after `after` and up to `through`, deleted or not.
    pub(crate) fn stored_between(&self, after: Position, through: Position) -> usize {
        let count = |list: &Positions| {
            list.count_through(through)
                .saturating_sub(list.count_through(after))
        };
        count(&self.readable) + count(&self.deleted)
    }

    pub(crate) fn is_notice(&self, position: Position) -> bool {
        (self.notices.as_ref()).is_some_and(|notices| notices.contains(position))
    }

    /// Whether an event is in the list that matches its deletion.
    pub(crate) fn lists(&self, position: Position, is_deleted: bool) -> bool {
        let list = if is_deleted {
            &self.deleted
        } else {
            &self.readable
        };
        list.contains(position)
    }
}

impl RoomState {
    /// Adds a member.
    pub(super) fn enter(&mut self, id: SocketId, is_subscriber: bool) {
        self.members.insert(id);
        if is_subscriber {
            self.subscribers.insert(id);
        }
    }

    /// Records whether a member is connected or away.
    pub(super) fn set_connected(&mut self, id: SocketId, is_connected: bool) {
        if is_connected {
            self.away.remove(&id);
        } else if !self.private {
            self.away.insert(id);
        }
    }

    /// Whether the room holds nothing except its last dropped position.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty() && !self.track.has_events()
    }
}

impl RoomState {
    pub(super) fn footprint(&self, name: &str) -> Footprint {
        let own = footprint::ROOM + footprint::text(name.len());
        let track = footprint::TRACK * u64::from(self.track.has_events());
        // The set of away members counts in advance, because going away cannot be rejected.
        let sets = u64::from(!self.private)
            + u64::from(self.members.len() > 1)
            + u64::from(!self.subscribers.is_empty());
        let (events, sessions) = match self.members.is_empty() {
            true => (own + track, 0),
            false => (track, own + footprint::SET * sets),
        };
        Footprint {
            events,
            sessions,
            ..Footprint::default()
        }
    }
}
