//! The duties of a group's leader in addition to Raft.
//!
//! The leader first opens the log: it bootstraps it, raises it to a served feature level, and
//! starts a new epoch after a rollback. Until then it appends nothing else.
//!
//! A leader whose process has never had a lease cannot rule out that all disks were reverted. It
//! therefore begins its term with a jump of the offsets (`node/state/src/log/numbering.rs`). Any
//! other leader has been registered after such a jump, or has been running all along.
//!
//! The leader stamps commands with log time. It tracks the producers' leases in memory, and
//! proposes ticks while a timer is due or the state has a backlog.
//!
//! While there is a backlog, the leader writes one tick at a time. After each tick it pauses for as
//! long as the tick took, which leaves half of the time to clients and to slower nodes.
//!
//! A new leader knows nothing about earlier renewals, so it grants every incarnation a full lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use roomcast_platform::clock::unix_ms;
use roomcast_platform::edge::{is_planted, tuned};
use roomcast_platform::probe;
use roomcast_proto::command::{
    Command, Detach, Founding, Jump, MemoryLimit, NewEpoch, RaiseLevel, Settings, command::Body,
};
use roomcast_proto::peer::{GrantRequest, GrantResponse};
use roomcast_raft::{Consensus, ProposeError};
use roomcast_state::{SERVED_LEVEL_MIN, StateView};
use roomcast_types::ids::{Entropy, GroupId, Incarnation, NodeId};
use tokio::sync::{MutexGuard, Notify, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::admission::{BatchId, GroupGrants, Sequence};
use super::encode;
use super::lease::Lease;
use super::lease_table::LeaseTable;
use super::rounds::{HeldBatch, Rounds};
use super::state_memory::{Capacities, due_limit};
use super::window::Window;
use crate::replica::Replica;
use crate::replica::whole::WholeReplica;

/// How often the leader checks for due work.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The clock advances by at most this much per sample. A paused process or suspended machine
/// therefore does not expire leases and sessions that it could not serve.
const STEP_MAX: Duration = Duration::from_millis(500);
/// How long the leader waits before it repeats one of its own proposals.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// One group's leadership duties; idle while another node leads.
#[derive(Debug)]
pub(crate) struct Leadership {
    group: GroupId,
    /// The replicas of all groups.
    groups: Arc<[Arc<Replica>]>,
    consensus: Consensus,
    replica: WholeReplica,
    settings: Settings,
    entropy: Entropy,
    /// The highest feature level that this node agrees to.
    supported_level: u32,
    /// This node's own lease.
    lease: Arc<Lease>,
    /// The last term whose entries needed no further jump.
    numbered_term: AtomicU64,
    clock: Mutex<LogClock>,
    /// Ensures that commands are proposed in the order in which they were stamped.
    order: tokio::sync::Mutex<()>,
    admission: GroupGrants,
    rounds: Mutex<Rounds>,
    lease_table: Mutex<LeaseTable>,
    /// Signals that the state has a backlog.
    backlog: Notify,
    /// Signals that this node leads.
    leads: Notify,
}

/// The leader's monotonic clock, which stops while the process is paused.
#[derive(Debug)]
struct LogClock {
    sampled: Instant,
    now: Duration,
    /// The term in which `stamped` was taken; 0 while this node does not lead.
    term: u64,
    /// How much of this term's time the Raft log already contains.
    stamped: Duration,
}

impl LogClock {
    fn new() -> Self {
        Self {
            sampled: Instant::now(),
            now: Duration::ZERO,
            term: 0,
            stamped: Duration::ZERO,
        }
    }

    fn sample(&mut self) -> Duration {
        let now = Instant::now();
        self.now += now.duration_since(self.sampled).min(STEP_MAX);
        self.sampled = now;
        self.now
    }

    /// The time since the previous stamp in this term, or since this node was first seen to lead in
    /// it. An idle leader must still notice due timers.
    fn elapsed(&mut self, term: u64) -> Duration {
        let now = self.sample();
        if self.term != term {
            self.term = term;
            self.stamped = now;
        }
        now.saturating_sub(self.stamped)
    }

    /// Records that `elapsed` was written to the log. Ignored if `term` is over.
    fn stamp(&mut self, term: u64, elapsed: Duration) {
        if self.term == term {
            self.stamped += elapsed;
        }
    }

    /// Records that this node does not lead, so the time that passes is not log time.
    fn step_down(&mut self) {
        self.term = 0;
    }
}

impl Leadership {
    pub(crate) fn new(
        groups: Arc<[Arc<Replica>]>,
        window: Arc<Window>,
        consensus: Consensus,
        (replica, lease): (WholeReplica, Arc<Lease>),
        settings: Settings,
        entropy: Entropy,
        supported_level: u32,
    ) -> Self {
        Self {
            group: replica.group,
            groups,
            consensus,
            replica,
            settings,
            entropy,
            supported_level,
            lease,
            numbered_term: AtomicU64::new(0),
            clock: Mutex::new(LogClock::new()),
            order: tokio::sync::Mutex::new(()),
            admission: GroupGrants::new(window),
            rounds: Mutex::new(Rounds::new()),
            lease_table: Mutex::default(),
            backlog: Notify::new(),
            leads: Notify::new(),
        }
    }

    /// Waits until the log can take a large batch.
    pub(crate) async fn grant(
        &self,
        request: &GrantRequest,
    ) -> Result<GrantResponse, ProposeError> {
        self.accepting_term()?;
        self.while_leading(self.consensus.disk_queue_room()).await?;
        let grant = self.while_leading(self.admission.grant(request)).await;
        self.release();
        grant
    }

    /// Proposes a node's command. A batch waits for room unless it has a `grant`, and is dropped if
    /// the log already has it. The commands of one caller keep their order.
    pub(crate) async fn admit(&self, command: &Bytes, grant: u64) -> Result<(), ProposeError> {
        let mut permit = self.admission.redeem(grant);
        if command.is_empty() {
            return Ok(());
        }
        let batch = BatchId::of(command).filter(|_| !is_planted("leader-ignores-slow-disk"));
        let Some(batch) = batch else {
            return self.propose(command).await;
        };
        // The followers can commit without this node's disk. A grant has already waited for it.
        let bytes = if permit.is_some() { 0 } else { command.len() };
        self.while_leading(self.consensus.disk_queue_room_for(bytes))
            .await?;
        loop {
            let ordered = self.order.lock().await;
            let term = self.accepting_term()?;
            if self.rounds.lock().blocks(term, batch) {
                self.append_round().await;
                continue;
            }
            match (self.check(term, batch), permit.take()) {
                (Sequence::Duplicate, _) => return Ok(()),
                // The producer resends all its batches.
                (Sequence::Gap, _) => return Err(ProposeError::NotLeader(None)),
                (Sequence::Appended(index), unused) => {
                    drop((ordered, unused));
                    // The check is repeated, because the entry may be lost with its term.
                    let applied = self.consensus.reaches(self.group, index);
                    if timeout(CHECK_INTERVAL, applied).await == Ok(false) {
                        return Err(ProposeError::Stopped);
                    }
                }
                (_, None) => {
                    drop(ordered);
                    permit = Some(
                        self.while_leading(self.admission.enter(command.len()))
                            .await?,
                    );
                }
                (_, Some(permit)) => {
                    let (appended, outcome) = oneshot::channel();
                    let held = HeldBatch {
                        term,
                        id: batch,
                        command: command.clone(),
                        permit,
                        appended,
                    };
                    let outcome = self.join_round(ordered, held, outcome).await;
                    return outcome.unwrap_or(Err(ProposeError::NotLeader(None)));
                }
            }
        }
    }

    /// Adds a batch to the open round, and waits for its `outcome`. This call appends the round
    /// when it is due, unless another call has done so. Returns `None` if the round was dropped.
    async fn join_round<'a>(
        &'a self,
        mut ordered: MutexGuard<'a, ()>,
        batch: HeldBatch,
        mut outcome: oneshot::Receiver<Result<(), ProposeError>>,
    ) -> Option<Result<(), ProposeError>> {
        let until = self.rounds.lock().hold(Instant::now(), batch);
        if let Some(until) = until {
            drop(ordered);
            if let Ok(outcome) = timeout_at(until, &mut outcome).await {
                return outcome.ok();
            }
            ordered = self.order.lock().await;
        }
        if outcome.is_empty() {
            self.append_round().await;
        }
        drop(ordered);
        outcome.await.ok()
    }

    /// Appends the open round, and tells each of its callers the outcome. The caller holds the lock
    /// `order`. If it is cancelled, the other callers fail, and their producers resend.
    async fn append_round(&self) {
        let mut round = self.rounds.lock().take();
        let Some(term) = round.first().map(|held| held.term) else {
            return;
        };
        probe!("batches of several nodes in one append", round.len() > 1);
        for held in &mut round {
            held.permit.appended(held.command.len());
        }
        let commands = Vec::from_iter(round.iter().map(|held| &held.command));
        let last_index = match self.accepting_term() {
            Ok(current) if current == term => self.append(term, &commands).await,
            other => other.and(Err(ProposeError::NotLeader(None))),
        };
        if let Ok(last_index) = last_index {
            self.rounds.lock().appended(last_index, &round);
        }
        for (later, held) in (0..round.len() as u64).rev().zip(round) {
            if let Ok(last_index) = last_index {
                (self.admission).appended(term, last_index - later, held.id, held.permit);
            }
            // The caller is gone if its stream has ended.
            held.appended.send(last_index.map(drop)).ok();
        }
        // The entries may already be applied, or this node may have stepped down.
        self.release();
    }

    fn check(&self, term: u64, batch: BatchId) -> Sequence {
        self.replica.read(|state| {
            let (applied, last) = (
                state.position().index,
                state.producer_sequence(batch.incarnation),
            );
            self.admission.check(term, batch, applied, last)
        })
    }

    /// Releases the room in the window that this group no longer needs.
    fn release(&self) {
        if !self.consensus.status(self.group).leading {
            return self.step_down();
        }
        let applied = *self.replica.applied().borrow();
        self.admission.release(applied);
        self.rounds.lock().applied(Instant::now(), applied);
    }

    fn step_down(&self) {
        self.admission.step_down();
        self.rounds.lock().step_down();
    }

    /// Waits for `work`, unless this node stops accepting entries first.
    async fn while_leading<T>(&self, work: impl Future<Output = T>) -> Result<T, ProposeError> {
        let mut work = std::pin::pin!(work);
        loop {
            match timeout(CHECK_INTERVAL, work.as_mut()).await {
                Ok(done) => return Ok(done),
                Err(_) => self.accepting_term()?,
            };
        }
    }

    /// Proposes a small command, which never waits for room.
    async fn propose(&self, command: &Bytes) -> Result<(), ProposeError> {
        let _ordered = self.order.lock().await;
        // The command must not overtake a batch. A batch whose caller is gone has no timer either.
        self.append_round().await;
        self.append(self.accepting_term()?, &[command])
            .await
            .map(drop)
    }

    /// The current term, if this node leads and can store entries.
    fn accepting_term(&self) -> Result<u64, ProposeError> {
        let status = self.consensus.status(self.group);
        if !status.leading {
            return Err(ProposeError::NotLeader(status.leader));
        }
        if !self.consensus.takes_entries(self.group) {
            // Entries that the disk cannot take must not pile up in memory. This node is about to
            // transfer leadership.
            return Err(ProposeError::NotLeader(None));
        }
        Ok(status.term)
    }

    /// Stamps commands, appends them and returns the last index. The caller holds the lock `order`.
    async fn append(&self, term: u64, commands: &[&Bytes]) -> Result<u64, ProposeError> {
        let is_served = self.replica.header().feature_level >= SERVED_LEVEL_MIN;
        let is_open = is_served && self.missing_epoch().is_none();
        if !is_open && !commands.iter().all(|it| opens_log(it)) {
            return Err(ProposeError::NotLeader(None));
        }
        let elapsed = self.clock.lock().elapsed(term);
        let mut stamp = Command {
            elapsed_us: u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX),
            wall_ms: unix_ms(),
            ..Command::default()
        };
        let has_epoch = self.replica.epoch() != 0;
        let jump = (has_epoch && is_served)
            .then(|| self.due_jump(term))
            .flatten();
        let stamped = jump.iter().chain(commands.iter().copied()).map(|command| {
            // Encoded protobuf messages merge by concatenation: the payload is not decoded here.
            let entry = [&stamp.encode_to_vec(), &command[..]].concat();
            // The first entry carries the whole time.
            stamp.elapsed_us = 0;
            Bytes::from(entry)
        });
        let index = self.consensus.append(self.group, stamped.collect()).await?;
        self.clock.lock().stamp(term, elapsed);
        // A log without an epoch is about to get a random one, which no earlier offset has.
        if jump.is_some() || !has_epoch {
            self.numbered_term.store(term, Ordering::Relaxed);
        }
        Ok(index)
    }

    /// The jump that must precede this node's first command in a term.
    fn due_jump(&self, term: u64) -> Option<Bytes> {
        let is_numbered = self.numbered_term.load(Ordering::Relaxed) == term;
        if is_numbered || self.lease.was_granted() || is_planted("restart-keeps-offsets") {
            return None;
        }
        let number = self.replica.read(|state| {
            let index = state.position().index;
            (state.numbering()).jump_target(index, unix_ms(), self.entropy.bits64())
        });
        Some(encode(Body::Jump(Jump { number })))
    }

    /// The epoch that the log must start before it accepts operations again.
    fn missing_epoch(&self) -> Option<NewEpoch> {
        let new = self.consensus.required_epoch(self.group)?;
        let is_begun = self.replica.read(|it| it.has_had_epoch(new.epoch));
        (!is_begun).then_some(new)
    }

    /// Renews a lease, if this node leads and knows the incarnation. `level` is the feature level
    /// that the producer's node supports, and `capacity` is its memory for the state.
    pub(crate) fn renew(&self, incarnation: Incarnation, level: u32, capacity: u64) -> bool {
        let status = self.consensus.status(self.group);
        let sequence = self
            .replica
            .read(|state| state.producer_sequence(incarnation));
        if !status.leading || !self.consensus.has_quorum(self.group) || sequence.is_none() {
            return false;
        }
        let now = self.clock.lock().sample();
        self.lease_table
            .lock()
            .renew(incarnation, now, level, capacity);
        true
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.run_checks() => {}
            () = self.run_slices() => {}
            () = self.run_releases() => {}
        }
    }

    /// Frees the window after each applied entry. A follower sleeps.
    async fn run_releases(&self) {
        let mut applied = self.replica.applied();
        loop {
            self.leads.notified().await;
            self.release();
            while self.consensus.status(self.group).leading && applied.changed().await.is_ok() {
                self.release();
            }
        }
    }

    /// Proposes one tick after the other while the state has a backlog.
    async fn run_slices(&self) {
        loop {
            self.backlog.notified().await;
            while self.replica.read(StateView::has_backlog) {
                let (began, applied) = (Instant::now(), self.replica.next_tick());
                if self.propose(&encode_tick()).await.is_err()
                    || timeout(REPEAT_AFTER, applied).await.is_err()
                {
                    break;
                }
                probe!("backlog continued by a tick");
                // The pause leaves half of the time to clients, and lets slower nodes keep up.
                sleep(began.elapsed().min(CHECK_INTERVAL)).await;
            }
        }
    }

    async fn run_checks(&self) {
        let mut due = Instant::now();
        let (mut acted, mut limited) = (None, None);
        let mut statuses = self.consensus.watch(self.group);
        loop {
            sleep_until(due).await;
            due = self.consensus.cadence().after(CHECK_INTERVAL);
            let now = self.clock.lock().sample();
            let status = self.consensus.status(self.group);
            if !status.leading {
                self.clock.lock().step_down();
                self.step_down();
                acted = None;
                // A follower sleeps until it becomes the leader.
                if statuses.wait_for(|status| status.leading).await.is_err() {
                    return;
                }
                continue;
            }
            self.leads.notify_one();
            self.admission.expire_grants();
            if self.replica.read(StateView::has_backlog) {
                self.backlog.notify_one();
            }
            let known = self.replica.read(StateView::memory_limit);
            if limited.is_none_or(|(replaced, at)| replaced != known || now >= at + REPEAT_AFTER)
                && let Some(limit) = self.memory_limit()
                && self
                    .propose(&encode(Body::MemoryLimit(limit)))
                    .await
                    .is_ok()
            {
                limited = Some((known, now));
            }
            if acted.is_some_and(|at: Duration| now < at + REPEAT_AFTER) {
                continue;
            }
            if let Some(body) = self.due(status.term, now) {
                acted = Some(now);
                for command in body {
                    if let Err(error) = self.propose(&command).await {
                        let group = self.group;
                        tracing::debug!(group, %error, "the leader's own proposal was rejected");
                    }
                }
            }
        }
    }

    /// The commands that the leader must propose now.
    fn due(&self, term: u64, now: Duration) -> Option<Vec<Bytes>> {
        let view = self.replica.view();
        if view.epoch().is_none() {
            tracing::info!(group = self.group, "bootstrapping the group's Raft log");
            return Some(vec![encode(Body::Founding(self.bootstrap_command()))]);
        }
        if !view.is_served() {
            // No member can lack this level, so the leader does not wait for those that are down.
            tracing::info!(group = self.group, "upgrading the group's stored data");
            probe!("raise of an old level proposed");
            return Some(vec![encode_raise(SERVED_LEVEL_MIN)]);
        }
        if let Some(new) = self.missing_epoch() {
            tracing::warn!(
                group = self.group,
                shared_through = new.shared_through,
                "starting a new epoch, because the group continues from copies of its disks"
            );
            return Some(vec![encode(Body::NewEpoch(new))]);
        }
        let lease = Duration::from_millis(view.current_settings().lease_ms);
        let producers = view.producer_incarnations();
        let expired = self
            .lease_table
            .lock()
            .expired(term, now, lease, &producers);
        let is_due = !expired.is_empty() && !self.replica.has_former_lease();
        if is_due && !is_planted("dead-node-not-detached") {
            tracing::info!(
                group = self.group,
                count = expired.len(),
                "node leases expired: their sessions count as disconnected until they resume"
            );
            roomcast_platform::metrics::detaches().increment(expired.len() as u64);
            let detach = |incarnation| encode(Body::Detach(Detach { incarnation }));
            return Some(expired.into_iter().map(detach).collect());
        }
        if let Some(level) = self.next_level(view.feature_level(), &producers) {
            tracing::info!(
                group = self.group,
                feature_level = level,
                "raising the feature level: every node supports it"
            );
            return Some(vec![encode_raise(level)]);
        }
        let ahead = self.clock.lock().elapsed(term);
        let log_time = view.log_time_us().saturating_add(ahead.as_micros() as u64);
        let due = view.next_due().is_some_and(|due| due <= log_time);
        (due && !view.has_backlog()).then(|| vec![encode_tick()])
    }

    /// The memory limit to write, if the log's is out of date.
    fn memory_limit(&self) -> Option<MemoryLimit> {
        let is_enabled = self
            .replica
            .read(|state| state.epoch().is_some() && state.is_served());
        if !is_enabled || is_planted("state-ignores-memory-limit") {
            return None;
        }
        let members = self.consensus.members().into_iter();
        let mut capacities: Capacities = members.map(|member| (member.id, None)).collect();
        for (node, incarnation) in self.replica.read(StateView::producer_incarnations) {
            match self.lease_table.lock().capacity(incarnation) {
                Some(0) => None,
                capacity => capacities.insert(node, capacity),
            };
        }
        let own = self.consensus.peers().memory.state_bytes() as u64;
        capacities.insert(self.consensus.node_id(), Some(own));
        let others = (0..).zip(&*self.groups).filter(|(id, _)| *id != self.group);
        let others = Vec::from_iter(others.map(|(_, replica)| replica.state_bytes()));
        self.replica
            .read(|state| due_limit(state, &capacities, &others))
    }

    /// The feature level to raise the group to, once every node supports a higher one.
    fn next_level(&self, present: u32, producers: &[(NodeId, Incarnation)]) -> Option<u32> {
        if present >= self.supported_level {
            return None;
        }
        let members = self.consensus.members().into_iter().map(|member| member.id);
        let common = self.lease_table.lock().common_level(members, producers);
        Some(common.min(self.supported_level)).filter(|level| *level > present)
    }

    fn bootstrap_command(&self) -> Founding {
        let sweep_sessions_max = tuned("sweep_sessions_max", u64::MAX);
        Founding {
            sweep_sessions_max: u32::try_from(sweep_sessions_max).unwrap_or(0),
            epoch: self.entropy.bits64(),
            group: self.group,
            table: roomcast_state::default_table(self.groups.len() as u32),
            settings: Some(self.settings.clone()),
            feature_level: self.supported_level,
        }
    }
}

