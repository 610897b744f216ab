//! Bytes that many owners share. The heaviest owner is the first that has to wait.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::metrics;

/// How long a pool remembers its heaviest owner. An alert lasts as long.
const PEAK_LASTS: Duration = Duration::from_secs(300);

/// A part of a node's memory. An owner is usually a namespace.
///
/// An owner that holds nothing gets any amount while a byte is free. The pool can therefore exceed
/// its capacity by one reservation, and no request is too large for it.
#[derive(Debug)]
pub struct Pool {
    name: &'static str,
    capacity: usize,
    /// Set if the pool counts slots instead of bytes: the most slots of one owner.
    slots_per_owner: Option<usize>,
    /// Changes only under the lock of `ledger`.
    used: AtomicUsize,
    ledger: Mutex<Ledger>,
}

#[derive(Debug, Default)]
struct Ledger {
    /// When a request was last rejected.
    rejected_at: Option<Instant>,
    held: BTreeMap<Arc<str>, usize>,
    /// The most bytes that one owner has recently held, that owner, and when.
    peak: Option<(usize, Arc<str>, Instant)>,
    /// The waiting requests of each owner, oldest first.
    waiting: BTreeMap<Arc<str>, VecDeque<Request>>,
    /// The keys of `waiting`, in the order in which they are served.
    turns: VecDeque<Arc<str>>,
}

#[derive(Debug)]
struct Request {
    bytes: usize,
    reply: oneshot::Sender<Reservation>,
}

/// Bytes of a pool, which are released when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    pool: Arc<Pool>,
    owner: Arc<str>,
    bytes: usize,
}

impl Pool {
    /// `name` is the pool's label in metrics.
    #[must_use]
    pub fn new(name: &'static str, capacity: usize) -> Arc<Self> {
        Self::create(name, capacity, None)
    }

    /// A pool that counts slots instead of bytes. A lone owner gets exactly `per_owner` of them.
    /// The pool has `total` slots, or a quarter more than `per_owner` if that is more. It has no
    /// metric, so the caller counts rejections.
    #[must_use]
    pub fn of_slots(per_owner: usize, total: usize) -> Arc<Self> {
        let capacity = total.max(per_owner + per_owner.div_ceil(4));
        Self::create("slots", capacity, Some(per_owner))
    }

    fn create(name: &'static str, capacity: usize, slots_per_owner: Option<usize>) -> Arc<Self> {
        Arc::new(Self {
            name,
            capacity,
            slots_per_owner,
            used: AtomicUsize::new(0),
            ledger: Mutex::default(),
        })
    }

    /// A new pool with this pool's label and `1 / divisor` of its size. The two share no bytes.
    #[must_use]
    pub fn sibling(&self, divisor: usize) -> Arc<Self> {
        Self::new(self.name, self.capacity / divisor)
    }

    /// The pool's label in metrics.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The pool's size in bytes.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// The reserved bytes.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// The bytes that are not reserved. Takes no lock.
    pub fn free(&self) -> usize {
        self.capacity.saturating_sub(self.used())
    }

    /// Whether more than half of the pool is reserved. Takes no lock.
    pub fn is_half_full(&self) -> bool {
        self.used() > self.capacity / 2
    }

    /// Whether the pool is nearly full, or work is waiting or being rejected.
    pub fn is_scarce(&self) -> bool {
        let ledger = self.ledger.lock();
        let is_recent = |at: Instant| at.elapsed() < limits::STALL_DEADLINE;
        let mut waiting = ledger.waiting.values().flatten();
        self.free() < self.capacity / 8
            || ledger.rejected_at.is_some_and(is_recent)
            || waiting.any(|request| !request.reply.is_closed())
    }

    /// The bytes that one owner holds.
    pub fn held_by(&self, owner: &str) -> usize {
        self.ledger.lock().held.get(owner).copied().unwrap_or(0)
    }

