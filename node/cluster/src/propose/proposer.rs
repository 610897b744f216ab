//! Proposes this node's operations to a group's Raft log: batched, in order, exactly once.
//! (docs/internals/design.md, "Producers".)
//!
//! The next batch fills while earlier batches are in flight. A batch is resent until this node's
//! own log shows its outcome, so neither a lost response nor a leader change loses or duplicates
//! it.
//!
//! - `fair_queue`: a queue whose lanes share the service.
//! - `batch_rule`: which waiting operations form the next batch.
//! - `queue`: the waiting operations, and how long they may wait.

mod batch_rule;
mod fair_queue;
mod queue;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ::metrics::{Counter, Gauge, Histogram};
use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture};
use prost::Message;
use roomcast_platform::edge::is_planted;
use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_proto::command::{Batch, Op, Register, command::Body};
use roomcast_proto::peer::GrantResponse;
use roomcast_types::ids::{Entropy, Incarnation, NodeId};
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::batch_rule::BatchBudget;
use self::queue::Queue;
use super::encode;
use super::group_commit::GroupCommit;
use super::leader_link::Leader;
use super::lease::Lease;
use super::pending::PendingBatches;
use super::result::OperationError;
use super::submissions::Submission;
use super::window::{SMALL_BATCH_BYTES, bytes_within};

/// How long a batch may be in flight without an outcome before its link is checked, in addition to
/// the two round trips that it needs: one to the leader, and one from the leader to a quorum.
const RESEND_AFTER: Duration = Duration::from_millis(700);
/// The pause before resending after a rejection.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// A batch needs no grant if the log has recently committed as much in this time, apart from round
/// trips.
const PROMPT: Duration = Duration::from_millis(50);
/// How long a measured speed counts as recent.
const SPEED_LASTS: Duration = Duration::from_secs(1);
/// If a leader has renewed the lease within this time, a slow log is overloaded, not unavailable.
const LEADER_SEEN_WITHIN: Duration = Duration::from_millis(1500);
/// How often an overdue batch checks that.
const LEADER_CHECK_EVERY: Duration = Duration::from_millis(100);
/// A batch may exceed its grant by this much, so that small operations of other namespaces do not
/// displace the one that has waited. It is little compared with what needs no grant at all.
const GRANT_SLACK_BYTES: usize = SMALL_BATCH_BYTES / 8;

struct InFlight {
    sequence: u64,
    op_count: usize,
    first_sent: Instant,
    command: Bytes,
    sent: Instant,
    /// When the link was last known to have the batch.
    checked: Instant,
    /// The deadline of each operation.
    deadlines: Vec<Option<Instant>>,
    /// The earliest of them that has not been handled.
    deadline: Option<Instant>,
    /// When its grant was requested, if it has one.
    requested: Option<Instant>,
    _memory: Vec<[Option<Reservation>; 2]>,
}

/// The proposer task of one group.
pub(crate) struct Proposer<L> {
    pub(crate) node: NodeId,
    /// This node's peer address if it is a gateway; otherwise empty.
    pub(crate) address: String,
    pub(crate) entropy: Entropy,
    pub(crate) pending: Arc<PendingBatches>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) leader: L,
    pub(crate) submissions: mpsc::Receiver<Submission>,
    queue: Queue,
    /// The open request for a grant, and when it was made.
    request: Option<(BoxFuture<'static, GrantResponse>, Instant)>,
    /// The batch size that needs no grant, and until when.
    allowance: Option<(usize, Instant)>,
    /// When to resend after a failure.
    retry_at: Option<Instant>,
    /// The failures since a batch was last applied.
    failures: u32,
    in_flight: VecDeque<InFlight>,
    next_sequence: u64,
    /// [`RESEND_AFTER`] plus the round trips. Recomputed each time it expires.
    resend_after: Duration,
    group_commit: GroupCommit,
    metrics: Metrics,
}

/// The proposer's metric handles.
struct Metrics {
    sent: Counter,
    sent_again: Counter,
    operations: Counter,
    per_batch: Histogram,
    seconds: Histogram,
    waiting: Gauge,
}

impl Metrics {
    fn new() -> Self {
        Self {
            sent: metrics::proposals("sent"),
            sent_again: metrics::proposals("sent_again"),
            operations: metrics::operations(),
            per_batch: metrics::batch_operations(),
            seconds: metrics::proposal_seconds(),
            waiting: metrics::proposals_waiting(),
        }
    }
}

