//! Disk faults of running nodes: a disk fills, hangs, or is restored from an older copy.

use std::io;
use std::path::Path;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use tokio::process::Command;
use tokio::time::sleep;

use super::pick;
use crate::cluster::Cluster;

/// The free space of a full disk: none, less than a snapshot needs, or less than the reserve.
const LEFT_BYTES: [u64; 3] = [0, 4 << 20, 200 << 20];

fn some(rng: &mut StdRng, milliseconds: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(rng.random_range(milliseconds))
}

/// Fills a node's disk and frees it again. Sometimes the node is killed meanwhile and must start
/// without space.
pub(super) async fn fill(
    rng: &mut StdRng,
    cluster: &mut Cluster,
    members: &[usize],
) -> io::Result<()> {
    let node = pick(rng, members);
    let left = LEFT_BYTES.choose(rng).copied().unwrap_or_default();
    cluster.disks[node].fill(left)?;
    sleep(some(rng, 500..12_000)).await;
    if rng.random_bool(0.4) {
        cluster.nodes[node].kill9()?;
        cluster.nodes[node].restart()?;
        sleep(some(rng, 500..6_000)).await;
    }
    cluster.disks[node].empty()?;
    cluster.wait_ready(node).await
}

/// Freezes a node's disk for a while.
pub(super) async fn freeze(
    rng: &mut StdRng,
    cluster: &mut Cluster,
    members: &[usize],
) -> io::Result<()> {
    let node = pick(rng, members);
    let period = some(rng, 500..15_000);
    let changed = |done: bool| match done {
        true => Ok(()),
        false => Err(io::Error::other("fsfreeze failed")),
    };
    changed(cluster.disks[node].freeze())?;
    sleep(period).await;
    changed(cluster.disks[node].thaw())?;
    cluster.wait_ready(node).await
}

/// Restarts a node with its data of some seconds ago, like a restored volume. In the worst order,
/// the node that was down meanwhile starts first, and the node with the newest data starts last.
pub(super) async fn restore(
    rng: &mut StdRng,
    cluster: &mut Cluster,
    members: &[usize],
) -> io::Result<()> {
    let mut order = members.to_vec();
    order.shuffle(rng);
    let node = order[0];
    let (data, copy) = (cluster.data_dir(node), cluster.folder().join("older"));
    cluster.nodes[node].kill9()?;
    copy_tree(&data, &copy).await?;
    cluster.restart(node).await?;
    let worse = rng.random_bool(0.5);
    if worse {
        cluster.nodes[order[2]].kill9()?;
    }
    sleep(some(rng, 500..5_000)).await;
    if worse {
        cluster.nodes[order[1]].kill9()?;
    }
    cluster.nodes[node].kill9()?;
    tokio::fs::remove_dir_all(&data).await?;
    copy_tree(&copy, &data).await?;
    tokio::fs::remove_dir_all(&copy).await?;
    cluster.nodes[node].restart()?;
    if worse {
        cluster.nodes[order[2]].restart()?;
        sleep(some(rng, 500..5_000)).await;
        cluster.nodes[order[1]].restart()?;
    }
    cluster.wait_all_ready().await
}

async fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    let mut command = Command::new("cp");
    command.args(["-a", "--sparse=always"]).arg(from).arg(to);
    let status = command.status().await?;
    if status.success() {
        return Ok(());
    }
    let (from, to) = (from.display(), to.display());
    Err(io::Error::other(format!("cp {from} {to}: {status}")))
}