    /// The owner that has recently held the most bytes, and their number. Only this call forgets
    /// an old peak.
    pub fn heaviest(&self) -> Option<(Arc<str>, usize)> {
        let ledger = &mut *self.ledger.lock();
        if ledger.peak.as_ref()?.2.elapsed() > PEAK_LASTS {
            let heaviest = ledger.held.iter().max_by_key(|(_, bytes)| **bytes);
            ledger.peak =
                heaviest.map(|(owner, bytes)| (*bytes, Arc::clone(owner), Instant::now()));
        }
        ledger.peak.clone().map(|(bytes, owner, _)| (owner, bytes))
    }

    /// Reserves bytes for work that must not fail or wait, even if the pool is full.
    pub fn charge(self: &Arc<Self>, owner: &str, bytes: usize) -> Reservation {
        self.add(&mut self.ledger.lock(), owner, bytes)
    }

    /// Reserves bytes, unless the owner would exceed its share.
    pub fn try_reserve(self: &Arc<Self>, owner: &str, bytes: usize) -> Option<Reservation> {
        self.try_reserve_above(0, owner, bytes)
    }

    /// Like [`Self::try_reserve`], but an owner that holds less than `allowance` always succeeds.
    pub fn try_reserve_above(
        self: &Arc<Self>,
        allowance: usize,
        owner: &str,
        bytes: usize,
    ) -> Option<Reservation> {
        let mut ledger = self.ledger.lock();
        if self.admits(&ledger, owner, bytes) || *ledger.held.get(owner).unwrap_or(&0) < allowance {
            return Some(self.add(&mut ledger, owner, bytes));
        }
        ledger.rejected_at = Some(Instant::now());
        drop(ledger);
        self.count_overload();
        None
    }

    /// Waits until the owner may have the bytes. Owners take turns. Cancel safe.
    ///
    /// A task that waits here must hold no other reservation of this pool, or it can deadlock.
    pub async fn reserve(self: &Arc<Self>, owner: &str, bytes: usize) -> Reservation {
        let granted = {
            let mut ledger = self.ledger.lock();
            if !ledger.waiting.contains_key(owner) && self.admits(&ledger, owner, bytes) {
                return self.add(&mut ledger, owner, bytes);
            }
            ledger.enqueue(owner, bytes)
        };
        self.count_overload();
        // The requests before this one may have been cancelled.
        self.serve();
        granted.await.expect("only cancelled requests are dropped")
    }

    fn count_overload(&self) {
        if self.slots_per_owner.is_none() {
            metrics::overloads(self.name).increment(1);
        }
    }

    fn admits(&self, ledger: &Ledger, owner: &str, bytes: usize) -> bool {
        let free = self.free();
        ledger.held.get(owner).map_or(free > 0, |held| {
            limits::is_within_share((held + bytes) as u64, free.saturating_sub(bytes) as u64)
                && self.slots_per_owner.is_none_or(|max| held + bytes <= max)
        })
    }

    fn add(self: &Arc<Self>, ledger: &mut Ledger, owner: &str, bytes: usize) -> Reservation {
        let known = ledger.held.get_key_value(owner);
        let owner = known.map_or_else(|| owner.into(), |(owner, _)| Arc::clone(owner));
        self.change(ledger, &owner, 0, bytes);
        let pool = Arc::clone(self);
        Reservation { pool, owner, bytes }
    }

    fn change(&self, ledger: &mut Ledger, owner: &Arc<str>, before: usize, after: usize) {
        self.used.store(self.used() - before + after, Relaxed);
        let held = ledger.held.entry(Arc::clone(owner)).or_default();
        *held = *held - before + after;
        if *held == 0 {
            ledger.held.remove(owner);
        } else if ledger.peak.as_ref().is_none_or(|peak| *held > peak.0) {
            ledger.peak = Some((*held, Arc::clone(owner), Instant::now()));
        }
    }

    /// Grants the waiting requests that fit.
    fn serve(self: &Arc<Self>) {
        let mut ledger = self.ledger.lock();
        let mut passed = 0;
        while passed < ledger.turns.len() && self.free() > 0 {
            let owner = ledger.turns.pop_front().expect("an owner is waiting");
            let mut queue = ledger.waiting.remove(&owner).unwrap_or_default();
            let is_due =
                |it: &Request| it.reply.is_closed() || self.admits(&ledger, &owner, it.bytes);
            passed += 1;
            if queue.front().is_some_and(is_due)
                && let Some(Request { bytes, reply }) = queue.pop_front()
            {
                passed = 0;
                if let Err(mut cancelled) = reply.send(self.add(&mut ledger, &owner, bytes)) {
                    self.change(&mut ledger, &owner, std::mem::take(&mut cancelled.bytes), 0);
                }
            }
            if !queue.is_empty() {
                ledger.waiting.insert(Arc::clone(&owner), queue);
                ledger.turns.push_back(owner);
            }
        }
    }
}

