//! The events that a room rule or a grace period has kept, and the order of their reviews.
//!
//! Events reach the end of the namespace's retention in log order. The extended events are
//! therefore the first ones of the queue.

use roomcast_types::ids::Position;

use super::event::EventMeta;
use crate::collections::SortedMap;
use crate::eviction::FairQueue;
use crate::format::{SnapshotError, ValueReader, ValueWriter};

/// The deadline of an event that a rule retains without a time limit.
pub(super) const NEVER: u64 = u64::MAX;

type Events = FairQueue<EventMeta>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Extended {
    len: usize,
    /// The events that are due before their predecessor in the queue. No other event can be due
    /// next. A single rule by time needs one entry.
    candidates: SortedMap<(u64, Position), ()>,
    /// Set after a change of the rules: the events after this position are yet to be reviewed.
    reviewed_through: Option<Position>,
}

impl Extended {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn candidate_count(&self) -> usize {
        self.candidates.len()
    }

    /// Returns an event's index in the queue, if the event is extended.
    pub(super) fn index_of(&self, events: &Events, position: Position) -> Option<usize> {
        let (index, event) = events.items().find(&position);
        (event.is_some() && index < self.len).then_some(index)
    }

    /// Sets the deadline of an extended event, or extends the oldest of the others.
    pub(super) fn set(&mut self, events: &mut Events, index: usize, deadline_us: u64) {
        let event = events.at_mut(index).expect("the event is retained");
        self.candidates.remove(&(event.review_us, event.position));
        event.review_us = deadline_us;
        self.len = self.len.max(index + 1);
        self.update_candidate(events, index);
        self.update_candidate(events, index + 1);
    }

    /// Must be called directly after an event was removed from the queue.
    pub(super) fn note_removal(&mut self, events: &Events, event: &EventMeta) {
        if self.len == 0 {
            return;
        }
        let (index, _) = events.items().find(&event.position);
        if index < self.len {
            self.len -= 1;
            self.candidates.remove(&(event.review_us, event.position));
            self.update_candidate(events, index);
        }
    }

    /// Makes every extended event due.
    pub(super) fn review_all(&mut self) {
        if self.len > 0 {
            self.reviewed_through = Some(Position::ZERO);
        }
    }

    pub(super) fn next_due_us(&self) -> Option<u64> {
        let first = self.candidates.at(0).map(|((due_us, _), ())| *due_us);
        self.reviewed_through.map(|_| 0).or(first)
    }

    /// Returns the next event to review, if one is due.
    pub(super) fn next_due(&mut self, events: &Events, now_us: u64) -> Option<Position> {
        if let Some(through) = self.reviewed_through {
            let index = events.items().count_through(&through);
            self.reviewed_through = self.at(events, index).map(|event| event.position);
        }
        self.reviewed_through.or_else(|| {
            let &((due_us, position), ()) = self.candidates.at(0)?;
            (due_us <= now_us).then_some(position)
        })
    }

    pub(super) fn write(&self, out: &mut ValueWriter, events: &Events) {
        out.option(self.reviewed_through, ValueWriter::position);
        out.count(self.len);
        for event in events.iter().take(self.len) {
            out.int(event.review_us);
        }
    }

    /// The events must have been restored.
    pub(super) fn read(
        from: &mut ValueReader<'_>,
        events: &mut Events,
    ) -> Result<Self, SnapshotError> {
        let reviewed_through = from.option(ValueReader::position)?;
        let len = from.int_up_to(events.len() as u64, "extended event")? as usize;
        let (mut candidates, mut previous_us) = (SortedMap::default(), NEVER);
        for index in 0..len {
            let event = events.at_mut(index).expect("the event is retained");
            event.review_us = from.int()?;
            if event.review_us < previous_us {
                candidates.insert(((event.review_us, event.position), ()));
            }
            previous_us = event.review_us;
        }
        Ok(Self {
            len,
            candidates,
            reviewed_through,
        })
    }

    fn at<'a>(&self, events: &'a Events, index: usize) -> Option<&'a EventMeta> {
        (index < self.len).then(|| events.items().at(index))?
    }

    fn update_candidate(&mut self, events: &Events, index: usize) {
        let Some(event) = self.at(events, index) else {
            return;
        };
        let previous = index
            .checked_sub(1)
            .and_then(|index| self.at(events, index));
        let key = (event.review_us, event.position);
        if event.review_us < previous.map_or(NEVER, |it| it.review_us) {
            self.candidates.insert((key, ()));
        } else {
            self.candidates.remove(&key);
        }
    }
}
