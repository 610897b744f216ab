//! A published event.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command::Publish;
use roomcast_types::ids::{Incarnation, Position};

use super::recipients::Recipients;
use super::source::Source;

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
    /// The publisher.
    pub source: Source,
    /// The leader's wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// Set for a broadcast with acknowledgements. Such an event is not replayed.
    pub request: Option<AckRequest>,
}

impl Event {
    /// Returns the event of a publish in the log, without its ack request.
    #[must_use]
    pub fn of(publish: Publish, position: Position, wall_ms: u64) -> Self {
        let rooms = |names: &[String]| names.iter().map(|name| Arc::from(name.as_str())).collect();
        Self {
            position,
            namespace: publish.namespace.as_str().into(),
            rooms: rooms(&publish.rooms),
            except: rooms(&publish.except),
            event: publish.event,
            attachments: publish.attachments,
            source: Source {
                by_server: publish.by_server,
                sender: publish.sender,
            },
            wall_ms,
            request: None,
        }
    }
}

/// The acknowledgement request of a broadcast.
#[derive(Debug, Clone)]
pub struct AckRequest {
    /// The request number, chosen by the requesting node.
    pub number: u64,
    /// The requesting incarnation.
    pub incarnation: Incarnation,
    /// The sockets expected to acknowledge: the connected recipients at the event's position. A
    /// gateway has them only for its own requests.
    pub recipients: Option<Recipients>,
}
