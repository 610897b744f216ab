//! A gateway's cache of entries, for sockets that catch up.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

/// The memory of an entry in addition to its command.
const ENTRY_BYTES: usize = 2 * size_of::<(u64, Bytes)>();

/// The entries that were most recently fetched. The first inserted is evicted first.
#[derive(Debug)]
pub(super) struct Recent {
    entries: BTreeMap<u64, Bytes>,
    /// The indexes in insertion order.
    order: VecDeque<u64>,
    bytes: usize,
    pub(super) bytes_max: usize,
}

impl Recent {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            order: VecDeque::new(),
            bytes: 0,
            bytes_max,
        }
    }

    /// Stores a copy, because a slice would keep its whole page of entries in memory.
    pub(super) fn keep(&mut self, index: u64, command: &[u8]) {
        let (command, bytes) = (Bytes::copy_from_slice(command), ENTRY_BYTES + command.len());
        if self.entries.insert(index, command).is_some() {
            return;
        }
        self.order.push_back(index);
        self.bytes += bytes;
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.order.pop_front()
        {
            let gone = self.entries.remove(&oldest);
            self.bytes -= gone.map_or(0, |command| ENTRY_BYTES + command.len());
        }
    }

    pub(super) fn get(&self, index: u64) -> Option<Bytes> {
        self.entries.get(&index).cloned()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Empties the cache after the gateway has started again.
    pub(super) fn clear(&mut self) {
        *self = Self::new(self.bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_evicts_in_insertion_order_and_stays_within_its_byte_limit() {
        let mut recent = Recent::new(1000);
        let of = |bytes: usize| vec![7; bytes - ENTRY_BYTES];
        for index in [5, 6, 2, 7] {
            recent.keep(index, &of(300));
        }
        assert_eq!(recent.bytes(), 900);
        let here: Vec<u64> = (0..9).filter(|i| recent.get(*i).is_some()).collect();
        assert_eq!(here, [2, 6, 7]);
        recent.keep(2, &of(300));
        assert_eq!(recent.bytes(), 900, "it was here");
        recent.keep(8, &of(2000));
        assert_eq!(recent.bytes(), 0, "larger than all that may be kept");
        assert_eq!(recent.get(8), None);
    }
}
