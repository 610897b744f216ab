//! Counts what each owner holds of a resource, and decides who may have more.
//! (docs/guides/rejections.md, "Limits per owner".)
//!
//! - `table`: every limited resource, with its owner, capacity, rule and action.
//! - `limit`: the type of the table's rows.
//! - `owner`: the kinds of owner.
//! - `fairness`: the rules that divide a capacity among owners.
//! - `waiting`: the requests that wait, and how they are woken.
//!
//! To limit a new resource, add a row to `table`, create its [`Limiter`] with [`Limit::limiter`],
//! keep each [`Permit`] while the resource is in use, and run `make generate`.
//!
//! A limiter bounds an amount. [`crate::rates`] bounds an amount per second.

mod fairness;
mod limit;
mod owner;
pub mod table;
#[cfg(test)]
mod tests;
mod waiting;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

pub use limit::Limit;
pub use owner::{ApiToken, Customer, NamespaceKey, Owner, SocketKey, User, UserInNamespace};
use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::time::Instant;
use waiting::Waiting;

/// How long a limiter remembers its heaviest owner. An alert lasts as long.
const PEAK_LASTS: Duration = Duration::from_secs(300);

/// The use of one resource, by owner. Only owners that hold a part of it, or wait, take memory.
#[derive(Debug)]
pub struct Limiter<O: Owner + ?Sized> {
    limit: &'static Limit<O>,
    /// It changes only under the lock of `holdings`.
    capacity: AtomicUsize,
    /// The sum of `held`. It changes only under the lock of `holdings`.
    used: AtomicUsize,
    holdings: Mutex<Holdings<O>>,
}

#[derive(Debug)]
struct Holdings<O: Owner + ?Sized> {
    /// No amount is 0.
    held: BTreeMap<O::Key, usize>,
    waiting: Waiting<O>,
    /// When a request was last rejected.
    rejected_at: Option<Instant>,
    /// The most that one owner has recently held, that owner, and when.
    peak: Option<(usize, O::Key, Instant)>,
    /// The limiters whose capacity follows this one.
    derived: Vec<Weak<Limiter<O>>>,
}

impl<O: Owner + ?Sized> Holdings<O> {
    fn held_by(&self, owner: &O) -> usize {
        self.held.get(owner).copied().unwrap_or(0)
    }
}

/// An owner's units of a resource, which are released when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Permit<O: Owner + ?Sized> {
    limiter: Arc<Limiter<O>>,
    owner: O::Key,
    amount: usize,
}