impl Ledger {
    fn enqueue(&mut self, owner: &str, bytes: usize) -> oneshot::Receiver<Reservation> {
        let queue = self
            .waiting
            .entry(owner.into())
            .or_insert_with_key(|owner| {
                self.turns.push_back(Arc::clone(owner));
                VecDeque::new()
            });
        if queue.len() == queue.capacity() {
            queue.retain(|request| !request.reply.is_closed());
        }
        let (reply, granted) = oneshot::channel();
        queue.push_back(Request { bytes, reply });
        granted
    }
}

impl Reservation {
    /// The reserved bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the same data, which keeps this reservation until its last slice is dropped.
    #[must_use]
    pub fn attach(self, data: Bytes) -> Bytes {
        struct Reserved {
            data: Bytes,
            _memory: Reservation,
        }
        impl AsRef<[u8]> for Reserved {
            fn as_ref(&self) -> &[u8] {
                &self.data
            }
        }
        Bytes::from_owner(Reserved {
            data,
            _memory: self,
        })
    }

    /// Corrects the amount after the real size is known, even if the pool is full.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before == bytes {
            return;
        }
        let mut ledger = self.pool.ledger.lock();
        self.pool.change(&mut ledger, &self.owner, before, bytes);
        let has_waiters = !ledger.turns.is_empty();
        drop(ledger);
        if has_waiters && bytes < before {
            self.pool.serve();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn heavy_owners_leave_space_for_a_light_one() {
        let pool = Pool::new("test", 1000);
        let fill = |owner| Vec::from_iter(std::iter::from_fn(|| pool.try_reserve(owner, 10)));
        let held = ["a", "b", "c"].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [80, 16, 3]);
        assert_eq!(pool.heaviest(), Some(("a".into(), 800)));
        let giant = pool.try_reserve("d", 5000).unwrap();
        assert!(pool.try_reserve("e", 1).is_none());
        drop((held, giant));
        assert_eq!(
            (pool.used(), pool.heaviest()),
            (0, Some(("d".into(), 5000)))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_owners_take_turns_and_cancelled_requests_hold_nothing() {
        let pool = Pool::new("test", 100);
        let all = pool.charge("x", 100);
        for _ in 0..100 {
            assert!(timeout(SECOND, pool.reserve("a", 1)).await.is_err());
        }
        assert!(pool.ledger.lock().waiting["a"].len() < 10);
        let mut tasks = tokio::task::JoinSet::new();
        for owner in ["b", "b", "b", "a", "c"] {
            let pool = Arc::clone(&pool);
            tasks.spawn(async move {
                let _held = pool.reserve(owner, 100).await;
                assert_eq!(pool.used(), 100);
                sleep(SECOND).await;
                owner
            });
        }
        sleep(SECOND).await;
        drop(all);
        assert!(tasks.join_all().await[..3].contains(&"c"));
        let ledger = pool.ledger.lock();
        assert!(pool.used() == 0 && ledger.waiting.is_empty() && ledger.turns.is_empty());
    }

    #[test]
    fn a_lone_owner_gets_all_of_its_slots_and_leaves_some_for_others() {
        let presence = limits::presence_rooms_per_node(1 << 30);
        for (per_owner, total, others) in [(1, 0, 1), (32, 0, 8), (4096, presence, 10_000)] {
            let pool = Pool::of_slots(per_owner, total);
            let mut held = Vec::from_iter((0..5000).map_while(|_| pool.try_reserve("/evil", 1)));
            assert_eq!(held.len(), per_owner);
            held.extend((0..others).map_while(|it| pool.try_reserve(&format!("/{it}"), 1)));
            assert_eq!(held.len(), per_owner + others);
        }
    }
}
