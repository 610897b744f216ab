//! Limits of operations on their way to the log.

use std::time::Duration;

/// How long an operation waits for a leader before it is refused as `unavailable`, or its outcome
/// is called unknown. A failover takes less.
pub const OPERATION_DEADLINE: Duration = Duration::from_secs(5);
/// Operations handed to a group's proposer and not taken yet; above, `overloaded`.
pub const SUBMISSIONS_MAX: usize = 8192;
/// Bytes of the operations of one group that wait for a batch, in its queue or the proposer's;
/// above, `overloaded`. Their number alone would allow gigabytes of the largest events.
pub const SUBMISSION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Operations a proposer holds before it stops taking more.
pub const PROPOSER_QUEUE_MAX: usize = 8192;
/// Operations of one batch.
pub const BATCH_OPS_MAX: usize = 512;
/// Bytes of one batch's operations; a single larger operation makes a batch of its own.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of one operation; above, `too_large`. Room for the largest event that can be configured,
/// with its names: a batch that no log takes would be sent again for ever.
pub const OPERATION_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Batches of one group that this node has in flight; while they are, the next one collects.
pub const BATCHES_IN_FLIGHT_MAX: usize = 2;
/// What has to wait for a batch to go out beside another one: so many operations, or bytes. Fewer
/// wait for its outcome, because an entry of the log costs more than they do.
pub const BATCH_OPS_WORTHWHILE: usize = 64;
/// See [`BATCH_OPS_WORTHWHILE`].
pub const BATCH_BYTES_WORTHWHILE: usize = 64 * 1024;
/// So many connects, joins and ends in one batch are a crowd, of which more is to come.
pub const BATCH_CROWD_MIN: usize = 3;
/// Behind such a batch the next one of nothing else leaves so much later at the earliest, unless it
/// is worthwhile before. Any other operation takes along at once what waits.
pub const BATCH_CROWD_PAUSE: std::time::Duration = std::time::Duration::from_millis(4);
/// Proposals waiting in a stream to a leader; above, one is not sent now but again later. More than
/// [`BATCHES_IN_FLIGHT_MAX`], so that only a leader that takes nothing in fills it.
pub const PROPOSE_STREAM_MAX: usize = 16;
