//! An ascending list of positions with cheap clones, access by index, and removal anywhere.
//!
//! A short list is a plain vector, because a persistent vector takes kilobytes. A persistent vector
//! is fast only at its ends. In a long list, the positions that precede a removal from the middle
//! therefore move, once, to plain chunks.

use std::sync::Arc;

use imbl::Vector;
use roomcast_types::ids::Position;

/// The most positions of a chunk.
const CHUNK_MAX: usize = 1_024;

/// The most positions of a short list. A long list becomes short again at half of this.
const SHORT_MAX: usize = 512;

#[derive(Debug, Clone, Default)]
pub(super) struct Positions {
    /// Empty while the list is long.
    short: Vec<Position>,
    long: Option<Box<Long>>,
}

#[derive(Debug, Clone, Default)]
struct Long {
    /// The first positions. No chunk is empty.
    chunks: Vec<Arc<Vec<Position>>>,
    /// The number of positions in `chunks`.
    chunked: usize,
    rest: Vector<Position>,
}

/// The division into chunks is not part of the replicated state.
impl PartialEq for Positions {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Positions {}

impl Positions {
    pub(super) fn len(&self) -> usize {
        self.long.as_deref().map_or(self.short.len(), Long::len)
    }

    pub(super) fn last(&self) -> Option<Position> {
        self.long
            .as_deref()
            .map_or(self.short.last().copied(), Long::last)
    }

    pub(super) fn get(&self, index: usize) -> Option<Position> {
        match &self.long {
            Some(long) => long.get(index),
            None => self.short.get(index).copied(),
        }
    }

    /// Counts the positions up to and including `last`.
    pub(super) fn count_through(&self, last: Position) -> usize {
        match &self.long {
            Some(long) => long.count_through(last),
            None => self.short.partition_point(|position| *position <= last),
        }
    }

    /// Appends a position, which must be the highest.
    pub(super) fn push(&mut self, position: Position) {
        if self.short.len() == SHORT_MAX {
            let rest = std::mem::take(&mut self.short).into();
            self.long.insert(Box::default()).rest = rest;
        }
        if let Some(long) = &mut self.long {
            return long.rest.push_back(position);
        }
        if self.short.len() == self.short.capacity() {
            self.short.reserve_exact(1 + self.short.len() / 2);
        }
        self.short.push(position);
    }

    pub(super) fn remove(&mut self, position: Position) {
        if let Some(long) = &mut self.long {
            long.remove(position);
            if long.len() <= SHORT_MAX / 2 {
                self.short = long.iter().copied().collect();
                self.long = None;
            }
        } else if let Ok(index) = self.short.binary_search(&position) {
            self.short.remove(index);
            if self.short.len() < self.short.capacity() / 2 {
                self.short.shrink_to_fit();
            }
        }
    }

    fn iter(&self) -> impl Iterator<Item = &Position> {
        let long = self.long.iter().flat_map(|long| long.iter());
        self.short.iter().chain(long)
    }
}

impl Long {
    fn len(&self) -> usize {
        self.chunked + self.rest.len()
    }

    fn last(&self) -> Option<Position> {
        let chunked = || self.chunks.last()?.last();
        self.rest.back().or_else(chunked).copied()
    }

    fn get(&self, mut index: usize) -> Option<Position> {
        if index >= self.chunked {
            return self.rest.get(index - self.chunked).copied();
        }
        for chunk in &self.chunks {
            match chunk.get(index) {
                Some(position) => return Some(*position),
                None => index -= chunk.len(),
            }
        }
        None
    }

    fn count_through(&self, last: Position) -> usize {
        let (earlier, later) = self.chunks.split_at(self.chunk_of(last));
        let Some(chunk) = later.first() else {
            let found = self.rest.binary_search(&last);
            return self.chunked + found.map_or_else(|index| index, |index| index + 1);
        };
        let earlier: usize = earlier.iter().map(|chunk| chunk.len()).sum();
        earlier + chunk.partition_point(|position| *position <= last)
    }

    fn remove(&mut self, position: Position) {
        while let Some(&first) = self.rest.front()
            && first <= position
        {
            self.rest.pop_front();
            if first == position {
                return;
            }
            self.chunked += 1;
            match self.chunks.last_mut().filter(|it| it.len() < CHUNK_MAX) {
                Some(chunk) => Arc::make_mut(chunk).push(first),
                None => self.chunks.push(Arc::new(vec![first])),
            }
        }
        let number = self.chunk_of(position);
        let Some(chunk) = self.chunks.get_mut(number) else {
            return;
        };
        if let Ok(index) = chunk.binary_search(&position) {
            Arc::make_mut(chunk).remove(index);
            self.chunked -= 1;
            self.merge_with_next(number);
            self.merge_with_next(number.saturating_sub(1));
        }
        if self.chunked == 0 {
            self.chunks.clear();
        }
    }

    /// Merges two chunks if they fit into one, so that chunks stay half full on average.
    fn merge_with_next(&mut self, number: usize) {
        if let Some([chunk, next]) = self.chunks.get_mut(number..number + 2)
            && chunk.len() + next.len() <= CHUNK_MAX
        {
            Arc::make_mut(chunk).extend_from_slice(next);
            self.chunks.remove(number + 1);
        }
    }

    /// Returns the number of the first chunk that does not end before a position.
    fn chunk_of(&self, position: Position) -> usize {
        self.chunks
            .partition_point(|chunk| chunk.last() < Some(&position))
    }

    fn iter(&self) -> impl Iterator<Item = &Position> {
        let chunked = self.chunks.iter().flat_map(|chunk| chunk.iter());
        chunked.chain(&self.rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removals_in_any_order_agree_with_a_plain_vector() {
        // A prime, so that every stride visits every position.
        const COUNT: u64 = 4_099;
        for stride in [1, 2, 1_237, COUNT - 1] {
            let mut plain: Vec<_> = (0..COUNT).map(|n| Position::new(n, 0)).collect();
            let mut list = Positions::default();
            plain.iter().for_each(|position| list.push(*position));
            for step in 0..COUNT {
                let removed = Position::new(step * stride % COUNT, 0);
                plain.remove(plain.binary_search(&removed).unwrap());
                list.remove(removed);
                list.remove(removed);
                let probe = Position::new(step * 31 % COUNT, 0);
                let index = plain.partition_point(|position| *position <= probe);
                assert_eq!(list.count_through(probe), index);
                assert_eq!(list.get(index), plain.get(index).copied());
                assert_eq!(
                    (list.len(), list.last()),
                    (plain.len(), plain.last().copied())
                );
                let chunks = list.long.as_ref().map_or(0, |long| long.chunks.len());
                assert!(chunks <= 2 * list.len() / CHUNK_MAX + 1);
            }
        }
    }
}
