//! Builders that select the recipients and the delivery class of an event
//! (docs/internals/design.md, "Classes of events").

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roomcast_cluster::{CollectedAcks, DecidedBy};
use roomcast_cluster::{PACKET_REQUEST, UnloggedClass, socket_ref};
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{DisconnectSockets, Publish, Selector, SocketsJoin, SocketsLeave};
use roomcast_proto::socketio::args;
use roomcast_state::Source;
use roomcast_types::ids::Position;
use roomcast_types::limits;
use serde::Serialize;

use super::target::{Audience, NOBODY, OperationOrigin, Rooms, Target};
use crate::socketio::Answers;
use crate::socketio::arguments;
use crate::socketio::handler::Event;
use crate::socketio::operation::{Operation, OperationError};
use crate::socketio::socket::Socket;

/// The delivery class of an event, chosen by its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventClass {
    /// Delivered in log order, and replayed to sessions that recover.
    Logged,
    /// Not written to the log.
    Unlogged(UnloggedClass),
}

/// A selection of sockets to emit an event to or to operate on.
///
/// Create one with [`crate::Socket::to`], [`crate::Io::to`] or a similar method. Its events are
/// written to the replicated log, delivered in log order, and replayed to disconnected clients when
/// they recover their session. [`Broadcast::volatile`], [`Broadcast::transient`] and
/// [`Broadcast::local`] bypass the log.
///
/// [`Broadcast::sockets_join`] and the other bulk operations apply to all sessions that are in the
/// target rooms at the operation's log position, on any node, including disconnected ones.
///
/// ```no_run
/// # async fn example(socket: roomcast::Socket) -> Result<(), roomcast::OperationError> {
/// let offset = socket.to("lobby").except("muted").emit("line", ("ann", "hello")).await?;
/// socket.to(["a", "b"]).volatile().emit("typing", "ann")?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is sent until `emit`"]
#[derive(Debug, Clone)]
pub struct Broadcast {
    pub(crate) origin: OperationOrigin,
    pub(crate) target: Target,
    key: Option<String>,
    timeout: Duration,
    source: Source,
    /// The socket of the handler that emits, if the event does not depend on its connection.
    emitter: Option<Box<Socket>>,
}

impl Broadcast {
    pub(crate) fn new(origin: OperationOrigin, target: Target) -> Self {
        Self {
            origin,
            target,
            key: None,
            timeout: limits::ANSWER_DEADLINE,
            source: Source::SERVER,
            emitter: None,
        }
    }

    /// Lets a logged event be written although the connection of this socket has ended.
    pub(crate) fn outlasting(self, socket: &Socket) -> Self {
        let emitter = Some(Box::new(socket.clone()));
        Self { emitter, ..self }
    }

    /// Marks the event as written by the socket's client, not by the application.
    pub(crate) fn by_client(mut self) -> Self {
        let source = self.origin.group.with_state(|state| {
            let session = state.own_session(&self.origin.socket.as_ref()?.id)?;
            let identity = session.identity.as_deref();
            Some(Source::client(session.id, identity, session.data.clone()))
        });
        self.source = source.unwrap_or_default();
        self
    }

    /// Names the publisher that readers see.
    pub(crate) fn published_by(self, source: Source) -> Self {
        Self { source, ..self }
    }

    /// Restricts the selection to these rooms and those of earlier calls. A socket that is in
    /// several of them gets the event once. Without any room, no socket is selected.
    pub fn to(mut self, rooms: impl Rooms) -> Self {
        match &mut self.target.rooms {
            Audience::Rooms(names) => names.extend(rooms.into_names()),
            everyone @ Audience::Everyone => *everyone = Audience::Rooms(rooms.into_names()),
        }
        self
    }

    /// Excludes the sockets in any of these rooms. Pass a socket's ID to exclude that socket.
    pub fn except(mut self, rooms: impl Rooms) -> Self {
        self.target.except.extend(rooms.into_names());
        self
    }

