//! Takes the snapshot that ends a group's migration (see `replica::migration`).

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::probe;
use roomcast_raft::Consensus;

use crate::replica::Replica;

/// A failed snapshot usually lacks disk space. The other groups or the operator must free it.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Runs until the node stops, because a member may receive an old log at any time.
pub(crate) async fn run(consensus: Consensus, replica: Arc<Replica>) {
    let group = replica.group;
    loop {
        replica.migration.needs_snapshot().await;
        match consensus.snapshot(group).await {
            Ok(index) => {
                probe!("snapshot after a migration taken");
                roomcast_platform::metrics::snapshots().increment(1);
                tracing::info!(group, index, "the group's stored data is upgraded");
                replica.migration.snapshot_taken(index);
            }
            Err(error) => {
                tracing::debug!(group, %error, "cannot take the snapshot of an upgrade");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}
