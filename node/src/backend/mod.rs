//! Namespaces that programs outside the cluster serve, *backends*, each over one stream to the API
//! port of some node. The node that owns a socket binds it to one backend and asks that one: over
//! the stream, if it ends here, else by way of the node where it ends.
//!
//! In reading order: what a node knows of backends, what they say of themselves, how nodes tell
//! each other, and which namespaces have sessions already; the handler that asks them, which
//! socket is whose and how it becomes that, and what clients are answered; one call, what a
//! backend does in it, and what it tells the others; how a call gets there, from this node or
//! another; the doors, for backends and for other nodes.

mod hub;
pub mod webhook;

mod description;
mod registry;

mod announce;
mod other_nodes;

mod inhabited;

mod handler;

mod binding;
mod tying;

mod answering;

mod ask;
mod convert;
mod executor;
mod telling;

mod routes;
mod stream;
mod tunnel;

mod service;

mod peers;

#[doc(hidden)]
pub use crate::api::messages::BackendReport as BackendStatus;
pub use hub::{BackendDoor, BackendSettings, Backends};
