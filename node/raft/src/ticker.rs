//! Triggers the heartbeats of all groups at the same instants, so that an idle node wakes up once
//! per interval. openraft's own timers would start at each group's election.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::api::Timings;
use crate::group::Group;

/// Runs until the node stops. A group that is too busy for its trigger delays no other.
pub(crate) async fn run(groups: Vec<Arc<Group>>, timings: Timings, stop: CancellationToken) {
    let start = Instant::now();
    let groups = groups
        .iter()
        .map(|group| tick(group, start, timings.heartbeat));
    stop.run_until_cancelled(join_all(groups)).await;
}

/// Runs until the group stops.
async fn tick(Group { raft, .. }: &Group, start: Instant, interval: Duration) {
    let mut ticks = interval_at(start, interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        // The trigger ignores this switch.
        let is_due = raft.is_leader() && raft.runtime_config().is_heartbeat_enabled();
        if is_due && raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}
