//! One room: its members, its replayable events and its last dropped position.

use std::sync::Arc;

use imbl::OrdSet;
use roomcast_types::ids::{Position, SocketId};

use crate::members::Members;
use crate::positions::Positions;

/// The replayable events of a room, or of a whole namespace, by position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Track {
    /// The positions of replayable events in ascending order, or `None` if there are none. Every
    /// replica keeps a private room for every session, and most of those never get an event.
    positions: Option<Arc<Events>>,
    /// The last event that is no longer replayable; zero if there is none. Earlier events may still
    /// be retained or pinned; see [`crate::subscribers`].
    pub(super) last_dropped: Position,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Events {
    readable: Positions,
    /// The events that were deleted and have not been dropped yet.
    deleted: OrdSet<Position>,
}

/// One room of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Room {
    /// The current members, including away sessions.
    pub(super) members: Members,
    /// The members that are away, so that connected members can be counted without a scan. Not
    /// maintained for a private room, which has very few members.
    pub(super) away: OrdSet<SocketId>,
    /// The members that are durable subscribers.
    pub(super) subscribers: OrdSet<SocketId>,
    /// Whether this is a socket's private room, named by its id. Ids are never reused, so a deleted
    /// private room leaves no tombstone.
    pub(super) private: bool,
    /// The room's events.
    pub(super) track: Track,
}

impl Track {
    /// Creates an empty track with a known last dropped position.
    pub(super) fn starting_at(last_dropped: Position) -> Self {
        Self {
            positions: None,
            last_dropped,
        }
    }

    /// Appends an event.
    pub(super) fn push(&mut self, position: Position) {
        debug_assert!(
            self.last_event() < position,
            "events are appended in log order"
        );
        self.positions_mut().readable.push(position);
    }

    /// Restores an event from a snapshot. Returns false if it is out of order.
    pub(super) fn restore(&mut self, position: Position) -> bool {
        let is_next = self.newest().is_none_or(|last| last < position);
        if is_next {
            self.positions_mut().readable.push(position);
        }
        is_next
    }

    /// Hides a deleted event from readers.
    pub(super) fn hide(&mut self, position: Position) {
        let events = self.positions_mut();
        events.readable.remove(position);
        events.deleted.insert(position);
    }

    /// Drops the event at `position`.
    pub(super) fn drop_event(&mut self, position: Position) {
        let events = self.positions_mut();
        if events.deleted.remove(&position).is_none() {
            events.readable.remove(position);
        }
        if events.readable.len() == 0 && events.deleted.is_empty() {
            self.positions = None;
        }
        self.last_dropped = self.last_dropped.max(position);
    }

    /// Returns the newest event, dropped or not; zero if there has been none.
    pub(super) fn last_event(&self) -> Position {
        self.newest().unwrap_or_default().max(self.last_dropped)
    }

    /// Returns the index of the first replayable event after `after`.
    pub(super) fn index_after(&self, after: Position) -> usize {
        let positions = self.positions.as_ref();
        positions.map_or(0, |events| events.readable.count_through(after))
    }

    /// Whether there is an event, deleted or not.
    pub(super) fn has_events(&self) -> bool {
        self.positions.is_some()
    }

    /// Counts the replayable events.
    pub(super) fn len(&self) -> usize {
        self.positions.as_deref().map_or(0, |it| it.readable.len())
    }

    /// Returns a replayable event by index.
    pub(super) fn get(&self, index: usize) -> Option<Position> {
        self.positions.as_ref()?.readable.get(index)
    }

    /// Returns the events that have exactly `count` readable events after them.
    pub(super) fn displaced(&self, count: usize) -> Vec<Position> {
        let (Some(events), Some(index)) = (&self.positions, self.len().checked_sub(count)) else {
            return Vec::new();
        };
        let readable = index.checked_sub(1).and_then(|index| self.get(index));
        let between = readable.unwrap_or_default()..self.get(index).unwrap_or(Position::MAX);
        let deleted = events.deleted.range(between).copied();
        readable.into_iter().chain(deleted).collect()
    }

    fn newest(&self) -> Option<Position> {
        let events = self.positions.as_ref()?;
        events
            .readable
            .last()
            .max(events.deleted.get_max().copied())
    }

    fn positions_mut(&mut self) -> &mut Events {
        Arc::make_mut(self.positions.get_or_insert_default())
    }
}

impl Room {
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
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty() && !self.track.has_events()
    }
}
