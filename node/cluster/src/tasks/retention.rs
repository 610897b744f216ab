//! Bounds the size of the Raft log on disk.
//!
//! The task takes a snapshot after enough writes, advances the purge index, and reclaims files that
//! neither Raft nor the event history needs. It handles one group at a time to spread the disk
//! load.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use bytes::Bytes;
use roomcast_platform::edge;
use roomcast_proto::kept;
use roomcast_raft::{Consensus, Part, RetainedHistory, SnapshotError};
use roomcast_state::GroupState;
use roomcast_types::ids::GroupId;
use roomcast_types::limits;

use super::pinned::PinnedStates;
use crate::replica::whole::WholeReplica;

/// The interval between two checks. Each check covers one group.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval while the disk is low and publishes wait for free space.
const CHECK_INTERVAL_LOW: Duration = Duration::from_secs(1);
/// A node is idle if it applies at most [`IDLE_BYTES`] in this time. An idle node purges the
/// entries that it kept for lagging nodes, if there are enough to justify a snapshot.
const IDLE_AFTER: Duration = Duration::from_secs(60);
const IDLE_BYTES: u64 = 1024 * 1024;

/// The last two snapshots of one group.
#[derive(Debug, Default, Clone, Copy)]
struct Snapshots {
    /// The newest snapshot taken on this node.
    snapshot: Mark,
    /// The previous snapshot. Later entries stay in the log for lagging nodes.
    purge: Mark,
}

/// The point at which a snapshot was taken.
#[derive(Debug, Default, Clone, Copy)]
struct Mark {
    /// The snapshot's last entry.
    index: u64,
    /// The bytes that the node had applied by then, over all groups. Groups share log files, so one
    /// entry of a quiet group keeps everything around it on disk.
    bytes: u64,
}

/// Tracks how much the node applies, to detect that it is idle.
#[derive(Debug)]
struct Activity {
    /// The applied bytes of all groups.
    bytes: u64,
    /// The value of `bytes` and the time when the node was last busy.
    busy: (u64, Instant),
}

impl Activity {
    fn new() -> Self {
        Self {
            bytes: 0,
            busy: (0, Instant::now()),
        }
    }

    fn sample(&mut self, replicas: &[WholeReplica], now: Instant) {
        let applied = replicas.iter().map(|replica| replica.bytes_applied());
        self.seen(applied.sum(), now);
    }

    fn seen(&mut self, bytes: u64, now: Instant) {
        self.bytes = bytes;
        if self.bytes > self.busy.0 + IDLE_BYTES {
            self.busy = (self.bytes, now);
        }
    }

    fn is_idle(&self, now: Instant) -> bool {
        now.duration_since(self.busy.1) >= IDLE_AFTER
    }
}

/// Runs until the node stops. A snapshot is due after `every_entries` entries.
pub(crate) async fn run(
    consensus: Consensus,
    replicas: Vec<WholeReplica>,
    pinned: PinnedStates,
    every_entries: u64,
) {
    let check_ms = edge::tuned("snapshot_check_ms", CHECK_INTERVAL.as_millis() as u64);
    let mut every = tokio::time::interval(Duration::from_millis(check_ms));
    let mut snapshots = vec![Snapshots::default(); replicas.len()];
    let mut activity = Activity::new();
    loop {
        for (group, snapshots) in (0..).zip(&mut snapshots) {
            every.tick().await;
            if !consensus.has_space() {
                every.reset_after(CHECK_INTERVAL_LOW);
            }
            activity.sample(&replicas, Instant::now());
            check(
                &consensus,
                &replicas,
                group,
                snapshots,
                &activity,
                every_entries,
            )
            .await;
        }
        reclaim(&consensus, &replicas, &pinned).await;
    }
}

