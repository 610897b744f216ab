//! The node's access to its machine, and its telemetry. This crate contains no protocol logic.
//!
//! - `admission`: when new work may begin.
//! - `cadence`: the instants at which a node does its periodic work.
//! - `clock`: the wall clock.
//! - `denials`: recently rejected clients, for diagnostics.
//! - `edge`: sockets, threads and signals, which the simulation replaces.
//! - `files`: atomic replacement of files, and files that are reloaded when they change.
//! - `generated`: compares generated files with the repository, for tests only.
//! - `https`: the client for outgoing HTTP requests.
//! - `late`: a cell that is filled after start-up.
//! - `limiter`: limits on what each owner holds, and the table of these limits.
//! - `listener`: binding and accepting TCP connections.
//! - `logging`: the server log, its filter and its throttle.
//! - `memory`: the parts of the memory limit.
//! - `metrics`: the table of all metrics.
//! - `opaque`: a shared pointer that shortens compile times.
//! - `os`: what only Linux has, with fallbacks for other Unix systems.
//! - `outages`: detects that clients cannot be served.
//! - `printable`: escapes untrusted text for terminals and the server log.
//! - `process`: signals, the open-file limit and resource usage.
//! - `rates`: rate limiters.
//! - `request`: one request to an API, with `https`.
//! - `shutdown`: cancellation and tracking of tasks.
//! - `tls`: certificates and TLS for every port.
//! - `traces`: OpenTelemetry traces of events.
//! - `write_timeout`: the timeout for writes to a client that does not read.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod admission;
pub mod cadence;
pub mod clock;
pub mod denials;
pub mod edge;
pub mod files;
#[cfg(any(test, feature = "testing"))]
pub mod generated;
pub mod https;
pub mod late;
pub mod limiter;
pub mod listener;
pub mod logging;
pub mod memory;
pub mod metrics;
pub mod opaque;
pub mod os;
pub mod outages;
pub mod printable;
pub mod process;
pub mod rates;
pub mod request;
pub mod shutdown;
pub mod tls;
pub mod traces;
pub mod write_timeout;
