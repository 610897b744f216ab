//! Support for presence: a socket's status, watches of rooms, and unlogged events for individual
//! local sockets.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_cluster::{RoomWatch, Stamped, socket_ref};
use roomcast_platform::memory::Pool;
use roomcast_proto::command::{SetStatus, op::Kind};
use roomcast_proto::offset::Offset;
use roomcast_state::{Event, Source};
use roomcast_types::ids::Position;
use serde::Serialize;
use tokio_util::task::AbortOnDropHandle;

use crate::socketio::arguments;
use crate::socketio::io::Io;
use crate::socketio::operation::{Operation, OperationError};
use crate::socketio::socket::Socket;

impl Socket {
    /// Replaces the socket's status with JSON text, or removes it if the text is empty.
    pub(crate) fn set_status(&self, status: Bytes, age_ms: u64) -> Operation {
        let socket = Some(socket_ref(&self.local));
        let kind = Kind::SetStatus(SetStatus {
            socket,
            status,
            age_ms,
        });
        self.operation(kind)
    }

    /// Wakes a watch when this socket is gone, unless the result has been dropped.
    pub(crate) fn wake_when_gone(&self, watch: &RoomWatch) -> AbortOnDropHandle<()> {
        watch.wake_after(Arc::clone(&self.local))
    }
}

impl Io {
    /// Starts to watch a room's members. Changes that wait for the caller are charged to `memory`.
    pub(crate) fn watch_room(&self, room: &str, memory: &Arc<Pool>) -> RoomWatch {
        let (namespace, memory) = (Arc::clone(&self.namespace), Arc::clone(memory));
        self.group().watch_room(namespace, room.into(), memory)
    }

    /// Returns the memory of a copy of so many members.
    pub(crate) fn roster_bytes(&self, count: usize, content_bytes: usize) -> usize {
        self.group().roster_bytes(count, content_bytes)
    }

    /// Returns the pool for the lasting memory of this node's clients.
    pub(crate) fn connections_pool(&self) -> &Arc<Pool> {
        &self.cluster.memory().connections
    }

    /// Returns this node's `memory_limit` in bytes.
    pub(crate) fn memory_limit(&self) -> usize {
        self.cluster.memory().limit()
    }

    /// Returns the position of an offset of this log.
    pub(crate) fn position_of(&self, offset: Offset) -> Option<Position> {
        let position = self.group().with_state(|state| state.position_of(offset));
        position.filter(|_| offset.epoch == self.group().epoch())
    }

    /// Waits briefly until this node has applied an offset, and returns whether it has. Returns
    /// true for an offset of another log.
    pub(crate) async fn has_applied(&self, offset: Offset) -> bool {
        let group = self.group();
        offset.epoch != group.epoch() || group.position_of(offset).await.is_ok()
    }

    /// Encodes an event once, to send it to sockets individually.
    ///
    /// # Errors
    /// `Arguments` if the arguments cannot be serialized as JSON.
    pub(crate) fn local_event(
        &self,
        name: &str,
        args: impl Serialize,
    ) -> Result<LocalEvent, OperationError> {
        let event = arguments::event(name, &args);
        let (event, attachments) = event.map_err(|_| OperationError::Arguments)?;
        let event = Event {
            position: Position::ZERO,
            namespace: Arc::clone(&self.namespace),
            rooms: Vec::new(),
            except: Vec::new(),
            event,
            attachments,
            source: Source::SERVER,
            wall_ms: 0,
            request: None,
        };
        let (numbering, parser) = (self.group().numbering(), self.cluster.parser());
        let event = Stamped::new(Arc::new(event), numbering, parser);
        Ok(LocalEvent(event.not_before(self.group().fanned_out())))
    }
}

/// An encoded, unlogged event for sockets on this node. Each socket gets it after the events and
/// acknowledgements that were already sent to it.
#[derive(Debug)]
pub(crate) struct LocalEvent(Stamped);

impl LocalEvent {
    /// Sends the event to a socket of the namespace. Returns false if it was not sent, because the
    /// socket's send queue is full, or the socket is catching up or gone.
    pub(crate) fn send_to(&mut self, socket: &Socket) -> bool {
        socket.local.deliver_transient(&mut self.0)
    }
}
