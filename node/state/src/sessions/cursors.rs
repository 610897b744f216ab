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

use imbl::OrdMap;
use roomcast_types::ids::{Incarnation, Position};

/// Counts a namespace's sessions by the incarnation that they follow and by their own cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cursors(OrdMap<Option<Incarnation>, OrdMap<Position, u32>>);

/// A session's key in [`Cursors`]: the incarnation that it follows, and its own cursor.
pub(crate) type CursorKey = (Option<Incarnation>, Position);

impl Cursors {
    /// Counts one more session.
    pub(crate) fn add(&mut self, (follows, own): CursorKey) {
        let counted = self.0.entry(follows).or_default();
        *counted.entry(own).or_default() += 1;
    }

    /// Removes a session, using the key under which it was last counted.
    pub(crate) fn remove(&mut self, (follows, own): CursorKey) {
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
    pub(crate) fn least(&self, cursor_of: impl Fn(Incarnation) -> Position) -> Option<Position> {
        let least = self.0.iter().filter_map(|(follows, counted)| {
            let own = counted.get_min()?.0;
            Some(follows.map_or(own, |incarnation| own.max(cursor_of(incarnation))))
        });
        least.min()
    }
}
