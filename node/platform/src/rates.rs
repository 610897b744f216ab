//! Token buckets, which limit a rate for one client or per key.
//!
//! Unlike those of `governor`, they bound the number of their keys without a periodic task, so a
//! flood of new keys cannot exhaust memory. Callers pass in the time, so tests and the simulation
//! control it.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hash};
use std::num::NonZeroU64;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::time::Instant;

/// The number of separately locked shards, to reduce contention.
const SHARDS: usize = 16;

/// A rate per second, with a burst allowance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    count: NonZeroU64,
    /// A burst may use this much time's worth of the rate.
    burst: Duration,
}

impl Rate {
    /// Creates a rate of `count` per second with a burst of [`limits::RATE_BURST`]. A count of 0 is
    /// treated as 1.
    #[must_use]
    pub const fn per_second(count: u64) -> Self {
        let count = match NonZeroU64::new(count) {
            Some(count) => count,
            None => NonZeroU64::MIN,
        };
        let burst = limits::RATE_BURST;
        Self { count, burst }
    }

    /// Sets the burst allowance to `burst`'s worth of the rate.
    #[must_use]
    pub const fn at_once(self, burst: Duration) -> Self {
        Self { burst, ..self }
    }

    /// Returns a fraction of the rate, of at least one per second.
    #[must_use]
    pub const fn divided_by(self, divisor: u64) -> Self {
        Self::per_second(self.count.get() / divisor).at_once(self.burst)
    }

    /// Returns a multiple of the rate.
    #[must_use]
    pub const fn times(self, factor: u64) -> Self {
        Self::per_second(self.count.get().saturating_mul(factor)).at_once(self.burst)
    }

    /// Returns the time needed to refill `amount` tokens.
    fn refill_time(self, amount: u64) -> Duration {
        let nanos = u128::from(amount) * 1_000_000_000 / u128::from(self.count.get());
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX / 4))
    }
}

/// A token bucket, stored as the time at which it will be full again.
#[derive(Debug, Clone, Copy, Default)]
pub struct Bucket(Option<Instant>);

impl Bucket {
    /// Takes `amount` tokens even if that overdraws the bucket. Returns how long the caller must
    /// wait before taking more, which is zero within the rate.
    pub fn take(&mut self, rate: Rate, amount: u64, now: Instant) -> Duration {
        let full = self.0.map_or(now, |full| full.max(now)) + rate.refill_time(amount);
        self.0 = Some(full);
        full.saturating_duration_since(now + rate.burst)
    }

    /// Takes `amount` tokens if they are available.
    ///
    /// # Errors
    /// The time until they will be available.
    pub fn try_take(&mut self, rate: Rate, amount: u64, now: Instant) -> Result<(), Duration> {
        let mut next = *self;
        match next.take(rate, amount, now) {
            Duration::ZERO => {
                *self = next;
                Ok(())
            }
            wait => Err(wait),
        }
    }

    /// Whether the bucket is at least half full.
    pub fn is_calm(&self, rate: Rate, now: Instant) -> bool {
        self.0.is_none_or(|full| full <= now + rate.burst / 2)
    }

    fn is_full(&self, now: Instant) -> bool {
        self.0.is_none_or(|full| full <= now)
    }
}

/// Which requests get the tokens of a scarce rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// Gets the whole rate, however many requests with a low priority there are.
    High,
    /// Gets what the requests with a high priority leave.
    Low,
}

/// The buckets of one key.
#[derive(Debug, Clone, Copy, Default)]
struct Prioritized {
    /// Counts the requests with a high priority, and decides about them.
    high: Bucket,
    /// Counts all requests, and decides about those with a low priority.
    all: Bucket,
}

impl Prioritized {
    fn try_take(&mut self, rate: Rate, priority: Priority, now: Instant) -> Result<(), Duration> {
        if priority == Priority::Low {
            return self.all.try_take(rate, 1, now);
        }
        self.high.try_take(rate, 1, now)?;
        self.all.take(rate, 1, now);
        Ok(())
    }
}

/// A token bucket per key.
#[derive(Debug)]
pub struct Buckets {
    /// The rate of each bucket.
    rate: Rate,
    /// Keys are stored as randomly seeded hashes, which have a fixed size and are unpredictable.
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard {
    /// The buckets by key hash.
    buckets: HashMap<u64, Prioritized>,
    /// When full buckets were last evicted.
    evicted_at: Option<Instant>,
}

impl Shard {
    /// Whether another key fits, after evicting idle ones. Eviction runs at most once a second;
    /// otherwise every new key in a flood would scan the whole shard.
    fn has_room(&mut self, now: Instant) -> bool {
        const ROOM: usize = limits::RATED_KEYS_MAX / SHARDS;
        let is_due = |evicted_at| now >= evicted_at + Duration::from_secs(1);
        if self.buckets.len() >= ROOM && self.evicted_at.is_none_or(is_due) {
            self.buckets.retain(|_, buckets| !buckets.all.is_full(now));
            self.evicted_at = Some(now);
        }
        self.buckets.len() < ROOM
    }
}

impl Buckets {
    /// Creates an empty set of buckets.
    #[must_use]
    pub fn new(rate: Rate) -> Self {
        Self {
            rate,
            hasher: RandomState::new(),
            shards: Default::default(),
        }
    }

