//! Socket.IO's own Admin UI (npm `@socket.io/admin-ui`), as far as its protocol goes: a namespace
//! in which operators see all sockets and rooms of the cluster, and may move and end them. What it
//! needs of a handshake is not in the log, so addresses and headers stay empty, and single events
//! are not shown: the console has those of a room.
//!
//! In reading order: who gets in and what he may do; what he is told.

mod handler;

mod telling;
mod told;

pub(crate) use handler::AdminUi;
