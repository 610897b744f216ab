//! One room: its members, its replayable events and its last dropped position.

use std::sync::Arc;

use imbl::{OrdSet, Vector};
use roomcast_core::ids::{Position, SocketId};

use crate::members::Members;

/// The replayable events of a room, or of a whole namespace, by position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Track {
    /// The positions of replayable events in ascending order, or `None` if there are none. Every
    /// replica keeps a private room for every session, and most of those never get an event.
    positions: Option<Arc<Vector<Position>>>,
    /// The last event that is no longer replayable; zero if there is none. Earlier events may still
    /// be pinned; see [`crate::subscribers`].
    pub(super) last_dropped: Position,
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
        self.positions_mut().push_back(position);
    }

    /// Restores an event from a snapshot. Returns false if it is out of order.
    pub(super) fn restore(&mut self, position: Position) -> bool {
        let is_next = self.newest().is_none_or(|last| last < position);
        if is_next {
            self.positions_mut().push_back(position);
        }
        is_next
    }

    /// Drops the event at `position`. It is the oldest, unless older events are pinned for a
    /// durable subscriber.
    pub(super) fn drop_event(&mut self, position: Position) {
        let positions = self.positions_mut();
        if positions.front() == Some(&position) {
            positions.pop_front();
        } else if let Ok(index) = positions.binary_search(&position) {
            positions.remove(index);
        }
        self.positions.take_if(|positions| positions.is_empty());
        self.last_dropped = self.last_dropped.max(position);
    }

    /// Returns the newest event, dropped or not; zero if there has been none.
    pub(super) fn last_event(&self) -> Position {
        self.newest().unwrap_or_default().max(self.last_dropped)
    }

    /// Returns the index of the first replayable event after `after`.
    pub(super) fn index_after(&self, after: Position) -> usize {
        let positions = self.positions.as_ref();
        match positions.map_or(Err(0), |positions| positions.binary_search(&after)) {
            Ok(index) => index + 1,
            Err(index) => index,
        }
    }

    /// Counts the replayable events.
    pub(super) fn len(&self) -> usize {
        self.positions.as_deref().map_or(0, Vector::len)
    }

    /// Returns a replayable event by index.
    pub(super) fn get(&self, index: usize) -> Option<Position> {
        self.positions.as_ref()?.get(index).copied()
    }

    fn newest(&self) -> Option<Position> {
        self.positions.as_ref()?.back().copied()
    }

    fn positions_mut(&mut self) -> &mut Vector<Position> {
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
        self.members.is_empty() && self.track.len() == 0
    }
}
