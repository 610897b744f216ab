//! How much of something may happen in a second, and how much there may be at once: for one client,
//! or for each of many by a key. Reads no clock. What nobody has used for a while is forgotten, so
//! a flood of new keys costs no memory.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hash};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use roomcast_core::limits;

/// Parts of a table with locks of their own, so that cores seldom meet.
const SHARDS: usize = 16;

/// So many a second, and what comes in a longer time at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    count: NonZeroU64,
    /// The time whose worth may come at once.
    burst: Duration,
}

impl Rate {
    /// `count` a second, 0 counts as 1, and [`limits::RATE_BURST`] of them at once.
    #[must_use]
    pub const fn per_second(count: u64) -> Self {
        let count = match NonZeroU64::new(count) {
            Some(count) => count,
            None => NonZeroU64::MIN,
        };
        let burst = limits::RATE_BURST;
        Self { count, burst }
    }

    /// The same with only so much at once.
    #[must_use]
    pub const fn at_once(self, burst: Duration) -> Self {
        Self { burst, ..self }
    }

    /// The time in which `amount` comes back.
    fn time_of(self, amount: u64) -> Duration {
        let nanos = u128::from(amount) * 1_000_000_000 / u128::from(self.count.get());
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX / 4))
    }
}

/// What was taken at one rate: the moment when all of it is back.
#[derive(Debug, Clone, Copy, Default)]
pub struct Bucket(Option<Instant>);

impl Bucket {
    /// Takes `amount` in any case, and tells how long to wait before there is more: not at all
    /// within the rate.
    pub fn take(&mut self, rate: Rate, amount: u64, now: Instant) -> Duration {
        let full = self.0.map_or(now, |full| full.max(now)) + rate.time_of(amount);
        self.0 = Some(full);
        full.saturating_duration_since(now + rate.burst)
    }

    /// Takes `amount` if it is there.
    ///
    /// # Errors
    /// How long until it is.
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

    /// Whether at least half of what may be taken at once is there again.
    pub fn is_calm(&self, rate: Rate, now: Instant) -> bool {
        self.0.is_none_or(|full| full <= now + rate.burst / 2)
    }

    fn is_full(&self, now: Instant) -> bool {
        self.0.is_none_or(|full| full <= now)
    }
}

/// A bucket for each of many keys.
#[derive(Debug)]
pub struct Buckets {
    /// Of each of them.
    rate: Rate,
    /// Keys are kept as hashes that nobody outside can foresee, whatever their length.
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard {
    /// By the key's hash.
    buckets: HashMap<u64, Bucket>,
    /// When those that are full again were last forgotten.
    tidied: Option<Instant>,
}

impl Shard {
    /// Whether there is room for one more, after forgetting what is idle. Looked for once a second,
    /// or each new key of a flood would cost a look at all others.
    fn has_room(&mut self, now: Instant) -> bool {
        const ROOM: usize = limits::RATED_KEYS_MAX / SHARDS;
        let is_due = |tidied| now >= tidied + Duration::from_secs(1);
        if self.buckets.len() >= ROOM && self.tidied.is_none_or(is_due) {
            self.buckets.retain(|_, bucket| !bucket.is_full(now));
            self.tidied = Some(now);
        }
        self.buckets.len() < ROOM
    }
}

impl Buckets {
    /// None is used yet.
    #[must_use]
    pub fn new(rate: Rate) -> Self {
        Self {
            rate,
            hasher: RandomState::new(),
            shards: Default::default(),
        }
    }

    /// Takes one for `key`, if it is there. With [`limits::RATED_KEYS_MAX`] others in use it is not
    /// counted: to refuse everybody new would be worse.
    ///
    /// # Errors
    /// How long until there is one.
    pub fn try_take(&self, key: impl Hash, now: Instant) -> Result<(), Duration> {
        let key = self.hasher.hash_one(key);
        let mut shard = self.shards[key as usize % SHARDS].lock();
        if !shard.buckets.contains_key(&key) && !shard.has_room(now) {
            return Ok(());
        }
        let bucket = shard.buckets.entry(key).or_default();
        bucket.try_take(self.rate, 1, now)
    }

    /// What each may do.
    #[must_use]
    pub fn rate(&self) -> u64 {
        self.rate.count.get()
    }
}

/// Places, so many for each of many keys. As many keys are known as have one.
#[derive(Debug)]
pub struct Places {
    /// For each of them.
    max: usize,
    hasher: RandomState,
    /// Taken ones, by the key's hash; never 0.
    taken: Mutex<HashMap<u64, usize>>,
}

/// One place; it is free again when this is dropped.
#[derive(Debug)]
pub struct Place {
    places: Arc<Places>,
    key: u64,
}

impl Places {
    /// All are free.
    #[must_use]
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            max,
            hasher: RandomState::new(),
            taken: Mutex::default(),
        })
    }

    /// A place for `key`, if it has one left.
    pub fn take(self: &Arc<Self>, key: impl Hash) -> Option<Place> {
        let key = self.hasher.hash_one(key);
        let mut taken = self.taken.lock();
        let count = taken.entry(key).or_default();
        if *count >= self.max {
            return None;
        }
        *count += 1;
        let places = Arc::clone(self);
        Some(Place { places, key })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.taken.lock();
        if let Some(count) = taken.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const TWO: Rate = Rate::per_second(2);

    #[test]
    fn ten_seconds_worth_come_at_once_and_then_each_in_its_time() {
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
    fn what_is_larger_than_all_that_may_come_at_once_is_waited_for_afterwards() {
        let start = Instant::now();
        let mut bucket = Bucket::default();
        assert_eq!(bucket.take(TWO, 60, start), 20 * SECOND);
        assert_eq!(bucket.take(TWO, 0, start + 20 * SECOND), Duration::ZERO);
        bucket.take(Rate::per_second(1), u64::MAX, start);
    }

    #[test]
    fn each_key_has_its_own_and_idle_ones_are_forgotten() {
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

    #[test]
    fn places_are_free_again_and_their_keys_forgotten() {
        let places = Places::new(2);
        let held = (places.take("a"), places.take("a"));
        assert!(held.0.is_some() && held.1.is_some());
        assert!(places.take("a").is_none());
        assert!(places.take("b").is_some());
        drop(held.0);
        assert!(places.take("a").is_some());
        drop(held.1);
        assert!(places.taken.lock().is_empty());
    }
}
