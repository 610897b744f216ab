//! Collects the batches of several nodes, so that the leader appends them together.
//!
//! A *round* is the batches of one append. They stay separate entries, but share one write and one
//! sync on each member, and one message to each follower. A round has at most one batch per
//! producer.

use std::collections::VecDeque;

use bytes::Bytes;
use roomcast_raft::ProposeError;
use roomcast_types::ids::Incarnation;
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::admission::BatchId;
use super::group_commit::GroupCommit;
use super::window::LanePermit;

/// A round of this size is appended without a wait. It has about as many small operations as
/// [`limits::BATCH_OPS_WORTHWHILE`], and its producer may already have sent the next batch.
const ROUND_BYTES_WORTHWHILE: usize = 8 * 1024;

/// A batch that has room in the window, and waits for its round to be appended.
#[derive(Debug)]
pub(super) struct HeldBatch {
    /// The term in which its sequence number was checked.
    pub(super) term: u64,
    pub(super) id: BatchId,
    pub(super) command: Bytes,
    pub(super) permit: LanePermit,
    pub(super) appended: oneshot::Sender<Result<(), ProposeError>>,
}

/// One group's open round, and its rounds between append and apply.
#[derive(Debug)]
pub(super) struct Rounds {
    open: Vec<HeldBatch>,
    /// The last index and the producers of each round, in log order.
    in_flight: VecDeque<(u64, Vec<Incarnation>)>,
    /// Counts producers. The batches of one producer cannot share a round, so they never wait for
    /// each other.
    group_commit: GroupCommit,
}

impl Rounds {
    pub(super) fn new() -> Self {
        Self {
            open: Vec::new(),
            in_flight: VecDeque::new(),
            group_commit: GroupCommit::new(limits::LEADER_COMMIT_DELAY),
        }
    }

    /// Whether the open round must be appended before a batch can be checked in `term`.
    pub(super) fn blocks(&self, term: u64, batch: BatchId) -> bool {
        let blocks =
            |held: &HeldBatch| held.term != term || held.id.incarnation == batch.incarnation;
        self.open.iter().any(blocks)
    }

    /// Adds a batch to the open round. Returns until when the round waits, if it does.
    pub(super) fn hold(&mut self, now: Instant, batch: HeldBatch) -> Option<Instant> {
        debug_assert!(!self.blocks(batch.term, batch.id));
        if self.open.is_empty() && self.in_flight.is_empty() {
            self.group_commit.arrived_alone(now);
        }
        self.open.push(batch);
        let bytes: usize = self.open.iter().map(|held| held.command.len()).sum();
        let until = self.group_commit.holds_until(now, self.open.len());
        until.filter(|_| bytes < ROUND_BYTES_WORTHWHILE)
    }

    /// Takes the open round.
    pub(super) fn take(&mut self) -> Vec<HeldBatch> {
        std::mem::take(&mut self.open)
    }

    /// Records that a round was appended.
    pub(super) fn appended(&mut self, last_index: u64, round: &[HeldBatch]) {
        let producers = round.iter().map(|held| held.id.incarnation).collect();
        self.in_flight.push_back((last_index, producers));
    }

    /// Records that the entries up to `index` are applied.
    pub(super) fn applied(&mut self, now: Instant, index: u64) {
        let count = self.in_flight.partition_point(|(last, _)| *last <= index);
        if count == 0 {
            return;
        }
        let open = self.open.iter().map(|held| &held.id.incarnation);
        let in_flight = self.in_flight.iter().flat_map(|(_, producers)| producers);
        let mut active = Vec::from_iter(in_flight.chain(open));
        active.sort_unstable();
        active.dedup();
        let committed = self.in_flight[count - 1].1.len();
        self.group_commit
            .committed(now, committed, active.len() - committed);
        self.in_flight.drain(..count);
    }

