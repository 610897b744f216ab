//! The client's single background task. It opens transports, checks the heartbeat, moves packets
//! between the transport and the sockets, and reconnects.
//!
//! - [`run`]: the reconnect loop and the application's commands.
//! - [`live`]: one open transport.
//! - [`write_half`]: the transport's write half.
//! - [`heartbeat`]: the ping deadline.
//!
//! The task never waits for the application. A full inbox only pauses reading.

mod heartbeat;
mod live;
mod run;
mod write_half;

pub(crate) use run::{Action, ClientHandle, Command, Connection, Shared};
