//! Records which events one user may receive, and which it must receive.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use roomcast_cluster_tests::offset::Offset;

use super::Event;

#[derive(Default)]
pub(super) struct Ledger {
    /// The numbers of the events that were published while the user was certainly not in a room.
    forbidden: Vec<(&'static str, Range<usize>)>,
    /// The last one is the current session.
    sessions: Vec<Session>,
}

#[derive(Default)]
struct Session {
    /// The client knows all that has happened up to this position.
    position: Offset,
    /// The positions of the events, and of the gaps that stand for events.
    received: BTreeSet<Offset>,
    /// The rooms that the client believes to be in, with the position of the join.
    rooms: BTreeMap<&'static str, Offset>,
    /// The client's earlier memberships, as far as it knows them.
    former: Vec<(&'static str, Range<Offset>)>,
}

impl Ledger {
    pub(super) fn forbid(&mut self, room: &'static str, first: usize) {
        self.forbidden.push((room, first..usize::MAX));
    }

    /// Records a join that may precede the event with the number `first`.
    pub(super) fn allow(&mut self, room: &str, first: usize) {
        for (_, numbers) in self.forbidden.iter_mut().filter(|it| it.0 == room) {
            numbers.end = numbers.end.min(first);
        }
    }

    pub(super) fn begin_session(&mut self) {
        self.sessions.push(Session::default());
    }

    fn session(&mut self) -> &mut Session {
        self.sessions.last_mut().expect("a session has begun")
    }

    pub(super) fn position(&self) -> Offset {
        (self.sessions.last()).map_or(Offset::default(), |session| session.position)
    }

    pub(super) fn is_in(&self, room: &str) -> bool {
        (self.sessions.last()).is_some_and(|session| session.rooms.contains_key(room))
    }

    pub(super) fn joined(&mut self, room: &'static str, at: Offset) {
        self.session().rooms.entry(room).or_insert(at);
    }

    /// Ends a membership, unless it began after `at`.
    pub(super) fn left(&mut self, room: &str, at: Offset) {
        let session = self.session();
        let membership = session.rooms.get_key_value(room);
        if let Some((&room, &joined)) = membership.filter(|it| *it.1 <= at) {
            session.rooms.remove(room);
            session.former.push((room, joined..at));
        }
    }

    /// Ends a membership whose missed events a resume may omit.
    pub(super) fn give_up(&mut self, room: &str) {
        if self.is_in(room) {
            let session = self.session();
            let (room, joined) = session.rooms.remove_entry(room).expect("a member");
            session.former.push((room, joined..session.position));
        }
        // The resume omits all of the room's events, including those of earlier memberships.
        let position = self.position();
        let former = self.sessions.last_mut().map(|session| &mut session.former);
        for (_, span) in former.into_iter().flatten().filter(|it| it.0 == room) {
            span.end = span.end.min(position);
        }
    }

    /// Records an event or the gap in its place.
    pub(super) fn advance(&mut self, at: Offset) {
        let session = self.session();
        session.received.insert(at);
        session.position = session.position.max(at);
    }

    pub(super) fn check_allowed(&self, room: &str, number: usize) -> Result<(), String> {
        let mut forbidden = self.forbidden.iter();
        match forbidden.find(|it| it.0 == room && it.1.contains(&number)) {
            Some((_, numbers)) => Err(format!(
                "received event {number} of {room}, but had lost that room before event {}",
                numbers.start
            )),
            None => Ok(()),
        }
    }

    /// Forgets what a subscriber has not acknowledged. It must receive those events again.
    pub(super) fn restart(&mut self, acknowledged: Offset) {
        let session = self.session();
        session.received.retain(|at| *at <= acknowledged);
        session.position = session.position.min(acknowledged);
        // A resume may have removed these rooms together with their events.
        for (_, span) in &mut session.former {
            span.end = span.end.min(acknowledged);
        }
    }

    /// Checks that each session has all events of the rooms that its client believed to be in.
    pub(super) fn check(&self, events: &[Event]) -> Result<(), String> {
        for session in &self.sessions {
            let current = (session.rooms.iter()).map(|(room, at)| (*room, *at..session.position));
            for (room, span) in current.chain(session.former.iter().cloned()) {
                let is_due = |at| span.start < at && at <= span.end.min(session.position);
                let is_missing =
                    |it: &Event| it.1 == room && is_due(it.0) && !session.received.contains(&it.0);
                if let Some(number) = events.iter().position(is_missing) {
                    let (at, joined) = (events[number].0, span.start);
                    return Err(format!(
                        "missed event {number} at {at} without a notice; it joined {room} at \
                         {joined}"
                    ));
                }
            }
        }
        Ok(())
    }
}