    /// Rejects the open round, and forgets those in flight, which another leader may replace.
    pub(super) fn step_down(&mut self) {
        self.open.clear();
        self.in_flight.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use roomcast_raft::Timings;

    use super::*;
    use crate::propose::window::Window;

    const TERM: u64 = 1;

    /// A leader whose time stands still, unless a test advances `now`.
    struct Leader {
        rounds: Rounds,
        now: Instant,
        index: u64,
    }

    fn id(incarnation: Incarnation) -> BatchId {
        let sequence = 1;
        BatchId {
            incarnation,
            sequence,
        }
    }

    impl Leader {
        fn new() -> Self {
            let (rounds, now, index) = (Rounds::new(), Instant::now(), 0);
            Self { rounds, now, index }
        }

        /// A leader that has just committed, and expects three producers.
        fn busy() -> Self {
            let mut leader = Self::new();
            for _ in 0..limits::GROUP_COMMIT_ROUNDS_MIN {
                leader.rounds.group_commit.committed(leader.now, 1, 2);
            }
            leader
        }

        /// Offers a batch. Returns the size of the appended round, or `None` if the batch waits.
        async fn offer(&mut self, producer: Incarnation, bytes: usize) -> Option<usize> {
            let window = Window::new(&Timings::regional(), 0);
            let batch = HeldBatch {
                term: TERM,
                id: id(producer),
                command: vec![0; bytes].into(),
                permit: window.enter(&window.granted, bytes, bytes).await,
                appended: oneshot::channel().0,
            };
            let waits = self.rounds.hold(self.now, batch).is_some();
            (!waits).then(|| self.append())
        }

        fn append(&mut self) -> usize {
            let round = self.rounds.take();
            self.index += round.len() as u64;
            self.rounds.appended(self.index, &round);
            round.len()
        }

        fn apply(&mut self, index: u64) {
            self.rounds.applied(self.now, index);
        }
    }

    #[tokio::test]
    async fn one_producer_never_waits_however_many_batches_it_has_in_flight() {
        let mut leader = Leader::new();
        for index in 0..100_u64 {
            assert_eq!(leader.offer(7, 10).await, Some(1));
            leader.apply(index.saturating_sub(index % 3));
        }
    }

    #[tokio::test]
    async fn a_sequential_publisher_that_changes_nodes_never_waits() {
        let mut leader = Leader::new();
        for producer in (0..3).cycle().take(100) {
            assert_eq!(leader.offer(producer, 10).await, Some(1));
            leader.apply(leader.index);
        }
    }

    #[tokio::test]
    async fn overlapping_producers_share_rounds_that_leave_as_soon_as_all_have_arrived() {
        let mut leader = Leader::new();
        let mut sizes = Vec::new();
        // Each producer sends its next batch after its previous one is applied.
        let mut producers = (0..3).cycle();
        let mut idle = 3;
        for _ in 0..10 {
            for producer in producers.by_ref().take(std::mem::take(&mut idle)) {
                sizes.extend(leader.offer(producer, 10).await);
            }
            let (last, round) = leader.rounds.in_flight[0].clone();
            leader.apply(last);
            idle = round.len();
        }
        assert_eq!(sizes[sizes.len() - 3..], [3, 3, 3], "{sizes:?}");
    }

    #[tokio::test]
    async fn a_round_waits_until_the_delay_after_the_last_commit_at_most() {
        let mut leader = Leader::busy();
        assert_eq!(leader.offer(1, 10).await, None);
        leader.now += limits::LEADER_COMMIT_DELAY - Duration::from_micros(1);
        let until = leader.rounds.group_commit.holds_until(leader.now, 1);
        assert_eq!(until, Some(leader.now + Duration::from_micros(1)));
        leader.now += Duration::from_micros(1);
        assert_eq!(leader.offer(2, 10).await, Some(2));
    }

    #[tokio::test]
    async fn a_large_round_does_not_wait() {
        let mut leader = Leader::busy();
        assert_eq!(leader.offer(1, ROUND_BYTES_WORTHWHILE - 1).await, None);
        assert_eq!(leader.offer(2, 1).await, Some(2));
    }

    #[tokio::test]
    async fn an_open_round_blocks_its_producers_and_other_terms_until_the_leader_steps_down() {
        let mut leader = Leader::busy();
        assert_eq!(leader.offer(1, 10).await, None);
        let blocks = |(term, producer)| leader.rounds.blocks(term, id(producer));
        let cases = [(TERM, 1), (TERM + 1, 2), (TERM, 2)];
        assert_eq!(cases.map(blocks), [true, true, false]);
        leader.rounds.step_down();
        assert!(leader.rounds.take().is_empty());
    }
}
