//! The limits of admission control. A unit of work costs about as much as one small event.

use std::time::Duration;

/// The units that may run behind a gate unless the CPU is busy. They fill all batches in flight, so
/// a slow or distant log loses no throughput.
pub const WORK_UNITS_MIN: usize = 2 * super::BATCHES_IN_FLIGHT_MAX * super::BATCH_OPS_MAX;
/// A gate also admits the work that has recently finished within this time. Further work waits.
pub const WORK_TIME: Duration = Duration::from_millis(200);
/// How long a batch of publishes or a request for history waits before it fails with `overloaded`.
pub const REQUEST_WAIT_MAX: Duration = Duration::from_secs(3);
/// How long a listing of namespaces or fences waits for others. It outlasts a listing that itself
/// waits for its turn on a gateway.
pub const LISTING_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a handshake waits before it gets 429.
pub const HANDSHAKE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The task and the buffers of an HTTP connection whose request heads have a permitted size.
pub const HTTP_CONNECTION_BYTES: usize = 32 * 1024;
/// The handshakes that an overloaded node still admits.
pub const HANDSHAKES_PER_SECOND_MIN: u32 = 20;
/// The first units of a connection's connects, joins and replays delay further handshakes. Later
/// work does not, so that connected clients cannot lock new ones out.
pub const NEW_CLIENT_UNITS: u16 = 256;
/// How long a connection counts as new.
pub const NEW_CLIENT_TIME: Duration = Duration::from_secs(10);
/// If tasks wait longer than this for the CPU, handshakes wait.
pub const LAG_MAX: Duration = Duration::from_millis(50);
/// The units of input that each thread handles before the node's other tasks run again.
pub const ROUND_UNITS: usize = 128;
/// Formatting this many bytes of a page of events or members costs one unit.
pub const PAGE_UNIT_BYTES: usize = 256;
