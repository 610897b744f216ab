//! A former leader starts with uncommitted entries that are missing, contradicted or damaged.

use std::fs;
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

use super::old_disk::stopped_log;
use super::repair::damage;
use super::{Cluster, Frozen, until};
use crate::storage::identity::snapshot_dir;
use crate::storage::log_store::LogStore;
use crate::storage::snapshot::SnapshotStore;
use crate::types::{Content, LogEntry, LogId, SnapshotMeta, StoredMembership, Vote, log_id};

/// Returns a stopped cluster whose first node led the last term of group 0, and that node's last
/// entry and membership. The node's second segment has 100 commands that no other node has.
async fn with_former_leader() -> (Cluster, LogId, StoredMembership) {
    let mut cluster = Cluster::running(3).await;
    let groups = [0, 1, 2].map(|slot| cluster.node(slot).consensus.group(0).unwrap().clone());
    until("all nodes have applied an entry", || {
        groups.iter().all(|group| group.applied() > 0)
    })
    .await;
    let membership = StoredMembership::clone(&groups[0].stored_membership());
    cluster.kill_all().await;
    let next = groups[0].last().unwrap().index + 1;
    let term = groups.into_iter().map(|it| it.term()).max().unwrap() + 1;
    let vote = Vote::new_committed(term, cluster.specs[0].id);
    for slot in 0..3 {
        let wal = stopped_log(&cluster, slot).await;
        let mut store = LogStore::new(wal.group(0), Arc::default());
        store.save_vote(&vote).await.unwrap();
        if slot == 0 {
            let entries = (0..100_u64).map(|number| LogEntry {
                log_id: log_id(term, next + number),
                content: Content::Command(Bytes::from(format!("<command {number}>"))),
            });
            store.blocking_append(entries).await.unwrap();
        }
        wal.close();
    }
    (cluster, log_id(term, next + 99), membership)
}

/// Gives the first node a snapshot with one command, and records that its log has lost its end.
async fn leave_snapshot_and_loss(cluster: &Cluster, end: LogId, membership: StoredMembership) {
    let meta = SnapshotMeta {
        last_log_id: Some(end),
        last_membership: membership,
    };
    let state = Frozen(vec![(end.index, Bytes::from_static(b"snapshot"))]);
    let snapshots = SnapshotStore::open(snapshot_dir(&cluster.specs[0].dir, 0)).unwrap();
    snapshots.make(meta, &state).unwrap();
    let wal = stopped_log(cluster, 0).await;
    wal.record_loss().unwrap();
    wal.close();
}

/// The peers stay stopped, so only the node's own start can change its log.
async fn assert_starts_after_snapshot(mut cluster: Cluster, end: LogId) {
    cluster.start_one(0).await.unwrap();
    cluster.applied(0, 1).await;
    assert_eq!(cluster.node(0).states[0].texts(), ["snapshot"]);
    let group = cluster.node(0).consensus.group(0).unwrap();
    assert_eq!(group.last(), Some(end));
    assert_eq!(group.log.first(), end.index + 1);
    assert!(!group.divergence.has_diverged());
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hole_without_a_damaged_file_prevents_a_start_unless_the_snapshot_covers_it() {
    for uncovered in [1, 0] {
        let (mut cluster, last, membership) = with_former_leader().await;
        let end = log_id(last.leader_id.term, last.index - uncovered);
        leave_snapshot_and_loss(&cluster, end, membership).await;
        // After a loss, a missing segment counts as deleted.
        fs::remove_file(cluster.specs[0].dir.join("log/log-0000000001")).unwrap();
        if end == last {
            assert_starts_after_snapshot(cluster, end).await;
        } else {
            let error = cluster.start_one(0).await.unwrap_err().to_string();
            let expected = format!("entry {} is missing, so this node's log", last.index);
            assert!(error.contains(&expected), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_loss_the_entries_that_the_snapshot_contradicts_are_truncated() {
    let (cluster, last, membership) = with_former_leader().await;
    let end = log_id(last.leader_id.term + 1, last.index - 10);
    leave_snapshot_and_loss(&cluster, end, membership).await;
    assert_starts_after_snapshot(cluster, end).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_entry_that_the_new_leader_lacks_is_discarded_as_uncommitted() {
    let (mut cluster, ..) = with_former_leader().await;
    // Each election adds an entry. A peer whose log reached the damage would send a snapshot.
    damage(&cluster, 0, "log", 90);
    for slot in [1, 2] {
        cluster.start_one(slot).await.unwrap();
    }
    let leader = cluster.leader(0).await;
    let applied = cluster.node(leader).consensus.status(0).applied;
    cluster.start_one(0).await.unwrap();
    let node = cluster.node(0);
    until("the former leader has caught up and votes", || {
        node.consensus.status(0).applied >= applied && node.consensus.doubt().is_none()
    })
    .await;
    assert_eq!(node.consensus.damaged_files().len(), 1);
    assert_eq!(*node.states[0].restored.lock(), 0);
    assert!(cluster.running_nodes().all(|it| it.states[0].count() == 0));
    cluster.kill_all().await;
}
