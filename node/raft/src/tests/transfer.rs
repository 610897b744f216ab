//! Snapshots over links that break.

use std::time::Duration;

use roomcast_testkit::proxy::{Filter, Verdict};
use tokio::time::Instant;

use super::link::linked;
use super::{Cluster, LIMIT, until};

/// Stops a node and purges entries that it lacks on the others. Returns the node's index.
pub(super) async fn left_behind(
    cluster: &mut Cluster,
    commands: usize,
    command_bytes: usize,
) -> usize {
    cluster.propose(0, "first").await;
    cluster.applied(0, 1).await;
    let behind = (cluster.lasting_leader(0).await + 1) % 3;
    cluster.kill(behind).await;
    let large = "x".repeat(command_bytes);
    for i in 0..commands {
        cluster.propose(0, &format!("{i}{large}")).await;
    }
    cluster.applied(0, commands + 1).await;
    for node in cluster.running_nodes() {
        node.consensus.snapshot(0).await.unwrap();
        node.consensus.purge(0, u64::MAX).await.unwrap();
    }
    let purged = || {
        let mut nodes = cluster.running_nodes().map(|node| node.consensus.status(0));
        nodes.all(|status| status.first > commands as u64)
    };
    until("the others have purged", purged).await;
    behind
}

/// Closes a connection before it carries more than `limit` bytes.
fn byte_limit(limit: usize) -> Filter {
    let mut carried = 0;
    Box::new(move |chunk| {
        carried += chunk.len();
        match carried > limit {
            true => Verdict::CutAfter(0),
            false => Verdict::Forward,
        }
    })
}

/// No connection carries a third of the snapshot, so the transfer must resume. A newer snapshot
/// must neither restart it nor purge the log after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_transfer_resumes_across_broken_connections() {
    let (mut cluster, links) = linked().await;
    let behind = left_behind(&mut cluster, 60, 100_000).await;
    let cuts = std::sync::Arc::new(parking_lot::Mutex::new(0));
    for ((_, to), link) in &links.0 {
        if *to == behind {
            let cuts = cuts.clone();
            link.filter(move || {
                let (cuts, mut limit) = (cuts.clone(), byte_limit(2_000_000));
                Box::new(move |chunk| {
                    let verdict = limit(chunk);
                    *cuts.lock() += u32::from(!matches!(verdict, Verdict::Forward));
                    verdict
                })
            });
        }
    }
    let leader = cluster.leader(0).await;
    let before = cluster.node(leader).consensus.bulk_bytes();
    links.start(&mut cluster, behind).await;
    let deadline = Instant::now() + LIMIT;
    let mut meanwhile = 0;
    while *cluster.node(behind).states[0].restored.lock() == 0 {
        assert!(Instant::now() < deadline, "it never arrives");
        cluster.propose(0, "meanwhile").await;
        meanwhile += 1;
        let consensus = &cluster.node(cluster.leader(0).await).consensus;
        consensus.snapshot(0).await.unwrap();
        consensus.purge(0, u64::MAX).await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.applied(0, 61 + meanwhile).await;
    cluster.assert_equal(0);
    assert_eq!(*cluster.node(behind).states[0].restored.lock(), 1);
    assert!(*cuts.lock() >= 2, "the transfer was not interrupted");
    assert!(meanwhile > 0, "no newer snapshot came meanwhile");
    let sent = cluster.node(leader).consensus.bulk_bytes() - before;
    // Chunks that were in flight when a connection broke are sent again.
    assert!((6_000_000..12_000_000).contains(&sent), "{sent} bytes sent");
    cluster.kill_all().await;
}

/// A slow transfer has no overall timeout as long as it makes progress.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_transfer_obeys_the_rate_limit_and_does_not_time_out() {
    let mut cluster = Cluster::specs(3).await;
    cluster.timings.install_snapshot = Duration::from_secs(1);
    for spec in &mut cluster.specs {
        spec.bulk_rate = 2_000_000;
    }
    cluster.start_all().await;
    let behind = left_behind(&mut cluster, 60, 100_000).await;
    let leader = cluster.leader(0).await;
    let before = cluster.node(leader).consensus.bulk_bytes();
    let began = Instant::now();
    cluster.start_one(behind).await.unwrap();
    cluster.applied(0, 61).await;
    assert!(began.elapsed() > Duration::from_millis(2500), "{began:?}");
    cluster.assert_equal(0);
    let sent = cluster.node(leader).consensus.bulk_bytes() - before;
    assert!((6_000_000..6_600_000).contains(&sent), "{sent}: at once");
    cluster.kill_all().await;
}
