//! The handle through which handlers act on one connected socket.
//!
//! - `ack`: the acknowledgement of a client's event.
//! - `extensions`: per-connection and application state.
//! - `user`: a socket's user, and that user's shares of the node's queues.
//! - `event_context`: attributes errors to the event being handled.
//! - `move_notice`: notifies a client of subscriptions that a move ends.

pub(super) mod ack;
pub(super) mod event_context;
pub(super) mod extensions;
pub(super) mod move_notice;
pub(super) mod user;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use extensions::{ConnectionState, Extensions};
use roomcast_cluster::{Cluster, Completed, Group, LocalSocket, socket_ref};
use roomcast_engine::{CloseReason, Handshake};
use roomcast_proto::command::leave::Cause;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Acknowledge, Join, Leave};
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_proto::socketio::plain;
use roomcast_state::Session;
use roomcast_state::queries::FindSession;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::{sleep, timeout};

use super::connection::slot::Slot;
use super::emit::broadcast::{Broadcast, Unlogged};
use super::emit::target::{OperationOrigin, Rooms, Target};
use super::handler::Event;
use super::io::{Io, set_data};
use super::operation::{Operation, OperationError};
use super::rooms::history::{HistoryFrom, HistoryPage};
use super::rooms::join_replay::to_command;
use super::{Answer, Answers, WorkGuard};
use crate::auth::jwt::Claims;

/// One client's connection to one namespace.
///
/// It is cheap to clone. After its connection has ended, its operations fail with
/// [`OperationError::Gone`]. A broadcast, such as `socket.to(room).emit(..)`, still succeeds,
/// unless the server has disconnected the socket or its token is revoked.
///
/// ```no_run
/// # async fn example(socket: roomcast::Socket) -> Result<(), roomcast::OperationError> {
/// socket.join("lobby").await?; // from here on, the socket gets every event of the room
/// socket.emit("welcome", socket.id()).forget();
/// socket.to("lobby").emit("joined", socket.id()).await?;
/// let age: u8 = socket.emit_with_ack("how old are you?", ()).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Socket {
    pub(crate) local: Arc<LocalSocket>,
    pub(crate) group: Arc<Group>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) handshake: Arc<Handshake>,
    pub(crate) recovered: bool,
    pub(crate) connection: Arc<ConnectionState>,
    /// Weak, because the slot owns the socket.
    pub(crate) slot: Weak<Slot>,
}

/// A reference to a socket that does not keep it alive.
#[derive(Debug, Clone)]
pub(crate) struct WeakSocket(Weak<Slot>);

impl WeakSocket {
    /// Refers to the socket that a slot has or will have.
    pub(crate) fn of(slot: &Arc<Slot>) -> Self {
        Self(Arc::downgrade(slot))
    }

    /// Returns the socket, if it has not ended.
    pub(crate) fn upgrade(&self) -> Option<Socket> {
        let slot = self.0.upgrade()?;
        slot.socket().filter(|_| !slot.is_over())
    }
}

/// Whether the client's own rights or the server caused a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Joiner {
    Client,
    Server,
}

