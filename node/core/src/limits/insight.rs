//! Bounds of what a node remembers and tells for its operators.

use std::time::Duration;

/// Refusals that a node remembers by name; the oldest go.
pub const DENIALS_MAX: usize = 1_000;
/// Characters of what was said with each.
pub const DENIAL_CHARS_MAX: usize = 400;
/// Characters of each name that is remembered with it: clients choose some of them.
pub const DENIAL_NAME_CHARS_MAX: usize = 100;
/// From one sample of a node's numbers to the next.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(10);
/// Samples that are kept: an hour.
pub const SAMPLES_MAX: usize = 360;
/// How long another node may take for an answer that an operator waits for.
pub const ASK_NODE_TIMEOUT: Duration = Duration::from_secs(50);
/// Largest answer that one node passes on for another.
pub const ASKED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long each node may take where all are asked: one that is gone must not hold up the rest.
pub const ASK_ALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Lines of one explanation.
pub const EXPLAINED_LINES_MAX: usize = 200;
/// Sockets of which one explanation tells what became of an event.
pub const EXPLAINED_SOCKETS_MAX: usize = 50;
/// Sockets whose nodes are asked for one explanation.
pub const EXPLAINED_ASKED_MAX: usize = EXPLAINED_SOCKETS_MAX;
/// How long a gateway is reported after it has lost its lease without shutting down.
pub const LOST_GATEWAY_REPORTED_FOR: Duration = Duration::from_secs(3_600);
/// Gateways that a member watches (more are not watched), and announced shutdowns that a node
/// remembers (the oldest are forgotten).
pub const GATEWAYS_WATCHED_MAX: usize = 1_024;
/// Sockets that Socket.IO's Admin UI is told of, and changes at once.
pub const ADMIN_UI_SOCKETS_MAX: usize = 2_000;
/// Bytes of the list of them.
pub const ADMIN_UI_BYTES_MAX: usize = 750_000;
/// Spans that wait for their collector; more are dropped.
pub const SPANS_WAITING_MAX: usize = 8_192;
/// Spans that it gets at once.
pub const SPANS_PER_BATCH_MAX: usize = 512;
/// Sockets that are listed as slow.
pub const SLOW_LISTED_MAX: usize = 200;
