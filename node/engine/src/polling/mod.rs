//! The HTTP long-polling transport (Engine.IO v4, "HTTP long-polling") and its upgrade to
//! WebSocket.
//!
//! - `link`: the state that a session task shares with its HTTP requests.
//! - `request`: the interface for GET and POST requests.
//! - `sink`: the write half.
//! - `source`: the read half.
//! - `upgrade`: the probe and the upgrade to WebSocket.
//!
//! This module enforces one GET and one POST at a time. Status codes and headers are left to the
//! client port.

mod link;
mod request;

mod sink;
mod source;

mod upgrade;

pub(crate) use link::PollingLink;
pub use request::{Polling, Upload};
pub(crate) use sink::PollingSink;
pub(crate) use source::PollingSource;
pub(crate) use upgrade::{FirstPacket, Probe, UpgradeGuard, keep_releasing_gets};
