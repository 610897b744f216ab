//! The load generator of `roomcast-bench` and of all benchmarks. It builds WebSocket frames by hand
//! and parses no JSON for a delivery, so that its own cost does not distort a measurement.
//!
//! - `connector`: opens connections.
//! - `frame`: WebSocket frames.
//! - `latencies`: latency percentiles.
//! - `packet`: Socket.IO packets.
//! - `rejection`: a server's negative response.
//! - `schedule`: when each publish is due.
//! - `session`: what a client needs for a recovery.
//! - `socket`: the Socket.IO client.
//! - `tally`: counts deliveries, and finds lost, repeated and reordered ones.
//! - `websocket`: the client's transport.

pub mod connector;
pub mod frame;
pub mod latencies;
pub mod packet;
pub mod rejection;
pub mod schedule;
pub mod session;
pub mod socket;
pub mod tally;
pub mod websocket;
