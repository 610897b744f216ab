//! The Engine.IO server: sessions that carry messages over WebSocket or HTTP long-polling.
//!
//! - `engine`: opens sessions and owns their shared state.
//! - `handler`: the traits that the upper layer implements.
//! - `client`: detects the client library from the handshake.
//! - `headers`: the handshake headers that applications can read.
//! - `session`: the shared session handle.
//! - `frames`: encoded outgoing packets.
//! - `outbox`: the bounded send queue.
//! - `batch_writer`: batched writes to idle connections.
//! - `rate_limit`: per-session rate limits.
//! - `session_task`: the task that reads, writes and runs the heartbeat.
//! - `close`: close reasons and their codes.
//! - `heartbeat`: ping and connect deadlines.
//! - `transport`: the traits that both transports implement.
//! - `wire`: the optional wire formats, Engine.IO 3 and WebSocket compression.
//! - `websocket`: the WebSocket transport.
//! - `polling`: the long-polling transport and the upgrade to WebSocket.
//! - `moving`: moves a session to the node that received its upgrade.
//! - `sid`: session IDs.
//! - `counters`: statistics.
//! - `registry`: the node's open sessions, and draining.
//!
//! The engine knows nothing about Socket.IO, rooms or Raft.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod engine;
pub mod handler;

pub mod client;
mod headers;

pub mod session;

pub mod frames;
pub mod outbox;

mod batch_writer;
mod rate_limit;
mod session_task;

pub mod close;
mod heartbeat;

pub mod transport;
mod websocket;
#[doc(hidden)]
pub mod wire;

mod polling;

pub mod moving;

pub mod sid;

pub mod counters;
pub mod registry;

#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use batch_writer::WriteScope;
pub use client::{ClientKind, Newcomer};
pub use close::CloseReason;
pub use counters::{CounterValues, Counters};
pub use engine::{Engine, WebSocketConnection};
pub use frames::Frames;
pub use handler::{Acceptor, Denied, Forbidden, Handler, Handshake, Message, Refused};
#[doc(hidden)]
pub use headers::header_text;
pub use outbox::{Closed, OutboxLimits, PushError};
pub use polling::{Forwarded, Owners, Polling, RequestError, Upload};
pub use rate_limit::IntakeLimits;
pub use registry::{DrainPace, Registry};
pub use session::{EngineConfig, SessionHandle};
pub use sid::Sid;
