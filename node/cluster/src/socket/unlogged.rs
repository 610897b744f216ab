//! Events that bypass the Raft log. (docs/internals/design.md, "Classes of events".)

use std::collections::VecDeque;
use std::sync::Arc;

use roomcast_engine::Frames;
use roomcast_platform::clock::unix_ms;
use roomcast_platform::memory::{Pool, Reservation};
use roomcast_proto::socketio::Parser;
use roomcast_state::{Event, Numbering};
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::LocalSocket;
use super::meta::MetaView;
use super::payloads::{Additions, EventEncoder, Variants, payload_bytes};

/// How an unlogged event is delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnloggedClass {
    /// On every node, in order per origin, queued like any other frame.
    Transient,
    /// On every node, but only to transports that are currently writable.
    Volatile,
    /// On this node only, and only to transports that are currently writable.
    Local,
}

impl UnloggedClass {
    /// Counts drops of this class. A drop affects either a whole event or one socket's copy.
    pub(crate) fn count_dropped(self, count: u64) {
        match self {
            Self::Transient => roomcast_platform::metrics::transient_dropped().increment(count),
            Self::Volatile | Self::Local => {
                roomcast_platform::metrics::volatile_dropped().increment(count)
            }
        }
    }
}

/// The memory of a message in the queue of a fan-out or of a peer.
#[derive(Debug)]
pub(crate) struct QueueMemory {
    _reservation: Option<Reservation>,
}

impl QueueMemory {
    /// Returns `None` if the message must be dropped. The queue's length bounds small messages.
    /// An owner gets a fifth of the pool at most, so that a stalled peer does not affect clients.
    pub(crate) fn reserve(pool: &Arc<Pool>, owner: &str, bytes: usize) -> Option<Self> {
        if bytes <= limits::QUEUE_ALLOWANCE_BYTES {
            return Some(Self { _reservation: None });
        }
        if pool.held_by(owner) > limits::BURST_BYTES.max(pool.free() / 4) {
            roomcast_platform::metrics::overloads(pool.name()).increment(1);
            return None;
        }
        let _reservation = Some(pool.charge(owner, bytes));
        Some(Self { _reservation })
    }

    /// Like [`Self::reserve`], but a message that a caller waits for can use a whole share.
    pub(crate) fn for_awaited(pool: &Arc<Pool>, owner: &str, bytes: usize) -> Option<Self> {
        let _reservation = match bytes {
            ..=limits::QUEUE_ALLOWANCE_BYTES => None,
            _ => Some(pool.try_reserve_above(limits::BURST_BYTES, owner, bytes)?),
        };
        Some(Self { _reservation })
    }

    /// Like [`Self::reserve`], for the queue of a fan-out.
    pub(crate) fn of_event(pool: &Arc<Pool>, event: &Event) -> Option<Self> {
        let names = event.rooms.iter().chain(&event.except);
        let names = names.map(|name| name.len() + 2 * size_of_val(name));
        let parts = names.chain(event.attachments.iter().map(bytes::Bytes::len));
        Self::reserve(
            pool,
            "unlogged events",
            event.event.len() + parts.sum::<usize>(),
        )
    }
}

/// An unlogged event, which is stamped with each recipient's delivered position. Recipients
/// share the bytes if they get no stamp, the common position, or that of the previous one.
#[derive(Debug)]
pub struct Stamped {
    event: Arc<Event>,
    numbering: Numbering,
    encoder: EventEncoder,
    /// The fan-out had reached this position before the first delivery, so it is a valid stamp for
    /// every live socket.
    pub(crate) common: Position,
    /// The last encoding without a stamp, with the common position, and with any other.
    cached: [Option<(Option<Position>, Arc<Frames>)>; 3],
    /// The view of the next recipient, if it receives metadata.
    pub(crate) view: MetaView,
    /// The encodings with metadata, by view, recovery and position.
    with_meta: Variants<(MetaView, bool, Position)>,
    /// The metadata's timestamp. The clock is read only when the first recipient needs it.
    wall_ms: Option<u64>,
}

impl Stamped {
    pub fn new(event: Arc<Event>, numbering: Numbering, parser: Parser) -> Self {
        Self::with_encoder(event, numbering, EventEncoder::new(parser))
    }

    fn with_encoder(event: Arc<Event>, numbering: Numbering, encoder: EventEncoder) -> Self {
        Self {
            event,
            numbering,
            encoder,
            common: Position::ZERO,
            cached: [None, None, None],
            view: MetaView::default(),
            with_meta: Variants::new(),
            wall_ms: None,
        }
    }

    /// Stamps the event with at least a position that the fan-out has reached. Otherwise sockets
    /// that joined at different positions would each need a copy.
    pub fn not_before(self, common: Position) -> Self {
        Self { common, ..self }
    }

