//! The released items of `roomcast::rates`.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;

use roomcast_platform::limiter::{Limiter, Permit, table};
pub use roomcast_platform::rates::{Bucket, Buckets, Rate};

/// A semaphore per key. Only keys that hold a permit use memory.
#[derive(Debug)]
pub struct Places {
    hasher: RandomState,
    limiter: Arc<Limiter<u64>>,
}

/// A permit from [`Places`], which is released when dropped.
#[derive(Debug)]
pub struct Place(Option<Permit<u64>>);

impl Places {
    /// Creates a limiter that allows `max` permits per key.
    #[must_use]
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            hasher: RandomState::new(),
            limiter: table::COMPAT_PLACES.limiter_from(max),
        })
    }

    /// Takes a permit for `key`, or returns `None` if the key has reached its limit.
    pub fn take(self: &Arc<Self>, key: impl Hash) -> Option<Place> {
        let permit = self.limiter.try_reserve(&self.hasher.hash_one(key), 1)?;
        Some(Place(Some(permit)))
    }
}

/// The released type implements this trait itself.
impl Drop for Place {
    fn drop(&mut self) {
        drop(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_places_are_reusable() {
        let places = Places::new(2);
        let held = (places.take("a"), places.take("a"));
        assert!(held.0.is_some() && held.1.is_some());
        assert!(places.take("a").is_none());
        assert!(places.take("b").is_some());
        drop(held.0);
        assert!(places.take("a").is_some());
        drop(held.1);
        assert_eq!(places.limiter.used(), 0);
    }
}
