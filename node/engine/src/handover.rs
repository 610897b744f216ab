//! The state that a session takes along when it moves to another node.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::frames::Frames;
use super::heartbeat::Due;

/// A session in transit between two nodes.
#[derive(Debug)]
pub struct MovingSession {
    /// Frames not yet written, in order.
    pub unwritten: Vec<Arc<Frames>>,
    /// The next heartbeat deadline.
    pub due: Due,
    /// Whether the client has connected to a namespace.
    pub joined: bool,
    /// The upper layer's state, opaque to the engine.
    pub state: Bytes,
}

/// What a [`crate::Handler`] hands over when its session moves.
#[derive(Debug)]
pub struct Departed {
    /// The state that the handler on the new owner needs.
    pub state: Bytes,
    /// A guard that ends the session if no node takes it over.
    pub left: Box<dyn Left>,
}

/// A guard for a session that was handed over but is not yet established on the new owner. Dropping
/// it ends the session as if its transport had closed.
pub trait Left: Send + fmt::Debug {
    /// Disarms the guard, because the new owner has taken over.
    fn taken(self: Box<Self>);
}

/// A session that its task has handed over.
#[derive(Debug)]
pub(crate) struct Departure {
    pub(crate) session: MovingSession,
    pub(crate) left: Box<dyn Left>,
}