    /// Sets an idempotency key. A retry with the same key is not logged again and returns the
    /// original offset.
    pub fn key(mut self, key: impl Into<Option<String>>) -> Self {
        // Typed callers send an empty key for none. It must not make all their events duplicates.
        self.key = key.into().filter(|key| !key.is_empty());
        self
    }

    /// Sets how long [`Broadcast::emit_with_ack`] waits for acknowledgements. The default is
    /// [`limits::ANSWER_DEADLINE`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Makes the event volatile. It is not logged, and is dropped for any socket to which it cannot
    /// be written immediately.
    pub fn volatile(self) -> Unlogged {
        self.unlogged(UnloggedClass::Volatile)
    }

    /// Like [`Broadcast::volatile`], but reaches only the sockets on this node.
    pub fn local(self) -> Unlogged {
        self.unlogged(UnloggedClass::Local)
    }

    /// Makes the event transient. It is not logged, so it costs no disk write and is not replayed
    /// on recovery.
    ///
    /// Unlike a volatile event, it is queued like any other frame, in the order of this node's
    /// emits. It is dropped only for a socket whose send queue is full.
    pub fn transient(self) -> Unlogged {
        self.unlogged(UnloggedClass::Transient)
    }

    fn unlogged(self, class: UnloggedClass) -> Unlogged {
        Unlogged {
            broadcast: self,
            class,
        }
    }

    /// Emits an event. A tuple is sent as several arguments, and any other value as one.
    ///
    /// Await the operation to get the event's offset. At that point the event is on stable storage
    /// on a majority of the voters. To send without waiting, call [`Operation::forget`].
    pub fn emit<A: Serialize>(self, name: &str, args: A) -> Operation {
        match arguments::event(name, &args) {
            Ok((event, attachments)) => self.emit_raw(event, attachments),
            Err(error) => Operation::rejected(self.origin.group, serialization_error(&error)),
        }
    }

    /// Forwards the arguments and attachments of a received event unchanged, under `name`.
    pub fn emit_event(self, name: &str, event: Event) -> Operation {
        self.emit_raw(event.renamed(name), event.attachments)
    }

    /// Like [`Broadcast::emit`], but takes an encoded event: a JSON array that starts with the name
    /// and has placeholders for the attachments.
    pub fn emit_raw(self, event: impl Into<Bytes>, attachments: Vec<Bytes>) -> Operation {
        self.publish(event.into(), attachments, None)
    }

    /// Like [`Broadcast::emit_raw`], in the given class. Returns the operation of a logged event
    /// for the caller to issue. An unlogged event is sent immediately.
    ///
    /// # Errors
    /// As for [`Unlogged::emit`]. The errors of a logged event are reported by its operation.
    pub(crate) fn emit_as(
        self,
        class: EventClass,
        event: Bytes,
        attachments: Vec<Bytes>,
    ) -> Result<Option<Operation>, OperationError> {
        match class {
            EventClass::Logged => Ok(Some(self.emit_raw(event, attachments))),
            EventClass::Unlogged(class) => {
                self.unlogged(class).emit_raw(event, attachments)?;
                Ok(None)
            }
        }
    }

    /// Emits an event and collects the clients' acknowledgements.
    ///
    /// Waits until every socket that was a connected member at the event's log position has
    /// acknowledged, or until the timeout. The counts are exact, and the result lists the sockets
    /// that did not acknowledge. It includes the disconnected ones, because the event is logged but
    /// not replayed on recovery.
    ///
    /// # Errors
    /// If the event was not written to the log. [`OperationError::UnknownOutcome`] if that is still
    /// unknown at the timeout.
    pub async fn emit_with_ack<A: Serialize>(
        self,
        name: &str,
        args: A,
    ) -> Result<Answers, OperationError> {
        let event = arguments::event(name, &args).map_err(|error| serialization_error(&error));
        let (event, attachments) = event?;
        self.emit_with_ack_raw(event, attachments).await
    }

