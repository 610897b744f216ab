//! Decides when work waits for more work, so that both share one commit
//! (docs/internals/overload-control.md, "Group commit").
//!
//! A commit costs far more than an operation. Like PostgreSQL's `commit_delay`, the wait applies
//! only while work overlaps in time. A lone caller that waits for each acknowledgement never waits.
//!
//! The same rule runs in two places. A proposer counts its operations, and a leader counts the
//! nodes that send batches. Both waits begin at the previous commit, so they overlap.

use std::time::Duration;

use roomcast_types::limits::GROUP_COMMIT_ROUNDS_MIN;
use tokio::time::Instant;

/// Two pauses in a row end the waiting, even after a long load.
const BUSY_ROUNDS_MAX: u32 = 16;

/// The recent overlap of one proposer's operations, or of one leader's batches.
#[derive(Debug)]
pub(super) struct GroupCommit {
    /// The longest wait after a commit.
    delay: Duration,
    /// How many commits in a row have overlapped with other work. Once waiting has begun, other
    /// commits and pauses only reduce this, because random arrivals have gaps.
    busy_rounds: u32,
    window: Option<CollectionPeriod>,
}

/// The time after a commit in which work is collected.
#[derive(Debug, Clone, Copy)]
struct CollectionPeriod {
    until: Instant,
    /// The units that were in flight or waiting at the commit. With as many collected, callers that
    /// wait for their acknowledgements have nothing more to send.
    expected: usize,
}

impl GroupCommit {
    pub(super) fn new(delay: Duration) -> Self {
        Self {
            delay,
            busy_rounds: 0,
            window: None,
        }
    }

    /// Records that `committed` units were applied while others were `waiting`.
    pub(super) fn committed(&mut self, now: Instant, committed: usize, waiting: usize) {
        // Units that a window has merged into one commit no longer overlap with each other.
        let was_merged = self.busy_rounds >= GROUP_COMMIT_ROUNDS_MIN && committed > 1;
        self.busy_rounds = match waiting > 0 || was_merged {
            true => BUSY_ROUNDS_MAX.min(self.busy_rounds + 1),
            false if self.busy_rounds > GROUP_COMMIT_ROUNDS_MIN => self.busy_rounds - 1,
            false => 0,
        };
        self.window = (self.busy_rounds >= GROUP_COMMIT_ROUNDS_MIN).then(|| CollectionPeriod {
            until: now + self.delay,
            expected: committed + waiting,
        });
    }

    /// Records that a unit has arrived while no other was waiting or in flight.
    pub(super) fn arrived_alone(&mut self, now: Instant) {
        if self.window.is_none_or(|window| window.until <= now) {
            self.busy_rounds /= 3;
            self.window = None;
        }
    }

    /// Returns until when the `waiting` units are held, or `None` if they are not.
    pub(super) fn holds_until(&self, now: Instant, waiting: usize) -> Option<Instant> {
        let window = self.window?;
        (now < window.until && (1..window.expected).contains(&waiting)).then_some(window.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_millis(2);

    fn after_long_load(now: Instant) -> GroupCommit {
        let mut commits = GroupCommit::new(DELAY);
        (0..1000).for_each(|_| commits.committed(now, 3, 1));
        commits
    }

    #[test]
    fn the_waiting_survives_one_gap_in_a_long_load() {
        let mut now = Instant::now();
        let mut commits = after_long_load(now);
        now += DELAY;
        commits.arrived_alone(now);
        assert_eq!(commits.holds_until(now, 1), None);
        commits.committed(now, 1, 1);
        assert_eq!(commits.holds_until(now, 1), Some(now + DELAY));
    }

    #[test]
    fn a_sequential_caller_does_not_wait_after_its_first_commit_that_follows_a_load() {
        let now = Instant::now();
        let mut commits = after_long_load(now);
        for _ in 0..100 {
            commits.committed(now, 1, 0);
            commits.arrived_alone(now);
            assert_eq!(commits.holds_until(now, 1), None);
        }
    }

    #[test]
    fn occasional_bursts_after_a_load_soon_stop_waiting() {
        let mut now = Instant::now();
        let mut commits = after_long_load(now);
        let burst_waits = [(); 10].map(|()| {
            now += 100 * DELAY;
            commits.arrived_alone(now);
            commits.committed(now, 1, 2);
            let waits = commits.holds_until(now, 2).is_some();
            commits.committed(now, 2, 0);
            waits
        });
        assert_eq!(burst_waits[4..], [false; 6]);
    }
}
