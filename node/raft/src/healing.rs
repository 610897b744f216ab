//! Lets a node whose disk is in doubt catch up and vote again.
//!
//! [`super::rules::rejoin`] decides from the peers' responses what the node needs. After that the
//! node follows no leader of an earlier term, and votes only for a candidate that has every
//! acknowledged entry. It is trusted again after its own log has them. If all disks were restored
//! together, the node with the furthest log is elected.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::VoteRequest;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::founding::{ROUND, Waiting};
use super::gate::Gate;
use super::group::Group;
use super::local::Local;
use super::meeting;
use super::rules::Answers;
use super::rules::rejoin::{self, Needs, SoleVoter};
use super::state_machine::blocking;
use super::survey::{ask, survey};
use super::types::{LeaderId, LogId, Vote, log_id};
use crate::peers::QUERY_TIMEOUT;
use crate::wal::Wal;

/// How often the disk generation is incremented and sent to the peers.
const GO_ON_EVERY: Duration = Duration::from_secs(60);
/// How soon the generation is incremented after the log has grown. Earlier copies are then old.
const GROWN_EVERY: Duration = Duration::from_secs(5);
/// An id that no node has. A vote for it only fences off the leaders of earlier terms.
const NOBODY: u64 = 0;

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
pub(super) fn allow_elections(gate: &Gate, groups: &[Arc<Group>], has_run_before: bool) {
    let is_alone = |group: &Arc<Group>| group.raft.voter_ids().eq([*group.raft.node_id()]);
    if has_run_before && groups.iter().any(is_alone) {
        gate.check();
    }
    elect(groups, !gate.is_closed());
}

fn elect(groups: &[Arc<Group>], is_allowed: bool) {
    for group in groups {
        group.raft.runtime_config().elect(is_allowed);
    }
}

/// Holds a sole voter back until it knows that its cluster has not grown.
async fn check_sole_voter(local: &Local) {
    let gate = &local.lives.gate;
    while gate.is_closed() && !gate.is_in_doubt() {
        let listened = local.listened();
        let answers = survey(local, QUERY_TIMEOUT).await;
        let logs = local.log_ends();
        match rejoin::sole_voter(local.disk(&logs), &answers, &local.called_by(), listened) {
            SoleVoter::Wait => sleep(ROUND).await,
            SoleVoter::Doubt => {
                tracing::warn!("a peer knows a later membership: this node's disk is out of date");
                gate.shut();
            }
            SoleVoter::Lead => elect(local.started(), gate.checked()),
        }
    }
}

