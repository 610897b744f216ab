//! The load generator of `roomcast-bench` and `make bench`. It builds WebSocket frames by hand and
//! parses no JSON for a delivery, so that its own cost does not distort a measurement.
//!
//! - `frame`: WebSocket frames.
//! - `latencies`: latency percentiles.
//! - `packet`: the packets of a publish.
//! - `schedule`: when each publish is due.
//! - `socket`: a minimal Socket.IO connection.
//! - `tally`: counts deliveries, and finds lost, repeated and reordered ones.

pub mod frame;
pub mod latencies;
pub mod packet;
pub mod schedule;
pub mod socket;
pub mod tally;
