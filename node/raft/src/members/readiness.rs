//! A learner reports ready only while no vote is due to it, and a new voter only after its vote is
//! committed in every group. An operator who waits for readiness may then stop the next node.

use std::collections::BTreeSet;
use std::time::Duration;

use roomcast_types::ids::NodeId;
use tokio::time::sleep;

use super::memberships;
use crate::identify::survey::identify_members;
use crate::local::LocalNode;
use crate::peers::QUERY_TIMEOUT;
use crate::rules::change::has_vote;
use crate::rules::plan::awaited_vote;

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Keeps the reason for not being ready current, until this node has its vote.
pub(super) async fn wait(local: &LocalNode) {
    let own = local.peers.node_id();
    loop {
        let mut complete = BTreeSet::new();
        // Of two learners that become complete together, at least one sees the other.
        if local.can_become_voter() {
            complete = complete_learners(local).await;
            complete.insert(own);
        }
        let memberships = memberships(local);
        *local.awaited_vote.lock() = awaited_vote(own, &memberships, &complete);
        if has_vote(own, &memberships) {
            return;
        }
        sleep(CHECK_EVERY).await;
    }
}

/// The other learners that have everything that a voter needs.
pub(super) async fn complete_learners(local: &LocalNode) -> BTreeSet<NodeId> {
    let voters = local.started()[0].membership().voters;
    let mut learners = local.other_members();
    learners.retain(|member| !voters.contains(&member.id));
    let responses = identify_members(local, &learners, QUERY_TIMEOUT).await;
    let complete = responses
        .iter()
        .filter(|it| it.is_complete && !it.cannot_store);
    complete.map(|it| it.node_id).collect()
}
