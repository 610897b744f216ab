//! Temporary shortages of disk space.

use std::os::unix::fs::symlink;

use super::Cluster;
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
