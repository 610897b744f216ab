//! The Engine.IO server: sessions that carry messages over WebSocket or HTTP long-polling.
//!
//! - `engine`: opens sessions and owns their shared state.
//! - `config`: the settings of all sessions.
//! - `handler`: the traits that the upper layer implements.
//! - `handshake`: the request with which a client opened its session.
//! - `client`: detects the client library from the handshake.
//! - `headers`: the handshake headers that applications can read.
//! - `session`: the shared session handle.
//! - `frames`: encoded outgoing packets.
//! - `outbox`: the bounded send queue.
//! - `account`: a session's use of the node's memory.
//! - `stalls`: closes connections that hold scarce memory and make no progress.
//! - `batch_writer`: batched writes to idle connections.
//! - `round_trip`: early PINGs, which show that a client is there and has read its messages.
//! - `rate_limit`: per-session rate limits.
//! - `session_task`: the task that reads, writes and runs the heartbeat.
//! - `close`: close reasons and their codes.
//! - `error`: the errors of transports and of polling requests.
//! - `heartbeat`: ping and connect deadlines.
//! - `transport`: the traits that both transports implement.
//! - `write_pacer`: spaces out the writes to busy connections.
//! - `wire`: the optional wire formats, Engine.IO 3 and WebSocket compression.
//! - `deflate`: the WebSocket compression extension.
//! - `websocket`: the WebSocket transport.
//! - `polling`: the long-polling transport and the upgrade to WebSocket.
//! - `forward`: polling requests for sessions that another node owns.
//! - `moving`: moves a session to the node that received its upgrade.
//! - `handover`: the state that a session takes along when it moves.
//! - `sid`: session IDs.
//! - `counters`: statistics.
//! - `registry`: the node's open sessions, and draining.
//!
//! The engine knows nothing about Socket.IO, rooms or Raft.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod config;
mod engine;
pub mod handler;
mod handshake;

pub mod client;
mod headers;

pub mod session;

pub mod account;
pub mod frames;
pub mod outbox;

mod batch_writer;
mod rate_limit;
mod round_trip;
mod session_task;
mod stalls;

pub mod close;
mod error;
mod heartbeat;

mod deflate;
mod transport;
mod websocket;
pub mod wire;
mod write_pacer;

mod forward;
mod polling;

mod handover;
pub mod moving;

pub mod sid;

pub mod counters;
pub mod registry;

#[cfg(test)]
mod tests;

pub use batch_writer::WriteScope;
pub use client::{ClientKind, Newcomer};
pub use close::CloseReason;
pub use config::EngineConfig;
pub use counters::{CounterValues, Counters};
pub use engine::Engine;
pub use error::{RequestError, TransportError};
pub use forward::{Forwarded, Owners};
pub use frames::Frames;
pub use handler::{Acceptor, Denied, Forbidden, Handler, Message, Refused};
pub use handshake::Handshake;
pub use headers::{HEADERS_KEPT, header_text};
pub use outbox::{Closed, OutboxLimits, PushError};
pub use polling::{Polling, Upload};
pub use rate_limit::IntakeLimits;
pub use registry::{DrainPace, Registry};
pub use round_trip::{NoPong, TestTurn};
pub use session::SessionHandle;
pub use sid::Sid;
pub use wire::WebSocketConnection;
