//! Engine.IO v4: sessions over transports. A session carries messages both ways, keeps its
//! heartbeat, and knows when it ends and why. It knows neither Socket.IO, rooms nor Raft, nor what
//! carries it.
//!
//! In reading order: the engine, which opens sessions, and what the upper floor implements; who a
//! client is, as far as its handshake tells; what others hold of a session, and what waits for its
//! client; who writes it, the session's task, its deadlines and its end; the seam to the
//! transports, and both of them; sessions that go on at another node; ids, and what all sessions
//! share.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod engine;
pub mod handler;

pub mod client;
mod headers;

pub mod session;

pub mod frames;
pub mod outbox;

mod courier;
mod intake;
mod session_task;

pub mod close;
mod heartbeat;

pub mod transport;
mod websocket;

mod polling;

pub mod moving;

pub mod sid;

pub mod counters;
pub mod registry;

/// What was here in the first release.
#[doc(hidden)]
pub mod open {
    pub use super::engine::*;
}

#[cfg(test)]
mod tests;

pub use client::{ClientKind, Newcomer};
pub use close::CloseReason;
pub use counters::{CounterValues, Counters};
pub use courier::Gathering;
pub use engine::{Engine, WebSocketConnection};
pub use frames::Frames;
pub use handler::{Acceptor, Denied, Forbidden, Handler, Handshake, Message, Refused};
pub use headers::header_text;
pub use intake::IntakeLimits;
pub use outbox::{Closed, OutboxLimits, PushError};
pub use polling::{Forwarded, Owners, Polling, RequestError, Upload};
pub use registry::{DrainPace, Registry};
pub use session::{EngineConfig, SessionHandle};
pub use sid::Sid;
