//! One timer for all groups of a node, which reduces wake-ups on an idle node.
//!
//! openraft ticks each group thirty times a second to see whether an election or a heartbeat is
//! due. This module pauses that tick in two cases:
//!
//! - This node leads the group. The heartbeats of all such groups are sent together from here.
//! - The leader was heard recently, so nothing is due before its lease ends. The tick resumes well
//!   before then, so a failover takes no longer.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::api::Timings;
use crate::group::Group;

/// Runs until the node stops.
pub(crate) async fn run(groups: Vec<Arc<Group>>, timings: Timings, stop: CancellationToken) {
    // The sum of these two is less than the leader's lease.
    let fresh = timings.election_max / 2;
    let check_every = timings.heartbeat.min(fresh / 2);
    while stop.run_until_cancelled(sleep(check_every)).await.is_some() {
        for group in &groups {
            #[cfg(test)]
            if *group.heard.has_no_timers.lock() {
                group.raft.runtime_config().tick(false);
                continue;
            }
            let is_paused = match group.status().leading {
                // A group that is too busy for the trigger uses its own tick and delays no other.
                true => group.raft.trigger().heartbeat().now_or_never().is_some(),
                false => group.heard.is_within(fresh),
            };
            group.raft.runtime_config().tick(!is_paused);
        }
    }
}
