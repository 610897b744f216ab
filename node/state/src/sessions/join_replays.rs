//! What a session's joins with a starting point replay (see `node/state/src/group/join_replay.rs`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use roomcast_proto::offset::ResumeOffset;
use roomcast_types::ids::Position;

use super::session::Session;
use crate::effects::Event;
use crate::format::{SnapshotError, ValueReader, ValueWriter, wire_struct};
use crate::log::Numbering;
use crate::retention::EventMeta;
use crate::rooms::RoomTable;

/// A point in the sequence of events that one session receives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplayPoint {
    /// The position of a join.
    pub join: Position,
    /// The position of an event that the join replays.
    pub event: Position,
}

impl ReplayPoint {
    /// The place of a gap notice within a replay. It precedes every event of a log.
    pub const GAP_NOTICE: Position = Position::new(1, 0);

    /// Converts the point to the offset that clients see.
    #[must_use]
    pub fn offset(self, numbering: &Numbering) -> ResumeOffset {
        let event = numbering.offset(self.event);
        ResumeOffset {
            offset: numbering.offset(self.join),
            replayed: Some((event.index, event.op)),
        }
    }

    /// Returns how far the replay of `join` has come at this point, unless it is over.
    pub(super) fn progress_of(self, join: Position) -> Position {
        if self.join == join {
            self.event
        } else {
            Position::ZERO
        }
    }
}

/// The events of one room that one join replays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplayedInterval {
    pub(crate) room: Arc<str>,
    pub(crate) join: Position,
    /// The exclusive start.
    pub(crate) after: Position,
    /// The last event, or [`ReplayPoint::GAP_NOTICE`] if there is only a gap to report.
    pub(crate) last: Position,
    /// No event after this one is sent. It is `last`, unless the replay was trimmed.
    pub(crate) last_due: Position,
    /// The position at which the session left the room.
    pub(crate) left: Option<Position>,
    /// Whether the join was reported as complete. Only then must no event be skipped.
    pub(crate) is_complete: bool,
    /// Whether the server made the join, regardless of the client's permissions.
    pub(crate) by_server: bool,
}

impl ReplayedInterval {
    pub(crate) fn contains(&self, event: Position) -> bool {
        self.after < event && event <= self.last
    }

    /// Whether the room has dropped an event that a client at `point` has yet to receive.
    pub(crate) fn is_lost(&self, rooms: &RoomTable, point: ReplayPoint) -> bool {
        let reached = self.after.max(point.progress_of(self.join));
        self.is_complete && reached < self.last_due.min(rooms.last_dropped(&self.room))
    }
}

/// The join replays of one session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JoinReplays {
    /// Sorted by room, and then by join.
    pub(crate) intervals: Vec<ReplayedInterval>,
    /// The last replayed event that the client has acknowledged.
    pub(crate) acknowledged: ReplayPoint,
    /// Where the latest resume continued, if that was within a replay.
    pub(crate) resumed: ReplayPoint,
}

impl JoinReplays {
    fn range_of(&self, room: &str) -> Range<usize> {
        let start = self.intervals.partition_point(|it| *it.room < *room);
        start..self.intervals.partition_point(|it| *it.room <= *room)
    }

    /// Returns the intervals of the membership that a room had at `join`, newest first.
    pub(super) fn of_membership(
        &self,
        room: &str,
        join: Position,
    ) -> impl Iterator<Item = &ReplayedInterval> {
        let all = &self.intervals[self.range_of(room)];
        let earlier = all[..all.partition_point(|it| it.join <= join)]
            .iter()
            .rev();
        earlier.take_while(move |it| it.left.is_none_or(|left| left > join))
    }

    pub(crate) fn leave(&mut self, room: &str, position: Position) {
        let range = self.range_of(room);
        let intervals = self.intervals[range].iter_mut().rev();
        intervals
            .take_while(|it| it.left.is_none())
            .for_each(|it| it.left = Some(position));
    }

    pub(crate) fn of_join(&self, join: Position) -> impl Iterator<Item = &ReplayedInterval> {
        self.intervals.iter().filter(move |it| it.join == join)
    }

    /// Adds intervals, and discards the oldest joins until at most `max` intervals remain. Returns
    /// the last join that was discarded.
    pub(crate) fn add(&mut self, new: Vec<ReplayedInterval>, max: usize) -> Option<Position> {
        self.intervals.reserve_exact(new.len());
        self.intervals.extend(new);
        // The sort is stable, so the joins of a room stay in order.
        self.intervals.sort_by(|a, b| a.room.cmp(&b.room));
        let last_excess = self.intervals.len().checked_sub(max + 1)?;
        let mut joins: Vec<Position> = self.intervals.iter().map(|it| it.join).collect();
        let discarded = *joins.select_nth_unstable(last_excess).1;
        self.intervals.retain(|it| it.join > discarded);
        Some(discarded)
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) {
        let Self {
            intervals,
            acknowledged,
            resumed,
        } = self;
        for point in [acknowledged, resumed] {
            out.position(point.join);
            out.position(point.event);
        }
        out.count(intervals.len());
        for interval in intervals {
            let ReplayedInterval {
                room,
                join,
                after,
                last,
                last_due,
                left,
                is_complete,
                by_server,
            } = interval;
            out.text(room);
            [join, after, last, last_due]
                .into_iter()
                .for_each(|at| out.position(*at));
            out.option(*left, ValueWriter::position);
            out.flag(*is_complete);
            out.flag(*by_server);
        }
    }

