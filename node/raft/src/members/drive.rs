//! The steps that a leader takes automatically. It finishes a change that an earlier leader began.
//! In group 0 it records new addresses, completes removals and assigns votes. In any other group it
//! follows group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{change_voters, joining, removal, rolls};
use crate::api::ChangeError;
use crate::group::Group;
use crate::local::{Local, log_end};
use crate::peers::QUERY_TIMEOUT;
use crate::rules::change::{LogReport, Roll, pending, read_index};
use crate::rules::plan::{Seen, plan};
use crate::survey::ask_members;
use roomcast_core::ids::NodeId;

/// How often a leader checks its group's membership while no change is in progress.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The interval during a change.
const LOOK_DURING_CHANGE: Duration = Duration::from_millis(50);
/// A rejected step is not retried sooner. Other groups do not wait for it.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time for requests that are no longer needed. A node counts a cut TLS handshake as a failure.
const FINISH_REQUESTS: Duration = Duration::from_millis(200);

/// A group that this node leads.
#[derive(Debug, Clone, Copy)]
struct Led {
    since: Instant,
    next_try: Instant,
}

/// Runs until the node stops.
pub(crate) async fn watch(local: Arc<Local>, stop: CancellationToken) {
    let steps = async {
        let mut led: Vec<Option<Led>> = vec![None; local.started().len()];
        loop {
            let groups = local.started().iter().zip(&mut led);
            join_all(groups.map(|(group, led)| drive(&local, group, led))).await;
            let pending = u32::try_from(pending(&rolls(&local)).len()).unwrap_or(u32::MAX);
            roomcast_base::metrics::membership_change_pending().set(f64::from(pending));
            let is_idle = pending == 0 && local.leaving.lock().is_empty();
            sleep(if is_idle {
                LOOK_EVERY
            } else {
                LOOK_DURING_CHANGE
            })
            .await;
        }
    };
    let all = async { tokio::join!(steps, removal::notice(&local), joining::wait(&local)) };
    stop.run_until_cancelled(all).await;
}

async fn drive(local: &Local, group: &Group, led: &mut Option<Led>) {
    if !group.status().leading {
        if group.id == 0 {
            local.leaving.lock().clear();
        }
        *led = None;
        return;
    }
    let now = Instant::now();
    let led = led.get_or_insert(Led {
        since: now,
        next_try: now,
    });
    if now < led.next_try {
        return;
    }
    // The lock is held while an operator's request makes a change.
    let Ok(_turn) = group.changing.try_lock() else {
        return;
    };
    let roll = group.roll();
    let outcome = match group.id {
        _ if !roll.is_settled => group.give_votes(roll.voters).await,
        0 => lead(local, group, &roll, led.since).await,
        _ => follow(local, group, &roll).await,
    };
    if let Err(error @ ChangeError::Refused { .. }) = outcome {
        tracing::warn!(%error, "a membership change was rejected; retrying");
        led.next_try = Instant::now() + RETRY_AFTER;
    }
}

/// The next step in group 0.
async fn lead(
    local: &Local,
    group: &Group,
    roll: &Roll,
    since: Instant,
) -> Result<(), ChangeError> {
    // First, because a newcomer replaces the voter that is recorded at its address.
    let moved = moved(local, roll);
    if !moved.is_empty() {
        tracing::info!(?moved, "recording new addresses in the membership");
        return group.set_addresses(moved).await;
    }
    let is_learner = |id: &NodeId| roll.nodes.contains_key(id) && !roll.voters.contains(id);
    local.leaving.lock().retain(is_learner);
    if roll.nodes.len() == roll.voters.len() || !pending(&rolls(local)).is_empty() {
        return Ok(());
    }
    let leaving = local.leaving.lock().clone();
    if !leaving.is_empty() {
        roomcast_base::metrics::members_changed("removed").increment(leaving.len() as u64);
        return group.forget(leaving).await;
    }
    let Some(change) = plan(&seen(local, group, roll, since).await) else {
        return Ok(());
    };
    let (voters, removed) = (&change.voters, &change.forgotten);
    tracing::info!(?voters, ?removed, "changing the voters");
    change_voters(local, group, change.voters).await?;
    roomcast_base::metrics::members_changed("votes").increment(1);
    match change.forgotten.is_empty() {
        true => Ok(()),
        false => group.forget(change.forgotten).await,
    }
}

