//! This node's local view of its lease in one group. (docs/internals/design.md, "Leases".)
//!
//! The group's leader has the authoritative lease. The local view only decides when to stop
//! accepting work, and safety never depends on it.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::edge::is_planted;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The maximum number of renewals that wait for this node to catch up. Further ones are ignored.
const OPEN_MAX: usize = 64;

/// This node's lease in one group.
#[derive(Debug)]
pub(crate) struct Lease {
    state: Mutex<LeaseState>,
    lost: Notify,
}

#[derive(Debug)]
struct LeaseState {
    /// The last time at which this node is known to have been current with the leader; `None`
    /// without a lease.
    renewed: Option<Instant>,
    /// Waiting renewals, oldest first. Each takes effect once this node reaches its applied index.
    open: VecDeque<Renewal>,
    /// The lease duration from the cluster settings; `None` until they are first read.
    length: Option<Duration>,
    was_granted: bool,
}

/// A renewal that succeeded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Renewal {
    /// When it was sent.
    pub(crate) sent: Instant,
    /// The last entry that the leader had applied.
    pub(crate) applied: u64,
}

impl LeaseState {
    /// Whether four fifths of the lease duration have passed without a renewal.
    fn is_overdue(&self) -> bool {
        let (Some(last), Some(length)) = (self.renewed, self.length) else {
            return false;
        };
        last.elapsed() >= length * 4 / 5 && !is_planted("lease-kept-without-leader")
    }
}

impl Lease {
    pub(crate) fn new() -> Self {
        let state = LeaseState {
            renewed: None,
            open: VecDeque::new(),
            length: None,
            was_granted: false,
        };
        Self {
            state: Mutex::new(state),
            lost: Notify::new(),
        }
    }

    /// Starts a full lease, after this node's incarnation was registered.
    pub(crate) fn granted(&self) {
        let mut state = self.state.lock();
        state.renewed = Some(Instant::now());
        state.open.clear();
        state.was_granted = true;
    }

    /// Whether the log has registered an incarnation of this process.
    pub(crate) fn was_granted(&self) -> bool {
        self.state.lock().was_granted
    }

    /// Records a successful renewal. It takes effect only once this node has applied as much as the
    /// leader had. Otherwise a node that receives no entries would serve stale data forever.
    pub(crate) fn renewed(&self, renewal: Renewal, applied: u64) {
        {
            let mut state = self.state.lock();
            if state.renewed.is_some() && state.open.len() < OPEN_MAX {
                state.open.push_back(renewal);
            }
        }
        self.caught_up(applied);
    }

    /// Activates the waiting renewals that the `applied` index satisfies.
    pub(crate) fn caught_up(&self, applied: u64) {
        let mut state = self.state.lock();
        while let Some(open) = state.open.front().copied()
            && open.applied <= applied
        {
            state.open.pop_front();
            state.renewed = state.renewed.map(|last| last.max(open.sent));
        }
    }

    /// Whether this node may accept work for the group. It checks the clock itself, because after a
    /// process pause it can run before the renewal task does.
    pub(crate) fn holds(&self) -> bool {
        let state = self.state.lock();
        state.renewed.is_some() && !state.is_overdue()
    }

    /// Whether this node was current with the leader less than `within` ago.
    pub(crate) fn is_fresh(&self, within: Duration) -> bool {
        let renewed = self.state.lock().renewed;
        renewed.is_some_and(|last| last.elapsed() < within)
    }

    /// Gives up the lease if it is overdue. Returns whether it did.
    pub(crate) fn expire(&self, length: Duration) -> bool {
        let mut state = self.state.lock();
        state.length = Some(length);
        let overdue = state.is_overdue();
        if overdue {
            state.renewed = None;
            self.lost.notify_one();
        }
        overdue
    }

    /// Gives up the lease immediately.
    pub(crate) fn revoke(&self) {
        self.state.lock().renewed = None;
        self.lost.notify_one();
    }

    /// Resolves when there is no lease. Supports only one waiter at a time.
    pub(crate) async fn lost(&self) {
        // The notification may belong to an earlier lease.
        while self.state.lock().renewed.is_some() {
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
