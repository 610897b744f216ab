//! Values that concurrent reads share by key. A value exists while a read holds it.

use std::collections::BTreeMap;
use std::ops::{Deref, RangeInclusive};
use std::sync::Arc;

use parking_lot::Mutex;

/// Each value, and the number of its holders.
#[derive(Debug)]
pub(super) struct Shared<K, V>(Mutex<BTreeMap<K, (Arc<V>, usize)>>);

/// One holder's access to a value.
pub(super) struct Held<'a, K: Ord, V> {
    shared: &'a Shared<K, V>,
    key: K,
    value: Arc<V>,
}

impl<K, V> Default for Shared<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord + Clone, V: Default> Shared<K, V> {
    /// Returns the key's value, which is new if no other read holds it.
    pub(super) fn hold(&self, key: K) -> Held<'_, K, V> {
        let mut values = self.0.lock();
        let (value, holders) = values.entry(key.clone()).or_default();
        *holders += 1;
        Held {
            shared: self,
            key,
            value: Arc::clone(value),
        }
    }

    /// Returns the values that are held now.
    pub(super) fn range(&self, keys: RangeInclusive<K>) -> Vec<(K, Arc<V>)> {
        let values = self.0.lock();
        let found = values.range(keys);
        Vec::from_iter(found.map(|(key, (value, _))| (key.clone(), Arc::clone(value))))
    }
}

impl<K: Ord, V> Deref for Held<'_, K, V> {
    type Target = V;

    fn deref(&self) -> &V {
        &self.value
    }
}

impl<K: Ord, V> Drop for Held<'_, K, V> {
    fn drop(&mut self) {
        let mut values = self.shared.0.lock();
        match values.get_mut(&self.key) {
            Some((_, holders @ 2..)) => *holders -= 1,
            _ => drop(values.remove(&self.key)),
        }
    }
}
