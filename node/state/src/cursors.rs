//! Acknowledgement cursors (P6): the position up to which a session is known to have received
//! everything, and the minimum over a namespace. Cursors drive retention and lag. They never
//! replace the offset that a client resumes with.
//!
//! Each session has its own cursor, which starts at its connect. It is moved by the client's `ack`,
//! by the offset of a resume, and by an exception in an `AcknowledgeAll`.
//!
//! A connected session also *follows* its incarnation: its effective cursor is the later of its own
//! and the incarnation's. One operation therefore advances all sessions of a node. A session does
//! not follow while it is *held*. A resume holds it at the resume's position; an exception holds it
//! at the operation's `through`. When the incarnation's cursor moves to `through`, exactly the
//! sessions held before `through` start to follow again. As a result:
//!
//! - A session that connects later has its own cursor, at or after the incarnation's.
//! - The events between a client's offset and its resume count as received only after a report that
//!   knows of the resume. A node reports `through` only when it knows every session that it owns up
//!   to that position.
//! - A list of exceptions may be spread over several operations, because each hold takes effect
//!   immediately.
//!
//! A client may choose *manual* acknowledgement, in which only its `ack` counts. Such a session
//! never follows, and neither an exception nor the offset of a resume moves its cursor. Durable
//! subscribers are counted separately: their unacknowledged events are pinned for them alone (see
//! [`super::subscribers`]).
//!
//! A session that stops following (it goes away, is taken over or becomes an exception) keeps its
//! effective cursor. Cursors only move forward, and never past the operation that moves them.

use std::sync::Arc;

use imbl::OrdMap;
use roomcast_proto::command;

use super::effect::{OpResult, Refusal};
use super::group::{GroupState, Moment};
use super::session::Session;
use roomcast_core::ids::{Incarnation, Position, SocketId};

/// The most exceptions that one `AcknowledgeAll` may list. Part of the format.
pub const ACKNOWLEDGE_EXCEPT_MAX: usize = 1_000;

/// Counts a namespace's sessions by the incarnation that they follow and by their own cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursors(OrdMap<Option<Incarnation>, OrdMap<Position, u32>>);

/// A session's key in [`Cursors`]: the incarnation that it follows, and its own cursor.
pub(super) type Place = (Option<Incarnation>, Position);

impl Cursors {
    /// Counts one more session.
    pub(super) fn add(&mut self, (follows, own): Place) {
        let counted = self.0.entry(follows).or_default();
        *counted.entry(own).or_default() += 1;
    }

    /// Removes a session, using the key under which it was last counted.
    pub(super) fn remove(&mut self, (follows, own): Place) {
        let Some(counted) = self.0.get_mut(&follows) else {
            debug_assert!(false, "a removed cursor was added before");
            return;
        };
        match counted.get_mut(&own) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counted.remove(&own)),
        }
        if counted.is_empty() {
            self.0.remove(&follows);
        }
    }

    /// Returns the lowest effective cursor, or `None` if there are no sessions. The cost is linear
    /// in the number of incarnations.
    pub(super) fn least(&self, cursor_of: impl Fn(Incarnation) -> Position) -> Option<Position> {
        let least = self.0.iter().filter_map(|(follows, counted)| {
            let own = counted.get_min()?.0;
            Some(follows.map_or(own, |incarnation| own.max(cursor_of(incarnation))))
        });
        least.min()
    }
}

impl GroupState {
    /// Returns the position up to which a session is known to have received all its events.
    #[must_use]
    pub fn cursor(&self, socket: &SocketId) -> Option<Position> {
        let session = self.sessions.get(socket)?;
        let followed = session
            .follows()
            .map(|incarnation| self.cursor_of(incarnation));
        Some(session.cursor.max(followed.unwrap_or_default()))
    }

    /// Returns the lowest cursor among the namespace's sessions, excluding durable subscribers.
    /// Returns `None` if there is no such session.
    #[must_use]
    pub fn acknowledged(&self, namespace: &str) -> Option<Position> {
        let namespace = self.namespaces.get(namespace)?;
        namespace
            .cursors
            .least(|incarnation| self.cursor_of(incarnation))
    }

    pub(super) fn cursor_of(&self, incarnation: Incarnation) -> Position {
        let producer = self.producers.get(&incarnation);
        producer.map_or(Position::ZERO, |producer| producer.cursor)
    }

