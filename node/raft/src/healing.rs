//! How a node whose disk is in doubt comes to vote again. [`super::rules::rejoin`] decides from the
//! responses of its peers what it needs. After that it follows no leader of an earlier term, votes
//! only for a candidate that has everything, and is trusted again once its own log has everything.
//! When all disks were put back together, the node with the furthest log is elected.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::VoteRequest;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::consensus::Consensus;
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
use crate::peers::QUESTION_TIMEOUT;
use crate::wal::Wal;

/// How often a disk's life gets a new number, and the others are told.
const GO_ON_EVERY: Duration = Duration::from_secs(60);
/// How soon a log that has grown gives it one: what was copied before is then known to be old.
const GROWN_EVERY: Duration = Duration::from_secs(5);
/// Whom a node votes for when it only wants no leader of an earlier term; no node has this id.
const NOBODY: u64 = 0;

/// What the others have of a group's log.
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

/// Lets the groups of a node that starts hold elections, unless it has to ask its peers first.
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
        let answers = survey(local, QUESTION_TIMEOUT).await;
        let logs = local.log_ends();
        match rejoin::sole_voter(local.disk(&logs), &answers, &local.called_by(), listened) {
            SoleVoter::Wait => sleep(ROUND).await,
            SoleVoter::Doubt => {
                tracing::warn!("a peer knows a later membership: this node's disk is an old one");
                gate.shut();
            }
            SoleVoter::Lead => elect(local.started(), gate.checked()),
        }
    }
}

/// Keeps the gate until the node stops.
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

/// Writes down what was learned of lives, and tells the others how far this one is.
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
                compare(local, &ask(local, &local.other_voters(), QUESTION_TIMEOUT).await);
            }
        }
    }
}

fn log_ends(local: &Local) -> Vec<Option<LogId>> {
    local.started().iter().map(|group| group.last()).collect()
}

/// The node ends: a copy that was taken while it ran is an old one, even when it is put back over
/// the same files and finds their inodes.
pub(super) async fn end(local: &Arc<Local>) {
    local.lives.go_on();
    // A disk that hangs must not keep the process.
    timeout(QUESTION_TIMEOUT, store(local)).await.ok();
}

/// Compares each group's state with those who have answered.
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
            "life.json was not written: the node goes on, but an old copy of this disk may pass \
             for the newest until it is"
        );
    }
}

/// One way from the closed gate to the open one; given up when the gate is shut anew.
async fn heal(local: &Arc<Local>, wal: &Wal) {
    let (gate, groups) = (&local.lives.gate, local.started());
    let gauge = roomcast_base::metrics::disk_in_doubt();
    gauge.set(1.0);
    elect(groups, false);
    // If this node leads a group, its silence lets the others elect a leader.
    heartbeat(groups, false);
    // The others remember this life before it counts.
    store(local).await;
    let furthest = learn(local).await;
    heartbeat(groups, true);
    for (group, furthest) in groups.iter().zip(&furthest) {
        if let Err(error) = pass(group, furthest).await {
            tracing::debug!(group = group.id, error, "the term was not taken");
            return;
        }
    }
    gate.needs(furthest.iter().map(|furthest| furthest.last).collect());
    gate.says("its log to have what the other nodes have");
    while !stand(groups, &furthest) {
        sleep(ROUND).await;
        if !gate.takes_entries() {
            return;
        }
    }
    let wal = wal.clone();
    if blocking(move || wal.mended()).await.is_err() || !gate.open() {
        return;
    }
    store(local).await;
    tracing::info!("this node has what the others have, and votes again");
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
        let answers = survey(local, QUESTION_TIMEOUT).await;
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

/// Lets this node be elected in each group of which it has everything; whether that is all of them.
/// When all disks are in doubt, the furthest log of one group may be here and that of another
/// elsewhere: nobody would ever have everything if none of them led.
fn stand(groups: &[Arc<Group>], furthest: &[Furthest]) -> bool {
    let mut has_all = true;
    for (group, furthest) in groups.iter().zip(furthest) {
        let has_it = group.last() >= furthest.last;
        group.raft.runtime_config().elect(has_it);
        has_all &= has_it;
    }
    has_all
}

/// Makes a group follow no leader of a term before the others' highest one, and vote for nobody in
/// that one: this node may have done so, and forgotten it.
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
    // No lease of a leader that it may still believe in stands against it.
    request.leadership_transfer = true;
    let answer = group.raft.vote(request).await;
    let answer = answer.map_err(|fatal| fatal.to_string())?;
    match answer.vote_granted || group.term() >= furthest.term {
        true => Ok(()),
        false => Err(format!("{answer}")),
    }
}

impl Consensus {
    /// Why this node's data does not count at present, for people: its disk may be an old one, or
    /// its state is not the other nodes'.
    #[must_use]
    pub fn doubt(&self) -> Option<String> {
        let inner = self.inner()?;
        let gate = &inner.local.lives.gate;
        if gate.superseded_by.get().is_some() {
            return self.other_cluster();
        }
        if let Some(what) = gate.waiting() {
            return Some(match gate.is_in_doubt() {
                true => format!("this node's disk may be an old one: it waits for {what}"),
                false => format!("this node is the only voter: it waits for {what}"),
            });
        }
        let differs = inner.groups.iter().find(|group| group.agreement.differs());
        differs.map(|group| {
            format!(
                "this node's state of group {} is not the other nodes'",
                group.id
            )
        })
    }
}
