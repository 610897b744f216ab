//! Sends Raft's messages to other nodes, over the connections of [`crate::peers`].
//!
//! - `client`: openraft's network traits.
//! - `lent`: takes a request stream back from a call that was given up.
//! - `acks`: which appends are acknowledged, and when an acknowledgement is overdue.
//! - `heartbeat`: when a heartbeat counts as acknowledged.
//! - `promises`: tells the simulation what a response promises.

pub(crate) mod acks;
pub(crate) mod client;
pub(crate) mod heartbeat;
mod lent;
pub(crate) mod promises;
