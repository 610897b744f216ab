//! The rooms of one namespace: their members, their events, and what they have dropped.
//!
//! - `room`: one room, and its list of events.
//! - `tombstones`, `rule_bounds`: what deleted rooms and namespaces have dropped.
//! - `encoding`: the rooms in a snapshot.

mod encoding;
mod room;
mod rule_bounds;
mod tombstones;

use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};

pub(crate) use self::encoding::RoomNumbers;
pub(crate) use self::room::{RoomState, Track};
pub(crate) use self::rule_bounds::RuleBounds;
pub(crate) use self::tombstones::Tombstones;
use crate::collections::SortedMap;
use crate::footprint::Footprint;
use crate::invariant::{Checked, ensure};

/// The rooms that have a member or a replayable event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RoomTable {
    by_name: SortedMap<Arc<str>, RoomState>,
    /// Events for the whole namespace, tracked like a room that every session joins on connect.
    broadcasts: Track,
    /// The last dropped positions of deleted rooms.
    tombstones: Tombstones,
    /// The sum over `by_name`.
    footprint: Footprint,
}

impl RoomTable {
    /// A deleted namespace of the same name may have had events up to `low_water_mark`, or up to
    /// `by_rule` in rooms with a rule.
    pub(crate) fn new(low_water_mark: Position, by_rule: RuleBounds) -> Self {
        Self {
            by_name: SortedMap::default(),
            broadcasts: Track::starting_at(low_water_mark),
            tombstones: Tombstones::starting_at(low_water_mark, by_rule),
            footprint: Footprint::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&RoomState> {
        self.by_name.get(name)
    }

    /// Returns a room with the shared copy of its name.
    pub(crate) fn find(&self, name: &str) -> Option<&(Arc<str>, RoomState)> {
        self.by_name.find(name).1
    }

    /// Iterates over the rooms after a name, or over all rooms.
    pub(crate) fn after(&self, name: Option<&str>) -> impl Iterator<Item = &(Arc<str>, RoomState)> {
        self.by_name
            .iter_from(name.map_or(0, |name| self.by_name.count_through(name)))
    }

    pub(crate) fn broadcasts(&self) -> &Track {
        &self.broadcasts
    }

    pub(crate) fn tombstones(&self) -> &Tombstones {
        &self.tombstones
    }

    /// Tombstones only bound what was dropped, so callers may fold them or give them new rules.
    pub(crate) fn tombstones_mut(&mut self) -> &mut Tombstones {
        &mut self.tombstones
    }

    /// Returns the bytes of the rooms and of the tombstones.
    pub(crate) fn footprint(&self) -> Footprint {
        Footprint {
            tombstones: self.tombstones.footprint(),
            ..self.footprint
        }
    }

    /// Returns an upper bound on the last dropped position of a room.
    pub(crate) fn last_dropped(&self, room: &str) -> Position {
        match self.by_name.get(room) {
            Some(room) => room.track.last_dropped,
            None => self.tombstones.last_dropped(room),
        }
    }

    /// Returns the shared copy of a room's name, or a new copy if the room does not exist.
    pub(crate) fn intern(&self, room: &str) -> Arc<str> {
        match self.by_name.find(room).1 {
            Some((name, _)) => Arc::clone(name),
            None => Arc::from(room),
        }
    }

    /// Changes a room's members or events. A missing room is created, and an empty one is deleted.
    ///
    /// No resume needs an empty room: an open interval implies a member, and a closed interval
    /// consults the room only while its last event is replayable.
    fn change<T>(&mut self, name: &Arc<str>, change: impl FnOnce(&mut RoomState) -> T) -> T {
        let mut created = None;
        let (before, room) = match self.by_name.value_mut(name) {
            Some(room) => (room.footprint(name), room),
            None => {
                let room = created.insert(RoomState::default());
                room.track = Track::starting_at(self.tombstones.take(name));
                (Footprint::default(), room)
            }
        };
        let result = change(room);
        if room.is_empty() {
            self.footprint.replace(before, Footprint::default());
            if !room.private {
                self.tombstones
                    .remember(Arc::clone(name), room.track.last_dropped);
            }
            self.by_name.remove(name);
        } else {
            self.footprint.replace(before, room.footprint(name));
            if let Some(room) = created {
                self.by_name.insert((Arc::clone(name), room));
            }
        }
        result
    }

    /// Removes a member, and returns the position of the room's last event, dropped or not.
    pub(crate) fn remove_member(&mut self, name: &Arc<str>, socket: &SocketId) -> Position {
        self.change(name, |room| {
            room.members.remove(socket);
            room.away.remove(socket);
            room.subscribers.remove(socket);
            room.track.last_event()
        })
    }

    /// Adds a new event to a room, and returns the shared copy of the room's name.
    pub(crate) fn add_to_track(&mut self, name: &str, position: Position) -> Arc<str> {
        // An existing room needs only one lookup.
        if let Some((shared, room)) = self.by_name.get_mut(name) {
            let before = room.footprint(name);
            room.track.push(position);
            self.footprint.replace(before, room.footprint(name));
            return Arc::clone(shared);
        }
        let name: Arc<str> = Arc::from(name);
        self.change(&name, |room| room.track.push(position));
        name
    }

    /// Returns the event that has pushed a position out of a room's `last` events.
    pub(crate) fn displacer(&self, position: Position, room: &str, last: u32) -> Option<Position> {
        let between = last.checked_sub(1)? as usize;
        let track = &self.by_name.get(room)?.track;
        track.counted(track.counted_through(position) + between)
    }

    /// Adds a member.
    pub(crate) fn enter(
        &mut self,
        name: &Arc<str>,
        socket: SocketId,
        is_subscriber: bool,
        is_connected: bool,
    ) {
        self.change(name, |room| {
            room.enter(socket, is_subscriber);
            if !is_connected {
                room.set_connected(socket, false);
            }
        });
    }

    /// Adds a new session to its private room.
    pub(crate) fn enter_private(&mut self, name: &Arc<str>, socket: SocketId, is_subscriber: bool) {
        self.change(name, |room| {
            room.enter(socket, is_subscriber);
            room.private = true;
        });
    }

    /// Records whether a member is connected or away.
    pub(crate) fn set_connected(&mut self, name: &str, socket: SocketId, is_connected: bool) {
        if let Some(room) = self.by_name.value_mut(name).filter(|room| !room.private) {
            room.set_connected(socket, is_connected);
        }
    }

    /// Adds a new event for the whole namespace.
    pub(crate) fn add_broadcast(&mut self, position: Position) {
        self.broadcasts.push(position);
    }

    /// Makes the readers of an event's rooms skip it. No rooms stand for the whole namespace.
    pub(crate) fn mark_deleted(&mut self, rooms: &[Arc<str>], position: Position) {
        if rooms.is_empty() {
            self.broadcasts.mark_deleted(position);
        }
        for name in rooms {
            if let Some(room) = self.by_name.value_mut(name) {
                room.track.mark_deleted(position);
            }
        }
    }

    /// Makes the rules of an event's rooms skip it when they count.
    pub(crate) fn mark_notice(&mut self, rooms: &[Arc<str>], position: Position) {
        for name in rooms {
            if let Some(room) = self.by_name.value_mut(name) {
                room.track.mark_notice(position);
            }
        }
    }

    /// Removes an event from its rooms, which remember the drop.
    pub(crate) fn drop_event(&mut self, rooms: &[Arc<str>], position: Position) {
        if rooms.is_empty() {
            self.broadcasts.drop_event(position);
        }
        for name in rooms {
            self.change(name, |room| room.track.drop_event(position));
        }
    }

    /// Checks each room's sets, and the sum of their memory.
    pub(crate) fn check(&self) -> Checked {
        let mut footprint = Footprint::default();
        for (name, room) in self.by_name.iter() {
            ensure!(!room.is_empty(), "room {name} is empty");
            ensure!(
                room.away
                    .iter()
                    .chain(&room.subscribers)
                    .all(|id| room.members.contains(id)),
                "room {name} lists a session that is not a member"
            );
            footprint.replace(Footprint::default(), room.footprint(name));
        }
        ensure!(
            footprint == self.footprint,
            "the memory of the rooms is miscounted"
        );
        Ok(())
    }
}
