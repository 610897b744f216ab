//! An event of a history page or of a follow stream, as applications see it.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::Position;

/// A published event, as stored in the log.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LoggedEvent {
    /// The event's position in the log.
    pub position: Position,
    /// The namespace, with its leading slash.
    pub namespace: Arc<str>,
    /// The target rooms. Empty means every socket of the namespace.
    pub rooms: Vec<Arc<str>>,
    /// Sockets in any of these rooms are excluded.
    pub except: Vec<Arc<str>>,
    /// A JSON array of the event's name and arguments, with placeholders for attachments.
    pub event: Bytes,
    /// Binary attachments, in the order of their placeholders.
    pub attachments: Vec<Bytes>,
    /// The leader's wall clock, in Unix milliseconds.
    pub wall_ms: u64,
}

impl LoggedEvent {
    pub(super) fn of(event: roomcast_state::Event) -> Self {
        Self {
            position: event.position,
            namespace: event.namespace,
            rooms: event.rooms,
            except: event.except,
            event: event.event,
            attachments: event.attachments,
            wall_ms: event.wall_ms,
        }
    }
}
