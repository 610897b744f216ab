//! Bounds the size of the Raft log on disk.
//!
//! The task takes a snapshot after enough writes, advances the purge index, and reclaims files that
//! neither Raft nor the event history needs. It handles one group at a time to spread the disk
//! load.
//!
//! Snapshots write fewer bytes than the log. A group's next snapshot waits until the log has grown
//! by twice the size of all groups' snapshots. A restart replays that much more. The rule does not
//! apply to a low disk, to an erasure, to a repair, or to snapshots of at most 1 MiB in total.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use bytes::Bytes;
use roomcast_platform::edge;
use roomcast_proto::kept;
use roomcast_raft::{Consensus, Part, RetainedHistory, SnapshotError};
use roomcast_state::StateView;
use roomcast_types::ids::GroupId;
use roomcast_types::limits;

use super::erasure::Erasures;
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
/// Between two snapshots of a group, the log grows by this multiple of the size of all snapshots.
const LOG_BYTES_PER_SNAPSHOT_BYTE: u64 = 2;
/// Snapshots of at most this total size do not wait for the log to grow.
const SMALL_SNAPSHOTS_BYTES: u64 = 1024 * 1024;

/// The last two snapshots of one group.
#[derive(Debug, Default, Clone, Copy)]
struct Snapshots {
    /// The newest snapshot taken on this node.
    snapshot: Mark,
    /// The previous snapshot. Later entries stay in the log for lagging nodes.
    purge: Mark,
}

impl Snapshots {
    fn is_due(&self, now: &Facts) -> bool {
        let written = now.applied.bytes - self.snapshot.bytes;
        let entries = now.applied.index.saturating_sub(self.snapshot.index);
        if self.snapshot.index < now.erased_index.min(now.applied.index) {
            return true;
        }
        if now.is_low {
            // After a restart, it is unknown how much of the log the snapshot on disk covers.
            return self.snapshot.index == 0
                || written >= limits::SNAPSHOT_LOW_SPACE_BYTES
                || entries >= now.every_entries;
        }
        let is_wanted = self.is_idle_purge_due(now)
            || written >= now.every_bytes
            || entries >= now.every_entries;
        let is_affordable = now.snapshot_bytes <= SMALL_SNAPSHOTS_BYTES
            || written >= LOG_BYTES_PER_SNAPSHOT_BYTE * now.snapshot_bytes;
        is_wanted && is_affordable
    }

    fn is_idle_purge_due(&self, now: &Facts) -> bool {
        now.is_idle && now.applied.bytes - self.purge.bytes >= u64::from(limits::LOG_SEGMENT_BYTES)
    }

    fn taken(&mut self, snapshot: Mark) {
        self.purge = std::mem::replace(&mut self.snapshot, snapshot);
    }

    /// Returns how far to purge. A nearly full disk frees as much as possible, even if a lagging
    /// node then needs a snapshot.
    fn purge_index(&mut self, now: &Facts) -> u64 {
        if now.is_low || self.is_idle_purge_due(now) {
            self.purge = self.snapshot;
        }
        now.erased_index
            .min(self.snapshot.index)
            .max(self.purge.index)
    }
}

/// The facts that decide on a group's snapshot and purge.
#[derive(Debug, Default)]
struct Facts {
    applied: Mark,
    every_entries: u64,
    every_bytes: u64,
    /// The size of the newest snapshots of all groups.
    snapshot_bytes: u64,
    /// An erasure or a repair waits for the purge of this entry.
    erased_index: u64,
    /// The disk is low on space.
    is_low: bool,
    is_idle: bool,
}

