//! Passes the packets of one Engine.IO connection to its sockets' handlers.
//!
//! - `client`: reassembles a connection's packets and routes them to sockets.
//! - `capacity`: divides the connections of a node between customers.
//! - `implicit_connect`: connects a Socket.IO 2 client to the main namespace.
//! - `slot`: passes one socket's events to its handler, in order.
//! - `unfinished`: counts the sockets whose handlers a stopping node waits for.
//! - `open_work`: lists the work that a switch of the policy waits for.
//! - `cursor`: the built-in `ack` event.
//! - `token_renewal`: token expiry, and the built-in `token` event.
//! - `moving`: moves a connection's sockets to another node.
//! - `wrong_parser`: rejects a client that uses another parser.

pub(super) mod capacity;
pub(crate) mod client;
pub(super) mod cursor;
pub(super) mod implicit_connect;
pub(super) mod moving;
pub(super) mod open_work;
pub(super) mod slot;
pub(super) mod token_renewal;
pub(super) mod unfinished;
mod wrong_parser;
