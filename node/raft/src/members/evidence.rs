//! A change of voters cannot be undone without a majority of the new voters. Every such change, in
//! every group, is therefore checked against fresh evidence immediately before it is made.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::api::ChangeError;
use crate::group::Group;
use crate::local::Local;
use crate::peers::QUERY_TIMEOUT;
use crate::rules::change::is_safe;
use crate::space;
use crate::survey::ask_members;
use roomcast_core::ids::NodeId;

/// How long the new voters may take to store an entry.
const STORE_DEADLINE: Duration = Duration::from_secs(3);
const STORE_POLL: Duration = Duration::from_millis(10);

/// Gives exactly these members a vote in a group that this node leads, if the check passes.
pub(super) async fn change_voters(
    local: &Local,
    group: &Group,
    voters: BTreeSet<NodeId>,
) -> Result<(), ChangeError> {
    check(local, group, &voters).await?;
    group.give_votes(voters).await
}

/// Requires that a majority of these voters has healthy disks and stores an entry written now.
pub(super) async fn check(
    local: &Local,
    group: &Group,
    voters: &BTreeSet<NodeId>,
) -> Result<(), ChangeError> {
    let mut others = local.other_members();
    others.retain(|member| voters.contains(&member.id));
    let responses = ask_members(local, &others, QUERY_TIMEOUT).await.into_iter();
    let healthy = responses.filter(|it| !it.cannot_store && !it.in_doubt);
    let mut healthy: BTreeSet<NodeId> = healthy.map(|it| it.node_id).collect();
    if space::can_store(&group.wal) && !local.lives.gate.is_closed() {
        healthy.insert(local.peers.node_id());
    }
    if !is_safe(voters, &healthy) {
        return Err(unsafe_change(group, voters, &healthy));
    }
    let index = group.write_blank().await?;
    let deadline = Instant::now() + STORE_DEADLINE;
    loop {
        let stored = &group.stored(index) & &healthy;
        if is_safe(voters, &stored) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(unsafe_change(group, voters, &stored));
        }
        sleep(STORE_POLL).await;
    }
}

fn unsafe_change(group: &Group, voters: &BTreeSet<NodeId>, able: &BTreeSet<NodeId>) -> ChangeError {
    let unable = Vec::from_iter(voters.difference(able));
    let reason = match voters.is_empty() {
        true => "the last voter cannot be removed: that would leave no majority".to_owned(),
        false => format!(
            "the remaining voters {:?} would have no majority: nodes {unable:?} cannot store an \
             entry now (they are down or behind, or their disks are full or in doubt)",
            Vec::from_iter(voters)
        ),
    };
    ChangeError::Refused {
        group: group.id,
        reason,
    }
}
