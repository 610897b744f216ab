//! Tests the proposer against a leader that only records commands, with paused time.

mod overload;

use parking_lot::Mutex;
use roomcast_proto::command::Command;
use roomcast_proto::command::{Join, Publish, op::Kind};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::*;
use crate::propose::completion::Completion;
use crate::propose::result::OperationResult;
use crate::propose::submissions::Lane;

const SECOND: Duration = Duration::from_secs(1);

fn lane(namespace: &str) -> Lane {
    Lane::Namespace(namespace.into())
}

/// What was sent to the leader, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Left {
    Register(Incarnation),
    UnusedGrant,
    Batch {
        incarnation: Incarnation,
        sequence: u64,
        ops: Vec<String>,
    },
}

#[derive(Debug, Default)]
struct Post {
    left: Mutex<Vec<Left>>,
    trouble: Notify,
    round_trip: Mutex<Duration>,
    /// A slow leader keeps its stream, and gives a grant only when it has `room`.
    is_slow: Mutex<bool>,
    room: Notify,
}

struct NotingLeader(Arc<Post>);

impl Leader for NotingLeader {
    fn send(&mut self, command: Bytes, _grant: u64) {
        if command.is_empty() {
            return self.0.left.lock().push(Left::UnusedGrant);
        }
        let command = Command::decode(command).unwrap();
        let left = match command.body.unwrap() {
            Body::Register(register) => Left::Register(register.incarnation),
            Body::Batch(batch) => {
                let batch = Batch::decode(batch).unwrap();
                Left::Batch {
                    incarnation: batch.incarnation,
                    sequence: batch.sequence,
                    ops: batch.ops.into_iter().map(name).collect(),
                }
            }
            other => panic!("a proposer sends no {other:?}"),
        };
        self.0.left.lock().push(left);
    }

    fn grant(&self, min: usize, _max: usize) -> BoxFuture<'static, GrantResponse> {
        let (post, bytes) = (Arc::clone(&self.0), min as u32);
        Box::pin(async move {
            if *post.is_slow.lock() {
                post.room.notified().await;
            }
            GrantResponse { id: 1, bytes }
        })
    }

    fn is_intact(&self) -> bool {
        *self.0.is_slow.lock()
    }

    async fn send_failed(&self) {
        self.0.trouble.notified().await;
    }

    fn round_trip(&self) -> Duration {
        *self.0.round_trip.lock()
    }
}

/// A publish, or a join if its name begins with `+`. Commas separate the rooms of a join.
fn op(name: &str) -> Op {
    if name.starts_with('+') {
        let join = Join {
            rooms: name.split_inclusive(',').map(str::to_owned).collect(),
            ..Join::default()
        };
        let kind = Some(Kind::Join(join));
        return Op { kind };
    }
    let publish = Publish {
        namespace: name.to_owned(),
        ..Publish::default()
    };
    Op {
        kind: Some(Kind::Publish(publish)),
    }
}

fn name(op: Op) -> String {
    match op.kind {
        Some(Kind::Publish(publish)) => publish.namespace,
        Some(Kind::Join(join)) => join.rooms.concat(),
        other => panic!("not sent by these tests: {other:?}"),
    }
}

type Outcomes = Arc<Mutex<Vec<(String, OperationResult)>>>;

struct Rig {
    post: Arc<Post>,
    pending: Arc<PendingBatches>,
    lease: Arc<Lease>,
    submissions: mpsc::Sender<Submission>,
    outcomes: Outcomes,
    task: JoinHandle<()>,
}

impl Rig {
    fn start() -> Self {
        let (submissions, submitted) = mpsc::channel(8192);
        let (post, pending) = (
            Arc::new(Post::default()),
            Arc::new(PendingBatches::default()),
        );
        let lease = Arc::new(Lease::new());
        let proposer = Proposer::new(
            1,
            Entropy::from_seed(1),
            Arc::clone(&pending),
            Arc::clone(&lease),
            NotingLeader(Arc::clone(&post)),
            submitted,
        );
        Self {
            post,
            pending,
            lease,
            submissions,
            outcomes: Outcomes::default(),
            task: tokio::spawn(proposer.run()),
        }
    }

    /// A proposer whose registration has been applied.
    async fn registered() -> Self {
        let rig = Self::start();
        settle().await;
        rig.register().await;
        rig
    }

