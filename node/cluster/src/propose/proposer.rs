//! Proposes this node's operations to a group's Raft log: batched, in order, exactly once.
//! (docs/internals/design.md, "Producers".)
//!
//! The next batch fills while earlier batches are in flight. A batch is resent until this node's
//! own log shows its outcome, so neither a lost response nor a leader change loses or duplicates
//! it.

mod group_commit;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ::metrics::{Counter, Gauge, Histogram};
use bytes::Bytes;
use prost::Message;
use roomcast_platform::metrics;
use roomcast_proto::command::{Batch, Op, Register, command::Body, op::Kind};
use roomcast_types::ids::{Entropy, Incarnation, NodeId};
use roomcast_types::limits;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;

use self::group_commit::GroupCommit;
use super::encode;
use super::leader_link::Leader;
use super::lease::Lease;
use super::pending::Pending;
use super::result::OperationError;
use super::submissions::Submission;

/// How long a batch may be in flight without an outcome before it is sent again, in addition to
/// the two round trips that it needs: one to the leader, and one from the leader to a quorum.
const RESEND_AFTER: Duration = Duration::from_millis(700);
/// The pause before resending after a rejection.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

struct InFlight {
    sequence: u64,
    op_count: usize,
    first_sent: Instant,
    command: Bytes,
    sent: Instant,
    deadline: Option<Instant>,
}

