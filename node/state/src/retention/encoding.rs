//! Encodes and decodes the pinned and retained events of a namespace, in log order.
//!
//! Each event has flags, the number of its owner, and its deposit. An owner's name follows the
//! first use of its number. Up to format 8, the pinned events come first instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::event::{EventKind, EventMeta};
use super::extended::Extended;
use super::hidden::Hidden;
use super::pins::PinnedEvent;
use super::{RetainedEvents, Transitions};
use crate::eviction::Publisher;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter};
use crate::rooms::RoomNumbers;

/// The kinds by their numbers. The first two have the encoding of the released formats' flag.
const KINDS: [EventKind; 4] = [
    EventKind::Ordinary,
    EventKind::Deleted,
    EventKind::Announced,
    EventKind::Notice,
];

impl RetainedEvents {
    /// Writes the events, and how many of them are charged.
    pub(crate) fn write(&self, out: &mut ValueWriter, rooms: &RoomNumbers<'_>) {
        out.count(self.pinned.len() + self.queue.len());
        let mut owners: BTreeMap<&Publisher, usize> = BTreeMap::new();
        for event in self.all() {
            out.position(event.position);
            out.int(event.at_us);
            out.int(u64::from(event.bytes));
            out.count(event.rooms.len());
            event
                .rooms
                .iter()
                .for_each(|room| out.count(rooms[&**room]));
            out.flag(self.pinned.get(&event.position).is_some());
            let number = KINDS.iter().position(|kind| *kind == event.kind);
            out.count(number.expect("every kind has a number"));
            let next = owners.len();
            let number = *owners.entry(&event.owner).or_insert(next);
            out.count(number);
            if number == next {
                out.option(event.owner.as_deref(), ValueWriter::text);
            }
            out.int(event.deposit.into());
        }
        out.count(self.queue.charged_count());
    }

    /// Writes the states and eviction ranks of the events in retention.
    pub(crate) fn write_states(&self, out: &mut ValueWriter) {
        self.write_protected(out);
        self.extended.write(out, &self.queue);
        self.queue.write_rebuild(out);
        out.option(self.acknowledged, ValueWriter::position);
        self.hidden.write(out);
    }

    pub(crate) fn read_states(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        if from.format.has_level(8) {
            self.read_protected(from)?;
            self.extended = Extended::read(from, &mut self.queue)?;
        }
        self.queue.read_rebuild(from)?;
        if from.format.has_level(9) {
            self.acknowledged = from.option(ValueReader::position)?;
            self.hidden = Hidden::read(from, self.queue.iter())?;
        }
        Ok(())
    }

    /// Writes the earliest log time of the next early-drop check.
    pub(crate) fn write_next_check(&self, out: &mut ValueWriter) {
        out.int(self.check_after_us);
    }

    pub(crate) fn read_next_check(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.check_after_us = from.int()?;
        Ok(())
    }
}

impl Transitions<'_> {
    /// Reads the rooms and then the events, and returns the names of the rooms by their numbers.
    /// [`RetainedEvents::read_states`] must follow.
    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<Vec<Arc<str>>> {
        let mut rooms = self.rooms.read(from)?;
        let has_flags = from.format.has_level(6);
        let pinned = if has_flags { 0 } else { from.count()? };
        let (mut owners, mut marked) = (Vec::new(), Vec::new());
        for number in 0..from.count()? {
            let (position, at_us, bytes) = (from.position()?, from.past_time()?, from.int32()?);
            let targets = rooms.read_targets(from, position)?.as_slice().into();
            let mut event = EventMeta::new(position, at_us, bytes, targets, None, 0);
            let (mut is_pinned, mut kind) = (number < pinned, EventKind::Ordinary);
            if has_flags {
                (is_pinned, kind) = (from.flag()?, read_kind(from)?);
                event.owner = read_owner(from, &mut owners)?;
            }
            if from.format.has_level(9) {
                event.deposit = from.int_up_to(u16::MAX.into(), "deposit")? as u16;
            }
            let is_possible = if position > self.events.low_water_mark {
                !is_pinned
            } else {
                is_pinned || has_flags
            };
            if !is_possible || self.events.newest() >= Some(position) {
                return Err(SnapshotError::Invalid("event position"));
            }
            self.restore(event, is_pinned);
            marked.extend((kind != EventKind::Ordinary).then_some((position, kind)));
        }
        let names = self.rooms.restore_tracks(rooms);
        for (position, kind) in marked {
            self.mark(position, kind);
        }
        self.events
            .queue
            .restore_charged(if has_flags { from.count()? } else { 0 });
        Ok(names)
    }

    fn restore(&mut self, event: EventMeta, is_pinned: bool) {
        self.usage
            .add_event(event.owner.as_ref(), &event.rooms, event.deposit);
        if is_pinned {
            self.events.pinned_bytes += u64::from(event.bytes);
            let (position, pin_count) = (event.position, 0);
            self.events
                .pinned
                .push((position, PinnedEvent { event, pin_count }));
        } else {
            self.events.queue.push_back(event);
        }
    }
}

fn read_kind(from: &mut ValueReader<'_>) -> Decoded<EventKind> {
    let max = match from.format.has_level(10) {
        true => KINDS.len() as u64 - 1,
        false => 1,
    };
    Ok(KINDS[from.int_up_to(max, "kind of event")? as usize])
}

fn read_owner(
    from: &mut ValueReader<'_>,
    known: &mut Vec<Publisher>,
) -> Result<Publisher, SnapshotError> {
    let number = from.count()?;
    if number == known.len() {
        known.push(from.option(ValueReader::text)?);
    }
    let owner = known.get(number).cloned();
    owner.ok_or(SnapshotError::Invalid("event owner"))
}
