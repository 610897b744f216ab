//! Limits each user's part of a resource that all clients of a node have in common.
//!
//! Only users that hold a part of the resource take memory.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::sync::{Notify, mpsc};

use crate::metrics;

/// The owner of a share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct User(pub u64);

impl User {
    /// Equal keys give the same user.
    pub fn new(key: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// The use of one resource, by user.
#[derive(Debug)]
pub struct Shares {
    /// The limit's label in `roomcast_limits_reached_total`.
    name: &'static str,
    max: usize,
    accounts: Mutex<BTreeMap<User, Account>>,
}

#[derive(Debug, Default)]
struct Account {
    used: usize,
    /// Exists after a task has had to wait. Each woken task wakes the next if space is left.
    waiting: Option<Arc<Notify>>,
}

impl Account {
    fn wake_next(&self, max: usize) {
        if let Some(waiting) = self.waiting.as_ref().filter(|_| self.used < max) {
            waiting.notify_one();
        }
    }
}

/// A part of a user's share, which is released when dropped.
#[derive(Debug)]
#[must_use]
pub struct Charge {
    shares: Arc<Shares>,
    user: User,
    amount: usize,
}

impl Shares {
    /// Allows `max` units per user.
    #[must_use]
    pub fn new(name: &'static str, max: usize) -> Arc<Self> {
        let accounts = Mutex::default();
        Arc::new(Self {
            name,
            max,
            accounts,
        })
    }

    /// Whether the user has no units left.
    pub fn is_used_up(&self, user: User) -> bool {
        let accounts = self.accounts.lock();
        accounts.get(&user).is_some_and(|it| it.used >= self.max)
    }

    /// The units that the user holds.
    pub fn used(&self, user: User) -> usize {
        self.accounts.lock().get(&user).map_or(0, |it| it.used)
    }

    /// Takes `amount` units, even if that exceeds the share.
    pub fn charge(self: &Arc<Self>, user: User, amount: usize) -> Charge {
        self.add(self.accounts.lock().entry(user).or_default(), user, amount)
    }

    /// Takes one unit, unless the share is used up.
    pub fn try_take(self: &Arc<Self>, user: User) -> Option<Charge> {
        self.try_take_below(self.max, user)
    }

    /// Takes one unit of the user's share of a namespace. In all namespaces together, the user has
    /// [`limits::IDENTITY_SHARES`] shares.
    pub fn try_take_in(self: &Arc<Self>, namespace: &str, user: User) -> Option<[Charge; 2]> {
        Some([
            self.try_take(User::new((namespace, user)))?,
            self.try_take_below(limits::IDENTITY_SHARES * self.max, user)?,
        ])
    }

    fn try_take_below(self: &Arc<Self>, max: usize, user: User) -> Option<Charge> {
        let mut accounts = self.accounts.lock();
        let account = accounts.entry(user).or_default();
        if account.used < max {
            return Some(self.add(account, user, 1));
        }
        drop(accounts);
        metrics::limits_reached(self.name).increment(1);
        None
    }

    /// Waits until the user has a unit left, and takes it. Cancel safe.
    pub async fn take(self: &Arc<Self>, user: User) -> Charge {
        loop {
            let released = {
                let mut accounts = self.accounts.lock();
                let account = accounts.entry(user).or_default();
                if account.used < self.max {
                    let charge = self.add(account, user, 1);
                    account.wake_next(self.max);
                    return charge;
                }
                Arc::clone(account.waiting.get_or_insert_default()).notified_owned()
            };
            metrics::limits_reached(self.name).increment(1);
            // Boxed, because few callers wait.
            Box::pin(released).await;
        }
    }

    fn add(self: &Arc<Self>, account: &mut Account, user: User, amount: usize) -> Charge {
        account.used += amount;
        let shares = Arc::clone(self);
        Charge {
            shares,
            user,
            amount,
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let mut accounts = self.shares.accounts.lock();
        let account = accounts.entry(self.user).or_default();
        account.used -= self.amount;
        if account.used > 0 {
            account.wake_next(self.shares.max);
        } else if let Some(waiting) = accounts.remove(&self.user).and_then(|it| it.waiting) {
            waiting.notify_waiters();
        }
    }
}

/// Divides a queue of unlogged events. Its first half is divided by user. Its second half is a
/// reserve that is divided by namespace, because the users of one can fill the first half.
#[derive(Debug)]
pub struct QueueShares {
    users: Arc<Shares>,
    namespaces: Arc<Shares>,
}

impl Default for QueueShares {
    fn default() -> Self {
        Self {
            users: Shares::new("volatile_per_user", limits::VOLATILE_PER_USER_MAX),
            namespaces: Shares::new(
                "unlogged_per_namespace",
                limits::UNLOGGED_RESERVE_PER_NAMESPACE_MAX,
            ),
        }
    }
}

impl QueueShares {
    /// Returns `None` if an event must be dropped. Otherwise, returns the charge, if any, that the
    /// event holds while it is in the queue.
    pub fn admit<T>(
        &self,
        queue: &mpsc::Sender<T>,
        namespace: &str,
        user: Option<User>,
    ) -> Option<Option<Charge>> {
        if queue.capacity() <= queue.max_capacity() / 2 {
            return self.namespaces.try_take(User::new(namespace)).map(Some);
        }
        user.map_or(Some(None), |user| self.users.try_take(user).map(Some))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_user_at_the_limit_waits_and_no_waiter_is_forgotten() {
        const SECOND: Duration = Duration::from_secs(1);
        let (shares, eve) = (Shares::new("test", 3), User::new("eve"));
        let large = shares.charge(eve, 5);
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..20 {
            let shares = Arc::clone(&shares);
            tasks.spawn(async move {
                let _charge = shares.take(eve).await;
                assert!(shares.accounts.lock()[&eve].used <= 3);
                sleep(SECOND).await;
            });
        }
        assert!(timeout(SECOND, shares.take(eve)).await.is_err());
        assert!(shares.is_used_up(eve) && shares.try_take(eve).is_none());
        assert!(shares.try_take(User::new("ada")).is_some());
        drop(large);
        timeout(8 * SECOND, tasks.join_all()).await.unwrap();
        assert!(shares.accounts.lock().is_empty());
    }

    #[test]
    fn an_identity_has_a_share_of_each_namespace_and_two_in_total() {
        let (shares, admin) = (Shares::new("test", 1), User::new("admin"));
        let taken = ["/a", "/a", "/b", "/c"].map(|name| shares.try_take_in(name, admin));
        assert_eq!(taken.map(|it| it.is_some()), [true, false, true, false]);
        assert!(shares.accounts.lock().is_empty());
    }

    #[test]
    fn the_users_of_one_namespace_cannot_fill_a_queue() {
        let (queue, _receiver) = mpsc::channel(2 * limits::RELAY_QUEUE_MAX);
        let shares = QueueShares::default();
        let send = |namespace: &str, user: u64| {
            let charge = shares.admit(&queue, namespace, Some(User(user)));
            charge.is_some_and(|charge| queue.try_send(charge).is_ok())
        };
        let sent = (0..5000).filter(|user| send("/evil", *user)).count();
        assert_eq!(
            sent,
            limits::RELAY_QUEUE_MAX + limits::UNLOGGED_RESERVE_PER_NAMESPACE_MAX
        );
        assert!(send("/acme", 0));
    }
}