/// The proposer task of one group.
pub(crate) struct Proposer<L> {
    pub(crate) node: NodeId,
    /// This node's peer address if it is a gateway; otherwise empty.
    pub(crate) address: String,
    pub(crate) entropy: Entropy,
    pub(crate) pending: Arc<Pending>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) leader: L,
    pub(crate) submissions: mpsc::Receiver<Submission>,
    pub(crate) queue: VecDeque<Submission>,
    in_flight: VecDeque<InFlight>,
    next_sequence: u64,
    /// [`RESEND_AFTER`] plus the round trips. Recomputed each time it expires.
    resend_after: Duration,
    /// After a batch with many connects or disconnects, more of them are collected until this time.
    coalesce_until: Option<Instant>,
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
        pending: Arc<Pending>,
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
            queue: VecDeque::new(),
            in_flight: VecDeque::new(),
            next_sequence: 1,
            resend_after: RESEND_AFTER,
            coalesce_until: None,
            group_commit: GroupCommit::default(),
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
        for submission in self.queue.drain(..) {
            submission.completion.fail(OperationError::Unavailable);
        }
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
                _ = resend.tick() => self.leader.send(command.clone()).await,
            }
        }
        self.lease.granted();
        Ok(())
    }

    async fn produce(&mut self, incarnation: Incarnation) -> Ended {
        let mut now = Instant::now();
        loop {
            let wake = self.next_wake(now);
            tokio::select! {
                biased;
                () = self.pending.changed.notified() => {}
                () = self.lease.lost() => return Ended::Incarnation,
                () = tokio::time::sleep_until(wake) => self.on_timer().await,
                submission = self.submissions.recv(), if self.has_capacity() => match submission {
                    Some(submission) => self.enqueue(submission),
                    None => return Ended::Process,
                },
                // Polled last: without a leader it is always ready, and would starve the deadlines.
                () = self.leader.send_failed() => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    self.resend(usize::MAX).await;
                }
            }
            if !self.pending.is_registered() {
                return Ended::Incarnation;
            }
            now = Instant::now();
            let must_resend = self.pending.take_resend();
            self.remove_applied(now);
            if must_resend {
                self.resend(1).await;
            }
            while self.may_send(now) {
                self.send_batch(incarnation).await;
            }
            self.pending.set_has_queued(!self.queue.is_empty());
            self.metrics.waiting.set(self.queue.len() as f64);
        }
    }

    fn remove_applied(&mut self, now: Instant) {
        while let Some(batch) = self.in_flight.front()
            && !self.pending.contains(batch.sequence)
        {
            let seconds = (now - batch.first_sent).as_secs_f64();
            self.metrics.seconds.record(seconds);
            self.group_commit
                .committed(now, batch.op_count, self.queue.len());
            self.in_flight.pop_front();
        }
    }

    /// Whether to send the next batch now. While a batch is in flight, the next must be large
    /// enough to justify its own log entry, because an entry costs more than most operations do.
    fn may_send(&self, now: Instant) -> bool {
        let waiting = self.queue.len();
        let is_held = self.group_commit.holds_until(now, waiting).is_some();
        match self.in_flight.len() {
            limits::BATCHES_IN_FLIGHT_MAX.. => false,
            _ if waiting >= limits::BATCH_OPS_WORTHWHILE => true,
            0 if !is_held && self.coalesce_until.is_none() => waiting > 0,
            0 if !is_held && self.queue.iter().any(|queued| !is_churn(&queued.op)) => true,
            _ => {
                let permits = self
                    .queue
                    .iter()
                    .filter_map(|queued| queued.permit.as_ref());
                let bytes: usize = permits.map(OwnedSemaphorePermit::num_permits).sum();
                let rooms: usize = self.queue.iter().map(|it| room_count(&it.op)).sum();
                bytes >= limits::BATCH_BYTES_WORTHWHILE || rooms >= limits::BATCH_ROOMS_MAX
            }
        }
    }

    fn has_capacity(&self) -> bool {
        self.queue.len() < limits::PROPOSER_QUEUE_MAX
    }

    fn enqueue(&mut self, first: Submission) {
        self.pending.set_has_queued(true);
        if self.queue.is_empty() && self.in_flight.is_empty() {
            self.group_commit.arrived_alone(Instant::now());
        }
        self.queue.push_back(first);
        while self.has_capacity() {
            match self.submissions.try_recv() {
                Ok(submission) => self.queue.push_back(submission),
                Err(_) => return,
            }
        }
    }

    async fn send_batch(&mut self, incarnation: Incarnation) {
        let mut ops = Vec::new();
        let mut completions = Vec::new();
        let mut deadline: Option<Instant> = None;
        let (mut bytes, mut rooms) = (0, 0);
        while let Some(submission) = self.queue.front() {
            bytes += submission.op.encoded_len();
            rooms += room_count(&submission.op);
            let full = ops.len() >= limits::BATCH_OPS_MAX
                || bytes > limits::BATCH_BYTES_MAX
                || rooms > limits::BATCH_ROOMS_MAX;
            if full && !ops.is_empty() {
                break;
            }
            let Some(submission) = self.queue.pop_front() else {
                break;
            };
            deadline = match (deadline, submission.deadline) {
                (Some(a), Some(b)) => Some(a.min(b)),
                (a, b) => a.or(b),
            };
            drop(submission.permit);
            ops.push(submission.op);
            completions.push(submission.completion);
        }
        let churn = ops.iter().filter(|op| is_churn(op)).count();
        self.coalesce_until =
            (churn >= limits::BATCH_CROWD_MIN).then(|| Instant::now() + limits::BATCH_CROWD_PAUSE);
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let batch = Batch {
            incarnation,
            sequence,
            ops,
        };
        let command = encode(Body::Batch(batch.encode_to_vec().into()));
        self.metrics.sent.increment(1);
        let op_count = completions.len();
        self.metrics.operations.increment(op_count as u64);
        self.metrics.per_batch.record(op_count as f64);
        self.pending.add(sequence, completions);
        self.leader.send(command.clone()).await;
        let now = Instant::now();
        let batch = InFlight {
            sequence,
            op_count,
            first_sent: now,
            command,
            sent: now,
            deadline,
        };
        self.in_flight.push_back(batch);
    }

    /// Resends the oldest in-flight batches in order. The state machine ignores duplicates.
    async fn resend(&mut self, count: usize) {
        for batch in self.in_flight.iter_mut().take(count) {
            batch.sent = Instant::now();
            self.metrics.sent_again.increment(1);
            self.leader.send(batch.command.clone()).await;
        }
    }

    /// `now` must be the time that [`Self::may_send`] was last called with. With a later time, a
    /// held batch could be left without a timer.
    fn next_wake(&self, now: Instant) -> Instant {
        let resend = self
            .in_flight
            .front()
            .map(|batch| batch.sent + self.resend_after);
        let give_up = self
            .in_flight
            .iter()
            .filter_map(|batch| batch.deadline)
            .min();
        // All submissions have the same timeout, so the first deadline is the earliest.
        let expire = self.queue.iter().find_map(|submission| submission.deadline);
        let held = self.group_commit.holds_until(now, self.queue.len());
        let far = now + Duration::from_secs(60);
        [resend, give_up, expire, held, self.coalesce_until]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(far)
    }

    async fn on_timer(&mut self) {
        let now = Instant::now();
        self.coalesce_until.take_if(|until| *until <= now);
        for batch in &mut self.in_flight {
            if batch.deadline.is_some_and(|deadline| deadline <= now) {
                batch.deadline = None;
                self.pending.give_up(batch.sequence);
            }
        }
        if self
            .queue
            .iter()
            .any(|s| s.deadline.is_some_and(|deadline| deadline <= now))
        {
            let queue = std::mem::take(&mut self.queue);
            for submission in queue {
                if submission.deadline.is_some_and(|deadline| deadline <= now) {
                    submission.completion.fail(OperationError::Unavailable);
                } else {
                    self.queue.push_back(submission);
                }
            }
        }
        if self
            .in_flight
            .front()
            .is_some_and(|batch| batch.sent + self.resend_after <= now)
        {
            self.resend_after = RESEND_AFTER + 2 * self.leader.round_trip();
            self.resend(usize::MAX).await;
        }
    }
}

/// Whether the operation occurs in bursts when many clients connect or disconnect at once.
fn is_churn(op: &Op) -> bool {
    use Kind::{Away, Connect, Disconnect, Join, Resume};
    matches!(
        op.kind,
        Some(Connect(_) | Resume(_) | Join(_) | Away(_) | Disconnect(_))
    )
}

/// What the operation counts towards [`limits::BATCH_ROOMS_MAX`].
fn room_count(op: &Op) -> usize {
    match &op.kind {
        Some(Kind::Connect(connect)) => connect.rooms.len(),
        Some(Kind::Join(join)) => join.rooms.len(),
        Some(Kind::Leave(leave)) => leave.rooms.len(),
        Some(Kind::Publish(publish)) => publish.rooms.len() / 8,
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
