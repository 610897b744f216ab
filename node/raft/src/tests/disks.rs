//! Disks that lack something for a while.

use std::os::unix::fs::symlink;

use super::Cluster;
use crate::SnapshotError;
use crate::identity::group_dir;

/// openraft ends a group whose snapshot fails, and the node with it.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_without_room_ends_nothing_and_is_made_later() {
    let mut cluster = Cluster::running(1).await;
    cluster.propose(0, "one").await;
    cluster.applied(0, 1).await;
    let snapshots = group_dir(&cluster.seats[0].dir, 0).join("snapshots");
    symlink("/dev/full", snapshots.join("snap-0.tmp")).unwrap();
    let consensus = cluster.node(0).consensus.clone();
    let refused = consensus.snapshot(0).await;
    assert!(matches!(refused, Err(SnapshotError::NoRoom)), "{refused:?}");

    cluster.propose(0, "two").await;
    cluster.applied(0, 2).await;
    let made = consensus.snapshot(0).await.unwrap();
    assert!(made >= consensus.status(0).applied);
    drop(consensus);
    // Says that nothing failed.
    cluster.kill_all().await;
}
