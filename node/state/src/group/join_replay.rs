//! Joins with a starting point: records their replays, reads them, and resumes within them
//! (docs/internals/design.md, "Join replays").

use std::sync::Arc;

use roomcast_core::ids::{Position, SocketId};
use roomcast_proto::command;

use super::replay::{Owed, Run, merge_runs};
use super::rooms::distinct;
use super::{GroupState, LEVEL_OF_JOIN_REPLAYS};
use crate::effect::{Event, JoinOutcome, JoinedSocket};
use crate::join_replays::{ReplayPoint, ReplayedInterval};
use crate::namespace::Namespace;
use crate::session::{CLOSED_INTERVALS_MAX, Session};

impl GroupState {
    /// Records the replays of a join, after the sessions have entered the rooms.
    pub(super) fn start_replays(
        &mut self,
        join: Position,
        sessions: &[SocketId],
        rooms: &[String],
        request: command::ReplayRequest,
        by_server: bool,
    ) {
        let after = request
            .after
            .filter(|after| self.has_offset(after.epoch, after.index))
            .map(|after| Position::new(after.index, after.op))
            .filter(|after| *after < join && self.feature_level >= LEVEL_OF_JOIN_REPLAYS);
        let rooms = distinct(rooms, |_| true);
        let mut outcome = JoinOutcome {
            start: join,
            complete: after.is_some(),
            sockets: Vec::new(),
        };
        for id in sessions {
            let session = &self.sessions[id];
            let namespace = &self.namespaces[&session.namespace];
            let has_gap = |room: &&&str| {
                after.is_none_or(|after| {
                    Some(after) < session.member_since(room) && after < namespace.last_dropped(room)
                })
            };
            let gaps: Vec<_> = rooms
                .iter()
                .filter(has_gap)
                .map(|it| namespace.intern(it))
                .collect();
            let intervals = rooms.iter().filter_map(|room| {
                Some(ReplayedInterval {
                    last: last_unseen(session, namespace, room, after?)?,
                    room: namespace.intern(room),
                    join,
                    after: after?,
                    is_complete: gaps.is_empty(),
                    by_server,
                })
            });
            let intervals: Vec<_> = intervals.collect();
            outcome.complete &= gaps.is_empty();
            outcome.sockets.push(JoinedSocket {
                socket: *id,
                owner: session.owner,
                replays: !intervals.is_empty(),
                gaps: if by_server { gaps } else { Vec::new() },
            });
            if let Some(first) = intervals.first() {
                outcome.start = first.after;
                let session = self.session_mut(id);
                let max = CLOSED_INTERVALS_MAX + session.open.len();
                let discarded = session.replays.get_or_insert_default().add(intervals, max);
                session.lost_through = session.lost_through.max(discarded.unwrap_or_default());
            }
        }
        self.details.joins.insert(join, outcome);
    }

    /// Returns the first join after a position that replays events to a session.
    #[must_use]
    pub fn next_join_replay(&self, socket: &SocketId, after: Position) -> Option<Position> {
        let intervals = &self.sessions.get(socket)?.replays.as_ref()?.intervals;
        intervals
            .iter()
            .map(|it| it.join)
            .filter(|join| *join > after)
            .min()
    }

    /// Returns the point within a join replay at which a session's latest resume continued.
    #[must_use]
    pub fn resumed_within_replay(&self, socket: &SocketId) -> Option<ReplayPoint> {
        let resumed = self.sessions.get(socket)?.replays.as_ref()?.resumed;
        Some(resumed).filter(|point| *point != ReplayPoint::default())
    }

    /// Returns the events of a join replay after a point. It examines at most `limit` events.
    /// `through` is the position of the join if the replay ends with this page.
    #[must_use]
    pub fn join_replay_page(
        &self,
        socket: &SocketId,
        from: ReplayPoint,
        limit: usize,
    ) -> Option<Owed> {
        let session = self.sessions.get(socket)?;
        let (replays, namespace) = (
            session.replays.as_ref()?,
            self.namespaces.get(&session.namespace)?,
        );
        let runs = replays.of_join(from.join).filter_map(|interval| {
            let track = &namespace.rooms.get(&interval.room)?.track;
            Some(Run::new(
                track,
                interval.after.max(from.event),
                Some(interval.last.next()),
            ))
        });
        let mut positions = merge_runs(runs.collect(), limit);
        let last = positions.last().filter(|_| positions.len() == limit);
        let through = last.copied().unwrap_or(from.join);
        positions.retain(|event| replaying_join(session, namespace, *event) == Some(from.join));
        let lost = replays
            .of_join(from.join)
            .any(|it| is_lost(it, namespace, from));
        Some(Owed {
            positions,
            through,
            lost,
        })
    }

