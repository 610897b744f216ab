//! The operations that wait for a batch
//! (docs/internals/overload-control.md, "The proposer's queue").
//!
//! Each namespace has a lane that keeps its order. The lanes share the log by bytes, using
//! start-time fair queuing. A node-wide operation never overtakes an earlier operation, and
//! nothing overtakes an admin command.
//!
//! A publish that has waited for 3 seconds is rejected as `overloaded`. Until its namespace's queue
//! is empty, publishes beyond one second of work are then rejected on arrival. Other operations
//! wait for 4 seconds, so they outlast the publishes before them. So do the publishes of a
//! namespace whose queue has at most 1 KiB. All operations of a backend with channels wait for 5
//! seconds, because they depend on each other. While there is a leader, every batch has 5 seconds
//! to commit, counted from when it is first sent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::time::Instant;

use crate::propose::result::OperationError;
use crate::propose::submissions::{ADMIN, NODE_WIDE, Submission};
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
/// A batch has a limited number of operations, so each counts as at least its part of the bytes.
const COST_MIN: usize = limits::BATCH_BYTES_MAX / limits::BATCH_OPS_MAX;

/// How large the next batch may be.
#[derive(Debug, Clone, Copy)]
pub(super) enum BatchBudget {
    /// The first operation may have any size.
    Any(usize),
    /// Larger operations wait for a grant. So do most publishes while the queue has more bytes.
    Small(usize),
}

/// One group's waiting operations.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// No lane is empty.
    lanes: BTreeMap<Arc<str>, Lane>,
    /// The lanes in the order of service: by virtual time, and then by arrival.
    turns: BTreeMap<(u64, u64), Arc<str>>,
    /// The virtual time of the last turn, in bytes.
    time: u64,
    arrivals: u64,
    totals: Totals,
    sweep_at: Option<Instant>,
}

/// Sums over the waiting operations.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Totals {
    pub(super) count: usize,
    pub(super) bytes: usize,
    pub(super) rooms: usize,
}

#[derive(Debug, Default)]
struct Lane {
    waiting: VecDeque<Waiting>,
    bytes: usize,
    /// The bytes that have entered batches.
    served: usize,
    /// Set while the lane is overloaded.
    bytes_max: Option<usize>,
}

#[derive(Debug)]
struct Waiting {
    arrival: u64,
    /// The lane's `served` at the arrival.
    served: usize,
    submission: Submission,
}

impl Totals {
    fn with(self, submission: &Submission) -> Self {
        self.combine(submission, |sum, part| sum + part)
    }

    fn without(self, submission: &Submission) -> Self {
        self.combine(submission, |sum, part| sum - part)
    }

    fn combine(self, submission: &Submission, by: impl Fn(usize, usize) -> usize) -> Self {
        Self {
            count: by(self.count, 1),
            bytes: by(self.bytes, submission.bytes),
            rooms: by(self.rooms, submission.room_count()),
        }
    }

