//! The lists of sockets, rooms, members and revocations that an application can read.
//!
//! Each is a query, so a member reads its own replica, and a gateway asks a member.

use std::sync::Arc;

use roomcast_proto::offset::Offset;
use roomcast_state::MembersPage;
use roomcast_state::queries::{ListedSocket, RoomMembers, RoomNames};
use roomcast_types::ids::SocketId;
use roomcast_types::limits;

use super::query::RemoteSocket;
use crate::socketio::emit::broadcast::Broadcast;
use crate::socketio::io::Io;
use crate::socketio::operation::OperationError;
use crate::socketio::revocation::ActiveRevocation;
use crate::socketio::socket::Socket;

impl Broadcast {
    /// Returns the selected sockets in order of ID, including disconnected ones that can still
    /// recover.
    ///
    /// Time and memory grow with the number of sockets. A long list is read in pages, so a socket
    /// that joins or leaves during the call may or may not be listed. No socket is listed twice.
    ///
    /// # Errors
    /// Only on a gateway: `Unavailable` if no member responds, and `Overloaded` if too many reads
    /// are waiting.
    pub async fn fetch_sockets(&self) -> Result<Vec<RemoteSocket>, OperationError> {
        let (mut sockets, mut after) = self.fetch_page(None, limits::SOCKETS_PAGE_MAX).await?;
        while after.is_some() {
            tokio::task::yield_now().await;
            let (page, next) = self.fetch_page(after, limits::SOCKETS_PAGE_MAX).await?;
            sockets.extend(page);
            after = next;
        }
        Ok(sockets)
    }

    /// Returns one page of [`Broadcast::fetch_sockets`], and the `after` value for the next page if
    /// there is one.
    ///
    /// The page has at most `limit` sockets after the ID `after`. It has about 256 KiB at most,
    /// except that it always includes its first socket.
    ///
    /// # Errors
    /// See [`Broadcast::fetch_sockets`].
    pub async fn fetch_page(
        &self,
        after: Option<SocketId>,
        limit: usize,
    ) -> Result<(Vec<RemoteSocket>, Option<SocketId>), OperationError> {
        let (origin, query) = (&self.origin, self.page_query(String::new(), after, limit));
        let (_, (page, next)) = origin.group.query_for(&origin.namespace, query).await?;
        let socket = |it: &ListedSocket| RemoteSocket::of(&it.session, it.connected);
        Ok((page.iter().map(socket).collect(), next))
    }
}

impl Io {
    /// Returns all sockets of the namespace.
    ///
    /// # Errors
    /// See [`Broadcast::fetch_sockets`].
    pub async fn fetch_sockets(&self) -> Result<Vec<RemoteSocket>, OperationError> {
        self.everyone().fetch_sockets().await
    }

    /// Returns up to `limit` non-empty rooms after the name `after`, sorted by name, with their
    /// member counts.
    ///
    /// The counts include disconnected sockets that can still recover. The private rooms of sockets
    /// are omitted.
    ///
    /// # Errors
    /// See [`Broadcast::fetch_sockets`].
    pub async fn rooms(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(Arc<str>, usize)>, OperationError> {
        let query = RoomNames {
            namespace: Arc::clone(&self.namespace),
            search: String::new(),
            after: after.map(str::to_owned),
            limit,
        };
        Ok(self.query(query).await?.1)
    }

    /// Returns up to `limit` members of a room after the ID `after`, and the offset at which they
    /// were read.
    ///
    /// With `away`, the page includes disconnected sockets that can still recover.
    ///
    /// # Errors
    /// See [`Broadcast::fetch_sockets`].
    pub async fn members(
        &self,
        room: &str,
        after: Option<SocketId>,
        limit: usize,
        away: bool,
    ) -> Result<(MembersPage, Offset), OperationError> {
        let query = RoomMembers {
            // Only the caller's limit ends the page.
            bytes_max: usize::MAX,
            ..self.members_query(room.to_owned(), after, limit, away)
        };
        let (offset, (page, _)) = self.query(query).await?;
        Ok((page, offset))
    }

    /// Lists the cluster's revocations: first identities, then tokens, sorted by name.
    ///
    /// # Errors
    /// See [`Broadcast::fetch_sockets`].
    pub async fn revocations(&self) -> Result<Vec<ActiveRevocation>, OperationError> {
        self.revocations_after(None, usize::MAX).await
    }
}

impl Socket {
    /// Whether `room` is the private room of an existing socket in this socket's namespace.
    ///
    /// # Errors
    /// See [`Broadcast::fetch_sockets`].
    pub async fn is_socket_room(&self, room: &str) -> Result<bool, OperationError> {
        if SocketId::parse(room).is_none() {
            return Ok(false);
        }
        let members = self.io().to(room).fetch_sockets().await?;
        Ok(members.iter().any(|member| member.id == room))
    }

    /// Returns a page of a room's members in this socket's namespace.
    ///
    /// # Errors
    /// See [`Io::members`].
    pub async fn members(
        &self,
        room: &str,
        after: Option<SocketId>,
        limit: usize,
        away: bool,
    ) -> Result<(MembersPage, Offset), OperationError> {
        self.io().members(room, after, limit, away).await
    }
}
