//! An event of a history page or of a follow stream.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Incarnation, Position, SocketId};

/// A published event, as stored in the log.
#[derive(Debug, Clone)]
pub struct Event {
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
    /// Set for a broadcast with acknowledgements. Such an event is not replayed.
    pub request: Option<AckRequest>,
}

/// The acknowledgement request of a broadcast.
#[derive(Debug, Clone)]
pub struct AckRequest {
    /// The request number, chosen by the requesting node.
    pub number: u64,
    /// The requesting incarnation.
    pub incarnation: Incarnation,
    /// The sockets expected to acknowledge: the connected recipients at the event's position,
    /// sorted by id, without duplicates.
    pub expected: Arc<[SocketId]>,
}

impl From<crate::effects::Event> for Event {
    fn from(event: crate::effects::Event) -> Self {
        Self {
            position: event.position,
            namespace: event.namespace,
            rooms: event.rooms,
            except: event.except,
            event: event.event,
            attachments: event.attachments,
            wall_ms: event.wall_ms,
            request: event.request.map(|request| AckRequest {
                number: request.number,
                incarnation: request.incarnation,
                expected: request.recipients.unwrap_or_default().to_vec().into(),
            }),
        }
    }
}