async fn check(
    consensus: &Consensus,
    replicas: &[WholeReplica],
    group: GroupId,
    snapshots: &mut Snapshots,
    activity: &Activity,
    every_entries: u64,
) {
    let status = consensus.status(group);
    // On a nearly full disk, free as much as possible, even if a lagging node then needs a
    // snapshot. Otherwise a small disk would stay full of entries that only Raft might need.
    let low = !consensus.has_space();
    let every_bytes = match low {
        true => limits::SNAPSHOT_LOW_SPACE_BYTES,
        false => every_bytes(replicas),
    };
    let is_idle_purge_due = activity.is_idle(Instant::now())
        && activity.bytes - snapshots.purge.bytes >= u64::from(limits::LOG_SEGMENT_BYTES);
    // After a restart, it is unknown how much of the log the snapshot on disk covers.
    let due = is_idle_purge_due
        || (low && snapshots.snapshot.index == 0)
        || activity.bytes - snapshots.snapshot.bytes >= every_bytes
        || status.applied.saturating_sub(snapshots.snapshot.index) >= every_entries;
    if due {
        match snapshot(consensus, group, status.applied, snapshots.snapshot.index).await {
            Ok(index) => {
                let bytes = activity.bytes;
                *snapshots = Snapshots {
                    snapshot: Mark { index, bytes },
                    purge: snapshots.snapshot,
                };
            }
            // The snapshot code has already logged this.
            Err(SnapshotError::NoRoom) => {}
            Err(error) => tracing::warn!(group, %error, "snapshot failed"),
        }
    }
    // This moves only Raft's purge index. Events that a replay may need stay readable.
    let purge = if low {
        snapshots.snapshot
    } else {
        snapshots.purge
    };
    if purge.index > status.first
        && let Err(error) = consensus.purge(group, purge.index).await
    {
        tracing::warn!(group, %error, "purge failed");
    }
}

/// Takes a snapshot, unless nothing was applied since the newest one. Returns its last index.
async fn snapshot(
    consensus: &Consensus,
    group: GroupId,
    applied: u64,
    newest: u64,
) -> Result<u64, SnapshotError> {
    if applied == newest {
        return Ok(newest);
    }
    let index = consensus.snapshot(group).await?;
    roomcast_platform::metrics::snapshots().increment(1);
    Ok(index)
}

/// The applied bytes after which a snapshot is due. It scales with the size of the retained events,
/// so that the log stays small if little is retained.
fn every_bytes(replicas: &[WholeReplica]) -> u64 {
    let retained = replicas
        .iter()
        .map(|replica| replica.view().counts().event_bytes);
    let most = limits::SNAPSHOT_EVERY_BYTES * replicas.len() as u64;
    (retained.sum::<u64>() / 2).clamp(limits::SNAPSHOT_EVERY_BYTES_MIN, most)
}

/// The entries that the event history needs. Entries newer than a view are always needed.
struct Needed {
    now: Vec<GroupState>,
    /// The states that a backup has pinned: either none, or one per group.
    pinned: Vec<GroupState>,
}

impl RetainedHistory for Needed {
    fn first(&self, group: GroupId) -> u64 {
        let pinned = self.pinned.get(group as usize);
        let pinned = pinned.and_then(GroupState::first_needed_index);
        let view = self.now.get(group as usize);
        let first = view.map_or(0, |view| {
            let unjudged = view.position().index + 1;
            let first = view.first_needed_index();
            first.map_or(unjudged, |first| first.min(unjudged))
        });
        pinned.map_or(first, |pinned| pinned.min(first))
    }

    fn retained(&self, group: GroupId, indexes: RangeInclusive<u64>) -> Option<Vec<Part>> {
        let view = self.now.get(group as usize)?;
        if *indexes.end() > view.position().index {
            return None;
        }
        let pinned = self.pinned.get(group as usize);
        let pinned = pinned.map(|pinned| pinned.payloads(indexes.clone()));
        let mut payloads = view.payloads(indexes);
        if let Some(pinned) = pinned.filter(|pinned| !pinned.is_empty()) {
            payloads.extend(pinned);
            payloads.sort_unstable_by_key(|payload| payload.position);
            payloads.dedup_by_key(|payload| payload.position);
        }
        let parts = payloads.into_iter().map(|payload| Part {
            index: payload.position.index,
            number: payload.position.op,
            bytes: u32::try_from(payload.bytes).unwrap_or(u32::MAX),
        });
        Some(parts.collect())
    }

