//! The nodes of a B+ tree that counts its items. A change copies the shared nodes on its path.

use std::borrow::Borrow;
use std::sync::Arc;

use super::Keyed;

/// About the most bytes of a leaf's items. The first change after a clone copies them.
const LEAF_BYTES: usize = 2_048;

const CHILDREN_MAX: usize = 16;

/// Every node except the root has at least this many entries, so it has a sibling to merge with.
const ENTRIES_MIN: usize = 2;

#[derive(Clone)]
pub(super) enum Node<T: Keyed> {
    Leaf(Vec<T>),
    Branch(Vec<Child<T>>),
}

#[derive(Clone)]
pub(super) struct Child<T: Keyed> {
    /// Lower keys belong to earlier children, if there are any.
    start: T::Key,
    /// The number of items in this child and the earlier ones.
    end: usize,
    node: Arc<Node<T>>,
}

impl<T: Keyed> Node<T> {
    /// A leaf that splits at its end keeps as many items as fit into `LEAF_BYTES`.
    const ITEMS_MAX: usize = {
        assert!(LEAF_BYTES / size_of::<T>() >= 4 * ENTRIES_MIN);
        LEAF_BYTES / size_of::<T>() + ENTRIES_MIN - 1
    };

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch(children) => items_before(children, children.len()),
        }
    }

    /// Returns the number of items before a key, and the item that has it.
    pub(super) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Option<&T>)
    where
        T::Key: Borrow<Q>,
    {
        match self {
            Self::Leaf(items) => match search(items, key) {
                Ok(index) => (index, Some(&items[index])),
                Err(index) => (index, None),
            },
            Self::Branch(children) => {
                let number = child_of(children, key);
                let (index, item) = children[number].node.find(key);
                (items_before(children, number) + index, item)
            }
        }
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut T>
    where
        T::Key: Borrow<Q>,
    {
        match self {
            Self::Leaf(items) => search(items, key).ok().map(|index| &mut items[index]),
            Self::Branch(children) => {
                let number = child_of(children, key);
                Arc::make_mut(&mut children[number].node).get_mut(key)
            }
        }
    }

    /// Returns the items from an index to the end of their leaf.
    pub(super) fn rest_of_leaf(&self, index: usize) -> &[T] {
        match self {
            Self::Leaf(items) => items.get(index..).unwrap_or_default(),
            Self::Branch(children) => {
                let (number, index) = child_at(children, index);
                children[number].node.rest_of_leaf(index)
            }
        }
    }

    pub(super) fn at_mut(&mut self, index: usize) -> Option<&mut T> {
        match self {
            Self::Leaf(items) => items.get_mut(index),
            Self::Branch(children) => {
                let (number, index) = child_at(children, index);
                Arc::make_mut(&mut children[number].node).at_mut(index)
            }
        }
    }

    /// Inserts into the root. `is_last` saves the search for a key that is the highest.
    pub(super) fn insert(&mut self, item: T, is_last: bool) {
        if let (_, Some(right)) = self.insert_below(item, is_last) {
            let left = std::mem::replace(self, Self::Leaf(Vec::new()));
            let (middle, end) = (left.len(), left.len() + right.len());
            *self = Self::Branch(vec![left.into_child(middle), right.into_child(end)]);
        }
    }

    /// Removes an existing item from the root.
    pub(super) fn remove(&mut self, index: usize) -> T {
        let item = self.remove_below(index);
        if let Self::Branch(children) = self
            && children.len() == 1
        {
            *self = Arc::unwrap_or_clone(children.remove(0).node);
        }
        item
    }

    /// Returns whether the key is new, and the node that was split off.
    fn insert_below(&mut self, item: T, is_last: bool) -> (bool, Option<Self>) {
        let index = match self {
            Self::Leaf(items) => {
                let found = match is_last {
                    true => Err(items.len()),
                    false => search(items, item.key()),
                };
                match found {
                    Ok(index) => {
                        items[index] = item;
                        return (false, None);
                    }
                    Err(index) => {
                        insert_entry(items, index, item, Self::ITEMS_MAX);
                        index
                    }
                }
            }
            Self::Branch(children) => {
                let number = match is_last {
                    true => children.len() - 1,
                    false => child_of(children, item.key()),
                };
                let child = Arc::make_mut(&mut children[number].node);
                let (is_new, right) = child.insert_below(item, is_last);
                if is_new {
                    children[number..].iter_mut().for_each(|it| it.end += 1);
                }
                let Some(right) = right else {
                    return (is_new, None);
                };
                add_sibling(children, number, right);
                number + 1
            }
        };
        (true, self.split(Some(index)))
    }

    fn remove_below(&mut self, index: usize) -> T {
        match self {
            Self::Leaf(items) => remove_entry(items, index),
            Self::Branch(children) => {
                let (number, index) = child_at(children, index);
                let child = Arc::make_mut(&mut children[number].node);
                let item = child.remove_below(index);
                let (entries, max) = child.fill();
                children[number..].iter_mut().for_each(|it| it.end -= 1);
                if entries < max / 4 {
                    merge_with_next(children, number.saturating_sub(1));
                }
                item
            }
        }
    }

    /// Returns the number of entries, and its limit.
    fn fill(&self) -> (usize, usize) {
        match self {
            Self::Leaf(items) => (items.len(), Self::ITEMS_MAX),
            Self::Branch(children) => (children.len(), CHILDREN_MAX),
        }
    }

    /// Splits a node that exceeds its limit. A node that has grown at its end stays nearly full,
    /// because most keys arrive in ascending order.
    fn split(&mut self, inserted: Option<usize>) -> Option<Self> {
        let (entries, max) = self.fill();
        if entries <= max {
            return None;
        }
        let kept = match inserted == Some(entries - 1) {
            true => entries - ENTRIES_MIN,
            false => entries / 2,
        };
        Some(match self {
            Self::Leaf(items) => Self::Leaf(split_entries(items, kept)),
            Self::Branch(children) => {
                let before = items_before(children, kept);
                let mut right = split_entries(children, kept);
                right.iter_mut().for_each(|it| it.end -= before);
                Self::Branch(right)
            }
        })
    }

    fn append(&mut self, right: Self) {
        let before = self.len();
        match (self, right) {
            (Self::Leaf(items), Self::Leaf(more)) => {
                items.reserve_exact(more.len());
                items.extend(more);
            }
            (Self::Branch(children), Self::Branch(mut more)) => {
                more.iter_mut().for_each(|it| it.end += before);
                children.reserve_exact(more.len());
                children.extend(more);
            }
            _ => unreachable!("siblings have the same height"),
        }
    }

    fn into_child(self, end: usize) -> Child<T> {
        let start = match &self {
            Self::Leaf(items) => items[0].key().clone(),
            Self::Branch(children) => children[0].start.clone(),
        };
        let node = Arc::new(self);
        Child { start, end, node }
    }
}

