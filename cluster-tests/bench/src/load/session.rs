//! A socket that disconnects and recovers its session.

use std::io;
use std::net::SocketAddr;

use roomcast_load::socket::LeanSocket;
use serde_json::Value;

/// What a socket needs to recover its session.
pub(crate) struct SavedSession {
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
        let (mut socket, answer) = LeanSocket::connect_with(addr, "{}").await?;
        let answer: Value = serde_json::from_str(&answer)?;
        let pid = answer["pid"].as_str().unwrap_or_default();
        let auth = format!("{{\"pid\":\"{pid}\"}}");
        socket.join(room).await?;
        Ok((socket, Self { auth, expected }))
    }

    /// Recovers the session, reads all missed events, and returns their number.
    pub(crate) async fn resume(&self, addr: SocketAddr) -> io::Result<u64> {
        let (mut socket, _) = LeanSocket::connect_with(addr, &self.auth).await?;
        read_events(&mut socket, self.expected).await
    }
}

/// Reads at least `expected` events, and returns their number.
pub(crate) async fn read_events(socket: &mut LeanSocket, expected: u64) -> io::Result<u64> {
    let mut events = 0;
    while events < expected {
        let mut heed = |message: &[u8]| events += u64::from(message.starts_with(b"42[\"m\""));
        socket.read(&mut heed).await?;
    }
    Ok(events)
}