    fn fits(self, bytes_max: usize) -> bool {
        self.count <= limits::BATCH_OPS_MAX
            && self.rooms <= limits::BATCH_ROOMS_MAX
            && self.bytes <= bytes_max.min(limits::BATCH_BYTES_MAX)
    }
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
        let sizes = self.lanes.values().map(|it| it.waiting[0].submission.bytes);
        sizes.max().unwrap_or(0)
    }

    /// Adds an operation, or rejects a publish that its lane could not pass on in time.
    pub(super) fn push(&mut self, submission: Submission) {
        self.arrivals += 1;
        let lane = self.lanes.entry(Arc::clone(&submission.namespace));
        let lane = lane.or_insert_with_key(|name| {
            self.turns
                .insert(turn_of(name, self.time, self.arrivals), Arc::clone(name));
            Lane::default()
        });
        if submission.is_publish()
            && !submission.is_ordered
            && lane.bytes_max.is_some_and(|max| lane.bytes > max)
        {
            return reject(submission);
        }
        self.totals = self.totals.with(&submission);
        self.sweep_at = self
            .sweep_at
            .into_iter()
            .chain(overdue_at(&submission, false))
            .min();
        lane.bytes += submission.bytes;
        lane.waiting.push_back(Waiting {
            arrival: self.arrivals,
            served: lane.served,
            submission,
        });
    }

    /// Removes the operations of the next batch, and returns them in the order of their arrival.
    pub(super) fn take(&mut self, budget: BatchBudget) -> Vec<Submission> {
        let (BatchBudget::Any(bytes_max) | BatchBudget::Small(bytes_max)) = budget;
        let mut taken: Vec<Waiting> = Vec::new();
        let (mut batch, mut skipped) = (Totals::default(), Vec::new());
        // The next turn of a lane that has no rival.
        let mut only: Option<((u64, u64), Arc<str>)> = None;
        while let Some((turn, name)) = only.take().or_else(|| self.turns.pop_first()) {
            let is_early = &*name == NODE_WIDE && self.has_earlier_than(&self.lanes[&name]);
            let lane = self.lanes.get_mut(&name).expect("each turn has a lane");
            let next = &lane.waiting[0].submission;
            let larger = batch.with(next);
            // Many lanes can be as heavy together as a single one.
            let is_heavy =
                next.is_publish() && self.totals.bytes > bytes_max && lane.bytes > bytes_max / 64;
            let needs_grant = next.bytes > bytes_max || is_heavy && larger.bytes > bytes_max / 8;
            if is_early || needs_grant && matches!(budget, BatchBudget::Small(_)) {
                skipped.push((turn, name));
                continue;
            }
            if batch.count > 0 && !larger.fits(bytes_max) {
                skipped.push((turn, name));
                break;
            }
            if taken.is_empty() {
                taken.reserve_exact(self.totals.count.min(limits::BATCH_OPS_MAX));
            }
            (batch, self.totals) = (larger, self.totals.without(next));
            lane.bytes -= next.bytes;
            lane.served += next.bytes;
            self.time = self.time.max(turn.0);
            let cost = next.bytes.max(COST_MIN) as u64;
            taken.extend(lane.waiting.pop_front());
            match lane.waiting.front() {
                Some(next) => {
                    let turn = turn_of(&name, self.time + cost, next.arrival);
                    match self.turns.is_empty() {
                        true => only = Some((turn, name)),
                        false => drop(self.turns.insert(turn, name)),
                    }
                }
                None => {
                    // New lanes begin at the current time, and must not starve the others.
                    self.time += cost.div_ceil(self.lanes.len() as u64);
                    self.lanes.remove(&name);
                }
            }
        }
        self.turns.extend(skipped);
        self.sweep_at.take_if(|_| self.lanes.is_empty());
        taken.sort_unstable_by_key(|it| it.arrival);
        taken.into_iter().map(|it| it.submission).collect()
    }

    fn has_earlier_than(&self, lane: &Lane) -> bool {
        let arrival = lane.waiting[0].arrival;
        self.lanes
            .values()
            .any(|it| it.waiting[0].arrival < arrival)
    }

    /// Fails the overdue operations. Without a leader, they wait until their deadline.
    pub(super) fn sweep(&mut self, now: Instant, has_leader: bool) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        for lane in self.lanes.values_mut() {
            let is_light = lane.bytes <= LIGHT_BYTES;
            for _ in 0..lane.waiting.len() {
                let waiting = lane.waiting.pop_front().expect("the lane has this length");
                let submission = &waiting.submission;
                let is_overloaded = has_leader && is_due(overdue_at(submission, is_light));
                if is_overloaded {
                    let served = lane.served - waiting.served;
                    lane.bytes_max = Some(bytes_within(OVERLOADED_WAIT, served, PUBLISH_WAIT_MAX));
                } else if !is_due(submission.deadline) {
                    lane.waiting.push_back(waiting);
                    continue;
                }
                lane.bytes -= submission.bytes;
                self.totals = self.totals.without(submission);
                match is_overloaded {
                    true => reject(waiting.submission),
                    false => waiting
                        .submission
                        .completion
                        .fail(OperationError::Unavailable),
                }
            }
        }
        self.lanes.retain(|_, lane| !lane.waiting.is_empty());
        self.turns.retain(|_, name| self.lanes.contains_key(name));
        let waiting = self.lanes.values().flat_map(|lane| &lane.waiting);
        let next = waiting
            .filter_map(|it| overdue_at(&it.submission, false))
            .min();
        self.sweep_at = next.map(|at| at.max(now + SWEEP_PAUSE));
    }

    /// Fails all operations as unavailable.
    pub(super) fn clear(&mut self) {
        let lanes = std::mem::take(self).lanes.into_values();
        for Waiting { submission, .. } in lanes.flat_map(|lane| lane.waiting) {
            submission.completion.fail(OperationError::Unavailable);
        }
    }
}

fn turn_of(lane: &str, time: u64, arrival: u64) -> (u64, u64) {
    (if lane == ADMIN { 0 } else { time }, arrival)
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
                ..Submission::new("/a".into(), Kind::Publish(Default::default()))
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
            for lane in [vec!["/a"; earlier], vec![ADMIN, "/a"]].concat() {
                let kind = Kind::Away(Default::default());
                queue.push(Submission::new(lane.into(), kind));
            }
            let batch = queue.take(BatchBudget::Any(usize::MAX));
            assert_eq!(&*batch[place].namespace, ADMIN);
        }
    }
}