/// Maintains the vote barrier and the disk generation until the node stops.
pub(super) async fn watch(local: Arc<Local>, wal: Wal, stop: CancellationToken) {
    let heal = async {
        check_sole_voter(&local).await;
        loop {
            local.lives.gate.closed().await;
            heal(&local, &wal).await;
            sleep(ROUND).await;
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = heal => {}
        () = go_on(&local) => {}
    }
}

/// Stores changed generations, advances this node's, and sends it to the peers.
async fn go_on(local: &Arc<Local>) {
    let mut every = interval(GO_ON_EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut grown = interval(GROWN_EVERY);
    grown.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut ends = log_ends(local);
    loop {
        tokio::select! {
            () = local.lives.changed.notified() => store(local).await,
            _ = grown.tick() => {
                let now = log_ends(local);
                if now != ends {
                    ends = now;
                    local.lives.go_on();
                    store(local).await;
                }
            }
            _ = every.tick() => {
                local.lives.go_on();
                store(local).await;
                compare(local, &ask(local, &local.other_voters(), QUERY_TIMEOUT).await);
            }
        }
    }
}

fn log_ends(local: &Local) -> Vec<Option<LogId>> {
    local.started().iter().map(|group| group.last()).collect()
}

/// Advances the generation at shutdown. A copy that was taken while the node ran is then old, even
/// if it is restored over the same files and keeps their inodes.
pub(super) async fn end(local: &Arc<Local>) {
    local.lives.go_on();
    // A hanging disk must not keep the process alive.
    timeout(QUERY_TIMEOUT, store(local)).await.ok();
}

/// Compares each group's state hashes with those of the peers that responded.
fn compare(local: &Local, answers: &Answers) {
    for (place, group) in local.started().iter().enumerate() {
        let said = answers
            .iter()
            .filter_map(|(peer, answer)| answer.as_ref().ok().filter(|a| a.node_id == peer.id));
        let said = said.filter_map(|answer| answer.log_ends.get(place));
        let said: Vec<_> = said.map(|end| end.hashes.as_slice()).collect();
        group.agreement.compare(group.id, answers.len() + 1, &said);
    }
}

async fn store(local: &Arc<Local>) {
    let lives = Arc::clone(&local.lives);
    if let Err(error) = blocking(move || lives.store()).await {
        tracing::warn!(
            %error,
            "cannot write life.json: until it is written, an old copy of this disk may be \
             mistaken for the current one"
        );
    }
}

/// Catches up and opens the vote barrier. Gives up if the barrier is closed again meanwhile.
async fn heal(local: &Arc<Local>, wal: &Wal) {
    let (gate, groups) = (&local.lives.gate, local.started());
    let gauge = roomcast_base::metrics::disk_in_doubt();
    gauge.set(1.0);
    elect(groups, false);
    // If this node leads a group, its silence lets the others elect a leader.
    heartbeat(groups, false);
    // Make the new generation durable before the peers learn of it.
    store(local).await;
    let furthest = learn(local).await;
    heartbeat(groups, true);
    for (group, furthest) in groups.iter().zip(&furthest) {
        if let Err(error) = pass(group, furthest).await {
            tracing::debug!(group = group.id, error, "cannot advance to the peers' term");
            return;
        }
    }
    gate.needs(furthest.iter().map(|furthest| furthest.last).collect());
    gate.says("its log to catch up with the other nodes");
    while !stand(groups, &furthest) {
        sleep(ROUND).await;
        if !gate.takes_entries() {
            return;
        }
    }
    let wal = wal.clone();
    if blocking(move || wal.clear_loss()).await.is_err() || !gate.open() {
        return;
    }
    store(local).await;
    tracing::info!("this node has caught up with the other nodes and votes again");
    gauge.set(0.0);
}

fn heartbeat(groups: &[Arc<Group>], is_allowed: bool) {
    for group in groups {
        group.raft.runtime_config().heartbeat(is_allowed);
    }
}

/// Asks until the responses show what this node needs of each group.
async fn learn(local: &Local) -> Vec<Furthest> {
    let mut waiting = Waiting::default();
    loop {
        let listened = local.listened();
        let answers = survey(local, QUERY_TIMEOUT).await;
        if let Some(other) = meeting::fork(local, &answers) {
            meeting::stop_serving(local, other);
        }
        let logs = local.log_ends();
        match rejoin::needs(local.disk(&logs), &answers, &local.called_by(), listened) {
            Ok(needs) => return needs.into_iter().map(Furthest::from).collect(),
            Err(what) => {
                local.lives.gate.says(&what);
                waiting.says(what);
            }
        }
        sleep(ROUND).await;
    }
}

/// Enables elections in each group whose log has caught up, and returns whether all have.
///
/// If all disks are in doubt, the furthest logs of two groups may be on different nodes. No node
/// would ever catch up unless each could lead its group.
fn stand(groups: &[Arc<Group>], furthest: &[Furthest]) -> bool {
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
async fn pass(group: &Group, furthest: &Furthest) -> Result<(), String> {
    if group.term() >= furthest.term {
        return Ok(());
    }
    let leader_id = LeaderId {
        term: furthest.term,
        voted_for: NOBODY,
    };
    let vote = Vote {
        leader_id,
        committed: false,
    };
    let mut request = VoteRequest::new(vote, group.last().max(furthest.last));
    // Override the lease of a leader that this node may still believe in.
    request.leadership_transfer = true;
    let answer = group.raft.vote(request).await;
    let answer = answer.map_err(|fatal| fatal.to_string())?;
    match answer.vote_granted || group.term() >= furthest.term {
        true => Ok(()),
        false => Err(format!("{answer}")),
    }
}