/// A point in a group's log.
#[derive(Debug, Default, Clone, Copy)]
struct Mark {
    /// The last applied entry.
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
    mut erasures: Erasures,
) {
    let check_ms = edge::tuned("snapshot_check_ms", CHECK_INTERVAL.as_millis() as u64);
    let mut every = tokio::time::interval(Duration::from_millis(check_ms));
    // A repair can take several rounds over all groups, and a learner is not ready until it ends.
    let repair_interval = every.period() / consensus.group_count();
    let mut snapshots = vec![Snapshots::default(); replicas.len()];
    let mut activity = Activity::new();
    let mut has_more = false;
    loop {
        for (group, snapshots) in (0..).zip(&mut snapshots) {
            every.tick().await;
            if !consensus.has_space() {
                every.reset_after(CHECK_INTERVAL_LOW);
            } else if !consensus.damaged_files().is_empty() {
                every.reset_after(repair_interval);
            }
            erasures.begin_if_due(&consensus).await;
            let repaired_index = begin_repair(&consensus, group).await;
            activity.sample(&replicas, Instant::now());
            let now = Facts {
                applied: Mark {
                    index: consensus.status(group).applied,
                    bytes: activity.bytes,
                },
                every_entries,
                every_bytes: every_bytes(&replicas),
                snapshot_bytes: consensus.snapshot_bytes(),
                erased_index: erasures.purge_index(group).max(repaired_index),
                is_low: !consensus.has_space(),
                is_idle: activity.is_idle(Instant::now()),
            };
            check(&consensus, group, snapshots, &now).await;
            if has_more || group + 1 == consensus.group_count() {
                has_more = reclaim(&consensus, &replicas, &pinned, &mut erasures).await;
            }
            if consensus.take_repaired() {
                replicas.iter().for_each(WholeReplica::recheck_entries);
            }
            let damaged = u32::try_from(consensus.damaged_files().len()).unwrap_or(u32::MAX);
            roomcast_platform::metrics::damaged_files().set(damaged);
        }
    }
}

/// Starts to replace damaged files. Returns how far the group must be purged for that.
async fn begin_repair(consensus: &Consensus, group: GroupId) -> u64 {
    let indexes = consensus.begin_repair().await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot replace a damaged file");
        Vec::new()
    });
    indexes.get(group as usize).copied().unwrap_or(0)
}

