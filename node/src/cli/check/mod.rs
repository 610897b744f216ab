//! `roomcast check`: what clients get from a cluster, seen from outside, through whatever balancer
//! stands before it. It knows nothing of the server's own modules.
//!
//! In reading order: where to go, and what can be wrong; one round trip; many clients for a time,
//! with what they count; a client on long-polling.

mod visit;

mod round_trip;

mod tally;
mod watch;

mod polling;

pub use round_trip::round_trip;
pub use tally::Tally;
pub use visit::{CheckError, Visit};
pub use watch::watch;

/// The event that checks publish.
const EVENT: &str = "check";
