//! Lets a node whose disk is in doubt catch up and vote again.
//!
//! [`crate::rules::rejoin`] decides from the peers' responses what the node needs. After that the
//! node follows no leader of an earlier term, and votes only for a candidate that has every
//! acknowledged entry. It is trusted again after its own log has them. If all disks were restored
//! together, the node with the furthest log is elected, and it starts a new epoch.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::VoteRequest;
use roomcast_platform::clock::unix_ms;
use roomcast_platform::edge::is_planted;
use roomcast_wal::Wal;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use crate::group::RaftGroup;
use crate::identify::other_cluster;
use crate::identify::survey::{identify_all, survey};
use crate::local::LocalNode;
use crate::peers::QUERY_TIMEOUT;
use crate::progress::{ROUND, WaitReporter};
use crate::rules::PeerResponses;
use crate::rules::rejoin::{self, DiskState, Needs, SoleVoter};
use crate::safety::barrier::VoteBarrier;
use crate::types::{LeaderId, LogId, NO_NODE, Vote, log_id};

/// How often the disk generation is incremented and sent to the peers.
const ADVANCE_EVERY: Duration = Duration::from_secs(60);
/// How soon the generation is incremented after the log has grown. Earlier copies are then old.
const ADVANCE_ON_GROWTH_EVERY: Duration = Duration::from_secs(5);
/// How long the alert about lost writes lasts. Operators of every time zone see it within a day.
const LOSS_ALERT_DURATION: Duration = Duration::from_secs(24 * 3600);

/// The highest term and the furthest log end that the peers report for a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Furthest {
    term: u64,
    last: Option<LogId>,
}

impl From<Needs> for Furthest {
    fn from(needs: Needs) -> Self {
        Self {
            term: needs.term,
            last: needs.last.map(|(term, index)| log_id(term, index)),
        }
    }
}

/// Enables elections at start-up, unless the node has to ask its peers first.
pub(crate) fn allow_elections(
    barrier: &VoteBarrier,
    groups: &[Arc<RaftGroup>],
    has_run_before: bool,
) {
    if has_run_before && groups.iter().any(|group| group.is_sole_voter()) {
        barrier.begin_check();
    }
    enable_elections(groups, !barrier.is_closed());
}

fn enable_elections(groups: &[Arc<RaftGroup>], is_allowed: bool) {
    for group in groups {
        group.raft.runtime_config().elect(is_allowed);
    }
}

/// Holds a sole voter back until it knows that its cluster has not grown.
async fn check_sole_voter(local: &LocalNode) {
    let barrier = &local.generations.barrier;
    while barrier.is_closed() && !barrier.is_in_doubt() {
        let listened = local.listened();
        let responses = survey(local, QUERY_TIMEOUT).await;
        let logs = local.log_ends();
        match rejoin::sole_voter(local.disk(&logs), &responses, &local.called_by(), listened) {
            SoleVoter::Wait => sleep(ROUND).await,
            SoleVoter::Doubt => {
                tracing::warn!("a peer knows a later membership: this node's disk is out of date");
                barrier.close();
            }
            SoleVoter::Lead => enable_elections(local.started(), barrier.end_check()),
        }
    }
}

