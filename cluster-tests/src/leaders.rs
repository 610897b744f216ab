//! Inspects how group leaders are spread over the nodes of a cluster.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How many groups each node leads, by index.
///
/// # Errors
/// When a group has no leader in time.
pub async fn counts(cluster: &Cluster) -> io::Result<Vec<usize>> {
    let mut counts = vec![0; cluster.nodes.len()];
    for group in cluster.applied(0).await.into_keys() {
        counts[cluster.leader(group).await?] += 1;
    }
    Ok(counts)
}

/// Waits until the numbers of groups that the nodes lead differ by at most one.
///
/// # Errors
/// On timeout. The error contains the last counts.
pub async fn wait_spread(cluster: &Cluster, within: Duration) -> io::Result<()> {
    let deadline = Instant::now() + within;
    loop {
        let counts = counts(cluster).await?;
        let (least, most) = (counts.iter().min(), counts.iter().max());
        let is_spread = least
            .zip(most)
            .is_some_and(|(least, most)| most - least <= 1);
        if is_spread && counts.iter().sum::<usize>() > 0 {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let text = format!("leaders are not spread: {counts:?}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        sleep(LOOK_EVERY).await;
    }
}
