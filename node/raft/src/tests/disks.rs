//! Disks that are temporarily full or hang.

use std::os::unix::fs::symlink;

use openraft::RaftLogReader;

use super::{Cluster, until};
use crate::SnapshotError;
use crate::settings::PAGE_BYTES;
use crate::storage::identity::snapshot_dir;

/// openraft stops a group whose snapshot fails, which would stop the node.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
async fn a_snapshot_on_a_full_disk_is_not_fatal_and_succeeds_later() {
    let mut cluster = Cluster::running(1).await;
    cluster.propose(0, "one").await;
    cluster.applied(0, 1).await;
    let snapshots = snapshot_dir(&cluster.specs[0].dir, 0);
    symlink("/dev/full", snapshots.join("snap-0.tmp")).unwrap();
    let consensus = cluster.node(0).consensus.clone();
    let refused = consensus.snapshot(0).await;
    assert!(matches!(refused, Err(SnapshotError::NoRoom)), "{refused:?}");

    cluster.propose(0, "two").await;
    cluster.applied(0, 2).await;
    let made = consensus.snapshot(0).await.unwrap();
    assert!(made >= consensus.status(0).applied);
    drop(consensus);
    // Also asserts that no fatal error occurred.
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_disk_hangs_cannot_take_over_until_the_disk_recovers() {
    let mut cluster = Cluster::running(3).await;
    let follower = (cluster.lasting_leader(0).await + 1) % 3;
    let successors = || {
        let mut nodes = cluster.running_nodes().map(|node| &node.consensus);
        let leader = nodes.find(|node| node.status(0).leading);
        leader.map_or(0, |leader| leader.successors(0).len())
    };
    until("both followers respond", || successors() == 2).await;
    let recover = hang_disk(&cluster, follower).await;
    cluster.propose(0, "never flushed").await;
    until("only the healthy follower can take over", || {
        successors() == 1
    })
    .await;
    drop(recover);
    until("both followers can take over", || successors() == 2).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_of_all_disks_with_a_purge_costs_the_leader_no_quorum() {
    let mut cluster = Cluster::running(3).await;
    let leader = cluster.lasting_leader(0).await;
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    let mut pauses = Vec::new();
    for slot in 0..3 {
        let consensus = &cluster.node(slot).consensus;
        let index = consensus.snapshot(0).await.unwrap();
        pauses.push(hang_disk(&cluster, slot).await);
        consensus.purge(0, index).await.unwrap();
    }
    cluster.propose(0, "during").await;
    tokio::time::sleep(cluster.timings.election_max * 2).await;
    let consensus = &cluster.node(leader).consensus;
    until("the leader has a quorum, but no successor", || {
        consensus.status(0).leading && consensus.successors(0).is_empty()
    })
    .await;
    assert!(cluster.running_nodes().all(|it| it.states[0].count() == 1));
    drop(pauses);
    cluster.applied(0, 2).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_that_waits_for_a_follower_happens_after_the_leader_has_changed() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let leader = cluster.lasting_leader(0).await;
    let recover = hang_disk(&cluster, (leader + 1) % 3).await;
    cluster.propose(0, "never flushed").await;
    let node = cluster.node(leader);
    until("the leader applies", || node.states[0].count() == 1).await;
    let index = node.consensus.snapshot(0).await.unwrap();
    node.consensus.purge(0, index).await.unwrap();
    cluster.transfer_leader(0, (leader + 2) % 3).await;
    let (consensus, successor) = (&node.consensus, cluster.specs[(leader + 2) % 3].id);
    until("it follows", || {
        consensus.status(0).leader == Some(successor)
    })
    .await;

    consensus.purge(0, index).await.unwrap();
    until("the log is purged", || consensus.status(0).first > index).await;
    drop(recover);
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_reads_large_entries_one_page_at_a_time() {
    let mut cluster = Cluster::running(1).await;
    for letter in ["a", "b", "c", "d", "e"] {
        cluster.propose(0, &letter.repeat(PAGE_BYTES / 2)).await;
    }
    cluster.applied(0, 5).await;
    let before = cluster.node(0).states[0].texts();
    let mut log = cluster.node(0).consensus.group(0).unwrap().log.clone();
    let read = log.try_get_log_entries(0..64).await.unwrap();
    let bytes: usize = read.iter().map(|it| it.content.command_bytes()).sum();
    assert_eq!(bytes, PAGE_BYTES);
    cluster.kill(0).await;
    cluster.start_one(0).await.unwrap();
    cluster.applied(0, 5).await;
    assert!(cluster.node(0).states[0].texts() == before);
    cluster.kill_all().await;
}

/// Stops a node's disk until the result is dropped.
pub(crate) async fn hang_disk(cluster: &Cluster, slot: usize) -> std::sync::mpsc::Sender<()> {
    let (recover, hang) = std::sync::mpsc::channel();
    let (began, has_begun) = tokio::sync::oneshot::channel();
    // The log's only writer runs this callback.
    let hang = move |_| {
        began.send(()).ok();
        hang.recv().ok();
    };
    let log = cluster.node(slot).consensus.group(0).unwrap().wal.group(0);
    log.append(Vec::new(), Box::new(hang)).unwrap();
    has_begun.await.unwrap();
    recover
}
