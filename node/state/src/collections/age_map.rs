//! A map from keys to log positions that can evict its oldest entry.

use std::borrow::Borrow;

use imbl::{OrdMap, OrdSet};
use roomcast_types::ids::Position;

/// Maps keys to positions, with a second index by position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AgeMap<K: Ord + Clone> {
    by_key: OrdMap<K, Position>,
    /// The same entries, oldest first.
    by_age: OrdSet<(Position, K)>,
}

impl<K: Ord + Clone> Default for AgeMap<K> {
    fn default() -> Self {
        Self {
            by_key: OrdMap::new(),
            by_age: OrdSet::new(),
        }
    }
}

impl<K: Ord + Clone> AgeMap<K> {
    /// Sets a key's position.
    pub(crate) fn insert(&mut self, key: K, at: Position) {
        self.remove(&key);
        self.by_age.insert((at, key.clone()));
        self.by_key.insert(key, at);
    }

    /// Returns a key's position.
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        self.by_key.get(key).copied()
    }

    /// Removes a key and returns its position.
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        let (key, at) = self.by_key.remove_with_key(key)?;
        self.by_age.remove(&(at, key));
        Some(at)
    }

    /// Removes the oldest entry and returns it.
    pub(crate) fn remove_oldest(&mut self) -> Option<(Position, K)> {
        let (at, key) = self.by_age.remove_min()?;
        self.by_key.remove(&key);
        Some((at, key))
    }

    /// Iterates over the entries, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Position, K)> {
        self.by_age.iter()
    }

    pub(crate) fn newest(&self) -> Option<Position> {
        self.by_age.get_max().map(|(at, _)| *at)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }
}
