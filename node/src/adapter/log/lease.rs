//! The lease of this node in one group, as this node counts it. (docs/design.md, "Leases".) It is
//! held at the group's leader; here it only decides when to stop accepting. Safety never rests on
//! it.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Renewals that wait for this node to catch up; further ones are not looked at.
const OPEN_MAX: usize = 64;

/// See the module's text.
#[derive(Debug)]
pub(crate) struct Lease {
    held: Mutex<Held>,
    lost: Notify,
}

#[derive(Debug)]
struct Held {
    /// When this node had what the leader had, for the last time that is known; none while there
    /// is no lease.
    renewed: Option<Instant>,
    /// Renewals, oldest first, each of which counts once this node has applied what its leader had.
    open: VecDeque<Renewal>,
    /// As the replicated settings say; none before the first look at them.
    length: Option<Duration>,
}

/// A renewal that succeeded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Renewal {
    /// When it was sent.
    pub(crate) sent: Instant,
    /// The last entry that the leader had applied.
    pub(crate) applied: u64,
}

impl Held {
    /// Nothing has renewed it for four fifths of its length.
    fn is_overdue(&self) -> bool {
        let (Some(last), Some(length)) = (self.renewed, self.length) else {
            return false;
        };
        last.elapsed() >= length * 4 / 5
    }
}

impl Lease {
    pub(crate) fn new() -> Self {
        let held = Held {
            renewed: None,
            open: VecDeque::new(),
            length: None,
        };
        Self {
            held: Mutex::new(held),
            lost: Notify::new(),
        }
    }

    /// Our incarnation is registered: a full lease begins.
    pub(crate) fn granted(&self) {
        let mut held = self.held.lock();
        held.renewed = Some(Instant::now());
        held.open.clear();
    }

    /// A renewal succeeded. A node that lags behind its leader is not renewed by it until it has
    /// what the leader had: else one to which no entries come would serve old data for ever.
    pub(crate) fn renewed(&self, renewal: Renewal, applied: u64) {
        {
            let mut held = self.held.lock();
            if held.renewed.is_some() && held.open.len() < OPEN_MAX {
                held.open.push_back(renewal);
            }
        }
        self.caught_up(applied);
    }

    /// This node has applied so much.
    pub(crate) fn caught_up(&self, applied: u64) {
        let mut held = self.held.lock();
        while let Some(open) = held.open.front().copied()
            && open.applied <= applied
        {
            held.open.pop_front();
            held.renewed = held.renewed.map(|last| last.max(open.sent));
        }
    }

    /// Whether this node may accept work for the group. Looks at the time itself: a process that
    /// was paused is asked before it has looked at anything.
    pub(crate) fn holds(&self) -> bool {
        let held = self.held.lock();
        held.renewed.is_some() && !held.is_overdue()
    }

    /// Whether this node had what the leader had, so recently.
    pub(crate) fn is_fresh(&self, within: Duration) -> bool {
        let renewed = self.held.lock().renewed;
        renewed.is_some_and(|last| last.elapsed() < within)
    }

    /// Gives the lease up if it is overdue; true when it was held.
    pub(crate) fn expire(&self, length: Duration) -> bool {
        let mut held = self.held.lock();
        held.length = Some(length);
        let overdue = held.is_overdue();
        if overdue {
            held.renewed = None;
            self.lost.notify_one();
        }
        overdue
    }

    /// Gives the lease up now.
    pub(crate) fn revoke(&self) {
        self.held.lock().renewed = None;
        self.lost.notify_one();
    }

    /// Resolves when there is no lease. One at a time waits.
    pub(crate) async fn lost(&self) {
        // The notice may be of a lease before this one.
        while self.held.lock().renewed.is_some() {
            self.lost.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renewal(applied: u64) -> Renewal {
        let sent = Instant::now();
        Renewal { sent, applied }
    }

    async fn pass(millis: u64) {
        tokio::time::advance(Duration::from_millis(millis)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_lost_after_four_fifths_without_renewal() {
        let lease = Lease::new();
        let length = Duration::from_secs(5);
        assert!(!lease.holds());
        lease.granted();
        pass(3900).await;
        assert!(!lease.expire(length) && lease.holds());
        lease.renewed(renewal(0), 0);
        pass(3900).await;
        assert!(!lease.expire(length) && lease.holds());
        pass(100).await;
        assert!(!lease.holds(), "before anybody has looked");
        assert!(lease.expire(length) && !lease.holds());
        lease.renewed(renewal(0), 0);
        assert!(
            !lease.holds(),
            "a late renewal does not bring a lost lease back"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_applies_nothing_is_not_renewed_by_a_leader_that_does() {
        let lease = Lease::new();
        lease.granted();
        assert!(!lease.expire(Duration::from_secs(5)));
        for leader in 10..17 {
            pass(500).await;
            lease.renewed(renewal(leader), 9);
        }
        pass(500).await;
        assert!(!lease.holds(), "it is as old as its data");

        lease.granted();
        for leader in 10..30 {
            pass(500).await;
            lease.renewed(renewal(leader), leader - 2);
            assert!(lease.holds(), "a little behind, and moving");
        }

        lease.granted();
        for leader in 10..40 {
            pass(500).await;
            lease.renewed(renewal(leader), leader - 5);
            assert!(lease.holds(), "always two and a half seconds behind");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_loss_of_a_lease_does_not_end_the_next_one() {
        let lease = Lease::new();
        lease.granted();
        lease.revoke();
        lease.lost().await;
        lease.granted();
        let lost = tokio::time::timeout(Duration::from_secs(1), lease.lost());
        assert!(lost.await.is_err(), "the new lease is held");
    }
}