    /// Like [`Broadcast::emit_with_ack`], but takes an encoded event as [`Broadcast::emit_raw`]
    /// does.
    ///
    /// # Errors
    /// As for [`Broadcast::emit_with_ack`].
    pub async fn emit_with_ack_raw(
        self,
        event: impl Into<Bytes>,
        attachments: Vec<Bytes>,
    ) -> Result<Answers, OperationError> {
        let collected = self.collect_acks(event.into(), attachments).await;
        let collected = collected.map_err(|(error, _)| error)?.with_away_missing();
        Ok(Answers::new(collected.answers, collected.missing))
    }

    /// Like [`Self::emit_with_ack_raw`], and also names the omitted acknowledgements. It lists the
    /// away sessions separately.
    pub(crate) async fn collect_acks(
        self,
        event: Bytes,
        attachments: Vec<Bytes>,
    ) -> Result<CollectedAcks, (OperationError, DecidedBy)> {
        let cluster = Arc::clone(&self.origin.cluster);
        let timeout = self.timeout;
        let mut request = cluster.requests().open_in(&self.origin.namespace);
        let operation = self.publish(event, attachments, Some(request.number));
        let answered = async {
            let (result, by) = operation.decide().await;
            result.map_err(|error| (error, by))?;
            request.answered().await;
            Ok(())
        };
        if let Ok(Err(error)) = tokio::time::timeout(timeout, answered).await {
            return Err(error);
        }
        let collected = request.collect();
        collected.ok_or((OperationError::UnknownOutcome, DecidedBy::Node))
    }

    /// Sends an encoded packet of a backend's channel through the log.
    pub(crate) fn emit_packet(self, packet: Bytes) -> Operation {
        let event = Bytes::from_static(br#"["packet"]"#);
        self.publish(event, vec![packet], Some(PACKET_REQUEST))
    }

    fn publish(self, event: Bytes, attachments: Vec<Bytes>, request: Option<u64>) -> Operation {
        if self.target.rooms.is_nobody() && request.is_none() {
            // No room may store the event. A leave of no socket gives the caller an offset that is
            // in order with its other operations, and that names no event.
            return self.sockets_leave(NOBODY);
        }
        let OperationOrigin {
            group,
            namespace,
            socket,
            ..
        } = self.origin;
        if let Err(error) = check(&event, &attachments, group.event_bytes_max()) {
            return Operation::rejected(group, error);
        }
        roomcast_platform::metrics::events_published()
            .increment(u64::from(request != Some(PACKET_REQUEST)));
        let (rooms, except) = self.target.into_lists();
        let publish = Publish {
            socket: socket.as_deref().map(socket_ref),
            namespace: namespace.to_string(),
            rooms,
            except,
            event,
            attachments,
            key: self.key,
            request,
            omitted: None,
            by_server: self.source.by_server,
            sender: self.source.sender,
            after_keys: Vec::new(),
            deletes: None,
            age_ms: 0,
            former: None,
        };
        Operation::new(group, socket, Kind::Publish(publish))
            .publishing_to(namespace)
            .outlasting(self.emitter.filter(|_| request.is_none()))
    }

    /// Makes the selected sockets join rooms. When the operation completes, it is committed and
    /// applied on this node.
    ///
    /// It is atomic. It fails with `Invalid` if any socket would be in too many rooms, or if more
    /// than 100,000 memberships would change.
    pub fn sockets_join(self, rooms: impl Rooms) -> Operation {
        let rooms = rooms.into_names();
        self.select(|sockets| {
            Kind::SocketsJoin(SocketsJoin {
                sockets,
                rooms,
                replay: None,
            })
        })
    }

    /// Makes the selected sockets leave rooms.
    ///
    /// It fails with `Invalid` if one of the rooms is a socket's private room, or if more than
    /// 100,000 memberships would change.
    pub fn sockets_leave(self, rooms: impl Rooms) -> Operation {
        let rooms = rooms.into_names();
        self.select(|sockets| Kind::SocketsLeave(SocketsLeave { sockets, rooms }))
    }

    /// Ends the sessions of the selected sockets, at most 100,000. With `close`, also closes their
    /// connections.
    ///
    /// Selected sessions that are already disconnected can no longer be recovered. Each disconnect
    /// handler runs once, on the socket's node.
    pub fn disconnect_sockets(self, close: bool) -> Operation {
        self.select(|sockets| Kind::DisconnectSockets(DisconnectSockets { sockets, close }))
    }

    fn select(self, kind: impl FnOnce(Option<Selector>) -> Kind) -> Operation {
        let Self { origin, target, .. } = self;
        let (rooms, except) = target.into_lists();
        let selector = Selector {
            namespace: origin.namespace.to_string(),
            rooms,
            except,
        };
        Operation::new(origin.group, origin.socket, kind(Some(selector)))
    }
}

/// A broadcast that bypasses the log. Create one with [`Broadcast::volatile`],
/// [`Broadcast::transient`] or [`Broadcast::local`].
#[must_use = "nothing is sent until `emit`"]
#[derive(Debug, Clone)]
pub struct Unlogged {
    /// The recipients. The key and the timeout are ignored.
    broadcast: Broadcast,
    class: UnloggedClass,
}

impl Unlogged {
    /// Adds target rooms. See [`Broadcast::to`].
    pub fn to(self, rooms: impl Rooms) -> Self {
        self.broadcast.to(rooms).unlogged(self.class)
    }

