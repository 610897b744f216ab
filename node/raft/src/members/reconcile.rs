//! The steps that a leader takes automatically. It finishes a change that an earlier leader began.
//! In group 0 it records new addresses, completes removals and assigns votes. In any other group it
//! follows group 0.
//!
//! The leader of another group acts only after it has applied all of group 0's log. It obtains the
//! end of that log from group 0's leader, and accepts it only if a majority of the voters reports
//! no later term.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use roomcast_platform::probe;
use roomcast_types::ids::NodeId;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{memberships, readiness, removal, set_voters};
use crate::api::{ChangeError, MissingEvents};
use crate::group::RaftGroup;
use crate::identify::survey::identify_members;
use crate::local::{LocalNode, log_end};
use crate::peers::QUERY_TIMEOUT;
use crate::rules::change::{LogReport, Membership, pending, read_index};
use crate::rules::plan::{MemberView, plan, replaced_learners};

/// How often a leader checks its group's membership while no change is in progress.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// The interval during a change.
const CHECK_DURING_CHANGE: Duration = Duration::from_millis(50);
/// A rejected step is not retried sooner. Other groups do not wait for it.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time for requests that are no longer needed. A node counts a cut TLS handshake as a failure.
const FINISH_REQUESTS: Duration = Duration::from_millis(200);

/// A group that this node leads.
#[derive(Debug, Clone, Copy)]
struct Leadership {
    since: Instant,
    next_try: Instant,
}

/// Runs until the node stops.
pub(crate) async fn watch(local: Arc<LocalNode>, stop: CancellationToken) {
    let steps = async {
        let mut led: Vec<Option<Leadership>> = vec![None; local.started().len()];
        loop {
            let groups = local.started().iter().zip(&mut led);
            join_all(groups.map(|(group, led)| reconcile(&local, group, led))).await;
            let pending = u32::try_from(pending(&memberships(&local)).len()).unwrap_or(u32::MAX);
            roomcast_platform::metrics::membership_change_pending().set(f64::from(pending));
            let is_idle = pending == 0 && local.leaving.lock().is_empty();
            match is_idle {
                true => local.peers.cadence.sleep(CHECK_EVERY).await,
                false => sleep(CHECK_DURING_CHANGE).await,
            }
        }
    };
    let all = async {
        tokio::join!(
            steps,
            learn_addresses(&local),
            removal::wait_for_removal(&local),
            readiness::wait(&local)
        )
    };
    stop.run_until_cancelled(all).await;
}

