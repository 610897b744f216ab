//! The parts of the load generator that tests use or cover. The rest is in `roomcast-bench`, which
//! the tests do not compile.
//!
//! - `latencies`: latency percentiles.
//! - `procfs`: CPU time and memory of processes.
//! - `socket`: a minimal Socket.IO connection.
//! - `tally`: delivery counters.

pub mod latencies;
pub mod procfs;
pub mod socket;
pub mod tally;
