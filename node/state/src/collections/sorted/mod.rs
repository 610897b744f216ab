//! A sorted list with O(1) clones, and with logarithmic access by key and by index.
//!
//! The collections of `imbl` allocate whole nodes, and ascending keys leave those half empty. This
//! list takes little more than its items at any length, so it holds what grows with the events.
//!
//! - `node`: the tree.
//! - `map`: a map on top of the list.

mod map;
mod node;

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

pub(crate) use self::map::SortedMap;
use self::node::Node;

/// An item that contains its key. The key must not change while the item is in a list.
pub(crate) trait Keyed: Clone {
    type Key: Ord + Clone;

    fn key(&self) -> &Self::Key;
}

#[derive(Clone)]
pub(crate) struct Sorted<T: Keyed> {
    root: Option<Arc<Node<T>>>,
}

impl<T: Keyed> Default for Sorted<T> {
    fn default() -> Self {
        Self { root: None }
    }
}

/// The shape of the tree is not part of the replicated state.
impl<T: Keyed + PartialEq> PartialEq for Sorted<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Keyed + Eq> Eq for Sorted<T> {}

impl<T: Keyed + fmt::Debug> fmt::Debug for Sorted<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

impl<T: Keyed> Sorted<T> {
    pub(crate) fn len(&self) -> usize {
        match &self.root {
            Some(root) => root.len(),
            None => 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Returns the number of items before a key, and the item that has it.
    pub(crate) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Option<&T>)
    where
        T::Key: Borrow<Q>,
    {
        self.root.as_ref().map_or((0, None), |root| root.find(key))
    }

    /// Counts the items up to and including a key.
    pub(crate) fn count_through<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        T::Key: Borrow<Q>,
    {
        let (index, item) = self.find(key);
        index + usize::from(item.is_some())
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut T>
    where
        T::Key: Borrow<Q>,
    {
        Arc::make_mut(self.root.as_mut()?).get_mut(key)
    }

    pub(crate) fn at(&self, index: usize) -> Option<&T> {
        self.root.as_ref()?.rest_of_leaf(index).first()
    }

    pub(crate) fn at_mut(&mut self, index: usize) -> Option<&mut T> {
        Arc::make_mut(self.root.as_mut()?).at_mut(index)
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.at(self.len().checked_sub(1)?)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.iter_from(0)
    }

    pub(crate) fn iter_from(&self, mut index: usize) -> impl Iterator<Item = &T> {
        let leaves = std::iter::from_fn(move || {
            let items = self.root.as_ref()?.rest_of_leaf(index);
            index += items.len();
            (!items.is_empty()).then_some(items)
        });
        leaves.flatten()
    }

    /// Adds an item, or replaces the one with the same key.
    pub(crate) fn insert(&mut self, item: T) {
        self.root_mut().insert(item, false);
    }

    /// Appends an item, whose key must be the highest.
    pub(crate) fn push(&mut self, item: T) {
        self.root_mut().insert(item, true);
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<T>
    where
        T::Key: Borrow<Q>,
    {
        match self.find(key) {
            (index, Some(_)) => self.remove_at(index),
            (_, None) => None,
        }
    }

    pub(crate) fn remove_at(&mut self, index: usize) -> Option<T> {
        let len = self.len();
        let item = (index < len).then(|| self.root_mut().remove(index))?;
        if len == 1 {
            self.root = None;
        }
        Some(item)
    }

    fn root_mut(&mut self) -> &mut Node<T> {
        let empty = || Arc::new(Node::Leaf(Vec::new()));
        Arc::make_mut(self.root.get_or_insert_with(empty))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Nine of these fill a leaf, so a few thousand need four levels.
    type Large = (usize, [usize; 31]);

    const KEYS: usize = 3_001;

    /// Inserts or removes a key in both lists, and compares their reads.
    fn step(list: &mut Sorted<Large>, plain: &mut Vec<usize>, key: usize, inserts: bool) {
        let (found, item) = (plain.binary_search(&key), (key, [0; 31]));
        let index = found.unwrap_or_else(|index| index);
        assert_eq!(list.find(&key), (index, found.ok().map(|_| &item)));
        assert_eq!(list.get_mut(&key).is_some(), found.is_ok());
        match inserts {
            true if index == plain.len() => list.push(item),
            true => list.insert(item),
            false => assert_eq!(list.remove(&key), found.ok().map(|_| item)),
        }
        match found {
            Err(_) if inserts => plain.insert(index, key),
            Ok(_) if !inserts => drop(plain.remove(index)),
            _ => {}
        }
        assert_eq!(
            (list.len(), list.is_empty()),
            (plain.len(), plain.is_empty())
        );
        assert_eq!(list.at(key).map(Keyed::key), plain.get(key));
        assert_eq!(list.at_mut(index).map(|it| &it.0), plain.get(index));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn a_list_agrees_with_a_vector_and_its_clones_do_not_change(
            runs in prop::collection::vec((any::<bool>(), 0..KEYS, 0..4_usize, 0..4_000_usize), 12),
        ) {
            let (mut list, mut plain) = (Sorted::default(), Vec::new());
            for (inserts, first, stride, count) in runs {
                let (clone, before) = (list.clone(), plain.clone());
                for number in 0..count {
                    let key = (first + number * [1, 2, 1_237, KEYS - 1][stride]) % KEYS;
                    step(&mut list, &mut plain, key, inserts);
                }
                assert!(list.iter_from(first).map(Keyed::key).eq(plain.iter().skip(first)));
                assert!(clone.iter().map(Keyed::key).eq(&before));
            }
        }
    }

    #[test]
    fn a_thinned_list_frees_its_memory_and_a_change_copies_little() {
        let mut list = Sorted::default();
        let heap = allocation_counter::measure(|| {
            (0..50_000_u64).for_each(|key| list.push((key, key)));
            for key in (0..50_000_u64).filter(|key| key % 10 > 0) {
                list.remove(&key);
            }
        });
        assert!(heap.bytes_current < 5_000 * 24, "{heap:?}");
        let copied = allocation_counter::measure(|| list.clone().insert((25_001, 0)));
        assert!(copied.bytes_max < 8_000, "{copied:?}");
    }
}
