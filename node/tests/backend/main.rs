//! Tests namespaces that a backend serves, with one node, raw protocol clients and a scripted
//! backend.

#![allow(
    clippy::unwrap_used,
    reason = "tests and their helpers fail by panicking"
)]

mod backend_events;
mod bounds;
mod bursts;
mod calls;
mod disconnects;
mod handover;
mod late_acks;
mod mock;
mod namespaces;
mod node;
mod owners;
mod subscriber_acks;
mod waiting;
mod webhooks;