fn search<T: Keyed, Q: Ord + ?Sized>(items: &[T], key: &Q) -> Result<usize, usize>
where
    T::Key: Borrow<Q>,
{
    items.binary_search_by(|item| item.key().borrow().cmp(key))
}

fn child_of<T: Keyed, Q: Ord + ?Sized>(children: &[Child<T>], key: &Q) -> usize
where
    T::Key: Borrow<Q>,
{
    children[1..].partition_point(|child| child.start.borrow() <= key)
}

/// Returns the child for an index, and the index within that child.
fn child_at<T: Keyed>(children: &[Child<T>], index: usize) -> (usize, usize) {
    let mut number = 0;
    while number + 1 < children.len() && children[number].end <= index {
        number += 1;
    }
    (number, index - items_before(children, number))
}

fn items_before<T: Keyed>(children: &[Child<T>], number: usize) -> usize {
    match number {
        0 => 0,
        _ => children[number - 1].end,
    }
}

/// Adds the node that was split off a child.
fn add_sibling<T: Keyed>(children: &mut Vec<Child<T>>, number: usize, right: Node<T>) {
    let end = children[number].end;
    children[number].end -= right.len();
    insert_entry(children, number + 1, right.into_child(end), CHILDREN_MAX);
}

/// Merges two children, and splits them evenly if they do not fit into one.
fn merge_with_next<T: Keyed>(children: &mut Vec<Child<T>>, number: usize) {
    let next = remove_entry(children, number + 1);
    children[number].end = next.end;
    let merged = Arc::make_mut(&mut children[number].node);
    merged.append(Arc::unwrap_or_clone(next.node));
    if let Some(right) = merged.split(None) {
        add_sibling(children, number, right);
    }
}

fn insert_entry<E>(entries: &mut Vec<E>, index: usize, entry: E, max: usize) {
    let len = entries.len();
    if len == entries.capacity() {
        entries.reserve_exact(1 + (len / 4).min(max - len));
    }
    entries.insert(index, entry);
}

fn remove_entry<E>(entries: &mut Vec<E>, index: usize) -> E {
    let entry = entries.remove(index);
    if entries.capacity() > entries.len() + entries.len() / 3 + 1 {
        shrink(entries);
    }
    entry
}

fn split_entries<E>(entries: &mut Vec<E>, kept: usize) -> Vec<E> {
    let right = entries.split_off(kept);
    shrink(entries);
    right
}

/// Moves the entries, because an allocator may ignore a request to shrink a block.
fn shrink<E>(entries: &mut Vec<E>) {
    let mut exact = Vec::with_capacity(entries.len());
    exact.append(entries);
    *entries = exact;
}