/// Why an incarnation of the producer ended.
enum Ended {
    /// The Raft log detached the incarnation, or its lease was lost. A new one begins.
    Incarnation,
    /// The node is shutting down.
    Process,
}

impl<L: Leader> Proposer<L> {
    pub(crate) fn new(
        node: NodeId,
        entropy: Entropy,
        pending: Arc<PendingBatches>,
        lease: Arc<Lease>,
        leader: L,
        submissions: mpsc::Receiver<Submission>,
    ) -> Self {
        Self {
            node,
            address: String::new(),
            entropy,
            pending,
            lease,
            leader,
            submissions,
            queue: Queue::default(),
            request: None,
            allowance: None,
            retry_at: None,
            failures: 0,
            in_flight: VecDeque::new(),
            next_sequence: 1,
            resend_after: RESEND_AFTER,
            group_commit: GroupCommit::new(limits::GROUP_COMMIT_DELAY),
            metrics: Metrics::new(),
        }
    }

    /// Sets the address with which a gateway registers.
    pub(crate) fn at(self, address: String) -> Self {
        Self { address, ..self }
    }

    /// Runs one incarnation after another until the node stops.
    pub(crate) async fn run(mut self) {
        loop {
            let incarnation = self.entropy.bits64();
            self.begin(incarnation);
            let ended = match self.register(incarnation).await {
                Ok(()) => self.produce(incarnation).await,
                Err(ended) => ended,
            };
            if let Ended::Process = ended {
                return;
            }
        }
    }

    fn begin(&mut self, incarnation: Incarnation) {
        for completion in self.pending.begin(incarnation) {
            completion.fail(OperationError::UnknownOutcome);
        }
        self.queue.clear();
        self.request = None;
        self.in_flight.clear();
        self.next_sequence = 1;
    }

    async fn register(&mut self, incarnation: Incarnation) -> Result<(), Ended> {
        let register = Register {
            node_id: self.node,
            incarnation,
            address: self.address.clone(),
        };
        let command = encode(Body::Register(register));
        let mut resend = tokio::time::interval(RESEND_AFTER / 2);
        while !self.pending.is_registered() {
            if self.pending.incarnation() != incarnation {
                return Err(Ended::Incarnation);
            }
            tokio::select! {
                biased;
                () = self.pending.changed.notified() => {}
                submission = self.submissions.recv() => match submission {
                    Some(submission) => submission.completion.fail(OperationError::Unavailable),
                    None => return Err(Ended::Process),
                },
                _ = resend.tick() => self.leader.send(command.clone(), 0),
            }
        }
        self.lease.granted();
        Ok(())
    }

    async fn produce(&mut self, incarnation: Incarnation) -> Ended {
        let mut now = Instant::now();
        loop {
            let wake = self.next_wake(now);
            let granted = OptionFuture::from(self.request.as_mut().map(|(grant, _)| grant));
            let mut grant = None;
            tokio::select! {
                biased;
                () = self.pending.changed.notified() => {}
                () = self.lease.lost() => return Ended::Incarnation,
                () = tokio::time::sleep_until(wake) => self.on_timer(),
                Some(granted) = granted => grant = Some(granted),
                () = self.leader.send_failed() => self.schedule_retry(),
                // Polled last: in a flood it is always ready.
                submission = self.submissions.recv() => match submission {
                    Some(submission) => self.enqueue(submission),
                    None => return Ended::Process,
                },
            }
            if !self.pending.is_registered() {
                return Ended::Incarnation;
            }
            now = Instant::now();
            let must_resend = self.pending.take_resend();
            self.remove_applied(now);
            if must_resend {
                // Apply rejects all later batches until a suspended one is finished.
                let is_suspended = self.pending.is_suspended();
                self.resend(now, if is_suspended { 1 } else { usize::MAX });
            }
            self.send_batches(incarnation, grant, now);
            let waiting = self.queue.totals().count;
            self.pending.set_has_queued(waiting > 0);
            self.metrics.waiting.set(waiting as f64);
        }
    }

