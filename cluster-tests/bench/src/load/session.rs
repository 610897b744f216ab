//! A socket that disconnects and recovers its session.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use roomcast_load::packet::NumberedEvents;
use roomcast_load::session::Session;
use roomcast_load::socket::LeanSocket;
use serde_json::json;

use super::room::EVENT;
use super::users::Users;

/// What a socket needs to recover its session.
pub(crate) struct SavedSession {
    users: Option<Arc<Users>>,
    /// The CONNECT payload. It has no offset, so every recovery replays the same events.
    auth: String,
    /// The number of events that the socket misses.
    expected: u64,
}

impl SavedSession {
    /// Connects and joins. Dropping the socket disconnects it.
    pub(crate) async fn join(
        addr: SocketAddr,
        room: &str,
        expected: u64,
    ) -> io::Result<(LeanSocket, Self)> {
        Self::join_as(None, addr, room, expected).await
    }

    /// Like [`SavedSession::join`]. With `users`, the session belongs to the next one.
    pub(crate) async fn join_as(
        users: Option<Arc<Users>>,
        addr: SocketAddr,
        room: &str,
        expected: u64,
    ) -> io::Result<(LeanSocket, Self)> {
        let fields = users.as_ref().map_or(json!({}), |users| users.next_auth());
        let (mut socket, payload) = connect_as(users.as_deref(), addr, &fields.to_string()).await?;
        let mut session = Session::default();
        session.connected(&payload);
        socket.join(room).await?;
        let saved = Self {
            users,
            auth: session.auth(fields),
            expected,
        };
        Ok((socket, saved))
    }

    /// Recovers the session, reads all missed events, and returns their number.
    pub(crate) async fn resume(&self, addr: SocketAddr) -> io::Result<u64> {
        let (mut socket, _) = connect_as(self.users.as_deref(), addr, &self.auth).await?;
        read_events(&mut socket, self.expected).await
    }
}

async fn connect_as(
    users: Option<&Users>,
    addr: SocketAddr,
    auth: &str,
) -> io::Result<(LeanSocket, String)> {
    match users {
        Some(users) => users.connect_with(addr, auth).await,
        None => LeanSocket::connect_with(addr, auth).await,
    }
}

/// Reads at least `expected` events, and returns their number.
pub(crate) async fn read_events(socket: &mut LeanSocket, expected: u64) -> io::Result<u64> {
    let (mut count, events) = (0, NumberedEvents::new(socket.namespace(), EVENT));
    while count < expected {
        let mut heed = |message: &[u8]| count += u64::from(events.is_delivery(message));
        socket.read(&mut heed).await?;
    }
    Ok(count)
}
