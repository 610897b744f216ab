//! Limits of operations on their way to the log.

use std::time::Duration;

/// How long an operation waits for a leader before it fails with `unavailable` or with an unknown
/// outcome. A failover takes less.
pub const OPERATION_DEADLINE: Duration = Duration::from_secs(5);
/// Operations per batch.
pub const BATCH_OPS_MAX: usize = 512;
/// Rooms that the connects, joins and leaves of one batch name. Eight target rooms of a publish
/// count as one. An operation with more rooms gets a batch of its own.
pub const BATCH_ROOMS_MAX: usize = 1024;
/// Bytes of operations per batch. A larger operation gets a batch of its own.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of one operation; a larger one fails with `too_large`. The largest configurable event fits
/// with its names. A batch that the log cannot accept would be retried forever.
pub const OPERATION_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Batches per group that this node has in flight with a grant, and as many without one. At the
/// limit, the next batch keeps collecting operations.
pub const BATCHES_IN_FLIGHT_MAX: usize = 2;
/// The waiting operations that justify sending a batch while another is in flight. Fewer wait for
/// its outcome, because an extra log entry costs more than they do.
pub const BATCH_OPS_WORTHWHILE: usize = 64;
/// The same threshold as [`BATCH_OPS_WORTHWHILE`], in bytes.
pub const BATCH_BYTES_WORTHWHILE: usize = 64 * 1024;
/// How long after a commit the next batch may wait for more operations, while operations overlap.
/// The runtime's timer adds up to 1 ms.
pub const GROUP_COMMIT_DELAY: Duration = Duration::from_millis(2);
/// How long after a commit the leader may wait for the batches of more nodes. It exceeds
/// [`GROUP_COMMIT_DELAY`] by one step of the timer, so that the held batches arrive in time.
pub const LEADER_COMMIT_DELAY: Duration = Duration::from_millis(3);
/// The consecutive batches that must have overlapped with other operations before a batch waits.
/// One caller's burst overlaps only once, if it fits one batch.
pub const GROUP_COMMIT_ROUNDS_MIN: u32 = 3;
/// Proposals queued on a stream to a leader. Above this, a proposal is retried later. It exceeds
/// [`BATCHES_IN_FLIGHT_MAX`], so that only a stalled leader fills the queue.
pub const PROPOSE_STREAM_MAX: usize = 16;

/// The time that a very slow link or disk needs for `bytes`. A timeout between nodes grows by this
/// much, so that it does not restart a transfer that progresses.
#[must_use]
pub fn slow_transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 / 128).min(Duration::from_secs(30))
}
