//! An ascending list of positions, at 12 bytes each.

use roomcast_types::ids::Position;

use crate::sorted::{Keyed, Sorted};

/// A position without padding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Packed(u64, u32);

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

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Positions(Sorted<Packed>);

impl Positions {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn last(&self) -> Option<Position> {
        self.0.last().map(Packed::unpack)
    }

    pub(super) fn get(&self, index: usize) -> Option<Position> {
        self.0.at(index).map(Packed::unpack)
    }

    /// Counts the positions up to and including `last`.
    pub(super) fn count_through(&self, last: Position) -> usize {
        self.0.count_through(&Packed::of(last))
    }

    pub(super) fn after(&self, after: Position) -> impl Iterator<Item = Position> {
        self.0
            .iter_from(self.count_through(after))
            .map(Packed::unpack)
    }

    /// Appends a position, which must be the highest.
    pub(super) fn push(&mut self, position: Position) {
        self.0.push(Packed::of(position));
    }

    pub(super) fn insert(&mut self, position: Position) {
        self.0.insert(Packed::of(position));
    }

    pub(super) fn remove(&mut self, position: Position) {
        self.0.remove(&Packed::of(position));
    }

    pub(super) fn pop_first(&mut self) -> Option<Position> {
        self.0.remove_at(0).as_ref().map(Packed::unpack)
    }
}
