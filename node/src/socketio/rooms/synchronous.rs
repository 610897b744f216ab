//! The synchronous reads of an application.
//!
//! They need the whole state, which every node with an application has. The node's own code also
//! runs on thin gateways, so `clippy.toml` forbids it to call them.

#![expect(clippy::disallowed_methods, reason = "these reads call each other")]

use std::sync::Arc;

use roomcast_cluster::{Group, WholeReplica, offset};
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{ListedSocket, Query};
use roomcast_state::{MembersPage, MembersQuery};
use roomcast_types::ids::SocketId;

use super::query::RemoteSocket;
use crate::socketio::emit::broadcast::Broadcast;
use crate::socketio::io::Io;
use crate::socketio::revocation::{ActiveRevocation, merge, revocations_query};
use crate::socketio::socket::Socket;

fn replica(group: &Group) -> WholeReplica {
    let replica = group.replica.whole();
    replica.expect("a node with an application is not a thin gateway")
}

impl Broadcast {
    /// Returns the selected sockets in order of ID, including disconnected ones that can still
    /// recover.
    ///
    /// This reads the local replica and does not contact other nodes. Time and memory grow with the
    /// number of sockets. [`Io::members`] returns pages instead.
    #[must_use]
    pub fn fetch_sockets(&self) -> Vec<RemoteSocket> {
        let view = replica(&self.origin.group).view();
        let (rooms, except) = self.target.clone().into_lists();
        let selected = view.targets(&self.origin.namespace, &rooms, &except);
        selected
            .into_iter()
            .map(|it| RemoteSocket::of(it, view.is_connected(it)))
            .collect()
    }

    /// Returns one page of [`Broadcast::fetch_sockets`], and the `after` value for the next page if
    /// there is one.
    ///
    /// The page has at most `limit` sockets after the ID `after`. It stays within
    /// [`crate::limits::PAGE_BYTES_MAX`], except that it always includes its first socket.
    #[must_use]
    pub fn fetch_page(
        &self,
        after: Option<SocketId>,
        limit: usize,
    ) -> (Vec<RemoteSocket>, Option<SocketId>) {
        let view = replica(&self.origin.group).view();
        let (page, next) = self.page_query(String::new(), after, limit).run(&view);
        let socket = |it: &ListedSocket| RemoteSocket::of(&it.session, it.connected);
        (page.iter().map(socket).collect(), next)
    }
}

impl Io {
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
        replica(self.group())
            .view()
            .rooms(self.namespace(), after, limit)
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
        let view = replica(group).view();
        let page = view.members(&MembersQuery {
            namespace: self.namespace(),
            room: Some(room),
            after,
            limit,
            include_away: away,
        });
        (page, offset(group.epoch(), view.position()))
    }

    /// Lists the revocations that this node knows: first identities, then tokens, sorted by name.
    #[must_use]
    pub fn revocations(&self) -> Vec<ActiveRevocation> {
        let query = revocations_query(None, usize::MAX);
        let groups = self.cluster.groups().iter();
        merge(
            groups.map(|it| query.run(&replica(it).view())).collect(),
            usize::MAX,
        )
    }
}

impl Socket {
    /// Whether `room` is the private room of an existing socket.
    #[must_use]
    pub fn is_socket_room(&self, room: &str) -> bool {
        let id = SocketId::parse(room);
        id.is_some_and(|id| replica(&self.group).read(|state| state.session_by_id(&id).is_some()))
    }

    /// Returns a page of a room's members in this socket's namespace. See [`Io::members`].
    #[must_use]
    pub fn members(
        &self,
        room: &str,
        after: Option<SocketId>,
        limit: usize,
        away: bool,
    ) -> (MembersPage, Offset) {
        self.io().members(room, after, limit, away)
    }
}
