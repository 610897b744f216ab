//! A socket that disconnects and recovers its session.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use roomcast_load::socket::LeanSocket;
use serde_json::{Value, json};

use super::room::EVENT;
use super::users::Users;

/// What a socket needs to recover its session.
pub(crate) struct SavedSession {
    users: Option<Arc<Users>>,
    auth: Value,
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
        let auth = users.as_ref().map_or(json!({}), |users| users.next_auth());
        let mut session = Self {
            users,
            auth,
            expected,
        };
        let (mut socket, answer) = session.connect(addr).await?;
        session.auth["pid"] = serde_json::from_str::<Value>(&answer)?["pid"].take();
        socket.join(room).await?;
        Ok((socket, session))
    }

    /// Recovers the session, reads all missed events, and returns their number.
    pub(crate) async fn resume(&self, addr: SocketAddr) -> io::Result<u64> {
        let (mut socket, _) = self.connect(addr).await?;
        read_events(&mut socket, self.expected).await
    }

    async fn connect(&self, addr: SocketAddr) -> io::Result<(LeanSocket, String)> {
        match &self.users {
            Some(users) => users.connect_with(addr, &self.auth).await,
            None => LeanSocket::connect_with(addr, &self.auth.to_string()).await,
        }
    }
}

/// Reads at least `expected` events, and returns their number.
pub(crate) async fn read_events(socket: &mut LeanSocket, expected: u64) -> io::Result<u64> {
    let (mut events, start) = (0, socket.packet("42", format_args!("[\"{EVENT}\"")));
    while events < expected {
        let mut heed = |message: &[u8]| events += u64::from(message.starts_with(start.as_bytes()));
        socket.read(&mut heed).await?;
    }
    Ok(events)
}