impl Socket {
    /// Returns the socket's ID, which has 22 characters and stays the same after session recovery.
    /// It is also the name of the socket's private room.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.local.id_text
    }

    /// Returns the socket's namespace, with its leading slash.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.local.namespace
    }

    /// Returns the identity that the socket was admitted with, if any.
    #[must_use]
    pub fn identity(&self) -> Option<&str> {
        self.local.identity.as_deref()
    }

    /// Returns the claims of the client's token, if the node checks tokens and the client sent one.
    /// They can change when the client sends a fresh token.
    #[must_use]
    pub fn claims(&self) -> Option<Arc<Claims>> {
        Some(Arc::new(self.shared_claims()?.compact()))
    }

    /// The claims that the socket keeps. They must stay compact, so do not call `all` or `get`.
    pub(crate) fn shared_claims(&self) -> Option<Arc<Claims>> {
        self.connection
            .session_token
            .as_ref()
            .map(|session_token| session_token.claims())
    }

    /// Whether this connection recovered a previous session.
    #[must_use]
    pub fn recovered(&self) -> bool {
        self.recovered
    }

    /// Returns the connection's Engine.IO handshake: query, selected headers and remote address.
    #[must_use]
    pub fn handshake(&self) -> &Handshake {
        &self.handshake
    }

    /// Returns the `auth` object of the client's CONNECT packet, without `pid` and `offset`.
    ///
    /// It is held in memory for the lifetime of the connection, so that handlers can use a token in
    /// it. It is never written to the log or shown in member lists. If it exceeds
    /// [`limits::AUTH_BYTES_KEPT_MAX`] bytes, this returns `null`. Connect middlewares always see
    /// all of it in [`crate::Connect`].
    #[must_use]
    pub fn auth(&self) -> &Value {
        self.connection
            .auth(&self.cluster.memory().connections, self.namespace())
    }

    /// Returns a type map for the application's per-connection state.
    ///
    /// Unlike [`Socket::data`], these values are neither replicated nor shown in member lists. A
    /// recovered session has a new connection and starts with an empty map, even on the same node,
    /// so fill the map in the connect handler.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use std::sync::atomic::{AtomicU32, Ordering};
    ///
    /// use roomcast::{Namespace, Reply, Socket};
    ///
    /// #[derive(Clone, Default)]
    /// struct Clicks(Arc<AtomicU32>);
    ///
    /// let counted = Namespace::new()
    ///     .on_connect(|socket: Socket| async move {
    ///         socket.extensions().insert(Clicks::default());
    ///     })
    ///     .on("click", |socket: Socket| async move {
    ///         let clicks: Clicks = socket.extensions().get().unwrap_or_default();
    ///         Reply(clicks.0.fetch_add(1, Ordering::Relaxed) + 1)
    ///     });
    /// ```
    #[must_use]
    pub fn extensions(&self) -> &Extensions {
        &self.connection.extensions
    }

    /// Returns the application state of type `T`. See [`crate::ServerBuilder::state`].
    ///
    /// # Panics
    /// If no state of this type was registered.
    #[must_use]
    pub fn state<T: Clone + Send + Sync + 'static>(&self) -> T {
        extensions::state(&self.cluster)
    }

    /// Returns the replicated data that member lists show for this socket. Returns `None` if there
    /// is no data or it does not deserialize as `T`.
    #[must_use]
    pub fn data<T: DeserializeOwned>(&self) -> Option<T> {
        plain::read(&self.with_session(|session| session.data.clone())?).ok()
    }

    /// Returns the socket's data as JSON text.
    pub(crate) fn raw_data(&self) -> Option<Box<RawValue>> {
        let data = self.with_session(|session| session.data.clone())?;
        RawValue::from_string(plain::plain(std::str::from_utf8(&data).ok()?).into_owned()).ok()
    }

    /// Returns the socket's rooms in sorted order, including its private room. This reads the local
    /// replica.
    #[must_use]
    pub fn rooms(&self) -> Vec<String> {
        let rooms = self.with_session(|of| of.rooms().map(ToString::to_string).collect());
        rooms.unwrap_or_default()
    }

    /// Returns the rooms that the client is in by its own rights, without those that the server
    /// joined it to.
    pub(crate) fn rooms_by_right(&self) -> Vec<String> {
        let rooms = self.with_session(|of| of.rooms_by_right().map(ToString::to_string).collect());
        rooms.unwrap_or_default()
    }

    /// Reads the socket's session, unless it has ended.
    pub(crate) fn with_session<T>(&self, read: impl FnOnce(&Session) -> T) -> Option<T> {
        self.group
            .with_state(|state| state.own_session(&self.local.id).map(read))
    }

    /// Whether a room is, or was, the private room of a session.
    pub(crate) fn is_private_room(&self, room: &str) -> bool {
        SocketId::parse(room).is_some_and(|id| {
            self.group
                .with_state(|state| state.is_private_room(self.namespace(), id))
        })
    }

    /// Returns a reference that does not keep the socket alive.
    pub(crate) fn downgrade(&self) -> WeakSocket {
        WeakSocket(Weak::clone(&self.slot))
    }

    /// Returns the cluster-wide handle of the socket's namespace.
    ///
    /// Unlike [`Socket::to`], its broadcasts include this socket. Its operations do not belong to
    /// this socket, so they work after the socket has ended.
    #[must_use]
    pub fn io(&self) -> Io {
        Io::new(Arc::clone(&self.cluster), Arc::clone(&self.local.namespace))
    }

    /// Joins rooms. The socket gets all their events from the operation's log position on.
    ///
    /// When the operation completes, it is committed and applied on this node, so an event emitted
    /// afterwards reaches the socket.
    pub fn join(&self, rooms: impl Rooms) -> Operation {
        self.join_as(rooms.into_names(), Joiner::Server)
    }

    /// Joins rooms by the client's own rights. If the client later resumes without those rights, it
    /// leaves the rooms.
    pub(crate) fn join_by_right(&self, rooms: impl Rooms) -> Operation {
        self.join_as(rooms.into_names(), Joiner::Client)
    }

    fn join_as(&self, rooms: Vec<String>, joiner: Joiner) -> Operation {
        let join = Join {
            socket: Some(socket_ref(&self.local)),
            rooms,
            by_server: joiner == Joiner::Server,
            ..Join::default()
        };
        self.operation(Kind::Join(join))
    }

    /// Leaves rooms without a notice, because the client has asked for it.
    pub(crate) fn leave_silently(&self, rooms: impl Rooms) -> Operation {
        self.leave_because(rooms.into_names(), Cause::Client)
    }

    /// Leaves rooms that the policy no longer allows, and sends `left` at that position. If the
    /// leave fails, the connection is closed, and the client's resume removes the rooms.
    pub(crate) fn leave_forbidden(&self, rooms: Vec<String>, work: WorkGuard) {
        let socket = self.clone();
        let leave = self.leave_because(rooms.clone(), Cause::Permission);
        leave.issue(move |result, _| {
            match result {
                Ok(Completed { offset, .. }) => {
                    let numbering = socket.group.numbering();
                    match numbering.position(offset) {
                        Some(at) => (socket.local).announce_lost_permission(at, &rooms, &numbering),
                        None => socket.close_for_retry(),
                    }
                }
                Err(_) => socket.close_for_retry(),
            }
            drop(work);
        });
    }

    /// Sends `left` as a logged event, for a change that the session does not store.
    pub(crate) fn emit_left(&self, rooms: Vec<String>) {
        if !rooms.is_empty() {
            self.emit("left", (rooms,)).forget();
        }
    }

    fn leave_because(&self, rooms: Vec<String>, cause: Cause) -> Operation {
        let silent = (cause != Cause::Server).then(|| self.local.expect_leave(&rooms));
        let leave = Leave {
            socket: Some(socket_ref(&self.local)),
            rooms,
            cause: cause.into(),
        };
        self.operation(Kind::Leave(leave))
            .silenced_by(silent.flatten())
    }

    /// Leaves rooms. A client that has asked for metadata is notified.
    pub fn leave(&self, rooms: impl Rooms) -> Operation {
        let mut rooms = rooms.into_names();
        // No socket is in such a room, and its name must not reach the log.
        rooms.retain(|room| self.io().check_room_names([room]).is_ok());
        self.leave_because(rooms, Cause::Server)
    }

    /// Records that the client has processed all events up to `offset`.
    pub fn acknowledge(&self, offset: Offset) -> Operation {
        self.acknowledge_through(offset.into())
    }

    pub(crate) fn acknowledge_through(&self, handled: ResumeOffset) -> Operation {
        let (offset, replayed) = to_command(handled);
        let socket = Some(socket_ref(&self.local));
        self.operation(Kind::Acknowledge(Acknowledge {
            socket,
            offset: Some(offset),
            replayed,
        }))
    }

    /// Selects the sockets in these rooms, except this socket.
    pub fn to(&self, rooms: impl Rooms) -> Broadcast {
        self.broadcast().to(rooms)
    }

    /// Selects the sockets in these rooms, including this socket if it is a member.
    pub fn within(&self, rooms: impl Rooms) -> Broadcast {
        self.publish(Target::to(rooms))
    }

    /// Selects every socket of the namespace, except this socket and those in these rooms.
    pub fn except(&self, rooms: impl Rooms) -> Broadcast {
        self.broadcast().except(rooms)
    }

    /// Selects every socket of the namespace except this one.
    pub fn broadcast(&self) -> Broadcast {
        self.publish(Target::everyone()).except(self.id())
    }

    /// Selects the sockets that match a [`Target`], including this socket if it matches.
    pub fn publish(&self, target: Target) -> Broadcast {
        self.while_connected(target).outlasting(self)
    }

    /// Like [`Self::publish`], but the event is rejected if this connection has ended.
    pub(crate) fn while_connected(&self, target: Target) -> Broadcast {
        Broadcast::new(self.origin(), target)
    }

    /// Selects only this socket.
    pub fn own(&self) -> Broadcast {
        self.while_connected(Target::to(self.id()))
    }

    /// Selects only this socket for a volatile event. See [`Broadcast::volatile`].
    pub fn volatile(&self) -> Unlogged {
        self.own().volatile()
    }

    /// Emits an event to this socket. See [`Broadcast::emit`].
    pub fn emit<A: Serialize>(&self, name: &str, args: A) -> Operation {
        self.own().emit(name, args)
    }

    /// Forwards a received event to this socket. See [`Broadcast::emit_event`].
    pub fn emit_event(&self, name: &str, event: Event) -> Operation {
        self.own().emit_event(name, event)
    }

    /// Emits an event to this socket and waits for the client's acknowledgement.
    ///
    /// The acknowledgement is deserialized by the same rules as [`Event::read`]. The timeout is
    /// [`limits::ANSWER_DEADLINE`]. Use [`Socket::timeout`] to change it.
    ///
    /// # Errors
    /// `Unanswered` if the client disconnects or does not acknowledge in time. `Invalid` if the
    /// acknowledgement does not match `T`. Otherwise as for [`Broadcast::emit_with_ack`].
    pub async fn emit_with_ack<T: DeserializeOwned>(
        &self,
        name: &str,
        args: impl Serialize,
    ) -> Result<T, OperationError> {
        self.timeout(limits::ANSWER_DEADLINE)
            .emit_with_ack(name, args)
            .await
    }

    /// Sets the timeout for one `emit_with_ack`: `socket.timeout(duration).emit_with_ack(..)`.
    pub fn timeout(&self, timeout: Duration) -> Question<'_> {
        Question {
            socket: self,
            timeout,
        }
    }

    fn origin(&self) -> OperationOrigin {
        OperationOrigin {
            cluster: Arc::clone(&self.cluster),
            group: Arc::clone(&self.group),
            namespace: Arc::clone(&self.local.namespace),
            socket: Some(Arc::clone(&self.local)),
        }
    }

    /// Returns the offset up to which all events for this socket have been queued for sending.
    #[must_use]
    pub fn delivered(&self) -> Offset {
        let delivered = self.local.delivered();
        self.group.numbering().offset(delivered)
    }

    /// Like [`Self::delivered`], but returns the end of an entry, which names no event.
    pub(crate) fn delivered_entry_end(&self) -> Offset {
        let end = self.local.delivered_entry_end();
        self.group.numbering().offset(end)
    }

    /// Whether this node has fanned out the log up to `offset`, or has another log.
    pub(crate) fn has_fanned_out(&self, offset: Offset) -> bool {
        let (fanned_out, numbering) = (self.group.fanned_out(), self.group.numbering());
        Some(fanned_out) >= numbering.position(offset) || offset.epoch != numbering.epoch()
    }

    /// Waits, with a timeout, until [`Self::has_fanned_out`] holds.
    pub(crate) async fn wait_for_fanout(&self, offset: Offset) {
        let passed = async {
            if let Ok(Some(position)) = self.group.position_of(offset).await {
                self.group.wait_for_fanout(position).await;
            }
        };
        if !self.has_fanned_out(offset)
            && timeout(limits::READ_WAIT_DEADLINE, passed).await.is_err()
        {
            tracing::debug!(%offset, "timed out waiting for the offset that a packet must follow");
        }
    }

    /// Makes the client reconnect after the events that it has sent so far were handled.
    pub(crate) async fn reconnect_when_idle(self) {
        let idle = async {
            while self.slot.upgrade().is_some_and(|slot| !slot.is_idle()) {
                sleep(limits::PARTING_STEP).await;
            }
        };
        timeout(limits::CHANNEL_FLUSH_DEADLINE, idle).await.ok();
        self.local.reconnect_after_backlog().await;
    }

    /// Ends this socket's session permanently, so that it cannot be recovered. The client may
    /// connect again.
    ///
    /// With `close`, also ends the sessions of the connection's other namespaces and closes the
    /// connection. Disconnect handlers run after the events that were already received.
    pub fn disconnect(&self, close: bool) {
        if let Some(slot) = self.slot.upgrade() {
            if close {
                slot.disconnect_all();
            } else {
                slot.disconnect();
            }
        }
        if close {
            self.local.session.close(CloseReason::ServerClosed);
        }
    }

    /// Closes the transport, so that the client reconnects. A client with metadata gets the reason.
    pub(crate) fn close_with_reason(&self, reason: &'static str, close: CloseReason) {
        self.local
            .close_with_reason(reason, close, &self.group.numbering());
    }

    /// Returns the number of rooms in the namespace as this node knows it, without the private
    /// rooms of sockets.
    pub(crate) fn room_count(&self) -> usize {
        self.group
            .with_state(|state| state.room_count(self.namespace()))
    }

    /// Whether a later connection has taken over the session, according to this node's replica.
    pub(crate) async fn is_superseded(&self) -> bool {
        let id = self.local.id;
        let mut generation = self.with_session(|session| session.generation);
        if !self.group.with_state(|state| state.knows_generation(&id))
            && let Ok((_, session)) = self.group.query(FindSession::Id(id)).await
        {
            generation = generation.max(session.map(|session| session.generation));
        }
        generation > Some(self.local.generation)
    }

    /// Closes the connection for a temporary failure. The client reconnects and recovers its
    /// session.
    pub(crate) fn close_for_retry(&self) {
        self.local.session.close(CloseReason::Overloaded);
    }

    pub(super) fn operation(&self, kind: Kind) -> Operation {
        Operation::new(Arc::clone(&self.group), Some(Arc::clone(&self.local)), kind)
    }

    /// Replaces the data that member lists show for this socket. See [`Io::set_data`].
    pub fn set_data(&self, data: impl Serialize) -> Operation {
        set_data(self.own().origin, self.local.id, &data)
    }

    /// Identifies this connection of the session. Each resume has a new value.
    pub(crate) fn connection_id(&self) -> (SocketId, u64) {
        (self.local.id, self.local.generation)
    }

    /// Whether all operations issued for this socket have completed.
    pub(crate) fn operations_completed(&self) -> bool {
        self.local.has_completed_operations()
    }

    /// Whether delivery to this socket has stopped permanently.
    pub(crate) fn is_gone(&self) -> bool {
        self.local.is_stopped()
    }

    /// Returns a page of a room's history in this socket's namespace. See [`Io::history`].
    ///
    /// # Errors
    /// As for [`Io::history`].
    pub async fn history(
        &self,
        room: &str,
        from: HistoryFrom,
        limit: usize,
    ) -> Result<HistoryPage, OperationError> {
        self.io().history(room, from, limit).await
    }
}

