//! Joins with a starting point: records their replays, reads them, and resumes within them.
//!
//! A join with `after` is a history read that is delivered as events, at the position of the join.
//! P2 and P3 describe all other events. The session stores one interval per room, and apply decides
//! `complete`. A resume or a move can therefore continue in the middle of a replay on any node.
//!
//! - The offset that is appended to a replayed event has five parts: the join's offset, and the
//!   event's index and operation. It sorts directly before the join, so a library that keeps its
//!   last offset never moves back.
//! - The permission `history` is checked at the join. A resume removes only the intervals of rooms
//!   that the client may not be in.
//! - The node applies exclusions while it reads. If it skips the last events, it reports that in
//!   the log. Otherwise they would count as lost after retention has dropped them.
//! - The gap notice of a server's join has an offset within the replay, so it is replayed like an
//!   event.
//! - The acknowledgement precedes the replay. Otherwise a client could advance its offset past a
//!   gap and lose its connection before it is told.
//! - An incomplete replay skips events that are dropped while it runs. It starts at the oldest
//!   retained event, so in a busy room it would otherwise fail again and again.
//! - A session keeps at most 1,024 intervals more than it has rooms. A resume from before a
//!   discarded interval fails with `dropped`.

use roomcast_proto::command;
use roomcast_types::ids::{Position, SocketId};

use super::cursors::checked_position;
use super::replay::{Owed, Run, merge_runs};
use super::rooms::distinct;
use super::{GroupState, OpContext, StateView};
use crate::effects::{JoinOutcome, OpResult, Refusal};
use crate::footprint;
use crate::namespaces::NamespaceState;
use crate::old_rules::{FeatureLevel, OldRule};
use crate::sessions::{CLOSED_INTERVALS_MAX, ReplayPoint, ReplayedInterval, Session};

impl GroupState {
    /// The most memory that a join's replays add to a session.
    pub(super) fn replay_bytes(
        &self,
        session: &Session,
        rooms: &[String],
        request: Option<&command::ReplayRequest>,
    ) -> u64 {
        if self.data.log.replays(OldRule::OneMemoryBudget) {
            return 0;
        }
        let Some(request) = request else {
            return 0;
        };
        let after = request.after.and_then(|after| self.position_of(after));
        let now = Position::new(u64::MAX, 0);
        let may_replay = |room: &&String| {
            let seen = session.seen_after(room, now);
            seen.is_none_or(|seen| after < Some(seen))
        };
        let replayed = rooms.iter().filter(may_replay);
        replayed.map(|room| footprint::detail(room)).sum()
    }

    /// Records the replays of a join, after the sessions have entered the rooms.
    pub(super) fn start_replays(
        &mut self,
        join: Position,
        sessions: &[SocketId],
        rooms: &[String],
        request: command::ReplayRequest,
        by_server: bool,
    ) -> OpResult {
        let position = |after: command::Offset| {
            (self.position_of(after)).or_else(|| self.data.log.end_before_loss(after.epoch))
        };
        let after = (request.after.and_then(position)).filter(|after| *after < join);
        let has_last = request.after.is_none();
        let last_count = Some(request.last as usize).filter(|count| has_last && *count > 0);
        let rooms = distinct(rooms, |_| true);
        let mut outcome = JoinOutcome {
            start: join,
            complete: after.is_some() || last_count.is_some(),
            replaying: Vec::new(),
        };
        for id in sessions {
            let session = &self.data.sessions[id];
            let namespace = &self.data.namespaces[&session.namespace];
            let start_of = |room: &str| match last_count {
                Some(count) => Some(before_last(namespace, room, count, self.data.log.level())),
                None => after,
            };
            let has_gap = |room: &str| {
                start_of(room).is_none_or(|after| {
                    after < self.data.log.lost_before()
                        || Some(after) < session.member_since(room)
                            && after < namespace.complete_after(room)
                })
            };
            let is_complete = !rooms.iter().any(|room| has_gap(room));
            let intervals = rooms.iter().filter_map(|room| {
                let seen = session.seen_after(room, join)?;
                let last = last_event(namespace, room, seen);
                // The interval excludes hidden events, so that a later join can replay them.
                let events = start_of(room)
                    .map(|after| after.max(namespace.events.last_hidden(room)))
                    .zip(last)
                    .filter(|(after, last)| after < last);
                // The client gets no acknowledgement of the server's join.
                let gap = (by_server && has_gap(room)).then_some((seen, ReplayPoint::GAP_NOTICE));
                outcome.start = events.map_or(outcome.start, |(after, _)| after.min(outcome.start));
                let ((after, last), room) = (events.or(gap)?, namespace.rooms.intern(room));
                Some(ReplayedInterval {
                    room,
                    join,
                    after,
                    last,
                    last_due: last,
                    left: None,
                    is_complete,
                    by_server,
                })
            });
            let intervals: Vec<_> = intervals.collect();
            outcome.complete &= is_complete;
            if !intervals.is_empty() {
                outcome.replaying.push((*id, session.owner));
                let session = self.data.sessions.get_mut(id);
                let max = CLOSED_INTERVALS_MAX + session.open.len();
                let discarded = session.replays.get_or_insert_default().add(intervals, max);
                session.lost_through = session.lost_through.max(discarded.unwrap_or_default());
            }
        }
        OpResult::Joined(outcome)
    }