    /// Returns the rooms through which a join replays an event, or `None` if the event excludes the
    /// session. As in a history page, the session's present rooms exclude it too.
    #[must_use]
    pub fn replayed_rooms(
        &self,
        socket: &SocketId,
        join: Position,
        event: &Event,
    ) -> Option<Vec<Arc<str>>> {
        let session = self.sessions.get(socket)?;
        let excludes =
            |room: &Arc<str>| session.is_in(room) || session.was_in(room, event.position);
        let replays = session
            .replays
            .as_ref()
            .filter(|_| !event.except.iter().any(excludes))?;
        let is_replayed = |room: &&Arc<str>| replays.join_of(room, event.position) == Some(join);
        Some(event.rooms.iter().filter(is_replayed).cloned().collect())
    }

    /// Converts the five-part form of an offset.
    pub(super) fn replay_point(
        &self,
        join: command::Offset,
        event: Option<command::Position>,
    ) -> Option<ReplayPoint> {
        let event = event.filter(|_| self.feature_level >= LEVEL_OF_JOIN_REPLAYS)?;
        Some(ReplayPoint {
            join: Position::new(join.index, join.op),
            event: Position::new(event.index, event.op),
        })
    }

    /// Returns the point within a replay that the offset of a resume names, if any.
    pub(super) fn resume_point(
        &self,
        session: &Session,
        resume: &command::Resume,
        offset: command::Offset,
    ) -> Option<ReplayPoint> {
        self.replay_point(offset, resume.replayed).or_else(|| {
            let replays = session
                .replays
                .as_ref()
                .filter(|_| resume.is_event_offset)?;
            let event = Position::new(offset.index, offset.op);
            let namespace = self.namespaces.get(&session.namespace)?;
            let join = match namespace.event(event) {
                Some(_) => replaying_join(session, namespace, event),
                // The last event of a quiet room is often dropped before the client resumes.
                None => {
                    let ending = replays.intervals.iter().filter(|it| it.last == event);
                    ending
                        .map(|it| it.join)
                        .min()
                        .filter(|_| event < session.connected_at)
                }
            };
            Some(ReplayPoint { join: join?, event })
        })
    }
}

impl Session {
    /// Returns the position up to which a client at a point has all of the session's events.
    pub(super) fn completed_at(&self, point: ReplayPoint) -> Position {
        let mut intervals = self
            .replays
            .iter()
            .flat_map(|it| it.of_join(point.join))
            .peekable();
        match intervals.peek().is_some() && intervals.all(|it| it.last <= point.event) {
            true => point.join,
            false => point.join.previous(),
        }
    }

    /// Whether a join after `start` can no longer replay all that follows `point`.
    pub(super) fn has_lost_replay(
        &self,
        namespace: &Namespace,
        start: Position,
        point: ReplayPoint,
    ) -> bool {
        let mut intervals = self.replays.iter().flat_map(|it| &it.intervals);
        intervals.any(|it| it.join > start && is_lost(it, namespace, point))
    }
}

fn is_lost(interval: &ReplayedInterval, namespace: &Namespace, point: ReplayPoint) -> bool {
    let reached = interval.after.max(point.progress_of(interval.join));
    interval.is_complete && reached < interval.last.min(namespace.last_dropped(&interval.room))
}

/// Returns a room's last event after `after` that precedes both the session's membership and what
/// that membership has already replayed.
fn last_unseen(
    session: &Session,
    namespace: &Namespace,
    room: &str,
    after: Position,
) -> Option<Position> {
    let since = session.member_since(room)?;
    let latest = session
        .replays
        .as_ref()
        .and_then(|it| it.of_room(room).last());
    let until = latest
        .filter(|it| it.join >= since)
        .map_or(since, |it| it.after);
    let track = &namespace.rooms.get(room)?.track;
    track
        .get(track.index_after(until).checked_sub(1)?)
        .filter(|last| *last > after)
}

/// Returns the join that replays an event. A session receives each event once: at the event's own
/// position if it was a member then, and otherwise with the first join that asks for the event.
fn replaying_join(
    session: &Session,
    namespace: &Namespace,
    position: Position,
) -> Option<Position> {
    let event = namespace
        .event(position)
        .filter(|event| !session.is_recipient(event))?;
    let replays = session.replays.as_ref()?;
    event
        .rooms
        .iter()
        .filter_map(|room| replays.join_of(room, position))
        .min()
}
