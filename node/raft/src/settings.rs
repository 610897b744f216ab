//! Raft's limits and timeouts, and openraft's configuration, each with its reason.

use std::sync::Arc;
use std::time::Duration;

use openraft::SnapshotPolicy;
use roomcast_types::limits::PEER_MESSAGE_BYTES_MAX;

use crate::api::StartError;
use crate::timings::Timings;

/// The maximum size of the command in one entry (docs/internals/design.md, "P11: bounded").
pub const ENTRY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A page of entries ends with the entry that reaches this size, so the largest entry still fits.
pub(crate) const PAGE_BYTES: usize = 1024 * 1024;
/// The maximum number of entries in a page.
pub(crate) const PAGE_ENTRY_COUNT_MAX: u64 = 512;
/// The maximum size of a blank or command entry in a message, excluding the command.
const ENTRY_OVERHEAD_BYTES: usize = 64;
/// The maximum size of a message's header, vote, log ids and one membership entry.
const MESSAGE_OVERHEAD_BYTES: usize = 256 * 1024;

const _: () = assert!(
    PEER_MESSAGE_BYTES_MAX
        >= ENTRY_BYTES_MAX
            + PAGE_ENTRY_COUNT_MAX as usize * ENTRY_OVERHEAD_BYTES
            + MESSAGE_OVERHEAD_BYTES,
    "a page of entries must fit one message"
);

/// The size of a snapshot chunk: small enough not to delay other traffic.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 256 * 1024;
/// The bytes of a snapshot in flight: enough to hide a round trip.
pub(crate) const SNAPSHOT_WINDOW_BYTES: u64 = 4 * SNAPSHOT_CHUNK_BYTES as u64;
/// A snapshot transfer without progress for this long is aborted, and resumes on a new call. The
/// total duration is not limited.
pub(crate) const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A transfer without progress for this long no longer prevents a purge of the log after its
/// snapshot. This is longer than an install, during which there is no progress.
pub(crate) const SNAPSHOT_HOLD: Duration = Duration::from_secs(180);

/// An append stream is reopened after a small append has been unacknowledged for this long.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a page of entries that a reader waits for. Pings detect a hung peer sooner.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a reader of Raft's log waits for another replica's copy of a damaged entry.
pub(crate) const SUBSTITUTE_WAIT: Duration = Duration::from_secs(2);
/// The timeout of a backfill request. The peer responds at its bulk rate limit.
pub(crate) const BACKFILL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of entries in a backfill request.
pub(crate) const BACKFILL_ENTRY_COUNT_MAX: usize = 4096;
/// Fetched entries are stored in batches of up to this size, to create fewer files.
pub(crate) const BACKFILL_STORE_BYTES: usize = 8 * 1024 * 1024;

const _: () = assert!(
    ENTRY_BYTES_MAX as u64
        <= BACKFILL_TIMEOUT.as_secs() / 2 * roomcast_types::limits::TRANSFER_BYTES_PER_SECOND_MIN,
    "the largest entry must be transferred before its receiver times out"
);

/// How long a candidate waits for the response to a vote request: the shortest election timeout.
pub(crate) fn vote_timeout(timings: &Timings) -> Duration {
    timings.election_min
}

/// openraft's configuration for one group.
pub(crate) fn raft_config(timings: &Timings) -> Result<Arc<openraft::Config>, StartError> {
    let heartbeat = millis(timings.heartbeat);
    let election_max = millis(timings.election_max);
    let config = openraft::Config {
        cluster_name: "roomcast".to_owned(),
        heartbeat_interval: heartbeat,
        // `ticker` triggers the heartbeats of all groups together.
        enable_tick: false,
        // `catch_up::allow_elections` enables elections later.
        enable_elect: false,
        // An acknowledged append also serves as a heartbeat, so a busy group sends none.
        heartbeat_min_interval: Some(heartbeat * 2 / 3),
        election_timeout_min: millis(timings.election_min),
        election_timeout_max: election_max,
        // A former leader would stand for election at start-up, before it knows that its disk is
        // current. (`None` is on.)
        enable_leader_restore: Some(false),
        // A node that rejoins must not depose a healthy leader with a higher term. (`None` is off.)
        enable_pre_vote: Some(true),
        // Otherwise the heartbeats of a leader without a quorum can keep a connected quorum from
        // holding an election. This must be at least twice the longest election timeout.
        quorum_loss_probe_interval: Some(4 * election_max),
        // The layer above schedules snapshots, because it knows their cost and all groups share a
        // disk.
        snapshot_policy: SnapshotPolicy::Never,
        // Only an explicit call purges entries, because the log is the event history.
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        // Followers get a snapshot only when the log they need is purged.
        replication_lag_threshold: u64::MAX,
        // The default, 200 ms, is shorter than most transfers.
        install_snapshot_timeout: millis(timings.install_snapshot),
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES as u64,
        max_payload_entries: PAGE_ENTRY_COUNT_MAX,
        // The entries of one append need one write and one fdatasync.
        max_append_entries: Some(1024),
        // Proposals are already batches and wait for their index. A full channel blocks proposers.
        api_channel_size: Some(4096),
        api_batch_capacity: Some(1024),
        notification_channel_size: Some(8192),
        // Apply commands hold ranges, not entries. A full channel blocks the group's core.
        state_machine_channel_size: Some(1024),
        // The retry delays for an unreachable node.
        backoff: Some("50ms 100ms 200ms ...1s".to_owned()),
        // A node that lost the tail of its log, or returned with an old disk, is sent what it
        // lacks. (With `None`, a leader panics in a debug build, and resends forever in a release
        // build.)
        allow_log_reversion: Some(true),
        ..openraft::Config::default()
    };
    config
        .validate()
        .map(Arc::new)
        .map_err(|e| StartError::Config(format!("raft timings: {e}")))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use roomcast_types::limits::{PEER_ROUND_TRIP_MAX, REGIONAL_ROUND_TRIP};

    use super::*;

    #[test]
    fn the_regional_timings_are_valid_and_invalid_timings_are_rejected() {
        assert!(raft_config(&Timings::regional()).is_ok());
        let slow = Timings {
            heartbeat: Duration::from_secs(1),
            ..Timings::regional()
        };
        assert!(matches!(raft_config(&slow), Err(StartError::Config(_))));
    }

    #[test]
    fn every_round_trip_gives_timings_that_work_with_those_of_any_other() {
        let regional = Timings::regional();
        let of = |ms| Timings::for_round_trip(Duration::from_millis(ms));
        for ms in [1, millis(REGIONAL_ROUND_TRIP)] {
            assert_eq!(format!("{:?}", of(ms)), format!("{regional:?}"));
        }
        for ms in 1..=millis(PEER_ROUND_TRIP_MAX) {
            let timings = of(ms);
            assert!(raft_config(&timings).is_ok(), "{ms} ms");
            assert!(millis(vote_timeout(&timings)) >= ms + 200, "{ms} ms");
            // A follower with the shortest timeouts keeps its leader, even if one is skipped.
            assert!(timings.heartbeat * 2 <= regional.election_max, "{ms} ms");
        }
    }
}
