//! Encodes and decodes the pinned and retained events of a namespace, in log order.
//!
//! Up to format 8, the pinned events come first. From format 9 on, each event has flags and the
//! number of its owner. An owner's name follows the first use of its number. Format 12 adds its
//! deposit.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_types::ids::Position;

use crate::accounts::Owner;
use crate::features::Feature;
use crate::format::{Reader, SnapshotError, Writer};
use crate::namespace::{EventMeta, Namespace, PinnedEvent};
use crate::room::Track;

pub(super) fn write_events(out: &mut Writer, namespace: &Namespace, rooms: &BTreeMap<&str, usize>) {
    if !out.format.has(Feature::UntrustedUsers) {
        out.count(namespace.pinned.len());
    }
    out.count(namespace.pinned.len() + namespace.events.len());
    let mut owners: BTreeMap<&Owner, usize> = BTreeMap::new();
    for event in namespace.all_events() {
        out.position(event.position);
        out.int(event.at_us);
        out.int(u64::from(event.bytes));
        out.count(event.rooms.len());
        event
            .rooms
            .iter()
            .for_each(|room| out.count(rooms[&**room]));
        if out.format.has(Feature::UntrustedUsers) {
            out.flag(namespace.pinned.get(&event.position).is_some());
            out.flag(event.is_deleted);
            let next = owners.len();
            let number = *owners.entry(&event.owner).or_insert(next);
            out.count(number);
            if number == next {
                out.option(event.owner.as_deref(), Writer::text);
            }
        }
        if out.format.has(Feature::MemoryLimits) {
            out.int(event.deposit.into());
        }
    }
}

/// `names` lists the namespace's rooms in order.
pub(super) fn read_events(
    from: &mut Reader<'_>,
    namespace: &mut Namespace,
    names: &[Arc<str>],
) -> Result<(), SnapshotError> {
    let has_flags = from.format.has(Feature::UntrustedUsers);
    let pinned = if has_flags { 0 } else { from.count()? };
    let (mut owners, mut deleted) = (Vec::new(), Vec::new());
    // The vector saves one descent of the tree of rooms for each event.
    let mut tracks = Vec::with_capacity(names.len());
    tracks.extend(namespace.rooms.iter().map(|(_, room)| room.track.clone()));
    for number in 0..from.count()? {
        let mut event = read_event(from, names, &mut tracks, &mut namespace.broadcasts)?;
        let (mut is_pinned, mut is_deleted) = (number < pinned, false);
        if has_flags {
            (is_pinned, is_deleted) = (from.flag()?, from.flag()?);
            event.owner = read_owner(from, &mut owners)?;
        }
        if from.format.has(Feature::MemoryLimits) {
            event.deposit = from.int_up_to(u16::MAX.into(), "deposit")? as u16;
        }
        let position = event.position;
        let is_possible = match position > namespace.low_water_mark {
            true => !is_pinned,
            false => is_pinned || has_flags,
        };
        if !is_possible {
            return Err(SnapshotError::Invalid("event position"));
        }
        restore_event(namespace, event, is_pinned)?;
        deleted.extend(is_deleted.then_some(position));
    }
    for (index, track) in tracks.into_iter().enumerate() {
        let (_, room) = namespace.rooms.at_mut(index).expect("it has a track");
        room.track = track;
    }
    deleted.into_iter().for_each(|it| namespace.delete(it));
    Ok(())
}

/// Reads the fields that every format has, and adds the event to its rooms.
fn read_event(
    from: &mut Reader<'_>,
    names: &[Arc<str>],
    tracks: &mut [Track],
    broadcasts: &mut Track,
) -> Result<EventMeta, SnapshotError> {
    let (position, at_us, bytes) = (from.position()?, from.past_time()?, from.int32()?);
    let rooms = from.list(|from| {
        let number = from.count()?;
        let room = names.get(number).zip(tracks.get_mut(number));
        let (name, track) = room.ok_or(SnapshotError::Invalid("room"))?;
        restore_position(track, position)?;
        Ok(Arc::clone(name))
    })?;
    if rooms.is_empty() {
        restore_position(broadcasts, position)?;
    }
    Ok(EventMeta {
        position,
        at_us,
        bytes,
        rooms: rooms.as_slice().into(),
        owner: None,
        is_deleted: false,
        deposit: 0,
        is_protected: false,
        review_us: 0,
    })
}

fn read_owner(from: &mut Reader<'_>, known: &mut Vec<Owner>) -> Result<Owner, SnapshotError> {
    let number = from.count()?;
    if number == known.len() {
        known.push(from.option(Reader::text)?);
    }
    let owner = known.get(number).cloned();
    owner.ok_or(SnapshotError::Invalid("event owner"))
}

fn restore_event(
    namespace: &mut Namespace,
    event: EventMeta,
    is_pinned: bool,
) -> Result<(), SnapshotError> {
    if namespace.newest() >= Some(event.position) {
        return Err(SnapshotError::Invalid("event position"));
    }
    namespace.usage.add_event(&event);
    let bytes = u64::from(event.bytes);
    if is_pinned {
        namespace.pinned_bytes += bytes;
        let (position, pin_count) = (event.position, 0);
        namespace
            .pinned
            .push((position, PinnedEvent { event, pin_count }));
    } else {
        namespace.events.push_back(event);
    }
    Ok(())
}

fn restore_position(track: &mut Track, position: Position) -> Result<(), SnapshotError> {
    if track.restore(position) {
        Ok(())
    } else {
        Err(SnapshotError::Invalid("event position"))
    }
}
