//! Limits of the diagnostics that a node keeps and reports to operators.

use std::time::Duration;

/// Rejections that a node remembers individually. The oldest are evicted.
pub const DENIALS_MAX: usize = 1_000;
/// Characters of each rejection's message.
pub const DENIAL_CHARS_MAX: usize = 400;
/// Characters of each name in a rejection. Clients choose some of these names.
pub const DENIAL_NAME_CHARS_MAX: usize = 100;
/// The interval between two samples of a node's metrics.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(10);
/// Samples that are kept: one hour.
pub const SAMPLES_MAX: usize = 360;
/// How long another node may take to respond to an operator's forwarded request.
pub const ASK_NODE_TIMEOUT: Duration = Duration::from_secs(50);
/// The largest response that one node forwards from another.
pub const ASKED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long each node may take when all nodes are queried, so that an unreachable node does not
/// delay the result.
pub const ASK_ALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Lines per explanation.
pub const EXPLAINED_LINES_MAX: usize = 200;
/// Sockets for which one explanation reports an event's delivery.
pub const EXPLAINED_SOCKETS_MAX: usize = 50;
/// Sockets whose nodes are queried for one explanation.
pub const EXPLAINED_ASKED_MAX: usize = EXPLAINED_SOCKETS_MAX;
/// How long a gateway is reported after it has lost its lease without shutting down.
pub const LOST_GATEWAY_REPORTED_FOR: Duration = Duration::from_secs(3_600);
/// Gateways that a member watches (more are not watched), and announced shutdowns that a node
/// remembers (the oldest are evicted).
pub const GATEWAYS_WATCHED_MAX: usize = 1_024;
/// Sockets listed to the Socket.IO Admin UI, and changes sent to it at once.
pub const ADMIN_UI_SOCKETS_MAX: usize = 2_000;
/// Namespaces in the statistics for the Admin UI. Those with the fewest sockets are omitted.
pub const ADMIN_UI_NAMESPACES_MAX: usize = 200;
/// Bytes of the socket list for the Admin UI.
pub const ADMIN_UI_BYTES_MAX: usize = 750_000;
/// Spans queued for the trace collector. Further ones are dropped.
pub const SPANS_WAITING_MAX: usize = 8_192;
/// Spans per export to the collector.
pub const SPANS_PER_BATCH_MAX: usize = 512;
/// Sockets that are listed as slow.
pub const SLOW_LISTED_MAX: usize = 200;
