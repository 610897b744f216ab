//! Reads sockets, rooms and members through queries, which work on every kind of node.

use std::sync::Arc;

use roomcast_cluster::DecidedBy;
use roomcast_proto::offset::Offset;
use roomcast_proto::socketio::tree;
use roomcast_state::Fence;
use roomcast_state::Session;
use roomcast_state::queries::{Query, RoomMembers, Sockets};
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde_json::Value;

use crate::parse_limits;
use crate::socketio::emit::broadcast::Broadcast;
use crate::socketio::emit::target::Target;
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
            data: tree::read(&session.data).ok(),
            rooms: session.rooms().map(ToString::to_string).collect(),
            connected,
        }
    }
}

impl Broadcast {
    /// Returns the query for a page of the sockets whose ID or identity contains `search`.
    pub(crate) fn page_query(
        &self,
        search: String,
        after: Option<SocketId>,
        limit: usize,
    ) -> Sockets {
        let (rooms, except) = self.target.clone().into_lists();
        Sockets {
            namespace: Arc::clone(&self.origin.namespace),
            rooms,
            except,
            search,
            after,
            limit,
        }
    }
}

impl Io {
    /// Runs a query in the namespace's group. Also returns the offset at which it was read.
    pub(crate) async fn query<Q: Query<Output: 'static> + 'static>(
        &self,
        query: Q,
    ) -> Result<(Offset, Q::Output), OperationError> {
        let group = self.group();
        let (position, output) = group.query_for(&self.namespace, query).await?;
        Ok((group.numbering().offset(position), output))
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
        match (error, self.fence()) {
            (OperationError::Invalid, Some(fence @ Fence::Closed)) => Refusal::fenced(fence),
            (OperationError::Unavailable, Some(fence)) if fence != Fence::Closed => {
                Refusal::fenced(fence)
            }
            _ => self.cluster_refusal(error),
        }
    }

    /// Like [`Self::refusal`], for an operation that no namespace's fence affects.
    pub(crate) fn cluster_refusal(&self, error: OperationError) -> Refusal {
        operation::refusal(self.group(), error, DecidedBy::Node)
    }

    /// Returns the maximum size of an event with its attachments.
    pub(crate) fn event_bytes_max(&self) -> usize {
        self.group().event_bytes_max()
    }

    /// Rejects a room name that is too long, before it reaches the log or another node.
    pub(crate) fn check_room_names<'a>(
        &self,
        names: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), Refusal> {
        let max = self.group().with_settings(|it| it.room_name_bytes_max);
        let check = |name: &String| parse_limits::check_name("a room name", name, max as usize);
        let checked = names.into_iter().try_for_each(check);
        checked.map_err(Refusal::invalid)
    }

    /// Checks the room names of a target.
    pub(crate) fn check_target(&self, target: &Target) -> Result<(), Refusal> {
        self.check_room_names(target.rooms.names().iter().chain(&target.except))
    }
}