    /// Changes a session's cursor, owner, presence or hold, and updates the indexes that depend on
    /// them. Once a session is counted in its namespace, these fields must be changed only here.
    pub(super) fn change_session(&mut self, id: &SocketId, change: impl FnOnce(&mut Session)) {
        let reached = self
            .cursor(id)
            .expect("the caller has checked that the session exists");
        let session = self.session_mut(id);
        let (before, held_before) = (session.place(), session.held_by());
        change(session);
        if session.follows() != before.0 {
            session.cursor = session.cursor.max(reached);
        }
        let (after, held_after) = (session.place(), session.held_by());
        let is_subscriber = session.subscription.is_some();
        let name = Arc::clone(&session.namespace);
        if before != after
            && let Some(namespace) = self.namespaces.get_mut(&name)
        {
            let cursors = Arc::make_mut(namespace).cursors_mut(is_subscriber);
            cursors.remove(before);
            cursors.add(after);
        }
        if held_before != held_after {
            self.unhold(id, held_before);
            self.hold(id, held_after);
        }
        self.release(id);
    }

    /// Registers a held session with the incarnation that it will follow.
    pub(super) fn hold(&mut self, id: &SocketId, held_by: Option<(Incarnation, Position)>) {
        if let Some((incarnation, at)) = held_by
            && let Some(producer) = self.producers.get_mut(&incarnation)
        {
            producer.held.insert((at, *id));
        }
    }

    /// Reverses [`Self::hold`].
    pub(super) fn unhold(&mut self, id: &SocketId, held_by: Option<(Incarnation, Position)>) {
        if let Some((incarnation, at)) = held_by
            && let Some(producer) = self.producers.get_mut(&incarnation)
        {
            producer.held.remove(&(at, *id));
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        moment: Moment,
        acknowledge: command::Acknowledge,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned(moment, acknowledge.socket.as_ref())?;
        let offset = acknowledge.offset.ok_or(Refusal::Invalid)?;
        let handled = Position::new(offset.index, offset.op);
        if !self.has_offset(offset.epoch, offset.index) || handled > moment.position {
            return Err(Refusal::Invalid);
        }
        let id = session.id;
        if handled > session.cursor {
            self.change_session(&id, |session| session.cursor = handled);
        }
        Ok(OpResult::Done)
    }

    /// Applies a node's report of what its sessions have received; see [`crate::cursors`].
    /// Exceptions for sessions that the sender no longer owns are skipped.
    pub(super) fn acknowledge_all(
        &mut self,
        moment: Moment,
        report: &command::AcknowledgeAll,
    ) -> Result<OpResult, Refusal> {
        let through = known(moment, report.through)?;
        if report.incarnation != moment.incarnation {
            return Err(Refusal::Invalid);
        }
        if report.except.len() > ACKNOWLEDGE_EXCEPT_MAX {
            return Err(Refusal::Limit);
        }
        for except in &report.except {
            known(moment, except.cursor)?;
        }
        for except in &report.except {
            let Ok(session) = self.owned(moment, except.socket.as_ref()) else {
                continue;
            };
            if session.manual {
                continue;
            }
            let (id, cursor) = (session.id, known(moment, except.cursor)?);
            self.change_session(&id, |session| {
                session.cursor = session.cursor.max(cursor);
                session.held = session.held.max(Some(through));
            });
        }
        if !report.more {
            self.follow(moment.incarnation, through);
        }
        Ok(OpResult::Done)
    }

    /// Moves an incarnation's cursor, and releases the sessions held before the new position.
    fn follow(&mut self, incarnation: Incarnation, through: Position) {
        let Some(producer) = self.producers.get_mut(&incarnation) else {
            return;
        };
        if through <= producer.cursor {
            return;
        }
        producer.cursor = through;
        while let Some(producer) = self.producers.get(&incarnation)
            && let Some(&(at, id)) = producer.held.get_min()
            && at < through
        {
            self.change_session(&id, |session| session.held = None);
        }
        self.release_followers(incarnation);
    }
}

/// Converts a position, rejecting one that is missing or later than the operation.
fn known(moment: Moment, position: Option<command::Position>) -> Result<Position, Refusal> {
    let position = position.ok_or(Refusal::Invalid)?;
    let position = Position::new(position.index, position.op);
    if position > moment.position {
        return Err(Refusal::Invalid);
    }
    Ok(position)
}