/// The members that respond at their preferred address, if another one is recorded.
fn moved(local: &Local, roll: &Roll) -> BTreeMap<NodeId, String> {
    let current = |id: NodeId, recorded: &String| {
        if id != local.peers.node_id() {
            return local.peers.confirmed_address(id);
        }
        let dialed = local.peers.contacts.own_addresses();
        let preferred = local.advertised.first().filter(|it| dialed.contains(it));
        preferred.filter(|_| !dialed.contains(recorded)).cloned()
    };
    let members = roll.nodes.iter();
    members
        .filter_map(|(id, recorded)| {
            Some((*id, current(*id, recorded).filter(|it| it != recorded)?))
        })
        .collect()
}

/// The members as this leader sees them.
async fn seen(local: &Local, group: &Group, roll: &Roll, since: Instant) -> Vec<Seen> {
    let complete = joining::complete_learners(local).await;
    let silences = group.silences();
    let silence = |id: &NodeId| match *id == local.peers.node_id() {
        true => Duration::ZERO,
        // A new leader has not heard from any member yet.
        false => silences.get(id).copied().unwrap_or(since.elapsed()),
    };
    let members = roll.nodes.iter().map(|(id, address)| Seen {
        id: *id,
        address: address.clone(),
        votes: roll.voters.contains(id),
        silent: silence(id),
        is_complete: complete.contains(id),
    });
    members.collect()
}

/// Brings another group to the membership of group 0.
async fn follow(local: &Local, group: &Group, roll: &Roll) -> Result<(), ChangeError> {
    let first = &local.started()[0];
    let wanted = first.roll();
    let is_due = wanted.is_settled && (wanted.voters != roll.voters || wanted.nodes != roll.nodes);
    if !is_due || !is_current(local, first, &wanted).await {
        return Ok(());
    }
    if !wanted.voters.contains(&local.peers.node_id()) {
        let mut next = group.successors().into_iter();
        // Without a successor that stays, this node makes the change and steps down after it.
        if let Some(next) = next.find(|id| wanted.voters.contains(id)) {
            group.hand_to(next).await.ok();
            sleep(LOOK_EVERY).await;
            return Ok(());
        }
    }
    let mut news = wanted.nodes.clone();
    news.retain(|id, address| roll.nodes.get(id) != Some(address));
    if !news.is_empty() {
        group.set_addresses(news).await?;
    }
    if wanted.voters != roll.voters {
        change_voters(local, group, wanted.voters).await?;
    }
    let gone = roll
        .nodes
        .keys()
        .filter(|id| !wanted.nodes.contains_key(id));
    let gone: BTreeSet<NodeId> = gone.copied().collect();
    match gone.is_empty() {
        true => Ok(()),
        false => group.forget(gone).await,
    }
}

/// Whether this membership is the newest one that group 0 has committed. Following an older one
/// would undo a change.
async fn is_current(local: &Local, first: &Group, roll: &Roll) -> bool {
    let Some(index) = ask_read_index(local, first, roll).await else {
        return false;
    };
    let deadline = Instant::now() + QUERY_TIMEOUT;
    while first.applied() < index && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
    first.applied() >= index && first.roll() == *roll
}

/// Asks every member, because a leader that finishes its own removal has no vote. Does not wait
/// for silent members after a majority has responded.
async fn ask_read_index(local: &Local, first: &Group, roll: &Roll) -> Option<u64> {
    let own = LogReport::of(first.status().leading, &log_end(first));
    let mut reports = BTreeMap::from([(local.peers.node_id(), own)]);
    let members = local.other_members();
    let ask = |member| ask_members(local, member, QUERY_TIMEOUT);
    let mut requests: FuturesUnordered<_> = members.chunks(1).map(ask).collect();
    loop {
        if let Some(index) = read_index(&roll.voters, &reports) {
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
