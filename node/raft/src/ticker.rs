//! Triggers the heartbeats of all groups at the same instants, so that an idle node wakes up once
//! per interval. openraft's own timers would start at each group's election.

use std::sync::Arc;

use futures_util::future::join_all;
use roomcast_platform::cadence::Cadence;
use tokio_util::sync::CancellationToken;

use crate::group::RaftGroup;

/// Runs until the node stops. A group that is too busy for its trigger delays no other.
pub(crate) async fn run(groups: Vec<Arc<RaftGroup>>, cadence: Cadence, stop: CancellationToken) {
    let groups = groups.iter().map(|group| tick(group, cadence));
    stop.run_until_cancelled(join_all(groups)).await;
}

/// Runs until the group stops.
async fn tick(RaftGroup { raft, .. }: &RaftGroup, cadence: Cadence) {
    loop {
        cadence.tick().await;
        // The trigger ignores this switch.
        let is_due = raft.is_leader() && raft.runtime_config().is_heartbeat_enabled();
        if is_due && raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}