    pub(crate) fn read(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let mut point = || {
            Ok(ReplayPoint {
                join: from.position()?,
                event: from.position()?,
            })
        };
        let (acknowledged, resumed) = (point()?, point()?);
        let intervals = from.list(|from| {
            Ok(ReplayedInterval {
                room: from.text()?,
                join: from.position()?,
                after: from.position()?,
                last: from.position()?,
                last_due: from.position()?,
                left: from.option(ValueReader::position)?,
                is_complete: from.flag()?,
                by_server: from.flag()?,
            })
        })?;
        if !intervals.is_sorted_by(|a, b| (&a.room, a.join) < (&b.room, b.join)) {
            return Err(SnapshotError::Invalid("join replay"));
        }
        Ok(Self {
            intervals,
            acknowledged,
            resumed,
        })
    }
}

wire_struct! { ReplayPoint { join, event } }

impl Session {
    /// Whether a client that has reached a point counts as having the whole replay.
    #[must_use]
    pub fn ends_join_replay(&self, point: ReplayPoint) -> bool {
        self.completed_at(point) == point.join
    }

    /// Returns the rooms for the gap notice of a join, if it has one.
    #[must_use]
    pub fn rooms_with_gap(&self, join: Position) -> Vec<&str> {
        let intervals = self.replays.iter().flat_map(|it| it.of_join(join));
        intervals
            .filter(|it| it.by_server && !it.is_complete)
            .map(|it| &*it.room)
            .collect()
    }

    /// Returns the first join after a position that replays events to the session.
    #[must_use]
    pub fn next_join_replay(&self, after: Position) -> Option<Position> {
        let joins = self.replays.as_ref()?.intervals.iter().map(|it| it.join);
        joins.filter(|join| *join > after).min()
    }

    /// Returns the position after which a room was replayed, by the join that reported `start`.
    /// With `last`, each room has its own starting point, and the join reports the earliest.
    #[must_use]
    pub fn replay_start(&self, room: &str, start: Position) -> Option<Position> {
        let replays = self.replays.as_ref()?;
        let reported = replays.intervals.iter().filter(|it| it.after == start);
        let joins: BTreeSet<Position> = reported.map(|it| it.join).collect();
        replays
            .of_membership(room, Position::MAX)
            .find(|it| it.after >= start && joins.contains(&it.join))
            .map(|it| it.after)
    }

    /// Returns the point within a join replay at which the latest resume continued.
    #[must_use]
    pub fn resumed_within_replay(&self) -> Option<ReplayPoint> {
        Some(self.replays.as_ref()?.resumed).filter(|point| *point != ReplayPoint::default())
    }

    /// Returns the rooms through which a join replays an event, or `None` if the event excludes the
    /// session. As in a history page, the session's present rooms exclude it too.
    #[must_use]
    pub fn replayed_rooms(&self, join: Position, event: &Event) -> Option<Vec<Arc<str>>> {
        let excludes = |room: &Arc<str>| self.is_in(room) || self.was_in(room, event.position);
        let replays = self.replays.as_ref();
        let replays = replays.filter(|_| !event.except.iter().any(excludes))?;
        let is_replayed = |room: &&Arc<str>| {
            replays
                .of_membership(room, join)
                .any(|it| it.contains(event.position))
        };
        Some(event.rooms.iter().filter(is_replayed).cloned().collect())
    }

    /// Returns the position after which the current membership has covered a room's events.
    pub(crate) fn seen_after(&self, room: &str, now: Position) -> Option<Position> {
        let latest = self
            .replays
            .as_ref()
            .and_then(|it| it.of_membership(room, now).next());
        latest.map(|it| it.after).or(self.member_since(room))
    }

    /// Whether an event was sent before a join, through a room that the session had not left then.
    pub(crate) fn has_seen(&self, event: &EventMeta, join: Position) -> bool {
        event.rooms.iter().any(|room| {
            let mut replayed = self
                .replays
                .iter()
                .flat_map(|it| it.of_membership(room, join));
            self.stayed_in(room, event.position, join)
                || replayed.any(|it| it.join < join && it.contains(event.position))
        })
    }

    /// Returns the position up to which a client at a point has all of the session's events.
    pub(crate) fn completed_at(&self, point: ReplayPoint) -> Position {
        let mut intervals = self
            .replays
            .iter()
            .flat_map(|it| it.of_join(point.join))
            .peekable();
        match intervals.peek().is_some() && intervals.all(|it| it.last_due <= point.event) {
            true => point.join,
            false => point.join.previous(),
        }
    }

    /// Whether a join after `start` can no longer replay all that follows `point`.
    pub(crate) fn has_lost_replay(
        &self,
        rooms: &RoomTable,
        start: Position,
        point: ReplayPoint,
    ) -> bool {
        let mut intervals = self.replays.iter().flat_map(|it| &it.intervals);
        intervals.any(|it| it.join > start && it.is_lost(rooms, point))
    }
}
