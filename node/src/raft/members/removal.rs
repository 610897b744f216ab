//! How a node learns that its cluster has let it go: its leader is silent, and the next one says
//! so.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::peers::QUESTION_TIMEOUT;
use crate::raft::local::Local;
use crate::raft::rules::rejoin::was_removed;
use crate::raft::survey::survey;

/// A leader is heard many times a second.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Waits until this node is no member any more.
pub(super) async fn notice(local: &Arc<Local>) {
    loop {
        sleep(SILENT_AFTER).await;
        let Some(first) = local.started().first() else {
            continue;
        };
        if first.status().leading || first.heard.is_within(SILENT_AFTER) {
            continue;
        }
        let answers = survey(local, QUESTION_TIMEOUT).await;
        if was_removed(local.disk(&local.log_ends()), &answers) {
            tracing::warn!("this node was removed from its cluster: it ends");
            local.removed.cancel();
            return;
        }
    }
}
