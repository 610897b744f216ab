//! The socket state that the application's handles share with the connection task.
//!
//! - [`state`]: the state, protected by one briefly held lock.
//! - [`application`]: the operations that the handles call.
//! - [`task`]: the operations that the connection task calls.
//! - [`control`]: the node's own events.
//! - [`credentials`]: calls the auth provider.
//! - [`first_rooms`]: names a subscription's rooms in the CONNECT.
//! - [`undecodable`]: ends the retries of an event that cannot be decoded.
//! - [`user`]: notices that the provider has returned another user.
//! - [`version`]: notices that a node is too old.
//!
//! Every phase change is a method here. The task only decides when to call it.

mod application;
mod control;
mod credentials;
mod first_rooms;
mod state;
mod task;
mod undecodable;
mod user;
mod version;

pub(crate) use state::{SocketCore, SocketParts};
pub(crate) use user::Login;
