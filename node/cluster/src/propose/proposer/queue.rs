//! The operations that wait for a batch
//! (docs/internals/overload-control.md, "The proposer's queue").
//!
//! Each namespace has a lane that keeps its order, and the lanes share the log by bytes. Nothing
//! overtakes an admin command. This module bounds how long an operation waits.
//!
//! A publish that has waited for 3 seconds is rejected as `overloaded`. Until its namespace's queue
//! is empty, publishes beyond one second of work are then rejected on arrival. Other operations
//! wait for 4 seconds, so they outlast the publishes before them. So do the publishes of a
//! namespace whose queue has at most 1 KiB. All operations of a backend with channels wait for 5
//! seconds, because they depend on each other. While there is a leader, every batch has 5 seconds
//! to commit, counted from when it is first sent.

use std::time::Duration;

use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::time::Instant;

use super::batch_rule::{BatchBudget, BatchRule, Totals};
use super::fair_queue::{FairQueue, Item, Key};
use crate::propose::result::OperationError;
use crate::propose::submissions::{Lane, Submission};
use crate::propose::window::bytes_within;

/// A publish that has waited this long for a working log is rejected. This outlasts a pause of the
/// disks, and leaves time to commit before the deadline.
pub(super) const PUBLISH_WAIT_MAX: Duration = Duration::from_secs(3);
/// The same for other operations. They outlast the publishes before them.
const OTHER_WAIT_MAX: Duration = Duration::from_secs(4);
/// A lane of this size has not caused an overload, so its publishes wait like other operations.
const LIGHT_BYTES: usize = 1024;
/// After a rejection, a lane accepts only the publishes that it can pass on in this time.
const OVERLOADED_WAIT: Duration = Duration::from_secs(1);
/// The shortest time between two searches for overdue operations.
const SWEEP_PAUSE: Duration = Duration::from_millis(50);

impl Key for Lane {
    fn is_urgent(&self) -> bool {
        matches!(self, Self::Admin)
    }
}

impl Item for Submission {
    /// A batch has a limited number of operations, so each costs at least its part of the bytes.
    const COST_MIN: usize = limits::BATCH_BYTES_MAX / limits::BATCH_OPS_MAX;

    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The bytes beyond which an overloaded lane rejects publishes on arrival.
type OverloadLimit = Option<usize>;

/// One group's waiting operations.
#[derive(Debug, Default)]
pub(super) struct Queue {
    lanes: FairQueue<Lane, Submission, OverloadLimit>,
    totals: Totals,
    sweep_at: Option<Instant>,
}

impl Queue {
    pub(super) fn totals(&self) -> Totals {
        self.totals
    }

    /// When to call [`Self::sweep`].
    pub(super) fn sweep_at(&self) -> Option<Instant> {
        self.sweep_at
    }

    /// The size of the largest operation that is next in its lane.
    pub(super) fn largest_next(&self) -> usize {
        self.lanes.heads().map(|it| it.bytes).max().unwrap_or(0)
    }

    /// Adds an operation, or rejects a publish that its lane could not pass on in time.
    pub(super) fn push(&mut self, submission: Submission) {
        let may_be_rejected = submission.is_publish() && !submission.is_ordered;
        let admits = |lane_bytes, limit: &OverloadLimit| {
            !may_be_rejected || limit.is_none_or(|limit| lane_bytes <= limit)
        };
        let (totals, overdue) = (
            self.totals.with(&submission),
            overdue_at(&submission, false),
        );
        if let Some(rejected) = self.lanes.push(submission.lane.clone(), submission, admits) {
            return reject(rejected);
        }
        self.totals = totals;
        self.sweep_at = self.sweep_at.into_iter().chain(overdue).min();
    }

    /// Removes the operations of the next batch, and returns them in the order of their arrival.
    pub(super) fn take(&mut self, budget: BatchBudget) -> Vec<Submission> {
        let mut rule = BatchRule::new(budget, self.totals);
        let batch = self.lanes.take(&mut rule);
        self.totals = rule.rest();
        self.sweep_at.take_if(|_| self.totals.count == 0);
        batch
    }

    /// Fails the overdue operations. Without a leader, they wait until their deadline.
    pub(super) fn sweep(&mut self, now: Instant, has_leader: bool) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        self.lanes.sift(|submission, lane| {
            if has_leader && is_due(overdue_at(&submission, lane.bytes <= LIGHT_BYTES)) {
                let limit = bytes_within(OVERLOADED_WAIT, lane.served_bytes, PUBLISH_WAIT_MAX);
                *lane.state = Some(limit);
                reject(submission);
            } else if is_due(submission.deadline) {
                submission.completion.fail(OperationError::Unavailable);
            } else {
                return Some(submission);
            }
            None
        });
        self.totals = self.lanes.items().fold(Totals::default(), Totals::with);
        let next = self.lanes.items().filter_map(|it| overdue_at(it, false));
        self.sweep_at = next.min().map(|at| at.max(now + SWEEP_PAUSE));
    }

    /// Fails all operations as unavailable.
    pub(super) fn clear(&mut self) {
        std::mem::take(self).lanes.sift(|submission, _| {
            submission.completion.fail(OperationError::Unavailable);
            None
        });
    }
}

/// When an operation has waited too long for a working log.
fn overdue_at(submission: &Submission, is_lane_light: bool) -> Option<Instant> {
    let wait = match submission.is_publish() && !is_lane_light {
        _ if submission.is_ordered => limits::OPERATION_DEADLINE,
        true => PUBLISH_WAIT_MAX,
        false => OTHER_WAIT_MAX,
    };
    Some(submission.deadline? - limits::OPERATION_DEADLINE.saturating_sub(wait))
}

fn reject(submission: Submission) {
    metrics::overloads("log").increment(1);
    submission.completion.fail(OperationError::Overloaded);
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::op::Kind;

    use super::*;

    #[test]
    fn an_ordered_publish_waits_as_long_as_the_operations_after_it() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        for is_ordered in [true, false, true, false] {
            queue.push(Submission {
                is_ordered,
                deadline: Some(now + limits::OPERATION_DEADLINE),
                ..Submission::new(
                    Lane::Namespace("/a".into()),
                    Kind::Publish(Default::default()),
                )
            });
            queue.sweep(now + OTHER_WAIT_MAX, true);
        }
        let batch = queue.take(BatchBudget::Any(usize::MAX));
        assert!(batch.len() == 2 && batch.iter().all(|it| it.is_ordered));
    }

    #[test]
    fn an_admin_command_passes_a_flood_and_keeps_its_place_within_a_batch() {
        for (earlier, place) in [(2, 2), (2000, limits::BATCH_OPS_MAX - 1)] {
            let mut queue = Queue::default();
            let flooded = Lane::Namespace("/a".into());
            for lane in [vec![flooded.clone(); earlier], vec![Lane::Admin, flooded]].concat() {
                let kind = Kind::Away(Default::default());
                queue.push(Submission::new(lane, kind));
            }
            let batch = queue.take(BatchBudget::Any(usize::MAX));
            assert_eq!(batch[place].lane, Lane::Admin);
        }
    }
}
