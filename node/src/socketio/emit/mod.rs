//! Sends and deletes events.
//!
//! - `broadcast`: emits to and operates on a selection of sockets.
//! - `target`: the recipients and the origin of an event.
//! - `server_side`: events between the application's instances.
//! - `deletion`: deletes published events.
//! - `token_requests`: asks a user's clients to renew their tokens.

pub(super) mod broadcast;
pub(super) mod deletion;
pub(super) mod server_side;
pub(super) mod target;
mod token_requests;