/// Whether a log that accepts no operations yet needs this command.
fn opens_log(command: &Bytes) -> bool {
    let body = Command::decode(command.clone()).ok().and_then(|it| it.body);
    matches!(
        body,
        Some(Body::Founding(_) | Body::RaiseLevel(_) | Body::NewEpoch(_))
    )
}

fn encode_raise(feature_level: u32) -> Bytes {
    encode(Body::RaiseLevel(RaiseLevel { feature_level }))
}

fn encode_tick() -> Bytes {
    Command {
        version: roomcast_state::COMMAND_VERSION,
        ..Command::default()
    }
    .encode_to_vec()
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    fn clock() -> LogClock {
        LogClock::new()
    }

    async fn pass(time: Duration) {
        tokio::time::advance(time).await;
    }

    /// Advances time as in a running process, which samples its clock regularly.
    async fn run(clock: &mut LogClock, time: Duration) {
        for _ in 0..time.as_millis() / STEP.as_millis() {
            pass(STEP).await;
            clock.sample();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_clock_follows_time_and_never_goes_back() {
        let mut clock = clock();
        let mut last = clock.sample();
        for step in [0, 1, 70, 0, 499, 500] {
            pass(Duration::from_millis(step)).await;
            let now = clock.sample();
            assert_eq!(now - last, Duration::from_millis(step));
            last = now;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_clock_advances_by_at_most_one_step_while_the_process_is_paused() {
        let mut clock = clock();
        run(&mut clock, Duration::from_secs(1)).await;
        let before = clock.sample();
        pass(Duration::from_secs(3600)).await;
        assert_eq!(clock.sample() - before, STEP_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn elapsed_time_starts_at_zero_when_a_new_term_is_first_observed() {
        let mut clock = clock();
        run(&mut clock, Duration::from_secs(1)).await;
        assert_eq!(clock.elapsed(1), Duration::ZERO);
        run(&mut clock, Duration::from_secs(2)).await;
        assert_eq!(
            clock.elapsed(1),
            Duration::from_secs(2),
            "a quiet log's ticks rest on this"
        );
        assert_eq!(clock.elapsed(2), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn stamps_add_up_to_the_time_that_passed() {
        let mut clock = clock();
        assert_eq!(clock.elapsed(1), Duration::ZERO);
        clock.stamp(1, Duration::ZERO);
        let mut sum = Duration::ZERO;
        for _ in 0..10 {
            run(&mut clock, Duration::from_millis(300)).await;
            let elapsed = clock.elapsed(1);
            // A rejected proposal is not stamped, so its time carries over.
            assert_eq!(clock.elapsed(1), elapsed);
            clock.stamp(1, elapsed);
            sum += elapsed;
        }
        assert_eq!(sum, Duration::from_secs(3));
        assert_eq!(clock.elapsed(1), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_timestamp_from_an_earlier_term_is_ignored() {
        let mut clock = clock();
        let elapsed = clock.elapsed(1);
        assert_eq!(clock.elapsed(2), Duration::ZERO);
        run(&mut clock, Duration::from_secs(1)).await;
        clock.stamp(1, elapsed);
        assert_eq!(clock.elapsed(2), Duration::from_secs(1));
    }
}
