//! An ascending list of positions, at 8 to 12 bytes each.

use std::sync::Arc;

use roomcast_types::ids::Position;

use super::sorted::{Keyed, Sorted};

/// The most positions of a flat list. Every change copies them.
const FLAT_MAX: usize = 24;

/// The bits of a flat list's word that hold the operation. The others hold the index.
const OP_BITS: u32 = 20;

/// A position without padding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
pub(crate) struct Packed(u64, u32);

impl Packed {
    fn of(position: Position) -> Self {
        Self(position.index, position.op)
    }

    fn unpack(&self) -> Position {
        Position::new(self.0, self.1)
    }
}

impl Keyed for Packed {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }
}

fn to_word(position: Position) -> Option<u64> {
    let word = (position.index << OP_BITS) | u64::from(position.op);
    (from_word(word) == position).then_some(word)
}

fn from_word(word: u64) -> Position {
    Position::new(word >> OP_BITS, (word % (1 << OP_BITS)) as u32)
}

/// Most rooms have few events. Their list is flat, which takes half the memory of a tree.
#[derive(Debug, Clone)]
pub(crate) enum Positions {
    /// Never empty. Each position fits into a word.
    Flat(Arc<[u64]>),
    Tree(Sorted<Packed>),
}

impl Default for Positions {
    fn default() -> Self {
        Self::Tree(Sorted::default())
    }
}

/// The representation is not part of the replicated state.
impl PartialEq for Positions {
    fn eq(&self, other: &Self) -> bool {
        self.iter_from(0).eq(other.iter_from(0))
    }
}

impl Eq for Positions {}

impl Positions {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Flat(words) => words.len(),
            Self::Tree(tree) => tree.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Tree(tree) if tree.is_empty())
    }

    pub(crate) fn last(&self) -> Option<Position> {
        self.get(self.len().checked_sub(1)?)
    }

    pub(crate) fn get(&self, index: usize) -> Option<Position> {
        match self {
            Self::Flat(words) => words.get(index).copied().map(from_word),
            Self::Tree(tree) => tree.at(index).map(Packed::unpack),
        }
    }

    /// Counts the positions up to and including `last`.
    pub(crate) fn count_through(&self, last: Position) -> usize {
        match self {
            Self::Flat(words) => words.partition_point(|word| from_word(*word) <= last),
            Self::Tree(tree) => tree.count_through(&Packed::of(last)),
        }
    }

    pub(crate) fn contains(&self, position: Position) -> bool {
        let index = self.count_through(position).checked_sub(1);
        index.and_then(|index| self.get(index)) == Some(position)
    }

    pub(crate) fn after(&self, after: Position) -> impl Iterator<Item = Position> {
        self.iter_from(self.count_through(after))
    }

    fn iter_from(&self, first: usize) -> impl Iterator<Item = Position> {
        let (words, tree): (&[u64], _) = match self {
            Self::Flat(words) => (words, None),
            Self::Tree(tree) => (&[], Some(tree.iter_from(first))),
        };
        let flat = words.iter().skip(first).copied().map(from_word);
        flat.chain(tree.into_iter().flatten().map(Packed::unpack))
    }

    /// Appends a position, which must be the highest.
    pub(crate) fn push(&mut self, position: Position) {
        match self {
            Self::Tree(tree) if !tree.is_empty() => tree.push(Packed::of(position)),
            _ => self.insert(position),
        }
    }

    pub(crate) fn insert(&mut self, position: Position) {
        let words: &[u64] = match self {
            Self::Flat(words) => words,
            Self::Tree(tree) if tree.is_empty() => &[],
            Self::Tree(tree) => return tree.insert(Packed::of(position)),
        };
        let Some(word) = to_word(position).filter(|_| words.len() < FLAT_MAX) else {
            let mut tree = Sorted::default();
            self.iter_from(0).for_each(|it| tree.push(Packed::of(it)));
            tree.insert(Packed::of(position));
            *self = Self::Tree(tree);
            return;
        };
        if let Err(index) = words.binary_search(&word) {
            *self = Self::flat(&[&words[..index], &[word], &words[index..]]);
        }
    }

    pub(crate) fn remove(&mut self, position: Position) {
        match self {
            Self::Flat(words) => {
                if let Ok(index) = words.binary_search_by_key(&position, |it| from_word(*it)) {
                    *self = Self::flat(&[&words[..index], &words[index + 1..]]);
                }
            }
            Self::Tree(tree) => _ = tree.remove(&Packed::of(position)),
        }
    }

    pub(crate) fn pop_first(&mut self) -> Option<Position> {
        match self {
            Self::Flat(_) => self.get(0).inspect(|first| self.remove(*first)),
            Self::Tree(tree) => tree.remove_at(0).as_ref().map(Packed::unpack),
        }
    }

    /// Concatenates words with one allocation.
    fn flat(parts: &[&[u64]]) -> Self {
        let (mut words, mut len) = ([0; FLAT_MAX], 0);
        for part in parts {
            words[len..len + part.len()].copy_from_slice(part);
            len += part.len();
        }
        match len {
            0 => Self::default(),
            _ => Self::Flat(words[..len].into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Mostly small positions, and some on both sides of what fits into a word.
    fn position() -> impl Strategy<Value = Position> {
        let (indexes, ops) = (1_u64 << (64 - OP_BITS), 1_u32 << OP_BITS);
        let index = prop_oneof![100 => 0..20_u64, 1 => indexes - 1..=indexes];
        let op = prop_oneof![100 => 0..3_u32, 1 => ops - 1..=ops];
        (index, op).prop_map(|(index, op)| Position::new(index, op))
    }

    proptest! {
        #[test]
        fn positions_agree_with_a_set_in_both_representations(
            steps in prop::collection::vec((0..8_u8, position()), 0..100),
        ) {
            let (mut list, mut set) = (Positions::default(), BTreeSet::new());
            for (kind, at) in steps {
                let (before, len) = (list.clone(), set.len());
                match kind {
                    0 => assert_eq!(list.pop_first(), set.pop_first()),
                    1 => _ = (list.remove(at), set.remove(&at)),
                    _ if set.last() < Some(&at) => _ = (list.push(at), set.insert(at)),
                    _ => _ = (list.insert(at), set.insert(at)),
                }
                assert_eq!(list == before, set.len() == len);
                assert_eq!((list.len(), list.is_empty()), (set.len(), set.is_empty()));
                assert_eq!(list.last(), set.last().copied());
                assert!(list.after(at).eq(set.iter().copied().filter(|it| *it > at)));
            }
            let mut rebuilt = Positions::default();
            set.iter().for_each(|it| rebuilt.push(*it));
            assert_eq!(list, rebuilt);
        }
    }
}
