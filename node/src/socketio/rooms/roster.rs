//! Support for presence: a socket's status, and unlogged events for individual local sockets.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_cluster::{Stamped, offset, socket_ref};
use roomcast_proto::command::{SetStatus, op::Kind};
use roomcast_proto::offset::Offset;
use roomcast_state::{Event, Feature, Source};
use roomcast_types::ids::Position;
use serde::Serialize;

use crate::socketio::arguments;
use crate::socketio::io::Io;
use crate::socketio::operation::{Operation, OperationError};
use crate::socketio::socket::Socket;

impl Socket {
    /// Replaces the socket's status with JSON text, or removes it if the text is empty. Returns
    /// `None` if a node of the cluster does not know the operation.
    pub(crate) fn set_status(&self, status: Bytes) -> Option<Operation> {
        let is_supported = self.group.features().has(Feature::UntrustedUsers);
        let socket = Some(socket_ref(&self.local));
        let kind = Kind::SetStatus(SetStatus { socket, status });
        is_supported.then(|| self.operation(kind))
    }
}

impl Io {
    /// Returns the offset up to which a room's members have not changed after `read`, or `None` if
    /// they may have.
    pub(crate) async fn unchanged_through(&self, room: &str, read: Offset) -> Option<Offset> {
        let (room, after) = ((self.namespace(), room), self.position_of(read)?);
        let through = self.group().unchanged_through(room, after).await?;
        Some(offset(read.epoch, through))
    }

    /// Waits until a room's members may have changed after `read`.
    pub(crate) async fn room_changed(&self, room: &str, read: Offset) {
        if let Some(after) = self.position_of(read) {
            self.group()
                .room_changed((self.namespace(), room), after)
                .await;
        }
    }

    /// Returns this node's `memory_limit` in bytes.
    pub(crate) fn memory_limit(&self) -> usize {
        self.cluster.memory().limit()
    }

    /// Returns the position of an offset of this log.
    pub(crate) fn position_of(&self, offset: Offset) -> Option<Position> {
        (offset.epoch == self.group().epoch()).then_some(Position::new(offset.index, offset.op))
    }

    /// Waits briefly until this node has applied an offset, and returns whether it has. Returns
    /// true for an offset of another log.
    pub(crate) async fn has_applied(&self, offset: Offset) -> bool {
        let group = self.group();
        offset.epoch != group.epoch() || group.history.reaches(offset.index).await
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
        let (epoch, parser) = (self.group().epoch(), self.cluster.parser());
        let event = Stamped::new(Arc::new(event), epoch, parser);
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
