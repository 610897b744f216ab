//! Test helpers for the node's crates and the cluster tests. This crate depends on no Roomcast
//! crate, so every test can use it, and it shares no protocol code with the server.
//!
//! - `proxy`: a TCP proxy that injects faults.
//! - `wait`: polls a condition until a deadline.
//! - `wire`: a raw Socket.IO client over a WebSocket.

pub mod proxy;
pub mod wait;
pub mod wire;