impl<O: Owner + ?Sized> Limiter<O> {
    /// Creates a limiter with another capacity than its row gives it, as tests do.
    #[must_use]
    pub fn new(limit: &'static Limit<O>, capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            capacity: AtomicUsize::new(capacity),
            used: AtomicUsize::new(0),
            holdings: Mutex::new(Holdings {
                held: BTreeMap::new(),
                waiting: Waiting::default(),
                rejected_at: None,
                peak: None,
                derived: Vec::new(),
            }),
        })
    }

    /// The limit's label in metrics.
    pub fn name(&self) -> &'static str {
        self.limit.row.name
    }

    /// The units that the fairness rule divides.
    pub fn capacity(&self) -> usize {
        self.capacity.load(Relaxed)
    }

    /// Changes a common capacity, as if [`Limit::limiter_from`] had got `base`. Owners keep what
    /// they hold, even above the new capacity.
    pub fn resize_from(self: &Arc<Self>, base: usize) {
        assert!(self.limit.row.fairness.has_common_capacity());
        let holdings = &mut *self.holdings.lock();
        self.capacity.store(self.limit.capacity_from(base), Relaxed);
        self.serve_turns(holdings);
        for derived in holdings.derived.iter().filter_map(Weak::upgrade) {
            derived.resize_from(self.capacity());
        }
    }

    /// Creates the limiter of a row whose capacity is derived from this one, and follows it.
    #[must_use]
    pub fn derive(&self, limit: &'static Limit<O>) -> Arc<Self> {
        let derived = &mut self.holdings.lock().derived;
        derived.retain(|limiter| limiter.strong_count() > 0);
        let limiter = limit.limiter_from(self.capacity());
        derived.push(Arc::downgrade(&limiter));
        limiter
    }

    /// The units that all owners hold. Takes no lock.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// The part of the capacity that no owner holds. Takes no lock.
    pub fn free(&self) -> usize {
        self.capacity().saturating_sub(self.used())
    }

    /// Whether the owners hold more than half of the capacity. Takes no lock.
    pub fn is_half_full(&self) -> bool {
        self.used() > self.capacity() / 2
    }

    /// Whether a common capacity is nearly used up, or work is waiting for it or being rejected.
    pub fn is_scarce(&self) -> bool {
        let holdings = self.holdings.lock();
        let is_recent = |at: Instant| at.elapsed() < limits::STALL_DEADLINE;
        self.free() < self.capacity() / 8
            || holdings.rejected_at.is_some_and(is_recent)
            || holdings.waiting.has_live_request()
    }

    /// The units that one owner holds.
    pub fn held_by(&self, owner: &O) -> usize {
        self.holdings.lock().held_by(owner)
    }

    /// Whether the owner may not have one more unit.
    pub fn is_used_up(&self, owner: &O) -> bool {
        !self.admits(self.held_by(owner), 1)
    }

    /// The owner that has recently held the most units, and their number. Only this call forgets
    /// an old peak.
    pub fn heaviest(&self) -> Option<(O::Key, usize)> {
        let holdings = &mut *self.holdings.lock();
        if holdings.peak.as_ref()?.2.elapsed() > PEAK_LASTS {
            let heaviest = holdings.held.iter().max_by_key(|(_, held)| **held);
            holdings.peak = heaviest.map(|(owner, held)| (*held, owner.clone(), Instant::now()));
        }
        holdings.peak.clone().map(|(held, owner, _)| (owner, held))
    }

    /// Takes units for work that must not fail or wait, even above the owner's share.
    pub fn charge(self: &Arc<Self>, owner: &O, amount: usize) -> Permit<O> {
        self.grant(&mut self.holdings.lock(), owner, amount)
    }

    /// Takes units, unless the owner would exceed its share.
    pub fn try_reserve(self: &Arc<Self>, owner: &O, amount: usize) -> Option<Permit<O>> {
        self.try_reserve_above(0, owner, amount)
    }

    /// Like [`Self::try_reserve`], but an owner that holds less than `allowance` always succeeds.
    pub fn try_reserve_above(
        self: &Arc<Self>,
        allowance: usize,
        owner: &O,
        amount: usize,
    ) -> Option<Permit<O>> {
        self.reserve_if(owner, amount, |held| {
            held < allowance || self.admits(held, amount)
        })
    }

    /// Like [`Self::try_reserve`], for a resource that is also used without permits. The caller
    /// therefore measures how much of it is `free`.
    pub fn try_reserve_measured(
        self: &Arc<Self>,
        free: usize,
        owner: &O,
        amount: usize,
    ) -> Option<Permit<O>> {
        let fairness = self.limit.row.fairness;
        self.reserve_if(owner, amount, |held| {
            fairness.admits(self.capacity(), free, held, amount)
        })
    }

    /// Waits until the owner may have the units. Cancel safe.
    ///
    /// A task that waits here must hold no other permit of this limiter, or it can deadlock.
    pub async fn reserve(self: &Arc<Self>, owner: &O, amount: usize) -> Permit<O> {
        if self.limit.row.fairness.has_common_capacity() {
            self.reserve_in_turn(owner, amount).await
        } else {
            self.reserve_after_own_release(owner, amount).await
        }
    }

    fn reserve_if(
        self: &Arc<Self>,
        owner: &O,
        amount: usize,
        admits: impl FnOnce(usize) -> bool,
    ) -> Option<Permit<O>> {
        let mut holdings = self.holdings.lock();
        if admits(holdings.held_by(owner)) {
            return Some(self.grant(&mut holdings, owner, amount));
        }
        holdings.rejected_at = Some(Instant::now());
        drop(holdings);
        self.limit.row.count_excess();
        None
    }

    fn admits(&self, held: usize, amount: usize) -> bool {
        let fairness = self.limit.row.fairness;
        fairness.admits(self.capacity(), self.free(), held, amount)
    }

    fn grant(self: &Arc<Self>, holdings: &mut Holdings<O>, owner: &O, amount: usize) -> Permit<O> {
        let owner = owner.key_in(&holdings.held);
        self.change(holdings, &owner, 0, amount);
        Permit {
            limiter: Arc::clone(self),
            owner,
            amount,
        }
    }

    /// Changes the amount of one permit. Returns what its owner then holds.
    fn change(
        &self,
        holdings: &mut Holdings<O>,
        owner: &O::Key,
        before: usize,
        after: usize,
    ) -> usize {
        let account = holdings.held.entry(owner.clone()).or_default();
        assert!(before <= *account, "an owner holds each of its permits");
        *account = *account - before + after;
        let held = *account;
        self.used.store(self.used() - before + after, Relaxed);
        if held == 0 {
            holdings.held.remove::<O::Key>(owner);
        } else if holdings.peak.as_ref().is_none_or(|peak| held > peak.0) {
            holdings.peak = Some((held, owner.clone(), Instant::now()));
        }
        held
    }

    /// Panics if the limiter contradicts itself. It takes time for each owner.
    #[cfg(test)]
    fn assert_invariants(&self) {
        let holdings = self.holdings.lock();
        assert_eq!(self.used(), holdings.held.values().sum::<usize>());
        assert!(holdings.held.values().all(|held| *held > 0));
        self.assert_waiting_is_justified(&holdings);
    }
}

impl<O: Owner + ?Sized> Permit<O> {
    /// The owner that the units count for.
    #[must_use]
    pub fn owner(&self) -> &O {
        self.owner.borrow()
    }

    /// The units that this permit holds.
    #[must_use]
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Corrects the amount after the real size is known, even above the owner's share.
    pub fn resize(&mut self, amount: usize) {
        let before = std::mem::replace(&mut self.amount, amount);
        if before == amount {
            return;
        }
        let limiter = &self.limiter;
        let mut holdings = limiter.holdings.lock();
        let held = limiter.change(&mut holdings, &self.owner, before, amount);
        if amount < before {
            limiter.wake(&mut holdings, self.owner(), held);
        }
    }
}

impl<O: Owner + ?Sized> Drop for Permit<O> {
    fn drop(&mut self) {
        self.resize(0);
    }
}