    async fn register(&self) -> Incarnation {
        let left = self.left();
        let Some(Left::Register(incarnation)) = left.last().cloned() else {
            panic!("not registering: {left:?}");
        };
        assert_eq!(self.pending.incarnation(), incarnation);
        self.pending.registered(incarnation);
        settle().await;
        incarnation
    }

    async fn submit(&self, names: &[&str]) {
        for name in names {
            self.submit_until(name, Some(Instant::now() + limits::OPERATION_DEADLINE));
        }
        settle().await;
    }

    /// An operation that is large enough to be sent while another batch is in flight.
    async fn submit_large(&self, name: &str) {
        let deadline = Some(Instant::now() + limits::OPERATION_DEADLINE);
        self.submit_sized(name, deadline, limits::BATCH_BYTES_WORTHWHILE);
        settle().await;
    }

    fn submit_until(&self, name: &str, deadline: Option<Instant>) {
        self.submit_sized(name, deadline, 1);
    }

    fn submit_sized(&self, name: &str, deadline: Option<Instant>, bytes: usize) {
        self.submit_in(lane("/"), name, deadline, bytes);
    }

    fn submit_in(&self, lane: Lane, name: &str, deadline: Option<Instant>, bytes: usize) {
        let (outcomes, named) = (Arc::clone(&self.outcomes), name.to_owned());
        let call = move |outcome, _| outcomes.lock().push((named, outcome));
        let submission = Submission {
            is_ordered: false,
            lane,
            kind: op(name).kind.unwrap(),
            bytes: bytes.max(name.len()),
            memory: None,
            growth: None,
            completion: Completion::Call(Box::new(call)),
            deadline,
        };
        self.submissions.try_send(submission).unwrap();
    }

    /// Completes a batch of `op_count` operations, as the fan-out would.
    async fn apply(&self, sequence: u64, op_count: u32) {
        for op in 0..op_count {
            let incarnation = self.pending.incarnation();
            let completion = self.pending.take(incarnation, sequence, op);
            assert!(matches!(completion, Completion::Call(_)), "{sequence}.{op}");
        }
        settle().await;
    }

    /// The commands sent since the last call.
    fn left(&self) -> Vec<Left> {
        std::mem::take(&mut *self.post.left.lock())
    }

    /// The sequence numbers and operations of the batches sent since the last call.
    fn batches(&self) -> Vec<(u64, String)> {
        let batch = |left| match left {
            Left::Batch { sequence, ops, .. } => (sequence, ops.join(" ")),
            other => panic!("not a batch: {other:?}"),
        };
        self.left().into_iter().map(batch).collect()
    }

    fn outcomes(&self) -> Vec<(String, OperationResult)> {
        std::mem::take(&mut *self.outcomes.lock())
    }

    fn failed(&self) -> Vec<(String, OperationError)> {
        let failure = |(name, outcome)| match outcome {
            Err(failure) => (name, failure),
            other => panic!("{name}: {other:?}"),
        };
        self.outcomes().into_iter().map(failure).collect()
    }
}

/// Runs every task until it blocks, without advancing time.
async fn settle() {
    for _ in 0..50 {
        tokio::task::yield_now().await;
    }
}

async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
    settle().await;
}

fn batch(sequence: u64, ops: &str) -> (u64, String) {
    (sequence, ops.to_owned())
}

fn failed(name: &str, failure: OperationError) -> (String, OperationError) {
    (name.to_owned(), failure)
}

#[tokio::test(start_paused = true)]
async fn nothing_is_proposed_before_the_registration_is_seen() {
    let rig = Rig::start();
    settle().await;
    rig.submit(&["a"]).await;
    assert_eq!(rig.failed(), [failed("a", OperationError::Unavailable)]);
    pass(SECOND).await;
    let left = rig.left();
    assert!(left.len() >= 3, "a registration is sent again: {left:?}");
    assert!(
        left.iter().all(|one| *one == left[0]),
        "the same one: {left:?}"
    );
    assert!(!rig.lease.holds());
    rig.pending.registered(rig.pending.incarnation());
    settle().await;
    assert!(rig.lease.holds());
    rig.submit(&["b"]).await;
    assert_eq!(rig.batches(), [batch(1, "b")]);
}