async fn check(consensus: &Consensus, group: GroupId, snapshots: &mut Snapshots, now: &Facts) {
    if snapshots.is_due(now) {
        let Mark { index, bytes } = now.applied;
        match snapshot(consensus, group, index, snapshots.snapshot.index).await {
            Ok(index) => snapshots.taken(Mark { index, bytes }),
            // The snapshot code logs a full disk, and a migration takes its own snapshot.
            Err(SnapshotError::NoRoom | SnapshotError::TooEarly) => {}
            Err(error) => tracing::warn!(group, %error, "snapshot failed"),
        }
    }
    // This moves only Raft's purge index. Events that a replay may need stay readable.
    let purge = snapshots.purge_index(now);
    if purge >= consensus.status(group).first.max(1)
        && let Err(error) = consensus.purge(group, purge).await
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
#[derive(Default)]
struct Needed {
    now: Vec<StateView>,
    /// An applied index of each group that its view includes. A view's own position omits the
    /// entries without a command, with which the log of a quiet group can end.
    applied: Vec<u64>,
    /// The states that a backup has pinned: either none, or one per group.
    pinned: Vec<StateView>,
}

impl RetainedHistory for Needed {
    fn first(&self, group: GroupId) -> u64 {
        let pinned = self.pinned.get(group as usize);
        let pinned = pinned.and_then(StateView::first_needed_index);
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
        if *indexes.end() > view.position().index.max(self.applied[group as usize]) {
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
        // Even a larger result is used, because the original may contain a small deleted event.
        kept::keep(payload, parts).filter(|kept| kept != payload)
    }
}

/// Returns whether another call would make progress.
async fn reclaim(
    consensus: &Consensus,
    replicas: &[WholeReplica],
    pinned: &PinnedStates,
    erasures: &mut Erasures,
) -> bool {
    let applied = (0..consensus.group_count()).map(|group| consensus.status(group).applied);
    let applied = applied.collect();
    let now = replicas.iter().map(WholeReplica::view);
    let now = now.collect();
    // Read the pins last. A pin taken after this needs no more of the log than `now` does.
    let pinned = pinned.lock().clone().unwrap_or_default();
    let needed = Needed {
        now,
        applied,
        pinned,
    };
    match consensus.reclaim(needed).await {
        Ok(reclaimed) => {
            roomcast_platform::metrics::log_reclaimed_bytes().increment(reclaimed.bytes);
            roomcast_platform::metrics::log_copied_bytes().increment(reclaimed.copied);
            if reclaimed.due_files == 0 {
                erasures.finish();
            }
            reclaimed.has_more
        }
        Err(error) => {
            tracing::warn!(%error, "cannot reclaim disk space from the Raft log");
            false
        }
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
    use roomcast_state::GroupState;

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

    const MIB: u64 = 1024 * 1024;

    /// Counts the snapshots of a group while the node applies 1,000 MiB in ten million entries.
    fn snapshot_count(mut now: Facts) -> u64 {
        (now.every_entries, now.every_bytes) = (100_000, limits::SNAPSHOT_EVERY_BYTES_MIN);
        let (mut snapshots, mut count) = (Snapshots::default(), 0);
        for _ in 0..1_000 {
            now.applied.index += 10_000;
            now.applied.bytes += MIB;
            if snapshots.is_due(&now) {
                snapshots.taken(now.applied);
                count += 1;
            }
            snapshots.purge_index(&now);
        }
        count
    }

    #[test]
    fn snapshots_write_fewer_bytes_than_the_log_unless_the_disk_is_low() {
        let count = |mib: u64, is_idle, is_low| {
            snapshot_count(Facts {
                snapshot_bytes: mib * MIB,
                is_idle,
                is_low,
                ..Facts::default()
            })
        };
        for is_idle in [false, true] {
            assert_eq!(count(1, is_idle, false), 100, "the setting decides");
            for mib in [10, 20, 250] {
                assert_eq!(count(mib, is_idle, false) * mib, 500);
            }
        }
        assert_eq!(count(250, false, true), 250);
    }

    #[test]
    fn an_idle_node_purges_up_to_a_large_snapshot_without_taking_another() {
        let mut now = Facts {
            snapshot_bytes: 50 * MIB,
            ..Facts::default()
        };
        (now.applied.index, now.applied.bytes) = (7, 100 * MIB);
        let mut snapshots = Snapshots::default();
        snapshots.taken(now.applied);
        assert_eq!(snapshots.purge_index(&now), 0);
        now.is_idle = true;
        assert!(!snapshots.is_due(&now));
        assert_eq!(snapshots.purge_index(&now), 7);
    }

    /// A group with one event, and the same group after it retains none.
    fn before_and_after() -> (StateView, StateView) {
        let mut state = GroupState::new();
        let mut apply = |index, body| {
            let command = Command {
                version: COMMAND_VERSION,
                body: Some(body),
                ..Command::default()
            };
            state.apply_command(index, &command).unwrap();
            StateView::clone(&state)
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
        let configure = Configure {
            settings,
            node_id,
            end_grace_through: 0,
        };
        let after = apply(4, Body::Configure(configure));
        (before, after)
    }

    #[test]
    fn entries_that_a_backup_reads_are_kept_after_they_leave_retention() {
        let (before, after) = before_and_after();
        assert_eq!((before.counts().events, after.counts().events), (1, 0));
        let mut needed = Needed {
            now: vec![after],
            applied: vec![0],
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
        needed.applied = vec![4];
        assert!(needed.retained(0, 1..=4).is_some(), "4 has no command");
    }

    #[test]
    fn a_small_event_is_trimmed_from_a_large_batch_exactly_once() {
        let op = |number: u32| Op {
            kind: Some(Kind::Publish(Publish {
                event: format!("<{number}>").into(),
                ..Publish::default()
            })),
        };
        let batch = Batch {
            ops: (0..100).map(op).collect(),
            ..Batch::default()
        };
        let command = Command {
            body: Some(Body::Batch(batch.encode_to_vec().into())),
            ..Command::default()
        };
        let (needed, parts) = (Needed::default(), Vec::from_iter(1..100));
        let trimmed = needed
            .trim(&command.encode_to_vec().into(), &parts)
            .unwrap();
        assert!(!String::from_utf8_lossy(&trimmed).contains("<0>"));
        assert_eq!(needed.trim(&trimmed, &parts), None);
    }
}
