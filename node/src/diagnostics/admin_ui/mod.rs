//! The server side of the Socket.IO Admin UI (npm `@socket.io/admin-ui`).
//!
//! - `handler`: authenticates Admin UI clients and executes their commands.
//! - `updates`: keeps one client up to date.
//! - `messages`: builds the payloads that the Admin UI expects.
//!
//! Operators see all sockets and rooms of the cluster, and can move or disconnect sockets.
//! Handshakes are not in the Raft log, so addresses and headers are empty. Individual events are
//! not shown; the console shows the events of a room.

mod handler;

mod messages;
mod updates;

pub(crate) use handler::AdminUi;
