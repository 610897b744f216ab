//! Encodes the rooms of a namespace. Events and sessions name a room by its number in the list, and
//! the rooms' events and members are rebuilt from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_types::ids::Position;

use super::RoomTable;
use super::room::{RoomState, Track};
use super::tombstones::Tombstones;
use crate::footprint::Footprint;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter};

/// The number of each room in a snapshot.
pub(crate) type RoomNumbers<'a> = BTreeMap<&'a str, usize>;

/// The rooms of a snapshot while its events are read. The vector saves one descent of the tree of
/// rooms for each event.
#[derive(Debug)]
pub(crate) struct DecodedRooms {
    names: Vec<Arc<str>>,
    tracks: Vec<Track>,
    broadcasts: Track,
}

impl DecodedRooms {
    /// Reads the rooms of an event, and adds the event to them.
    pub(crate) fn read_targets(
        &mut self,
        from: &mut ValueReader<'_>,
        position: Position,
    ) -> Decoded<Vec<Arc<str>>> {
        let restore = |track: &mut Track| {
            track
                .restore(position)
                .then_some(())
                .ok_or(SnapshotError::Invalid("event position"))
        };
        let rooms = from.list(|from| {
            let number = from.count()?;
            let room = self.names.get(number).zip(self.tracks.get_mut(number));
            let (name, track) = room.ok_or(SnapshotError::Invalid("room"))?;
            restore(track)?;
            Ok(Arc::clone(name))
        })?;
        if rooms.is_empty() {
            restore(&mut self.broadcasts)?;
        }
        Ok(rooms)
    }
}

impl RoomTable {
    /// Writes what the whole namespace and the deleted rooms have dropped.
    pub(crate) fn write_drops(&self, out: &mut ValueWriter) {
        out.position(self.broadcasts.last_dropped);
        self.tombstones.write(out);
    }

    pub(crate) fn read_drops(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.broadcasts.last_dropped = from.position()?;
        self.tombstones = Tombstones::read(from)?;
        Ok(())
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) -> RoomNumbers<'_> {
        out.count(self.by_name.len());
        for (name, room) in self.by_name.iter() {
            out.text(name);
            out.position(room.track.last_dropped);
            out.flag(room.private);
        }
        // Collecting sorted names takes linear time.
        self.by_name
            .iter()
            .map(|(name, _)| &**name)
            .zip(0..)
            .collect()
    }

    /// [`Self::restore_tracks`] must follow, after the events have been read.
    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<DecodedRooms> {
        let names = from.list(|from| {
            let name = from.text()?;
            let room = RoomState {
                track: Track::starting_at(from.position()?),
                private: from.flag()?,
                ..RoomState::default()
            };
            if self.by_name.last().is_some_and(|(last, _)| *last >= name) {
                return Err(SnapshotError::Invalid("room"));
            }
            self.by_name.push((Arc::clone(&name), room));
            Ok(name)
        })?;
        let mut tracks = Vec::with_capacity(names.len());
        tracks.extend(self.by_name.iter().map(|(_, room)| room.track.clone()));
        Ok(DecodedRooms {
            names,
            tracks,
            broadcasts: self.broadcasts.clone(),
        })
    }

    /// Returns the names of the rooms, by their numbers.
    pub(crate) fn restore_tracks(&mut self, decoded: DecodedRooms) -> Vec<Arc<str>> {
        self.broadcasts = decoded.broadcasts;
        for (index, track) in decoded.tracks.into_iter().enumerate() {
            let (name, room) = self.by_name.at_mut(index).expect("each room has a track");
            room.track = track;
            self.footprint
                .replace(Footprint::default(), room.footprint(name));
        }
        decoded.names
    }
}
