//! Raft's messages between nodes, over the connections of [`crate::peers`].
//!
//! - `client`: openraft's network traits.
//! - `lent`: takes a request stream back from a call that was given up.
//! - `service`: the handlers for incoming messages.
//! - `convert`: conversions between openraft's types and protobuf.
//! - `acks`: which appends are acknowledged, and when an acknowledgement is overdue.
//! - `heartbeat`: pipelined heartbeats.
//! - `survey`: `Identify` requests, which ask a node for its cluster and its logs.

pub(crate) mod acks;
pub(crate) mod client;
pub(crate) mod convert;
pub(crate) mod heartbeat;
mod lent;
pub(crate) mod service;
pub(crate) mod survey;