    /// The frames for a socket that has every event up to `position`. Only a recoverable socket
    /// gets the stamp.
    pub fn frames(&mut self, recoverable: bool, position: Position) -> Arc<Frames> {
        let stamp = recoverable.then_some(position);
        let slot = stamp.map_or(0, |at| if at == self.common { 1 } else { 2 });
        match &self.cached[slot] {
            Some((cached, frames)) if *cached == stamp => Arc::clone(frames),
            _ => {
                let additions = Additions {
                    offset: stamp.map(|at| self.numbering.offset(at).to_string()),
                    ..Additions::default()
                };
                let frames = self.encoder.frames(&self.event, None, &additions);
                self.cached[slot] = Some((stamp, Arc::clone(&frames)));
                frames
            }
        }
    }

    /// Like `frames`, with metadata if the socket has asked for it.
    pub(crate) fn frames_for(&mut self, socket: &LocalSocket, position: Position) -> Arc<Frames> {
        if socket.meta.is_none() {
            return self.frames(socket.recoverable, position);
        }
        let (event, at) = (&self.event, self.numbering.offset(position));
        let variant = (self.view.clone(), socket.recoverable, position);
        self.with_meta.get_or_build(variant, |(view, ..)| {
            let wall_ms = *self.wall_ms.get_or_insert_with(unix_ms);
            let additions = Additions {
                meta: Some(view.unstored(at, wall_ms, &event.rooms, &event.source)),
                offset: socket.recoverable.then(|| at.to_string()),
                ack_id: None,
            };
            self.encoder.frames(event, None, &additions)
        })
    }

    /// A copy of the event, to be stamped later.
    fn later(&self) -> Self {
        Self {
            view: self.view.clone(),
            ..Self::with_encoder(
                Arc::clone(&self.event),
                self.numbering.clone(),
                self.encoder.clone(),
            )
        }
    }
}

/// The transient events buffered for a socket that is catching up, in order.
#[derive(Debug, Default)]
pub(crate) struct HeldTransients {
    queue: VecDeque<Stamped>,
    bytes: usize,
}

impl HeldTransients {
    /// Buffers an event, or drops it at the limit.
    pub(crate) fn hold(&mut self, event: &Stamped) {
        let bytes = self.bytes + payload_bytes(&event.event);
        if self.queue.len() == limits::SOCKET_TRANSIENTS_HELD_MAX
            || bytes > limits::SOCKET_TRANSIENTS_HELD_BYTES_MAX
        {
            return UnloggedClass::Transient.count_dropped(1);
        }
        self.bytes = bytes;
        self.queue.push_back(event.later());
    }

    /// Takes all buffered events.
    pub(crate) fn take(&mut self) -> VecDeque<Stamped> {
        std::mem::take(self).queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::event;

    fn stamped(bytes: usize) -> Stamped {
        let mut event = event(Position::ZERO, &[], &[]);
        event.attachments = vec![vec![0; bytes].into()];
        Stamped::new(Arc::new(event), crate::testing::numbering(35), Parser::Json)
    }

    #[test]
    fn sockets_at_the_same_offset_share_the_encoded_bytes() {
        let event = event(Position::ZERO, &[], &[]);
        let mut stamped =
            Stamped::new(Arc::new(event), crate::testing::numbering(35), Parser::Json);
        let first = stamped.frames(true, Position::new(36, 1));
        assert_eq!(&first.packets().0[..], br#"42["e","z.10.1"]"#);
        assert!(Arc::ptr_eq(
            &first,
            &stamped.frames(true, Position::new(36, 1))
        ));
        let plain = stamped.frames(false, Position::new(36, 1));
        assert_eq!(&plain.packets().0[..], br#"42["e"]"#);
        assert!(Arc::ptr_eq(
            &plain,
            &stamped.frames(false, Position::new(40, 0))
        ));
    }

    #[test]
    fn held_transient_events_are_limited_by_count_and_by_bytes() {
        let mut held = HeldTransients::default();
        for _ in 0..=limits::SOCKET_TRANSIENTS_HELD_MAX {
            held.hold(&stamped(0));
        }
        assert_eq!(held.take().len(), limits::SOCKET_TRANSIENTS_HELD_MAX);
        held.hold(&stamped(limits::SOCKET_TRANSIENTS_HELD_BYTES_MAX));
        held.hold(&stamped(limits::SOCKET_TRANSIENTS_HELD_BYTES_MAX / 2));
        held.hold(&stamped(limits::SOCKET_TRANSIENTS_HELD_BYTES_MAX / 2));
        assert_eq!(held.take().len(), 1, "only what fits");
        assert_eq!(held.take().len(), 0);
    }
}
