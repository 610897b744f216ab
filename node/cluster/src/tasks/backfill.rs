//! Fetches the retained events that are missing from this node's log after a snapshot install.
//!
//! A snapshot contains the state but not the events that the state refers to. They are fetched in
//! the background, newest first, because resumes are most likely to need those. Until then, a
//! resume reads them from another node.

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge;
use roomcast_raft::{Consensus, StateMachine as _};
use roomcast_types::ids::GroupId;
use roomcast_types::limits;

use crate::local::LocalNode;
use crate::replica::whole::WholeReplica;

/// How often to check whether a snapshot was installed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before retrying entries that no other node provided.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalNode>, replicas: Vec<WholeReplica>) {
    let mut is_complete = false;
    loop {
        let mut pause = CHECK_INTERVAL;
        for (group, replica) in (0..).zip(&replicas) {
            let restores = replica.restores();
            if !replica.lacks_entries() {
                continue;
            }
            is_complete = false;
            local.consensus.set_complete(false);
            match fill(&local.consensus, group, replica).await {
                Ok(Some(0)) => replica.set_backfilled(restores),
                // The log's first index has not been moved past the snapshot yet.
                Ok(None) => {}
                Ok(Some(holes)) => {
                    tracing::info!(
                        group,
                        holes,
                        "backfill is incomplete: no other node provided some entries"
                    );
                    pause = RETRY_AFTER;
                }
                Err(error) => {
                    tracing::warn!(group, %error,
                        "backfill failed: cannot fetch missing events");
                    pause = RETRY_AFTER;
                }
            }
        }
        // A node applies entries before they are on its disk. While a learner catches up, its disk
        // can be so far behind that the node would stop serving right after its promotion.
        let is_stored = is_complete
            || (has_everything(&local) && local.consensus.store_received_entries().await);
        is_complete = is_stored && has_everything(&local);
        local.consensus.set_complete(is_complete);
        tokio::time::sleep(pause).await;
    }
}

/// Whether this node has all retained events and holds its leases.
fn has_everything(local: &LocalNode) -> bool {
    let mut groups = local.groups.iter();
    groups.all(|group| !group.replica.lacks_entries()) && local.serves().is_ok()
}

/// Fetches a group's missing entries. Returns how many remain, or `None` if it is too early.
async fn fill(
    consensus: &Consensus,
    group: GroupId,
    replica: &WholeReplica,
) -> std::io::Result<Option<usize>> {
    let view = replica.view();
    let needed = edge::spawn_blocking(move || view.needed_entries()).await;
    let needed = needed.map_err(std::io::Error::other)?;
    let lacking = consensus.lacking(group, needed).await?;
    let mut holes = lacking.len();
    report(group, holes);
    let first = consensus.status(group).first;
    if lacking.last().is_some_and(|last| *last >= first) {
        return Ok(None);
    }
    for some in lacking.rchunks(limits::BACKFILL_STEP_ENTRIES) {
        let stored = consensus.backfill(group, some).await?;
        roomcast_platform::metrics::backfilled_bytes().increment(stored.bytes);
        holes -= stored.entries.min(holes);
        report(group, holes);
    }
    if !lacking.is_empty() && holes == 0 {
        let entries = lacking.len();
        tracing::info!(
            group,
            entries,
            "backfill finished: the history is complete again"
        );
    }
    Ok(Some(holes))
}

fn report(group: GroupId, holes: usize) {
    #[allow(clippy::cast_precision_loss, reason = "a gauge")]
    roomcast_platform::metrics::history_holes(group.to_string()).set(holes as f64);
}