    fn remove_applied(&mut self, now: Instant) {
        while let Some(batch) = self.in_flight.front()
            && !self.pending.contains(batch.sequence)
        {
            let seconds = (now - batch.first_sent).as_secs_f64();
            self.metrics.seconds.record(seconds);
            self.group_commit
                .committed(now, batch.op_count, self.queue.totals().count);
            if batch.requested.is_some() || batch.command.len() >= limits::BATCH_BYTES_WORTHWHILE {
                let took = now - batch.requested.unwrap_or(batch.first_sent);
                let took = took.saturating_sub(3 * self.leader.round_trip());
                let bytes = bytes_within(PROMPT, batch.command.len(), took);
                self.allowance = Some((bytes, now + SPEED_LASTS));
            }
            self.failures = 0;
            self.in_flight.pop_front();
        }
    }

    /// Sends the batches that are due, and requests a grant if more operations wait.
    fn send_batches(
        &mut self,
        incarnation: Incarnation,
        grant: Option<GrantResponse>,
        now: Instant,
    ) {
        if let Some(grant) = grant
            && let Some((_, requested)) = self.request.take()
        {
            let budget = BatchBudget::Any(grant.bytes as usize + GRANT_SLACK_BYTES);
            if !self.send_batch(incarnation, budget, Some((grant.id, requested))) && grant.id > 0 {
                self.leader.send(Bytes::new(), grant.id);
            }
        }
        let allowance = self.allowance.filter(|(_, until)| now < *until);
        let allowance = allowance
            .map_or(0, |(bytes, _)| bytes)
            .max(SMALL_BATCH_BYTES);
        let is_fast = allowance >= limits::BATCH_BYTES_MAX;
        let budget = match is_fast {
            true => BatchBudget::Any(allowance),
            false => BatchBudget::Small(allowance),
        };
        while self.may_send(now) && self.send_batch(incarnation, budget, None) {}
        let bytes = self.queue.totals().bytes;
        if !is_fast
            && bytes > allowance
            && self.request.is_none()
            && self.granted_count() < limits::BATCHES_IN_FLIGHT_MAX
        {
            let (min, max) = (
                self.queue.largest_next(),
                bytes.min(limits::BATCH_BYTES_MAX),
            );
            self.request = Some((self.leader.grant(min, max), now));
        }
    }

    /// The number of batches in flight that have a grant.
    fn granted_count(&self) -> usize {
        self.in_flight.iter().filter_map(|it| it.requested).count()
    }

    /// Whether to send a batch without a grant now. While one is in flight, the next must be large
    /// enough to justify its own log entry, because an entry costs more than most operations do.
    fn may_send(&self, now: Instant) -> bool {
        let waiting = self.queue.totals();
        let is_held = self.group_commit.holds_until(now, waiting.count).is_some();
        match self.in_flight.len() - self.granted_count() {
            limits::BATCHES_IN_FLIGHT_MAX.. => false,
            _ if waiting.count >= limits::BATCH_OPS_WORTHWHILE => true,
            0 if !is_held => waiting.count > 0,
            _ => {
                waiting.bytes >= limits::BATCH_BYTES_WORTHWHILE
                    || waiting.rooms >= limits::BATCH_ROOMS_MAX
            }
        }
    }

    fn enqueue(&mut self, first: Submission) {
        self.pending.set_has_queued(true);
        if self.queue.totals().count == 0 && self.in_flight.is_empty() {
            self.group_commit.arrived_alone(Instant::now());
        }
        self.queue.push(first);
        let arrived = 0..self.submissions.len();
        for submission in arrived.map_while(|_| self.submissions.try_recv().ok()) {
            self.queue.push(submission);
        }
    }