    fn trim(&self, payload: &Bytes, parts: &[u32]) -> Option<Bytes> {
        kept::trim(payload, parts)
    }
}

async fn reclaim(consensus: &Consensus, replicas: &[WholeReplica], pinned: &PinnedStates) {
    let now = replicas.iter().map(WholeReplica::view);
    let now = now.collect();
    // Read the pins last. A pin taken after this needs no more of the log than `now` does.
    let pinned = pinned.lock().clone().unwrap_or_default();
    let needed = Needed { now, pinned };
    match consensus.reclaim(needed).await {
        Ok(reclaimed) => {
            roomcast_platform::metrics::log_reclaimed_bytes().increment(reclaimed.bytes);
            roomcast_platform::metrics::log_copied_bytes().increment(reclaimed.copied);
        }
        Err(error) => tracing::warn!(%error, "cannot reclaim disk space from the Raft log"),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use roomcast_proto::command::{
        Batch, Command, Configure, Founding, Op, Publish, Register, Settings, command::Body,
        op::Kind,
    };
    use roomcast_state::COMMAND_VERSION;

    use super::*;

    #[test]
    fn a_node_is_idle_after_it_has_written_little_for_a_while() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut activity = Activity {
            bytes: 0,
            busy: (0, start),
        };
        let mut check = |bytes, seconds| {
            activity.seen(bytes, at(seconds));
            activity.is_idle(at(seconds))
        };
        assert!(!check(10 * IDLE_BYTES, 30));
        assert!(!check(20 * IDLE_BYTES, 80));
        assert!(!check(20 * IDLE_BYTES + 5, 139));
        assert!(check(20 * IDLE_BYTES + 9, 140));
        assert!(!check(22 * IDLE_BYTES, 145), "it writes again");
    }

    /// A group with one event, and the same group after it retains none.
    fn before_and_after() -> (GroupState, GroupState) {
        let mut state = GroupState::new();
        let mut apply = |index, body| {
            let command = Command {
                version: COMMAND_VERSION,
                body: Some(body),
                ..Command::default()
            };
            state.apply_command(index, &command).unwrap();
            state.clone()
        };
        apply(1, Body::Founding(Founding::default()));
        let (node_id, incarnation) = (1, 10);
        apply(
            2,
            Body::Register(Register {
                node_id,
                incarnation,
                ..Register::default()
            }),
        );
        let publish = Kind::Publish(Publish {
            namespace: "/".to_owned(),
            event: Bytes::from_static(b"[\"e\"]"),
            ..Publish::default()
        });
        let batch = Batch {
            incarnation,
            sequence: 1,
            ops: vec![Op {
                kind: Some(publish),
            }],
        };
        let before = apply(3, Body::Batch(batch.encode_to_vec().into()));
        let settings = Some(Settings {
            retention_bytes: 1,
            ..Settings::default()
        });
        let after = apply(4, Body::Configure(Configure { settings, node_id }));
        (before, after)
    }

    #[test]
    fn entries_that_a_backup_reads_are_kept_after_they_leave_retention() {
        let (before, after) = before_and_after();
        assert_eq!((before.counts().events, after.counts().events), (1, 0));
        let mut needed = Needed {
            now: vec![after],
            pinned: Vec::new(),
        };
        assert_eq!(needed.first(0), 5);
        assert_eq!(needed.retained(0, 1..=4), Some(Vec::new()));
        needed.pinned = vec![before.clone()];
        assert_eq!(needed.first(0), 3);
        let parts = needed.retained(0, 1..=4).unwrap();
        assert_eq!((parts.len(), parts[0].index), (1, 3));
        needed.now = vec![before];
        assert_eq!(needed.retained(0, 1..=3), Some(parts), "once");
        assert_eq!(needed.retained(0, 1..=4), None, "it cannot be said yet");
    }
}