/// Learns each new member's address after group 0 applies it. The member may then become ready,
/// and clients expect every node to forward their requests to it.
async fn learn_addresses(local: &LocalNode) {
    let first = &local.started()[0];
    // openraft's own metrics change with every message from the leader.
    let mut changes = first.watch();
    loop {
        let membership = first.stored_membership();
        for (id, node) in membership.nodes() {
            local.peers.learn(*id, &node.address);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

async fn reconcile(local: &LocalNode, group: &RaftGroup, led: &mut Option<Leadership>) {
    if !group.status().leading {
        if group.id == 0 {
            local.leaving.lock().clear();
        }
        *led = None;
        return;
    }
    probe!(
        "leader change during a membership change",
        led.is_none() && !group.membership().is_settled
    );
    let now = Instant::now();
    let led = led.get_or_insert(Leadership {
        since: now,
        next_try: now,
    });
    if now < led.next_try {
        return;
    }
    // The lock is held while an operator's request makes a change.
    let Ok(_guard) = group.change_lock.try_lock() else {
        return;
    };
    let membership = group.membership();
    // openraft lets a leader continue without a vote. Such a leader stops receiving group 0 when it
    // is removed there, and could then never finish the removal in its own group.
    if membership.is_settled
        && !membership.voters.contains(&local.peers.node_id())
        && let Some(next) = group.successors().first()
    {
        group.transfer_leader(*next).await.ok();
        led.next_try = Instant::now() + CHECK_EVERY;
        return;
    }
    let outcome = match group.id {
        _ if !membership.is_settled => group.set_voters_unchecked(membership.voters).await,
        0 => lead(local, group, &membership, led.since).await,
        _ => follow(local, group, &membership).await,
    };
    if let Err(error @ ChangeError::Refused { .. }) = outcome {
        tracing::warn!(%error, "a membership change was rejected; retrying");
        led.next_try = Instant::now() + RETRY_AFTER;
    }
}

/// The next step in group 0.
async fn lead(
    local: &LocalNode,
    group: &RaftGroup,
    membership: &Membership,
    since: Instant,
) -> Result<(), ChangeError> {
    // First, because a newcomer replaces the voter that is recorded at its address.
    let moved = moved(local, membership);
    if !moved.is_empty() {
        tracing::info!(?moved, "recording new addresses in the membership");
        return group.set_addresses(moved).await;
    }
    let is_learner =
        |id: &NodeId| membership.nodes.contains_key(id) && !membership.voters.contains(id);
    local.leaving.lock().retain(is_learner);
    if membership.nodes.len() == membership.voters.len() || !pending(&memberships(local)).is_empty()
    {
        return Ok(());
    }
    let leaving = local.leaving.lock().clone();
    if !leaving.is_empty() {
        roomcast_platform::metrics::members_changed("removed").increment(leaving.len() as u64);
        return group.remove_learners(leaving).await;
    }
    let members = member_views(local, group, membership, since).await;
    let replaced = replaced_learners(&members);
    if !replaced.is_empty() {
        tracing::info!(?replaced, "removing nodes that have been replaced");
        return group.remove_learners(replaced).await;
    }
    let Some(change) = plan(&members) else {
        return Ok(());
    };
    let (voters, removed) = (&change.voters, &change.removed);
    tracing::info!(?voters, ?removed, "changing the voters");
    set_voters(local, group, change.voters, MissingEvents::Reject).await?;
    roomcast_platform::metrics::members_changed("votes").increment(1);
    match change.removed.is_empty() {
        true => Ok(()),
        false => group.remove_learners(change.removed).await,
    }
}

/// The members that respond at their preferred address, if another one is recorded.
fn moved(local: &LocalNode, membership: &Membership) -> BTreeMap<NodeId, String> {
    let current = |id: NodeId, recorded: &String| {
        if id != local.peers.node_id() {
            return local.peers.confirmed_address(id);
        }
        let dialed = local.peers.contacts.own_addresses();
        let preferred = local.advertised.first().filter(|it| dialed.contains(it));
        preferred.filter(|_| !dialed.contains(recorded)).cloned()
    };
    let members = membership.nodes.iter();
    members
        .filter_map(|(id, recorded)| {
            Some((*id, current(*id, recorded).filter(|it| it != recorded)?))
        })
        .collect()
}

/// The members as this leader sees them.
async fn member_views(
    local: &LocalNode,
    group: &RaftGroup,
    membership: &Membership,
    since: Instant,
) -> Vec<MemberView> {
    let complete = readiness::complete_learners(local).await;
    let time_since_response = group.time_since_response();
    let silence = |id: &NodeId| match *id == local.peers.node_id() {
        true => Duration::ZERO,
        // A new leader has not heard from any member yet.
        false => time_since_response
            .get(id)
            .copied()
            .unwrap_or(since.elapsed()),
    };
    let members = membership.nodes.iter().map(|(id, address)| MemberView {
        id: *id,
        address: address.clone(),
        votes: membership.voters.contains(id),
        silent: silence(id),
        is_complete: complete.contains(id),
    });
    members.collect()
}

/// Brings another group to the membership of group 0.
async fn follow(
    local: &LocalNode,
    group: &RaftGroup,
    membership: &Membership,
) -> Result<(), ChangeError> {
    let first = &local.started()[0];
    let wanted = first.membership();
    let is_due = wanted.is_settled
        && (wanted.voters != membership.voters || wanted.nodes != membership.nodes);
    if !is_due || !is_current(local, first, &wanted).await {
        return Ok(());
    }
    if !wanted.voters.contains(&local.peers.node_id()) {
        let mut next = group.successors().into_iter();
        // Without a successor that stays, this node makes the change and hands over after it.
        if let Some(next) = next.find(|id| wanted.voters.contains(id)) {
            group.transfer_leader(next).await.ok();
            sleep(CHECK_EVERY).await;
            return Ok(());
        }
    }
    let mut changed = wanted.nodes.clone();
    changed.retain(|id, address| membership.nodes.get(id) != Some(address));
    if !changed.is_empty() {
        group.set_addresses(changed).await?;
    }
    if wanted.voters != membership.voters {
        // Group 0 has made the decision.
        set_voters(local, group, wanted.voters, MissingEvents::Accept).await?;
    }
    let gone = membership
        .nodes
        .keys()
        .filter(|id| !wanted.nodes.contains_key(id));
    let gone: BTreeSet<NodeId> = gone.copied().collect();
    match gone.is_empty() {
        true => Ok(()),
        false => group.remove_learners(gone).await,
    }
}

/// Whether this membership is the newest one that group 0 has committed. Following an older one
/// would undo a change.
async fn is_current(local: &LocalNode, first: &RaftGroup, membership: &Membership) -> bool {
    let Some(index) = request_read_index(local, first, membership).await else {
        return false;
    };
    let deadline = Instant::now() + QUERY_TIMEOUT;
    while first.applied() < index && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
    first.applied() >= index && first.membership() == *membership
}

/// Asks every member, because a leader that finishes its own removal has no vote. Does not wait
/// for silent members after a majority has responded.
async fn request_read_index(
    local: &LocalNode,
    first: &RaftGroup,
    membership: &Membership,
) -> Option<u64> {
    let own = LogReport::of(first.status().leading, &log_end(first));
    let mut reports = BTreeMap::from([(local.peers.node_id(), own)]);
    let members = local.other_members();
    let query = |member| identify_members(local, member, QUERY_TIMEOUT);
    let mut requests: FuturesUnordered<_> = members.chunks(1).map(query).collect();
    loop {
        if let Some(index) = read_index(&membership.voters, &reports) {
            timeout(FINISH_REQUESTS, requests.count()).await.ok();
            return Some(index);
        }
        for response in requests.next().await? {
            if let Some(end) = response.log_ends.first().filter(|_| !response.in_doubt) {
                reports.insert(response.node_id, LogReport::of(response.leads, end));
            }
        }
    }
}
