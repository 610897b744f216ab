//! Asks the known addresses from time to time which node is there, to find a second cluster.

use std::sync::Arc;
use std::time::Duration;

use roomcast_types::ids::NodeId;
use tokio_util::sync::CancellationToken;

use super::other_cluster::{fork, recent, stop_serving, store};
use super::survey::{identify_all, survey};
use crate::local::LocalNode;
use crate::peers::QUERY_TIMEOUT;

/// How often the addresses of unreachable members are asked which node is there.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Every address is asked in one of this many rounds.
const SURVEY_ROUNDS: u32 = 30;

/// Whether a sole voter has been called by a node that its membership does not list.
fn is_called_by_stranger(local: &LocalNode) -> bool {
    let members = local.other_members();
    let is_unknown = |id: &NodeId| members.iter().all(|member| member.id != *id);
    local.other_voters().is_empty() && local.called_by().iter().any(is_unknown)
}

/// Looks for other clusters, and keeps the file and the gauge current, until the node stops.
pub(crate) async fn watch(local: Arc<LocalNode>, stop: CancellationToken) {
    let rounds = async {
        let (mut is_stored, mut was_forked) = (false, false);
        for round in (0..SURVEY_ROUNDS).cycle() {
            let superseded_by = local.generations.barrier.superseded_by.get();
            if let Some(other) = superseded_by.filter(|_| !is_stored) {
                is_stored = store(&local, other).await;
            }
            let is_alarmed = superseded_by.is_some() || recent(&local).is_some();
            roomcast_platform::metrics::other_cluster().set(match superseded_by {
                Some(_) => 2.0,
                None => f64::from(u8::from(is_alarmed)),
            });
            local.peers.cadence.sleep(CHECK_EVERY).await;
            if is_alarmed || is_called_by_stranger(&local) || round == SURVEY_ROUNDS - 1 {
                let fork = fork(&local, &survey(&local, QUERY_TIMEOUT).await);
                // Twice in a row, because a leader's view of its own last change can lag.
                let was_before = std::mem::replace(&mut was_forked, fork.is_some());
                if let Some(other) = fork.filter(|_| was_before) {
                    stop_serving(&local, other);
                }
            } else {
                let mut silent = local.other_members();
                silent.retain(|member| local.peers.contact(member.id).failure.is_some());
                if !silent.is_empty() {
                    identify_all(&local, &silent, QUERY_TIMEOUT).await;
                }
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}
