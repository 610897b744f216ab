//! Disks that are temporarily full or hang.

use std::os::unix::fs::symlink;

use super::{Cluster, until};
use crate::SnapshotError;
use crate::storage::identity::group_dir;

/// openraft stops a group whose snapshot fails, which would stop the node.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
async fn a_snapshot_on_a_full_disk_is_not_fatal_and_succeeds_later() {
    let mut cluster = Cluster::running(1).await;
    cluster.propose(0, "one").await;
    cluster.applied(0, 1).await;
    let snapshots = group_dir(&cluster.specs[0].dir, 0).join("snapshots");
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
    let group = cluster.node(follower).consensus.group(0).unwrap();
    // The log's only writer runs this callback.
    let (recover, hang) = std::sync::mpsc::channel::<()>();
    let (began, has_begun) = tokio::sync::oneshot::channel();
    let hang = move |_| {
        began.send(()).ok();
        hang.recv().ok();
    };
    group
        .wal
        .group(0)
        .append(Vec::new(), Box::new(hang))
        .unwrap();
    has_begun.await.unwrap();
    cluster.propose(0, "never flushed").await;
    until("only the healthy follower can take over", || {
        successors() == 1
    })
    .await;
    drop(recover);
    until("both followers can take over", || successors() == 2).await;
    cluster.kill_all().await;
}
