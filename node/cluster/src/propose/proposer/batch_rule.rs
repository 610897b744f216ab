//! Decides which waiting operations form the next batch.
//!
//! - **Size.** A batch ends at the first operation that exceeds its budget or a limit of an entry.
//!   It always has room for its first operation.
//! - **Grants.** Without a grant, a batch passes over an operation that exceeds the budget, and
//!   over most publishes of a backlog. The other lanes continue.
//! - **Barriers.** A node-wide operation waits for every earlier operation, because a report about
//!   the node describes their effects.

use roomcast_types::limits;

use super::fair_queue::{Rule, Verdict};
use crate::propose::submissions::{Lane, Submission};

/// A lane with at most this fraction of the budget is quiet, and its publishes need no grant. That
/// is 1 KiB of the smallest budget: a few chat messages. A larger part would let many lanes
/// together flood the log past the leader's grants.
const QUIET_LANE_DIVISOR: usize = 64;
/// The other publishes of a backlog may fill this fraction of a batch without a grant. Their lanes
/// thus advance while the grant is pending, and most of the batch remains for quiet lanes.
const BACKLOG_DIVISOR: usize = 8;

/// How large the next batch may be.
#[derive(Debug, Clone, Copy)]
pub(super) enum BatchBudget {
    /// The first operation may have any size.
    Any(usize),
    /// Larger operations wait for a grant. So do most publishes while the queue has more bytes.
    Small(usize),
}

/// Sums over operations.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Totals {
    pub(super) count: usize,
    pub(super) bytes: usize,
    pub(super) rooms: usize,
}

impl Totals {
    pub(super) fn with(self, submission: &Submission) -> Self {
        Self {
            count: self.count + 1,
            bytes: self.bytes + submission.bytes,
            rooms: self.rooms + submission.room_count(),
        }
    }

    pub(super) fn without(self, part: Self) -> Self {
        Self {
            count: self.count - part.count,
            bytes: self.bytes - part.bytes,
            rooms: self.rooms - part.rooms,
        }
    }

    fn fits(self, bytes_max: usize) -> bool {
        self.count <= limits::BATCH_OPS_MAX
            && self.rooms <= limits::BATCH_ROOMS_MAX
            && self.bytes <= bytes_max.min(limits::BATCH_BYTES_MAX)
    }
}

/// Selects the operations of one batch.
#[derive(Debug)]
pub(super) struct BatchRule {
    budget: BatchBudget,
    /// The operations that waited before this batch.
    waiting: Totals,
    batch: Totals,
}

impl BatchRule {
    pub(super) fn new(budget: BatchBudget, waiting: Totals) -> Self {
        Self {
            budget,
            waiting,
            batch: Totals::default(),
        }
    }

    /// The operations that are not in the batch.
    pub(super) fn rest(&self) -> Totals {
        self.waiting.without(self.batch)
    }

    fn needs_grant(&self, next: &Submission, lane_bytes: usize) -> bool {
        let BatchBudget::Small(budget) = self.budget else {
            return false;
        };
        // The whole queue counts, because many lanes can be as heavy together as a single one.
        let is_backlog = next.is_publish()
            && self.rest().bytes > budget
            && lane_bytes > budget / QUIET_LANE_DIVISOR;
        next.bytes > budget
            || is_backlog && self.batch.bytes + next.bytes > budget / BACKLOG_DIVISOR
    }
}

impl Rule<Lane, Submission> for BatchRule {
    fn is_barrier(&self, lane: &Lane) -> bool {
        matches!(lane, Lane::NodeWide)
    }

    fn examine(&mut self, next: &Submission, lane_bytes: usize) -> Verdict {
        if self.needs_grant(next, lane_bytes) {
            return Verdict::SkipLane;
        }
        let (BatchBudget::Any(bytes_max) | BatchBudget::Small(bytes_max)) = self.budget;
        let larger = self.batch.with(next);
        if self.batch.count > 0 && !larger.fits(bytes_max) {
            return Verdict::Stop;
        }
        self.batch = larger;
        Verdict::Take
    }

    fn count_max(&self) -> usize {
        self.waiting.count.min(limits::BATCH_OPS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::op::Kind;

    use super::BatchBudget::{Any, Small};
    use super::Verdict::{SkipLane, Stop, Take};
    use super::*;

    const KIB: usize = 1024;

    fn sized(kind: Kind, bytes: usize) -> Submission {
        Submission {
            bytes,
            ..Submission::new(Lane::Namespace("/".into()), kind)
        }
    }

    fn rule(budget: BatchBudget, bytes: usize) -> BatchRule {
        let (count, rooms) = (10_000, 0);
        let waiting = Totals {
            count,
            bytes,
            rooms,
        };
        BatchRule::new(budget, waiting)
    }

    #[test]
    fn only_the_first_operation_of_a_granted_batch_may_exceed_the_budget() {
        let large = sized(Kind::Away(Default::default()), 100 * KIB);
        let mut granted = rule(Any(64 * KIB), 1024 * KIB);
        assert_eq!([(); 2].map(|()| granted.examine(&large, 0)), [Take, Stop]);
        assert_eq!(granted.rest().bytes, 924 * KIB);
        let mut ungranted = rule(Small(64 * KIB), 1024 * KIB);
        assert_eq!(ungranted.examine(&large, 0), SkipLane);
    }

    #[test]
    fn a_backlog_of_publishes_leaves_most_of_an_ungranted_batch_to_the_others() {
        let publish = sized(Kind::Publish(Default::default()), KIB);
        let away = sized(Kind::Away(Default::default()), KIB);
        for (next, lane_kib, waiting_kib, expected) in [
            (&publish, 2, 1024, (8, SkipLane)),
            (&publish, 1, 1024, (64, Stop)),
            (&away, 2, 1024, (64, Stop)),
            // With 8 KiB taken, the rest fits one batch.
            (&publish, 2, 72, (64, Stop)),
        ] {
            let mut rule = rule(Small(64 * KIB), waiting_kib * KIB);
            let verdicts = std::iter::repeat_with(|| rule.examine(next, lane_kib * KIB));
            let end = verdicts.take(100).enumerate().find(|it| it.1 != Take);
            assert_eq!(end, Some(expected), "{lane_kib} of {waiting_kib} KiB");
        }
    }
}