    /// Takes one token from the bucket of `key`.
    ///
    /// If [`limits::RATED_KEYS_MAX`] other keys are in use, the call succeeds without being
    /// counted. Rejecting every new key would be worse.
    ///
    /// # Errors
    /// The time until a token will be available.
    pub fn try_take(&self, key: impl Hash, now: Instant) -> Result<(), Duration> {
        self.try_take_as(Priority::High, key, now)
    }

    /// Like [`Self::try_take`], for a request with a priority.
    ///
    /// # Errors
    /// The time until a token will be available.
    pub fn try_take_as(
        &self,
        priority: Priority,
        key: impl Hash,
        now: Instant,
    ) -> Result<(), Duration> {
        let key = self.hasher.hash_one(key);
        let mut shard = self.shards[key as usize % SHARDS].lock();
        if !shard.buckets.contains_key(&key) && !shard.has_room(now) {
            return Ok(());
        }
        let buckets = shard.buckets.entry(key).or_default();
        buckets.try_take(self.rate, priority, now)
    }

    /// Whether the bucket of `key` is at least half full.
    pub fn is_calm(&self, key: impl Hash, now: Instant) -> bool {
        self.is_calm_for(Priority::High, key, now)
    }

    /// Like [`Self::is_calm`], for requests with a priority.
    pub fn is_calm_for(&self, priority: Priority, key: impl Hash, now: Instant) -> bool {
        let key = self.hasher.hash_one(key);
        let shard = self.shards[key as usize % SHARDS].lock();
        shard
            .buckets
            .get(&key)
            .is_none_or(|buckets| match priority {
                Priority::High => buckets.high.is_calm(self.rate, now),
                Priority::Low => buckets.all.is_calm(self.rate, now),
            })
    }

    /// Returns the rate per second of each key.
    #[must_use]
    pub fn rate(&self) -> u64 {
        self.rate.count.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const TWO: Rate = Rate::per_second(2);

    #[test]
    fn a_bucket_allows_a_ten_second_burst_and_then_the_steady_rate() {
        let start = Instant::now();
        let mut bucket = Bucket::default();
        for _ in 0..20 {
            assert_eq!(bucket.try_take(TWO, 1, start), Ok(()));
        }
        assert!(!bucket.is_calm(TWO, start));
        assert_eq!(bucket.try_take(TWO, 1, start), Err(SECOND / 2));
        assert_eq!(bucket.try_take(TWO, 1, start + SECOND / 2), Ok(()));
        assert!(bucket.is_calm(TWO, start + 6 * SECOND));
        assert!(bucket.is_full(start + 11 * SECOND));
    }

    #[test]
    fn a_cost_above_the_burst_size_is_accepted_and_returns_a_delay() {
        let start = Instant::now();
        let mut bucket = Bucket::default();
        assert_eq!(bucket.take(TWO, 60, start), 20 * SECOND);
        assert_eq!(bucket.take(TWO, 0, start + 20 * SECOND), Duration::ZERO);
        bucket.take(Rate::per_second(1), u64::MAX, start);
    }

    #[test]
    fn requests_with_a_low_priority_get_only_what_the_others_leave() {
        for high_per_second in [0, 30, 100] {
            let (buckets, start) = (Buckets::new(Rate::per_second(100)), Instant::now());
            let mut passed_low = 0;
            for step in 0..100 * 100 {
                let now = start + step * SECOND / 100;
                let passes = |_: &u32| buckets.try_take_as(Priority::Low, "a", now).is_ok();
                let passed = (0..20).filter(passes).count() as u32;
                // The second half has no burst.
                passed_low += if step >= 50 * 100 { passed } else { 0 };
                if step % 100 < high_per_second {
                    assert!(buckets.is_calm("a", now));
                    assert_eq!(buckets.try_take("a", now), Ok(()));
                }
            }
            assert!(
                passed_low.abs_diff(50 * (100 - high_per_second)) <= 2,
                "{passed_low}"
            );
        }
    }

    #[test]
    fn each_key_has_its_own_bucket_and_idle_buckets_are_evicted() {
        let start = Instant::now();
        let buckets = Buckets::new(Rate::per_second(1));
        for _ in 0..10 {
            assert_eq!(buckets.try_take("a", start), Ok(()));
        }
        assert!(buckets.try_take("a", start).is_err());
        assert_eq!(buckets.try_take("b", start), Ok(()));
        let known = || {
            let shards = buckets.shards.iter();
            shards
                .map(|shard| shard.lock().buckets.len())
                .sum::<usize>()
        };
        for key in 0..2 * limits::RATED_KEYS_MAX {
            assert_eq!(buckets.try_take(key, start), Ok(()));
        }
        assert!(known() <= limits::RATED_KEYS_MAX);
        assert!(buckets.try_take("a", start).is_err(), "still in use");
        for key in 0..limits::RATED_KEYS_MAX {
            buckets
                .try_take(("later", key), start + 20 * SECOND)
                .unwrap();
        }
        assert!(known() <= limits::RATED_KEYS_MAX);
        assert!(buckets.try_take("a", start + 20 * SECOND).is_ok());
    }
}
