//! A map on top of a [`Sorted`] list of pairs.

use std::borrow::Borrow;

use super::{Keyed, Sorted};

pub(crate) type SortedMap<K, V> = Sorted<(K, V)>;

impl<K: Ord + Clone, V: Clone> Keyed for (K, V) {
    type Key = K;

    fn key(&self) -> &K {
        &self.0
    }
}

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.find(key).1.map(|(_, value)| value)
    }

    pub(crate) fn value_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.get_mut(key).map(|(_, value)| value)
    }

    /// Returns a key's value, which is created if necessary.
    pub(crate) fn value_or(&mut self, key: &K, create: impl FnOnce() -> V) -> &mut V {
        let (index, found) = self.find(key);
        if found.is_none() {
            self.insert((key.clone(), create()));
        }
        &mut self.at_mut(index).expect("the key has this index").1
    }

    /// Iterates over the values at or after a key.
    pub(crate) fn values_from(&self, first: K) -> impl Iterator<Item = &V> {
        self.iter_from(self.find(&first).0).map(|(_, value)| value)
    }
}