#[tokio::test(start_paused = true)]
async fn operations_accumulate_while_batches_are_in_flight() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit(&["b"]).await;
    assert_eq!(rig.batches(), [batch(1, "a")]);
    // With the waiting byte, this reaches the threshold and still needs no grant.
    let fill = async |name| {
        rig.submit_sized(name, None, limits::BATCH_BYTES_WORTHWHILE - 1);
        settle().await;
    };
    fill("c").await;
    assert_eq!(rig.batches(), [batch(2, "b c")], "it is worth its own way");
    assert_eq!(limits::BATCHES_IN_FLIGHT_MAX, 2);
    rig.submit(&["d"]).await;
    fill("e").await;
    assert_eq!(rig.batches(), []);
    rig.apply(1, 1).await;
    assert_eq!(
        rig.batches(),
        [batch(3, "d e")],
        "in the order of submission"
    );
    rig.submit(&["f"]).await;
    rig.apply(2, 2).await;
    assert_eq!(rig.batches(), []);
    rig.apply(3, 2).await;
    pass(limits::GROUP_COMMIT_DELAY).await;
    assert_eq!(rig.batches(), [batch(4, "f")]);
    rig.apply(4, 1).await;
    assert!(!rig.pending.is_busy());
    pass(60 * SECOND).await;
    assert_eq!(rig.batches(), [], "what was seen applied is not sent again");
}

#[tokio::test(start_paused = true)]
async fn enough_small_operations_also_trigger_a_batch() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit(&["b"; limits::BATCH_OPS_WORTHWHILE - 1]).await;
    assert_eq!(rig.batches(), [batch(1, "a")]);
    rig.submit(&["b"]).await;
    let sent = rig.batches();
    assert_eq!(sent[0].1.split(' ').count(), limits::BATCH_OPS_WORTHWHILE);
}

#[tokio::test(start_paused = true)]
async fn the_number_of_operations_per_batch_is_limited() {
    let rig = Rig::registered().await;
    let names: Vec<String> = (0..limits::BATCH_OPS_MAX + 1)
        .map(|n| n.to_string())
        .collect();
    rig.submit(&names.iter().map(String::as_str).collect::<Vec<_>>())
        .await;
    let sent = rig.batches();
    assert_eq!(sent[0].1.split(' ').count(), limits::BATCH_OPS_MAX);
    rig.apply(1, limits::BATCH_OPS_MAX as u32).await;
    assert_eq!(
        rig.batches(),
        [batch(2, &limits::BATCH_OPS_MAX.to_string())]
    );
}

#[tokio::test(start_paused = true)]
async fn the_number_of_rooms_per_batch_is_limited() {
    let rig = Rig::registered().await;
    let half = "+,".repeat(limits::BATCH_ROOMS_MAX / 2);
    let oversized = "+,".repeat(limits::BATCH_ROOMS_MAX + 1);
    rig.submit(&[&half, "a", &half, "+b", &oversized]).await;
    let first = batch(1, &format!("{half} a {half}"));
    assert_eq!(rig.batches(), [first, batch(2, "+b")]);
    rig.apply(1, 3).await;
    assert_eq!(rig.batches(), [batch(3, &oversized)]);
}

#[tokio::test(start_paused = true)]
async fn a_suspended_batch_is_sent_again_at_once_and_its_successor_afterwards() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit_large("b").await;
    rig.left();
    rig.pending.suspend(rig.pending.incarnation());
    pass(Duration::from_millis(1)).await;
    assert_eq!(rig.batches(), [batch(1, "a")]);
    rig.apply(1, 1).await;
    assert_eq!(rig.batches(), [batch(2, "b")]);
}

#[tokio::test(start_paused = true)]
async fn an_oversized_operation_gets_its_own_batch() {
    let rig = Rig::registered().await;
    let large = "x".repeat(limits::BATCH_BYTES_MAX + 1);
    rig.submit(&["a"]).await;
    rig.submit_large(&large).await;
    rig.submit(&["b"]).await;
    assert_eq!(rig.batches(), [batch(1, "a"), batch(2, &large)]);
    rig.apply(1, 1).await;
    rig.apply(2, 1).await;
    assert_eq!(rig.batches(), [batch(3, "b")]);
}