/// Maintains the vote barrier and the disk generation until the node stops.
pub(crate) async fn watch(local: Arc<LocalNode>, wal: Wal, stop: CancellationToken) {
    let catch_up = async {
        check_sole_voter(&local).await;
        loop {
            local.generations.barrier.closed().await;
            catch_up(&local, &wal).await;
            sleep(ROUND).await;
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = catch_up => {}
        () = track_generation(&local) => {}
    }
}

/// Stores changed generations, advances this node's, and sends it to the peers.
async fn track_generation(local: &Arc<LocalNode>) {
    let mut every = interval(ADVANCE_EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut grown = interval(ADVANCE_ON_GROWTH_EVERY);
    grown.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut ends = log_ends(local);
    loop {
        show_recent_loss(local);
        tokio::select! {
            () = local.generations.changed.notified() => store(local).await,
            _ = grown.tick() => {
                let now = log_ends(local);
                if now != ends {
                    ends = now;
                    local.generations.advance();
                    store(local).await;
                }
            }
            _ = every.tick() => {
                local.generations.advance();
                store(local).await;
                compare(local, &identify_all(local, &local.other_voters(), QUERY_TIMEOUT).await);
            }
        }
    }
}

fn log_ends(local: &LocalNode) -> Vec<Option<LogId>> {
    local.started().iter().map(|group| group.last()).collect()
}

/// Advances the generation at shutdown. A copy that was taken while the node ran is then old, even
/// if it is restored over the same files and keeps their inodes.
pub(crate) async fn end(local: &Arc<LocalNode>) {
    local.generations.advance();
    store(local).await;
}

/// Compares each group's state hashes with those of the peers that responded.
fn compare(local: &LocalNode, responses: &PeerResponses) {
    for (index, group) in local.started().iter().enumerate() {
        let hashes = responses
            .iter()
            .filter_map(|(peer, response)| response.as_ref().ok().filter(|a| a.node_id == peer.id));
        let hashes = hashes.filter_map(|response| response.log_ends.get(index));
        let hashes: Vec<_> = hashes.map(|end| end.hashes.as_slice()).collect();
        group
            .divergence
            .compare(group.id, responses.len() + 1, &hashes);
    }
}

async fn store(local: &Arc<LocalNode>) {
    let generations = Arc::clone(&local.generations);
    if let Err(error) = local.writes.run(move || generations.store()).await {
        tracing::warn!(
            %error,
            "cannot write life.json: until it is written, an old copy of this disk may be \
             mistaken for the current one"
        );
    }
}

/// Catches up and opens the vote barrier. Gives up if the barrier is closed again meanwhile.
async fn catch_up(local: &Arc<LocalNode>, wal: &Wal) {
    let (barrier, groups) = (&local.generations.barrier, local.started());
    let gauge = roomcast_platform::metrics::disk_in_doubt();
    gauge.set(1.0);
    enable_elections(groups, false);
    // If this node leads a group, its silence lets the others elect a leader.
    heartbeat(groups, false);
    // Make the new generation durable before the peers learn of it.
    store(local).await;
    let furthest = query_furthest(local, wal).await;
    // A rollback must be durable before this node votes.
    store(local).await;
    heartbeat(groups, true);
    for (group, furthest) in groups.iter().zip(&furthest) {
        if let Err(error) = advance_term(group, furthest).await {
            tracing::debug!(group = group.id, error, "cannot advance to the peers' term");
            return;
        }
    }
    barrier.needs(furthest.iter().map(|furthest| furthest.last).collect());
    barrier.set_reason("its log to catch up with the other nodes");
    while !enable_caught_up_groups(groups, &furthest) {
        sleep(ROUND).await;
        if !barrier.accepts_entries() {
            return;
        }
    }
    let wal = wal.clone();
    if local.writes.run(move || wal.clear_loss()).await.is_err() || !barrier.open() {
        return;
    }
    store(local).await;
    tracing::info!("this node has caught up with the other nodes and votes again");
    gauge.set(0.0);
}

fn heartbeat(groups: &[Arc<RaftGroup>], is_allowed: bool) {
    for group in groups {
        group.raft.runtime_config().heartbeat(is_allowed);
    }
}

/// Asks until the responses show what this node needs of each group.
async fn query_furthest(local: &LocalNode, wal: &Wal) -> Vec<Furthest> {
    if is_planted("old-copy-trusts-itself") && local.other_voters().is_empty() {
        return vec![Furthest::default(); local.started().len()];
    }
    let mut waiting = WaitReporter::default();
    loop {
        let listened = local.listened();
        let responses = survey(local, QUERY_TIMEOUT).await;
        if let Some(other) = other_cluster::fork(local, &responses) {
            other_cluster::stop_serving(local, other);
        }
        let logs = local.log_ends();
        match rejoin::needs(local.disk(&logs), &responses, &local.called_by(), listened) {
            Ok(mut needs) => {
                record_rollbacks(local, wal, local.disk(&logs), &responses, &mut needs);
                return needs.into_iter().map(Furthest::from).collect();
            }
            Err(what) => {
                local.generations.barrier.set_reason(&what);
                waiting.set_reason(what);
            }
        }
        sleep(ROUND).await;
    }
}

/// Records the groups that need a new epoch. Each also needs an election, because the votes carry
/// the record to the leader.
fn record_rollbacks(
    local: &LocalNode,
    wal: &Wal,
    disk: DiskState<'_>,
    responses: &PeerResponses,
    needs: &mut [Needs],
) {
    let generations = &local.generations;
    let own = (generations.run, wal.has_loss());
    for (group, needs) in local.started().iter().zip(needs) {
        if let Some(new) = rejoin::new_epoch(disk, own, responses, group.id as usize)
            && !is_planted("copies-keep-epoch")
        {
            generations.record_rollback(group.id, new);
            needs.term = needs.term.max(group.term()) + 1;
            if new.loss != 0 {
                tracing::error!(
                    group = group.id,
                    shared_through = new.shared_through,
                    "the last acknowledged writes may be lost: a voter's recent data is damaged, \
                     and too few voters have a trusted disk"
                );
            }
        }
    }
}

/// Shows whether a recent rollback may have lost writes. The metric is a gauge, because a counter
/// would increase before its first scrape.
fn show_recent_loss(local: &LocalNode) {
    let age = |at_ms| Duration::from_millis(unix_ms().saturating_sub(at_ms));
    let age = local.generations.latest_loss_ms().map(age);
    let is_recent = age.is_some_and(|age| age < LOSS_ALERT_DURATION);
    roomcast_platform::metrics::writes_may_be_lost().set(f64::from(u8::from(is_recent)));
}

/// Enables elections in each group whose log has caught up, and returns whether all have.
///
/// If all disks are in doubt, the furthest logs of two groups may be on different nodes. No node
/// would ever catch up unless each could lead its group.
fn enable_caught_up_groups(groups: &[Arc<RaftGroup>], furthest: &[Furthest]) -> bool {
    let mut has_all = true;
    for (group, furthest) in groups.iter().zip(furthest) {
        let has_it = group.last() >= furthest.last;
        group.raft.runtime_config().elect(has_it);
        has_all &= has_it;
    }
    has_all
}

/// Advances a group to the peers' highest term, with a vote for no node. This node may have voted
/// in that term and forgotten it. It then follows no leader of an earlier term.
async fn advance_term(group: &RaftGroup, furthest: &Furthest) -> Result<(), String> {
    if group.term() >= furthest.term {
        return Ok(());
    }
    let leader_id = LeaderId {
        term: furthest.term,
        voted_for: NO_NODE,
    };
    let vote = Vote {
        leader_id,
        committed: false,
    };
    let mut request = VoteRequest::new(vote, group.last().max(furthest.last));
    // Override the lease of a leader that this node may still believe in.
    request.leadership_transfer_from = Some(group.vote().await?);
    let response = group.raft.vote(request).await;
    let response = response.map_err(|fatal| fatal.to_string())?;
    match response.vote_granted || group.term() >= furthest.term {
        true => Ok(()),
        false => Err(format!("{response}")),
    }
}