/// An emit with acknowledgement that has its own timeout. See [`Socket::timeout`].
#[must_use = "nothing is sent until `emit_with_ack`"]
#[derive(Debug)]
pub struct Question<'a> {
    socket: &'a Socket,
    timeout: Duration,
}

impl Question<'_> {
    /// Emits an event and waits for the client's acknowledgement.
    ///
    /// # Errors
    /// As for [`Socket::emit_with_ack`].
    pub async fn emit_with_ack<T: DeserializeOwned>(
        self,
        name: &str,
        args: impl Serialize,
    ) -> Result<T, OperationError> {
        let answers = self.broadcast().emit_with_ack(name, args).await?;
        let ack = self.take_ack(answers)?;
        ack.read().map_err(|error| {
            tracing::debug!(%error, "a client's acknowledgement does not match the expected type");
            OperationError::Invalid
        })
    }

    /// Like [`Question::emit_with_ack`], but takes an encoded event as [`Broadcast::emit_raw`]
    /// does, and returns the raw acknowledgement.
    ///
    /// # Errors
    /// As for [`Socket::emit_with_ack`].
    pub async fn emit_with_ack_raw(
        self,
        event: impl Into<Bytes>,
        attachments: Vec<Bytes>,
    ) -> Result<Answer, OperationError> {
        let answers = self
            .broadcast()
            .emit_with_ack_raw(event, attachments)
            .await?;
        self.take_ack(answers)
    }

    fn broadcast(&self) -> Broadcast {
        self.socket.own().timeout(self.timeout)
    }

    fn take_ack(&self, mut answers: Answers) -> Result<Answer, OperationError> {
        let ack = answers.answers.remove(&self.socket.local.id);
        ack.ok_or(OperationError::Unanswered)
    }
}
