//! Fetches the retained events that are missing from this node's log, and drops those that no
//! member has.
//!
//! A snapshot contains the state but not the events that the state refers to, and a repaired file
//! lacks its damaged entries. They are fetched in the background, newest first, because resumes are
//! most likely to need those. Until then, a resume reads them from another node.
//!
//! Backfilled history is stored only at indexes that Raft has purged, so it cannot conflict with
//! Raft's own entries.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_platform::edge;
use roomcast_proto::command::{self, LoseEvent, op::Kind};
use roomcast_raft::{Absence, Consensus, StateMachine as _};
use roomcast_types::ids::{GroupId, Position};
use roomcast_types::limits;
use tokio::sync::oneshot;

use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::completion::Completion;
use crate::propose::result::{OperationError, OperationResult};
use crate::replica::whole::WholeReplica;

/// How often to check whether entries may be missing.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before retrying entries that no other node provided. It also separates the two rounds
/// that establish a loss, so that a copy in transit can arrive.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// A disk that is this far behind still lets its node renew the leases in time.
const BACKLOG_MAX: Duration = Duration::from_secs(1);
/// The lost events that are submitted at once. Clients' operations share the same memory.
const LOSSES_IN_FLIGHT: usize = 128;

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalGroups>, replicas: Vec<WholeReplica>) {
    let mut is_complete = false;
    let mut absences = Vec::from_iter(replicas.iter().map(|_| Absence::default()));
    loop {
        let mut pause = CHECK_INTERVAL;
        for ((group, replica), absence) in (0..).zip(&replicas).zip(&mut absences) {
            let requests = replica.backfill_requests();
            if !replica.lacks_entries() {
                continue;
            }
            is_complete = false;
            local.consensus.set_complete(false);
            let earlier = std::mem::take(absence);
            match fill(&local.consensus, group, replica).await {
                Ok(Some(holes)) if holes.is_empty() => replica.set_backfilled(requests),
                // The log's first index has not been moved past the snapshot yet.
                Ok(None) => {}
                Ok(Some(holes)) => {
                    tracing::info!(
                        group,
                        holes = holes.len(),
                        "backfill is incomplete: no other node provided some entries"
                    );
                    let local_group = &local.groups[group as usize];
                    *absence = local.consensus.absence(group, &holes).await;
                    drop_lost(local_group, replica, earlier.confirmed_by(absence)).await;
                    pause = RETRY_AFTER;
                }
                Err(error) => {
                    tracing::warn!(group, %error,
                        "backfill failed: cannot fetch missing events");
                    pause = RETRY_AFTER;
                }
            }
        }
        // A node applies entries before they are on its disk. While a learner catches up, its disk
        // can be so far behind that the node would stop serving right after its promotion.
        let is_stored = is_complete || (has_everything(&local) && disk_has_caught_up(&local).await);
        is_complete = is_stored && has_everything(&local);
        local.consensus.set_complete(is_complete);
        local.consensus.cadence().sleep(pause).await;
    }
}

/// Waits until the disk has the received entries. A new backlog grows during a long wait, so the
/// wait is repeated while it becomes shorter. Returns `false` if the log is closed.
async fn disk_has_caught_up(local: &LocalGroups) -> bool {
    let mut previous = Duration::MAX;
    loop {
        let started = tokio::time::Instant::now();
        if !local.consensus.store_received_entries().await {
            return false;
        }
        let took = started.elapsed();
        if took <= BACKLOG_MAX || took >= previous {
            return true;
        }
        previous = took;
    }
}

/// Whether this node has all retained events and holds its leases.
fn has_everything(local: &LocalGroups) -> bool {
    let mut groups = local.groups.iter();
    groups.all(|group| !group.replica.lacks_entries()) && local.serves().is_ok()
}

/// Fetches a group's missing entries. Returns those that remain, or `None` if it is too early.
async fn fill(
    consensus: &Consensus,
    group: GroupId,
    replica: &WholeReplica,
) -> io::Result<Option<Vec<u64>>> {
    let view = replica.view();
    let needed = edge::spawn_blocking(move || view.needed_entries()).await;
    let needed = needed.map_err(io::Error::other)?;
    let lacking = consensus.lacking(group, needed).await?;
    let mut holes = lacking.len();
    report(group, holes);
    let first = consensus.status(group).first;
    if lacking.last().is_some_and(|last| *last >= first) {
        return Ok(None);
    }
    for some in lacking.rchunks(limits::BACKFILL_STEP_ENTRIES) {
        let stored = consensus.backfill(group, some).await?;
        roomcast_platform::metrics::backfilled_bytes().increment(stored.bytes);
        holes -= stored.entries.min(holes);
        report(group, holes);
    }
    if !lacking.is_empty() && holes == 0 {
        let entries = lacking.len();
        tracing::info!(
            group,
            entries,
            "backfill finished: the history is complete again"
        );
    }
    consensus.lacking(group, lacking).await.map(Some)
}

/// Drops the events of these entries on all replicas. After a failure, the next round continues.
async fn drop_lost(group: &Group, replica: &WholeReplica, entries: BTreeSet<u64>) {
    if entries.is_empty() {
        return;
    }
    let view = replica.view();
    let events = edge::spawn_blocking(move || {
        Vec::from_iter(
            view.events_in(&entries)
                .take(limits::LOST_EVENTS_PER_ROUND_MAX),
        )
    });
    for some in events.await.unwrap_or_default().chunks(LOSSES_IN_FLIGHT) {
        let results = Vec::from_iter(some.iter().map(|(name, at)| submit_loss(group, name, *at)));
        let results = join_all(results).await.into_iter().flatten();
        // An event is gone if it has expired, or if another member was faster.
        let mut errors = results.filter_map(Result::err);
        if let Some(error) = errors.find(|error| *error != OperationError::Gone) {
            tracing::warn!(group = group.id, %error, "cannot drop lost events yet");
            return;
        }
    }
}

fn submit_loss(
    group: &Group,
    namespace: &str,
    Position { index, op }: Position,
) -> oneshot::Receiver<OperationResult> {
    let lose = LoseEvent {
        namespace: namespace.to_owned(),
        position: Some(command::Position { index, op }),
    };
    let (sender, result) = oneshot::channel();
    let completion = Completion::Call(Box::new(move |result, _| {
        // The receiver is gone only while the node stops.
        sender.send(result).ok();
    }));
    group.submit(Kind::LoseEvent(lose), completion);
    result
}

fn report(group: GroupId, holes: usize) {
    #[allow(clippy::cast_precision_loss, reason = "a gauge")]
    roomcast_platform::metrics::history_holes(group.to_string()).set(holes as f64);
}