#[tokio::test(start_paused = true)]
async fn after_a_failure_all_in_flight_batches_are_resent_in_order() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit_large("b").await;
    rig.submit(&["c"]).await;
    rig.left();
    rig.post.trouble.notify_one();
    pass(RETRY_PAUSE).await;
    assert_eq!(rig.batches(), [batch(1, "a"), batch(2, "b")]);
    assert_eq!(rig.failed(), [], "a refusal decides nothing");
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_an_outcome_is_sent_again_unchanged() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    let first = rig.left();
    let round_trip = Duration::from_millis(400);
    *rig.post.round_trip.lock() = round_trip;
    for wait in [RESEND_AFTER, RESEND_AFTER + 2 * round_trip] {
        pass(wait - Duration::from_millis(50)).await;
        assert_eq!(rig.left(), []);
        pass(Duration::from_millis(60)).await;
        assert_eq!(rig.left(), first);
    }
}

#[tokio::test(start_paused = true)]
async fn at_its_deadline_a_queued_operation_is_unavailable_and_a_sent_one_unknown() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit_large("b").await;
    rig.submit(&["queued"]).await;
    rig.submit_until("must", None);
    pass(limits::OPERATION_DEADLINE - Duration::from_millis(100)).await;
    assert_eq!(rig.failed(), []);
    pass(Duration::from_millis(200)).await;
    let expected = [
        failed("a", OperationError::UnknownOutcome),
        failed("b", OperationError::UnknownOutcome),
        failed("queued", OperationError::Unavailable),
    ];
    assert_eq!(rig.failed(), expected);
    rig.left();
    pass(SECOND).await;
    let again = rig.batches();
    assert!(
        again.starts_with(&[batch(1, "a"), batch(2, "b")]),
        "they go on: {again:?}"
    );
    rig.pending.take(rig.pending.incarnation(), 1, 0);
    rig.pending.take(rig.pending.incarnation(), 2, 0);
    settle().await;
    assert_eq!(
        rig.batches(),
        [batch(3, "must")],
        "no deadline: it happens in the end"
    );
}