    /// Ends a replay at the last event that was sent, so that the later ones never count as lost.
    pub(super) fn trim_replay(
        &mut self,
        ctx: OpContext,
        trim: &command::TrimReplay,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned_session(ctx, trim.socket.as_ref())?.id;
        let (join, last) = (
            checked_position(ctx, trim.join)?,
            checked_position(ctx, trim.last)?,
        );
        let replays = self
            .data
            .sessions
            .get_mut(&id)
            .replays
            .as_mut()
            .ok_or(Refusal::Invalid)?;
        for interval in replays.intervals.iter_mut().filter(|it| it.join == join) {
            interval.last_due = interval.last_due.min(last);
        }
        Ok(OpResult::Done)
    }
}

impl StateView {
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
                Some(interval.last_due.next()),
            ))
        });
        let mut positions = merge_runs(runs.collect(), limit);
        let last = positions.last().filter(|_| positions.len() == limit);
        let through = last.copied().unwrap_or(from.join);
        positions.retain(|at| {
            namespace
                .events
                .get(*at)
                .is_some_and(|it| !session.has_seen(it, from.join))
        });
        let lost = replays
            .of_join(from.join)
            .any(|it| it.is_lost(&namespace.rooms, from));
        Some(Owed {
            positions,
            through,
            lost,
        })
    }

    /// Converts the five-part form of an offset. `event` has the number of its entry.
    pub(super) fn replay_point(
        &self,
        join: Position,
        event: Option<command::Position>,
    ) -> Option<ReplayPoint> {
        let event = event?;
        let index = self.log.jumps.index_of(event.index);
        let event = index.map_or(Position::ZERO, |index| Position::new(index, event.op));
        Some(ReplayPoint { join, event })
    }
}

/// Returns the position before a room's last `count` events, or zero if the room has fewer.
fn before_last(
    namespace: &NamespaceState,
    room: &str,
    count: usize,
    level: FeatureLevel,
) -> Position {
    let track = namespace.rooms.get(room).map(|room| &room.track);
    let first = track.and_then(|track| {
        if level.replays(OldRule::NoticesAreOrdinaryEvents) {
            return track.get(track.len().checked_sub(count)?);
        }
        track.counted(track.counted_len().checked_sub(count)?)
    });
    first.map_or(Position::ZERO, Position::previous)
}

/// Returns a room's last retained event at or before a position.
fn last_event(namespace: &NamespaceState, room: &str, through: Position) -> Option<Position> {
    let track = &namespace.rooms.get(room)?.track;
    track.get(track.index_after(through).checked_sub(1)?)
}
