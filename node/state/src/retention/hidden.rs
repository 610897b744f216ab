//! The events that only former settings retain (see `node/state/src/group_settings.rs`).
//!
//! They stay in the queue and in their rooms. This index only tells readers where to start.

use std::sync::Arc;

use roomcast_types::ids::Position;

use super::event::EventMeta;
use crate::collections::{Positions, SortedMap};
use crate::format::{SnapshotError, ValueReader, ValueWriter};

/// The name of the list of events for the whole namespace. No room has this name.
const BROADCASTS: &str = "";

/// A deleted event is never listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Hidden {
    by_room: SortedMap<Arc<str>, Positions>,
    /// The sum of the lists' lengths.
    pub(super) position_count: usize,
    pub(super) event_count: usize,
    /// No later event is hidden. Zero if no event is hidden.
    pub(super) through: Position,
}

impl Hidden {
    pub(super) fn room_count(&self) -> usize {
        self.by_room.len()
    }

    /// Returns a room's newest hidden event, or zero. Readers see only the events after it.
    pub(super) fn last_of(&self, room: &str) -> Position {
        let list = self.by_room.get(room);
        list.and_then(Positions::last).unwrap_or_default()
    }

    /// Returns the oldest event of the first room. Evictions in this order leave other rooms whole.
    pub(super) fn first(&self) -> Option<Position> {
        self.by_room.at(0)?.1.get(0)
    }

    pub(super) fn contains(&self, event: &EventMeta) -> bool {
        let room = || event.rooms.first().map_or(BROADCASTS, |name| &**name);
        event.position <= self.through
            && (self.by_room.get(room())).is_some_and(|list| list.contains(event.position))
    }

    #[inline]
    pub(super) fn set(&mut self, event: &EventMeta, is_hidden: bool) {
        if is_hidden != self.contains(event) {
            self.change(event, is_hidden);
        }
    }

    fn change(&mut self, event: &EventMeta, is_hidden: bool) {
        let broadcasts = event.rooms.is_empty().then(|| Arc::from(BROADCASTS));
        for name in event.rooms.iter().chain(&broadcasts) {
            let list = self.by_room.value_or(name, Positions::default);
            self.position_count -= list.len();
            match is_hidden {
                true => list.insert(event.position),
                false => list.remove(event.position),
            }
            self.position_count += list.len();
            if list.is_empty() {
                self.by_room.remove(name);
            }
        }
        if is_hidden {
            self.event_count += 1;
            self.through = self.through.max(event.position);
        } else if self.event_count > 1 {
            self.event_count -= 1;
        } else {
            *self = Self::default();
        }
    }

    pub(super) fn write(&self, out: &mut ValueWriter) {
        out.count(self.event_count);
        out.position(self.through);
        out.count(self.by_room.len());
        for (name, list) in self.by_room.iter() {
            out.text(name);
            out.count(list.len());
            list.after(Position::ZERO).for_each(|it| out.position(it));
        }
    }

    /// Reads the index, which must list only `events`, each under all of its rooms.
    pub(super) fn read<'a>(
        from: &mut ValueReader<'_>,
        events: impl Iterator<Item = &'a EventMeta>,
    ) -> Result<Self, SnapshotError> {
        let invalid = Err(SnapshotError::Invalid("hidden event"));
        let mut stored = Self {
            event_count: from.count()?,
            through: from.position()?,
            ..Self::default()
        };
        for _ in 0..from.count()? {
            let (name, mut list) = (from.text()?, Positions::default());
            for _ in 0..from.count()? {
                let position = from.position()?;
                if position <= list.last().unwrap_or_default() {
                    return invalid;
                }
                list.push(position);
            }
            if stored.by_room.last().is_some_and(|(last, _)| *last >= name) {
                return invalid;
            }
            stored.position_count += list.len();
            stored.by_room.push((name, list));
        }
        // The rebuilt index shares the names of its rooms with the events.
        let mut hidden = Self::default();
        for event in events.take_while(|event| event.position <= stored.through) {
            hidden.set(event, stored.contains(event));
        }
        if hidden.event_count > 0 {
            hidden.through = stored.through;
        }
        if hidden == stored {
            Ok(hidden)
        } else {
            invalid
        }
    }
}