    /// Excludes the sockets in these rooms. See [`Broadcast::except`].
    pub fn except(self, rooms: impl Rooms) -> Self {
        self.broadcast.except(rooms).unlogged(self.class)
    }

    /// Emits an event immediately, without a delivery guarantee.
    ///
    /// # Errors
    /// `TooLarge`, `EventName` or `Arguments`, as for a logged event.
    pub fn emit<A: Serialize>(self, name: &str, args: A) -> Result<(), OperationError> {
        let event = arguments::event(name, &args).map_err(|error| serialization_error(&error));
        let (event, attachments) = event?;
        self.emit_raw(event, attachments)
    }

    /// Forwards a received event under `name`. See [`Broadcast::emit_event`].
    ///
    /// # Errors
    /// As for [`Unlogged::emit`].
    pub fn emit_event(self, name: &str, event: Event) -> Result<(), OperationError> {
        self.emit_raw(event.renamed(name), event.attachments)
    }

    /// Like [`Unlogged::emit`], but takes an encoded event as [`Broadcast::emit_raw`] does.
    ///
    /// # Errors
    /// As for [`Unlogged::emit`].
    pub fn emit_raw(
        self,
        event: impl Into<Bytes>,
        attachments: Vec<Bytes>,
    ) -> Result<(), OperationError> {
        let event = event.into();
        let Broadcast {
            origin,
            target,
            source,
            ..
        } = self.broadcast;
        let OperationOrigin {
            cluster,
            group,
            namespace,
            socket,
        } = origin;
        check(&event, &attachments, group.event_bytes_max())?;
        let (rooms, except) = target.into_lists();
        let shared = |names: Vec<String>| names.into_iter().map(Arc::from).collect();
        let event = roomcast_state::Event {
            position: Position::ZERO,
            namespace,
            rooms: shared(rooms),
            except: shared(except),
            event,
            attachments,
            source,
            wall_ms: 0,
            request: None,
        };
        let user = socket.and_then(|socket| socket.user.get().copied());
        cluster.emit(&group, event, self.class, user);
        Ok(())
    }
}

/// Validates an event before it is proposed, so that an oversized event never reaches the log. A
/// reserved name would make Socket.IO clients disconnect.
fn check(event: &Bytes, attachments: &[Bytes], bytes_max: usize) -> Result<(), OperationError> {
    args::event_name(event).map_err(|_| OperationError::EventName)?;
    let size = event.len() + attachments.iter().map(Bytes::len).sum::<usize>();
    if size > bytes_max {
        return Err(OperationError::TooLarge);
    }
    Ok(())
}

fn serialization_error(error: &serde_json::Error) -> OperationError {
    tracing::error!(%error, "cannot serialize an event's arguments as JSON");
    OperationError::Arguments
}