#[tokio::test(start_paused = true)]
async fn each_operation_of_a_batch_keeps_its_own_deadline() {
    let rig = Rig::registered().await;
    rig.submit_until("old", Some(Instant::now() + SECOND));
    rig.submit(&["fresh"]).await;
    assert_eq!(rig.batches(), [batch(1, "old fresh")]);
    pass(2 * SECOND).await;
    assert_eq!(
        rig.failed(),
        [failed("old", OperationError::UnknownOutcome)]
    );
    pass(limits::OPERATION_DEADLINE).await;
    assert_eq!(
        rig.failed(),
        [failed("fresh", OperationError::UnknownOutcome)]
    );
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_has_waited_for_a_busy_leader_gets_the_whole_time_to_commit() {
    let rig = Rig::registered().await;
    rig.submit_until("old", Some(Instant::now() + SECOND));
    for _ in 0..5 {
        assert_eq!(rig.failed(), []);
        rig.lease.granted();
        pass(SECOND).await;
    }
    pass(SECOND / 4).await;
    assert_eq!(
        rig.failed(),
        [failed("old", OperationError::UnknownOutcome)]
    );
}

#[tokio::test(start_paused = true)]
async fn a_detach_ends_the_incarnation_and_the_next_one_starts_at_sequence_one() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit_large("b").await;
    rig.submit(&["queued"]).await;
    rig.left();
    let old = rig.pending.incarnation();
    rig.lease.revoke();
    assert!(rig.pending.end(old, OperationError::Unavailable));
    settle().await;
    let expected = ["a", "b", "queued"].map(|name| failed(name, OperationError::Unavailable));
    assert_eq!(rig.failed(), expected, "surely not written");
    let new = rig.register().await;
    assert_ne!(new, old);
    assert!(rig.lease.holds());
    rig.submit(&["c"]).await;
    assert_eq!(
        rig.left(),
        [Left::Batch {
            incarnation: new,
            sequence: 1,
            ops: vec!["c".into()]
        }]
    );
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_ends_the_incarnation_with_unknown_outcomes() {
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    rig.submit_large("b").await;
    rig.submit(&["queued"]).await;
    rig.left();
    pass(SECOND).await;
    rig.left();
    assert!(rig.lease.expire(SECOND));
    settle().await;
    let expected = [
        failed("a", OperationError::UnknownOutcome),
        failed("b", OperationError::UnknownOutcome),
        failed("queued", OperationError::Unavailable),
    ];
    assert_eq!(rig.failed(), expected);
    assert!(matches!(rig.left()[..], [Left::Register(_)]));
}

#[tokio::test(start_paused = true)]
async fn a_lease_lost_by_an_earlier_incarnation_does_not_end_the_current_one() {
    let rig = Rig::registered().await;
    pass(SECOND).await;
    // Both happen at once. The detach is noticed first, which makes the lost lease stale.
    assert!(rig.lease.expire(SECOND));
    assert!(
        rig.pending
            .end(rig.pending.incarnation(), OperationError::Unavailable)
    );
    settle().await;
    let incarnation = rig.register().await;
    settle().await;
    assert_eq!(
        rig.pending.incarnation(),
        incarnation,
        "it registered once more for nothing"
    );
    rig.submit(&["a"]).await;
    assert_eq!(rig.batches(), [batch(1, "a")]);
}

#[tokio::test(start_paused = true)]
async fn the_proposer_stops_when_its_senders_are_dropped() {
    let Rig {
        task, submissions, ..
    } = Rig::registered().await;
    drop(submissions);
    task.await.unwrap();
}

/// Overlaps enough batches to start a group commit. Batch 3 has just been applied, and `d` waits.
async fn with_overlapping_operations() -> Rig {
    assert_eq!(limits::GROUP_COMMIT_ROUNDS_MIN, 3);
    let rig = Rig::registered().await;
    rig.submit(&["a"]).await;
    for (sequence, next) in [(1, "b"), (2, "c"), (3, "d")] {
        rig.submit(&[next]).await;
        rig.apply(sequence, 1).await;
    }
    assert_eq!(rig.batches(), [batch(1, "a"), batch(2, "b"), batch(3, "c")]);
    rig
}

#[tokio::test(start_paused = true)]
async fn a_held_batch_leaves_after_the_delay_and_a_shutdown_waits_for_it() {
    let rig = with_overlapping_operations().await;
    assert!(rig.pending.is_busy());
    pass(limits::GROUP_COMMIT_DELAY).await;
    assert_eq!(rig.batches(), [batch(4, "d")]);
    rig.apply(4, 1).await;
    assert!(!rig.pending.is_busy());
}

#[tokio::test(start_paused = true)]
async fn callers_that_wait_for_their_acknowledgements_share_batches_without_a_delay() {
    let rig = with_overlapping_operations().await;
    rig.submit(&["e"]).await;
    assert_eq!(rig.batches(), [batch(4, "d e")]);
    for sequence in 5..10 {
        rig.apply(sequence - 1, 2).await;
        rig.submit(&["f"]).await;
        rig.submit(&["g"]).await;
        assert_eq!(rig.batches(), [batch(sequence, "f g")]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_operation_is_not_held() {
    let rig = with_overlapping_operations().await;
    rig.submit(&["e"]).await;
    rig.apply(4, 2).await;
    rig.submit_large("f").await;
    assert_eq!(rig.batches(), [batch(4, "d e"), batch(5, "f")]);
}

#[tokio::test(start_paused = true)]
async fn a_pause_ends_the_group_commit() {
    let rig = with_overlapping_operations().await;
    rig.submit(&["e"]).await;
    rig.apply(4, 2).await;
    pass(limits::GROUP_COMMIT_DELAY).await;
    rig.submit(&["f", "g"]).await;
    rig.apply(5, 2).await;
    rig.submit(&["h"]).await;
    assert_eq!(rig.batches()[1..], [batch(5, "f g"), batch(6, "h")]);
}

/// Time does not advance, so a held batch would never be sent.
#[tokio::test(start_paused = true)]
async fn a_lone_caller_with_small_bursts_is_never_held() {
    let rig = Rig::registered().await;
    let mut sequence = 0;
    for burst in (0..200).map(|round| 1 + round * round % 7) {
        // The first operation of a burst leaves before the others arrive.
        rig.submit(&["first"]).await;
        rig.submit(&vec!["rest"; burst - 1]).await;
        for op_count in [1, burst - 1].into_iter().filter(|count| *count > 0) {
            sequence += 1;
            assert_eq!(rig.batches().len(), 1, "batch {sequence}");
            rig.apply(sequence, op_count as u32).await;
        }
    }
}
