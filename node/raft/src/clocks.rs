//! One timer for all groups of a node. Openraft wakes each group thirty times a second to see
//! whether an election or a heartbeat is due. That clock stands still in a group that this node
//! leads, whose heartbeats are sent from here, together with the other groups'; and in one whose
//! leader is heard, where nothing is due before the leader's lease has passed. It goes again well
//! before that, so a failover takes as long as it would.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::api::Timings;
use super::group::Group;

/// When a leader was heard last that this node follows.
#[derive(Debug, Default)]
pub(crate) struct Heard(Mutex<Option<Instant>>);

impl Heard {
    /// It has sent something, and this node has accepted it as the leader's.
    pub(crate) fn now(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(super) fn is_within(&self, time: Duration) -> bool {
        self.0.lock().is_some_and(|heard| heard.elapsed() < time)
    }
}

/// Runs until the node stops.
pub(super) async fn run(groups: Vec<Arc<Group>>, timings: Timings, stop: CancellationToken) {
    // Both together are less than the leader's lease.
    let fresh = timings.election_max / 2;
    let look_every = timings.heartbeat.min(fresh / 2);
    while stop.run_until_cancelled(sleep(look_every)).await.is_some() {
        for group in &groups {
            let stands = match group.status().leading {
                // A group that is too busy to be told goes by its own clock, and holds no other up.
                true => group.raft.trigger().heartbeat().now_or_never().is_some(),
                false => group.heard.is_within(fresh),
            };
            group.raft.runtime_config().tick(!stands);
        }
    }
}
