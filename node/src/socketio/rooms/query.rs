//! Reads sockets, rooms and members.
//!
//! The public methods are synchronous, so they need this node's replica. Only applications call
//! them. The node's own code uses [`Io::query`], which also works on a thin gateway.

use std::sync::Arc;

use roomcast_proto::offset::Offset;
use roomcast_proto::socketio::plain;
use roomcast_state::queries::{ListedSocket, Query, RoomMembers, Sockets};
use roomcast_state::{MembersPage, MembersQuery, Session};
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde_json::Value;

use crate::adapter::{NoReplica, offset};
use crate::socketio::emit::broadcast::Broadcast;
use crate::socketio::io::Io;
use crate::socketio::operation::{self, OperationError};
use crate::socketio::refusal::Refusal;

/// A snapshot of a socket on any node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteSocket {
    /// The socket's ID, which is also the name of its private room: `io.to(&socket.id)` reaches it.
    pub id: String,
    /// The identity that the socket was admitted with, if any.
    pub identity: Option<String>,
    /// The data that the application attached to the socket.
    pub data: Option<Value>,
    /// The socket's rooms in sorted order, including its private room.
    pub rooms: Vec<String>,
    /// False while the client is disconnected but can still recover its session.
    pub connected: bool,
}

impl RemoteSocket {
    pub(crate) fn of(session: &Session, connected: bool) -> Self {
        Self {
            id: session.id.to_string(),
            identity: session.identity.as_deref().map(str::to_owned),
            data: plain::read(&session.data).ok(),
            rooms: session.rooms().map(ToString::to_string).collect(),
            connected,
        }
    }
}

impl Broadcast {
    /// Returns the selected sockets in order of ID, including disconnected ones that can still
    /// recover.
    ///
    /// This reads the local replica and does not contact other nodes. Time and memory grow with the
    /// number of sockets. [`Io::members`] returns pages instead.
    #[must_use]
    pub fn fetch_sockets(&self) -> Vec<RemoteSocket> {
        let (view, target) = (self.origin.group.view(), &self.target);
        let selected = view.targets(&self.origin.namespace, &target.rooms, &target.except);
        selected
            .into_iter()
            .map(|it| RemoteSocket::of(it, view.is_connected(it)))
            .collect()
    }

    /// Returns one page of [`Broadcast::fetch_sockets`], and the `after` value for the next page if
    /// there is one.
    ///
    /// The page has at most `limit` sockets after the ID `after`. It stays within
    /// [`limits::PAGE_BYTES_MAX`], except that it always includes its first socket.
    #[must_use]
    pub fn fetch_page(
        &self,
        after: Option<SocketId>,
        limit: usize,
    ) -> (Vec<RemoteSocket>, Option<SocketId>) {
        let view = self.origin.group.view();
        let (page, next) = self.page_query(String::new(), after, limit).run(&view);
        let socket = |it: &ListedSocket| RemoteSocket::of(&it.session, it.connected);
        (page.iter().map(socket).collect(), next)
    }

    /// Returns the query for a page of the sockets whose ID or identity contains `search`.
    pub(crate) fn page_query(
        &self,
        search: String,
        after: Option<SocketId>,
        limit: usize,
    ) -> Sockets {
        Sockets {
            namespace: Arc::clone(&self.origin.namespace),
            rooms: self.target.rooms.clone(),
            except: self.target.except.clone(),
            search,
            after,
            limit,
        }
    }
}

impl From<NoReplica> for OperationError {
    fn from(_: NoReplica) -> Self {
        Self::Unavailable
    }
}

impl Io {
    /// Runs a query in the namespace's group. Also returns the offset at which it was read.
    pub(crate) async fn query<Q: Query<Output: 'static> + 'static>(
        &self,
        query: Q,
    ) -> Result<(Offset, Q::Output), OperationError> {
        let group = self.group();
        let (position, output) = group.query(query).await?;
        Ok((offset(group.epoch(), position), output))
    }

    /// Returns the query for a page of a room's members.
    pub(crate) fn members_query(
        &self,
        room: String,
        after: Option<SocketId>,
        limit: usize,
        include_away: bool,
    ) -> RoomMembers {
        RoomMembers {
            namespace: Arc::clone(&self.namespace),
            room,
            after,
            limit,
            bytes_max: limits::PAGE_BYTES_MAX,
            include_away,
        }
    }

    /// Whether this node holds a lease for the namespace. Its reads are then no older than the
    /// lease, and it can propose operations.
    pub(crate) fn is_available(&self) -> bool {
        self.group().holds_lease()
    }

    /// Describes any problem with the disks that the namespace depends on.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.group().trouble()
    }

    /// Converts an operation's error for a client.
    pub(crate) fn refusal(&self, error: OperationError) -> Refusal {
        operation::refusal(self.group(), error)
    }

    /// Returns the maximum size of an event with its attachments.
    pub(crate) fn event_bytes_max(&self) -> usize {
        self.group().event_bytes_max()
    }

    /// Returns the maximum length of a room name, in bytes.
    pub(crate) fn room_name_bytes_max(&self) -> usize {
        self.group()
            .with_state(|state| state.settings().room_name_bytes_max as usize)
    }

    /// Returns all sockets of the namespace. See [`Broadcast::fetch_sockets`].
    #[must_use]
    pub fn fetch_sockets(&self) -> Vec<RemoteSocket> {
        self.everyone().fetch_sockets()
    }

    /// Returns up to `limit` non-empty rooms after the name `after`, sorted by name, with their
    /// member counts.
    ///
    /// The counts include disconnected sockets that can still recover. The private rooms of sockets
    /// are omitted.
    #[must_use]
    pub fn rooms(&self, after: Option<&str>, limit: usize) -> Vec<(Arc<str>, usize)> {
        self.group().view().rooms(self.namespace(), after, limit)
    }

    /// Returns up to `limit` members of a room after the ID `after`, and the offset at which they
    /// were read.
    ///
    /// With `away`, the page includes disconnected sockets that can still recover.
    #[must_use]
    pub fn members(
        &self,
        room: &str,
        after: Option<SocketId>,
        limit: usize,
        away: bool,
    ) -> (MembersPage, Offset) {
        let group = self.group();
        let view = group.view();
        let page = view.members(&MembersQuery {
            namespace: self.namespace(),
            room: Some(room),
            after,
            limit,
            include_away: away,
        });
        (page, offset(group.epoch(), view.position()))
    }
}
