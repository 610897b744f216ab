//! Tests namespaces that a backend serves, with one node, raw protocol clients and a scripted
//! backend.

#![allow(clippy::disallowed_methods, reason = "this is an application")]
#![allow(
    clippy::unwrap_used,
    reason = "tests and their helpers fail by panicking"
)]

mod acknowledging;
mod bounds;
mod bursts;
mod calls;
mod handing_over;
mod later;
mod leaving;
mod node;
mod policies;
mod program;
mod telling;
mod webhooks;
mod wire;
