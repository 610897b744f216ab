//! What a session's joins with a starting point replay (docs/internals/design.md, "Join replays").

use std::sync::Arc;

use roomcast_core::ids::Position;

use crate::codec::{Reader, Writer};
use crate::group::SnapshotError;

/// A point in the sequence of events that one session receives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplayPoint {
    /// The position of a join.
    pub join: Position,
    /// The position of an event that the join replays.
    pub event: Position,
}

impl ReplayPoint {
    /// Returns how far the replay of `join` has come at this point, unless it is over.
    pub(crate) fn progress_of(self, join: Position) -> Position {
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
    /// The last event.
    pub(crate) last: Position,
    /// Whether the join was reported as complete. Only then must no event be skipped.
    pub(crate) is_complete: bool,
    /// Whether the server made the join, regardless of the client's permissions.
    pub(crate) by_server: bool,
}

impl ReplayedInterval {
    pub(crate) fn contains(&self, event: Position) -> bool {
        self.after < event && event <= self.last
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
    /// Returns the intervals of a room, oldest join first.
    pub(crate) fn of_room(&self, room: &str) -> &[ReplayedInterval] {
        let rest = &self.intervals[self.intervals.partition_point(|it| *it.room < *room)..];
        &rest[..rest.partition_point(|it| *it.room == *room)]
    }

    pub(crate) fn of_join(&self, join: Position) -> impl Iterator<Item = &ReplayedInterval> {
        self.intervals.iter().filter(move |it| it.join == join)
    }

    /// Returns the first join whose interval in `room` contains an event.
    pub(crate) fn join_of(&self, room: &str, event: Position) -> Option<Position> {
        let interval = self.of_room(room).iter().find(|it| it.contains(event));
        interval.map(|it| it.join)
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

    pub(crate) fn write(&self, out: &mut Writer) {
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
                is_complete,
                by_server,
            } = interval;
            out.text(room);
            [join, after, last]
                .into_iter()
                .for_each(|at| out.position(*at));
            out.flag(*is_complete);
            out.flag(*by_server);
        }
    }

    pub(crate) fn read(from: &mut Reader<'_>) -> Result<Self, SnapshotError> {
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