    /// Returns false if no operation fits the budget. `grant` has an id and its request's time.
    fn send_batch(
        &mut self,
        incarnation: Incarnation,
        budget: BatchBudget,
        grant: Option<(u64, Instant)>,
    ) -> bool {
        let taken = self.queue.take(budget);
        if taken.is_empty() {
            return false;
        }
        let (now, op_count) = (Instant::now(), taken.len());
        let deadlines: Vec<_> = taken.iter().map(|it| it.deadline).collect();
        let split = |it: Submission| {
            (
                Op {
                    kind: Some(it.kind),
                },
                it.completion,
                [it.memory, it.growth],
            )
        };
        let (ops, completions, memory): (Vec<_>, Vec<_>, Vec<_>) =
            taken.into_iter().map(split).collect();
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let batch = Batch {
            incarnation,
            sequence,
            ops,
        };
        let command = encode(Body::Batch(batch.encode_to_vec().into()));
        self.metrics.sent.increment(1);
        self.metrics.operations.increment(op_count as u64);
        self.metrics.per_batch.record(op_count as f64);
        self.pending.add(sequence, completions);
        let (grant, requested) = grant.unzip();
        self.leader.send(command.clone(), grant.unwrap_or(0));
        self.in_flight.push_back(InFlight {
            sequence,
            op_count,
            first_sent: now,
            command,
            sent: now,
            checked: now,
            deadline: deadlines.iter().flatten().copied().min(),
            deadlines,
            requested,
            _memory: memory,
        });
        true
    }

    /// The time that a very slow link needs for the batches in flight.
    fn transfer_time(&self) -> Duration {
        limits::slow_transfer_time(self.in_flight.iter().map(|it| it.command.len()).sum())
    }

    /// The pause doubles with each failure, but only for batches that are expensive to resend.
    fn schedule_retry(&mut self) {
        if self.retry_at.is_none() && !self.in_flight.is_empty() {
            let pause = RETRY_PAUSE * (1 << self.failures.min(5));
            let pause = pause.min(self.transfer_time() / 16).max(RETRY_PAUSE);
            self.retry_at = Some(Instant::now() + pause);
            // Without a link, a resend transfers nothing, and a pause would lengthen the failover.
            self.failures = self.failures.saturating_add(self.leader.is_intact().into());
        }
    }

    /// Resends the oldest in-flight batches in order. The leader drops duplicates.
    fn resend(&mut self, now: Instant, count: usize) {
        self.retry_at.take_if(|_| count >= self.in_flight.len());
        for batch in self.in_flight.iter_mut().take(count) {
            (batch.sent, batch.checked) = (now, now);
            self.metrics.sent_again.increment(1);
            self.leader.send(batch.command.clone(), 0);
        }
    }

    /// `now` must be the time that [`Self::may_send`] was last called with. With a later time, a
    /// held batch could be left without a timer.
    fn next_wake(&self, now: Instant) -> Instant {
        let check = self
            .in_flight
            .front()
            .map(|batch| batch.checked + self.resend_after);
        let give_up = self.in_flight.iter().filter_map(|it| it.deadline).min();
        let held = self
            .group_commit
            .holds_until(now, self.queue.totals().count);
        let (sweep, far) = (self.queue.sweep_at(), now + Duration::from_secs(60));
        [check, self.retry_at, give_up, sweep, held]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(far)
    }

    fn on_timer(&mut self) {
        let now = Instant::now();
        let has_leader = self.lease.is_fresh(LEADER_SEEN_WITHIN);
        for batch in &mut self.in_flight {
            if batch.deadline.is_none_or(|deadline| now < deadline) {
                continue;
            }
            // While there is a leader, the time in the queue does not shorten the time to commit.
            if has_leader && now < batch.first_sent + limits::OPERATION_DEADLINE {
                batch.deadline = Some(now + LEADER_CHECK_EVERY);
            } else {
                let deadlines = batch.deadlines.iter().flatten().copied();
                batch.deadline = deadlines.filter(|at| *at > now).min();
                let is_overdue = |op: usize| batch.deadlines[op].is_some_and(|at| at <= now);
                self.pending.give_up(batch.sequence, is_overdue);
            }
        }
        if self.queue.sweep_at().is_some_and(|at| at <= now) {
            self.queue.sweep(now, has_leader);
        }
        if self.retry_at.is_some_and(|at| at <= now) {
            self.resend(now, usize::MAX);
        }
        let patience = limits::OPERATION_DEADLINE + self.transfer_time();
        if let Some(batch) = self.in_flight.front_mut()
            && batch.checked + self.resend_after <= now
        {
            batch.checked = now;
            self.resend_after = RESEND_AFTER + 2 * self.leader.round_trip();
            // A leader loses no batch within its term, so the batch is only slow.
            let is_slow = self.leader.is_intact() && now < batch.sent + patience;
            if !is_slow || is_planted("leader-ignores-slow-disk") {
                self.resend(now, usize::MAX);
            }
        }
    }
}

#[cfg(test)]
mod tests;
