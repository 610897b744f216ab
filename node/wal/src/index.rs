//! The in-memory index of one group's log.
//!
//! It holds the group's marks, a 12-byte slot per entry, run-length encoded terms, and a cache of
//! the newest entries. Older payloads are read from the segments.

use std::collections::{BTreeMap, VecDeque};
use std::iter::successors;

use bytes::Bytes;
use roomcast_types::ids::GroupId;

use super::frame::{Header, Kind, Position};
use super::segment_id::SegmentId;

/// Minimum number of purged slots before the dense index is compacted.
const COMPACT_SLOTS_MIN: usize = 1024;

/// Term and index of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// A persisted Raft vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavedVote {
    pub term: u64,
    pub voted_for: u64,
    pub committed: bool,
}

/// The boundaries of a group's log, and its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Marks {
    /// The last entry that Raft purged. Earlier entries may remain as history.
    pub purged: Option<EntryId>,
    /// The last entry, or the last purged entry if no entry follows it.
    pub last: Option<EntryId>,
    /// The last entry known to be committed. It may lag behind the true commit index.
    pub committed: Option<EntryId>,
    /// The last saved vote.
    pub vote: Option<SavedVote>,
}

impl Marks {
    /// The index of the next entry.
    pub fn next(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// The first index that Raft may still read.
    pub fn first(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }

    /// The index after the entries that are known to be committed, which include the purged ones.
    pub fn settled_next(&self) -> u64 {
        self.committed.max(self.purged).map_or(0, |id| id.index + 1)
    }
}

/// A stored entry. The caller defines the meaning of `kind` and `payload`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub id: EntryId,
    pub kind: u8,
    pub payload: Bytes,
}

impl Record {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.payload.len()
    }

    pub(super) fn header(&self, group: GroupId) -> Header {
        Header {
            kind: Kind::Entry,
            detail: self.kind,
            group,
            term: self.id.term,
            index: self.id.index,
        }
    }
}

/// The position of an entry's frame and the length of its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) position: Position,
    pub(super) len: u32,
}

impl Slot {
    /// Placeholder for an entry that was purged and is not retained.
    const NONE: Self = Self {
        position: Position {
            segment: SegmentId(u32::MAX),
            offset: u32::MAX,
        },
        len: 0,
    };

    /// Whether the frame is on disk, given the writer's position. Archived frames always are.
    fn is_written(&self, written: Position) -> bool {
        self.position.segment.is_archive() || self.position < written
    }
}

/// Maps the entry indexes of one group to positions on disk.
#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) marks: Marks,
    /// Dense slots from `first` to the last entry. Purged entries may be [`Slot::NONE`].
    slots: VecDeque<Slot>,
    first: u64,
    /// The number of [`Slot::NONE`] values in `slots`.
    empty_slots: usize,
    /// Sparse slots of retained entries before `first`.
    sparse: BTreeMap<u64, Slot>,
    /// (First index, term) of each run of equal terms, ascending. May cover removed entries.
    terms: VecDeque<(u64, u64)>,
    /// The newest entries, ending with the last one.
    cache: VecDeque<Record>,
    cache_bytes: usize,
    /// Copies of damaged entries from other replicas. They are kept until Raft purges them.
    pub(super) substitutes: BTreeMap<u64, Record>,
}

impl Index {
    /// Adds the next entry.
    pub(super) fn push(&mut self, id: EntryId, slot: Slot) {
        if self.slots.is_empty() {
            self.first = id.index;
        }
        debug_assert_eq!(self.first + self.slots.len() as u64, id.index);
        self.slots.push_back(slot);
        if self.terms.back().is_none_or(|(_, term)| *term != id.term) {
            self.terms.push_back((id.index, id.term));
        }
        self.marks.last = Some(id);
    }

    /// Adds the newest entry to the cache.
    pub(super) fn cache(&mut self, record: Record) {
        self.cache_bytes += record.memory_bytes();
        self.cache.push_back(record);
    }

    /// Evicts the oldest cached entries until at most `bytes_max` remain. Unwritten entries are
    /// never evicted, because reads have no other source for them.
    pub(super) fn evict(&mut self, bytes_max: usize, written: Position) {
        while self.cache_bytes > bytes_max
            && let Some(oldest) = self.cache.front()
            && self
                .slot(oldest.id.index)
                .is_none_or(|slot| slot.is_written(written))
        {
            self.cache_bytes -= oldest.memory_bytes();
            self.cache.pop_front();
        }
    }

    /// Evicts the cached entries up to `index`, which must be written.
    pub(super) fn evict_upto(&mut self, index: u64) {
        while self
            .cache
            .front()
            .is_some_and(|record| record.id.index <= index)
        {
            let removed = self.cache.pop_front();
            self.cache_bytes -= removed.map_or(0, |record| record.memory_bytes());
        }
    }

    /// Removes the entries from `next` onward.
    pub(super) fn truncate(&mut self, next: u64) {
        let last = self.entry_before(next);
        while self
            .cache
            .back()
            .is_some_and(|record| record.id.index >= next)
        {
            let removed = self.cache.pop_back();
            self.cache_bytes -= removed.map_or(0, |record| record.memory_bytes());
        }
        let keep = usize::try_from(next.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let removed = self.slots.range(keep.min(self.slots.len())..);
        self.empty_slots -= removed.filter(|slot| **slot == Slot::NONE).count();
        self.slots.truncate(keep);
        self.sparse.split_off(&next);
        self.substitutes.split_off(&next);
        while self.terms.back().is_some_and(|(from, _)| *from >= next) {
            self.terms.pop_back();
        }
        self.marks.last = last.max(self.marks.purged);
        if self.marks.committed.is_some_and(|id| id.index >= next) {
            self.marks.committed = self.marks.committed.min(self.marks.last);
        }
    }

    /// Returns the entry before `next`. If it is a hole, only a mark has its true term.
    pub(super) fn entry_before(&self, next: u64) -> Option<EntryId> {
        let index = next.checked_sub(1)?;
        let known = self.next_known(index).filter(|id| id.index == index);
        known.or_else(|| self.term(index).map(|term| EntryId { term, index }))
    }

    /// Replays a truncation during recovery. The frame supplies the `term` of the entry before
    /// `next`, because that entry's segment may have been deleted.
    pub(super) fn restore_truncated(&mut self, next: u64, term: u64) {
        self.truncate(next);
        let Some(index) = next.checked_sub(1) else {
            return;
        };
        if self.term(index) != Some(term) {
            self.terms.push_back((index, term));
        }
        self.marks.last = Some(EntryId { term, index }).max(self.marks.purged);
    }

    /// Purges the entries up to `upto`. If `upto` is beyond the last entry (a snapshot was
    /// installed), only entries known to be committed are retained.
    pub(super) fn purge(&mut self, upto: EntryId) {
        let committed = self.marks.settled_next();
        self.marks.purged = self.marks.purged.max(Some(upto));
        self.substitutes.retain(|index, _| *index > upto.index);
        // Compare indexes only: an uncommitted entry with a higher term may precede `upto`.
        if self.marks.last.map(|last| last.index) >= Some(upto.index) {
            return;
        }
        // An archived entry is committed, even if damage has removed its commit mark.
        let archived: Vec<_> = self
            .stored(committed, upto.index)
            .filter(|(_, slot)| slot.position.segment.is_archive())
            .collect();
        self.truncate(committed.min(self.marks.next()));
        self.start_after_gap();
        self.sparse.extend(archived);
        self.marks.last = Some(upto);
        self.terms.push_back((upto.index, upto.term));
    }

    /// Applies the checkpoint at the start of a segment. Any entries between the known ones and the
    /// checkpoint were in deleted segments, so they are no longer needed.
    pub(super) fn adopt(&mut self, marks: Marks) {
        if self.marks.last != marks.last {
            self.start_after_gap();
            self.terms
                .extend(marks.last.map(|last| (last.index, last.term)));
        }
        self.marks = marks;
    }

    /// Makes `next` the next index during recovery. Skipped entries become holes. Their terms are
    /// unknown, so the following frame must set the last entry.
    pub(super) fn continue_at(&mut self, next: u64) {
        if next < self.marks.next() {
            self.truncate(next);
        } else if next > self.marks.next() {
            self.start_after_gap();
            let (term, index) = (self.marks.last.map_or(0, |last| last.term), next - 1);
            self.marks.last = Some(EntryId { term, index });
        }
    }

    /// Stores another replica's copy of a damaged entry. Adjacent holes must be filled in order.
    pub(super) fn substitute(&mut self, record: Record) {
        let EntryId { term, index } = record.id;
        if self.term(index) != Some(term) {
            let at = self.terms.partition_point(|(from, _)| *from <= index);
            self.terms.insert(at, (index, term));
        }
        self.substitutes.insert(index, record);
    }

    /// Returns the first entry from `from` onward whose term is certain. That of a hole is not.
    pub(super) fn next_known(&self, from: u64) -> Option<EntryId> {
        let stored = self.next_stored(from.max(self.marks.first()));
        let substitute = self.substitutes.range(from..).next();
        let stored = stored.and_then(|index| {
            let term = self.term(index)?;
            Some(EntryId { term, index })
        });
        let substitute = substitute.map(|(_, record)| record.id);
        let known = [
            self.marks.purged,
            self.marks.committed,
            self.marks.last,
            stored,
            substitute,
        ];
        let later = known.into_iter().flatten().filter(|id| id.index >= from);
        later.min_by_key(|id| id.index)
    }

    /// Whether this log is certainly equal to any log that contains `id`, up to that entry or to
    /// its own end. Two logs with entries of one term are both prefixes of that leader's log.
    pub(super) fn agrees_with(&self, id: EntryId) -> bool {
        let own = self.next_known(id.index).or(self.marks.last);
        own.is_some_and(|own| own.term == id.term)
    }

    /// Empties the dense index and the cache, because the next entry follows a gap.
    fn start_after_gap(&mut self) {
        self.move_to_sparse(self.slots.len());
        self.cache.clear();
        self.cache_bytes = 0;
    }

    /// Moves the first `count` slots to the sparse index, dropping the empty ones.
    fn move_to_sparse(&mut self, count: usize) {
        for slot in self.slots.drain(..count) {
            if slot == Slot::NONE {
                self.empty_slots -= 1;
            } else {
                self.sparse.insert(self.first, slot);
            }
            self.first += 1;
        }
        if self.slots.capacity() / 4 > self.slots.len() {
            self.slots.shrink_to(2 * self.slots.len());
        }
    }

    /// Moves purged slots to the sparse index once most of them are empty. Otherwise a few entries
    /// with long retention would pin the slots of all later entries.
    fn compact(&mut self) {
        let purged_slots = usize::try_from(self.marks.first().saturating_sub(self.first));
        let purged_slots = purged_slots.unwrap_or(usize::MAX).min(self.slots.len());
        if purged_slots >= COMPACT_SLOTS_MIN && self.empty_slots > purged_slots / 4 * 3 {
            self.move_to_sparse(purged_slots);
        }
    }

    /// Sets the slot of an entry.
    pub(super) fn put(&mut self, index: u64, slot: Slot) {
        match self.at(index).and_then(|at| self.slots.get_mut(at)) {
            Some(position) => {
                self.empty_slots -= usize::from(*position == Slot::NONE);
                *position = slot;
            }
            None => drop(self.sparse.insert(index, slot)),
        }
    }

    /// Removes a purged entry that is no longer retained.
    pub(super) fn forget(&mut self, index: u64) {
        debug_assert!(index < self.marks.first());
        self.sparse.remove(&index);
        if let Some(slot) = self.at(index).and_then(|at| self.slots.get_mut(at)) {
            self.empty_slots += usize::from(*slot != Slot::NONE);
            *slot = Slot::NONE;
        }
        self.evict_upto(index);
        while self.slots.front() == Some(&Slot::NONE) {
            self.slots.pop_front();
            self.first += 1;
            self.empty_slots -= 1;
        }
        self.compact();
        // A truncation records the term of the entry before the first one.
        while self
            .terms
            .get(1)
            .is_some_and(|(from, _)| *from < self.first)
            && self.sparse.is_empty()
        {
            self.terms.pop_front();
        }
    }

    /// Converts an entry index to an offset into `slots`, which may be out of bounds.
    fn at(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.first)?).ok()
    }

    /// Returns the slot of a stored entry.
    pub(super) fn slot(&self, index: u64) -> Option<Slot> {
        let slot = self
            .at(index)
            .and_then(|at| self.slots.get(at))
            .or_else(|| self.sparse.get(&index));
        slot.copied().filter(|slot| *slot != Slot::NONE)
    }

    /// Returns the lowest index from `from` onward that may have a slot.
    pub(super) fn next_stored(&self, from: u64) -> Option<u64> {
        let dense = from.max(self.first);
        let dense = Some(dense).filter(|at| at - self.first < self.slots.len() as u64);
        let sparse = self.sparse.range(from..).next().map(|(index, _)| *index);
        dense.into_iter().chain(sparse).min()
    }

    /// Iterates over the stored entries from `first` to `last`, and skips gaps of any length.
    pub(super) fn stored(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, Slot)> {
        successors(self.next_stored(first), |at| self.next_stored(at + 1))
            .take_while(move |at| *at <= last)
            .filter_map(|at| Some((at, self.slot(at)?)))
    }

    /// Whether the dense slots end with the last entry, as [`Self::push`] requires.
    pub(super) fn is_consistent(&self) -> bool {
        self.slots.is_empty() || self.first + self.slots.len() as u64 == self.marks.next()
    }

    /// Returns an entry if it is cached.
    pub(super) fn cached(&self, index: u64) -> Option<&Record> {
        let first = self.cache.front()?.id.index;
        self.cache
            .get(usize::try_from(index.checked_sub(first)?).ok()?)
    }

    /// Returns the term of an entry that is or was stored.
    pub(super) fn term(&self, index: u64) -> Option<u64> {
        let next_run = self.terms.partition_point(|(from, _)| *from <= index);
        Some(self.terms.get(next_run.checked_sub(1)?)?.1)
    }

    /// Returns the memory used by the index and the cache.
    pub(super) fn memory_bytes(&self) -> usize {
        let sparse = self.sparse.len() * (size_of::<u64>() + size_of::<Slot>());
        self.slots.capacity() * size_of::<Slot>() + sparse + self.cache_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> EntryId {
        EntryId { term, index }
    }

    fn slot(offset: u32) -> Slot {
        let segment = SegmentId(1);
        Slot {
            position: Position { segment, offset },
            len: 1,
        }
    }

    fn filled(indexes: std::ops::Range<u64>) -> Index {
        let mut index = Index::default();
        for n in indexes {
            let entry = id(1 + n / 4, n);
            index.push(entry, slot(u32::try_from(n).unwrap()));
            index.cache(Record {
                id: entry,
                kind: 1,
                payload: Bytes::from_static(b"12345678"),
            });
        }
        index
    }

    #[test]
    fn a_slot_is_small() {
        assert_eq!(size_of::<Slot>(), 12);
    }

    #[test]
    fn entries_can_be_looked_up_truncated_and_overwritten() {
        let mut index = filled(0..10);
        assert_eq!(index.term(3), Some(1));
        assert_eq!(index.term(4), Some(2));
        index.truncate(6);
        assert_eq!(index.marks.last, Some(id(2, 5)));
        assert_eq!((index.slot(5), index.slot(6)), (Some(slot(5)), None));
        assert!(index.cached(5).is_some() && index.cached(6).is_none());
        index.push(id(9, 6), slot(60));
        assert_eq!((index.term(6), index.slot(6)), (Some(9), Some(slot(60))));
        index.truncate(0);
        assert_eq!(index.marks.last, None);
    }

    #[test]
    fn unwritten_entries_are_not_evicted_from_the_cache() {
        let mut index = filled(0..10);
        index.evict(0, slot(4).position);
        assert!(index.cached(3).is_none() && index.cached(4).is_some());
        index.evict(2 * (size_of::<Record>() + 8), slot(100).position);
        assert!(index.cached(7).is_none() && index.cached(8).is_some());
    }

    #[test]
    fn purged_entries_stay_until_they_are_forgotten() {
        let mut index = filled(0..10);
        index.purge(id(2, 6));
        assert_eq!((index.marks.first(), index.marks.last), (7, Some(id(3, 9))));
        assert!(index.slot(2).is_some());
        for n in [0, 1, 3, 5] {
            index.forget(n);
        }
        assert!(index.slot(2).is_some() && index.slot(3).is_none() && index.slot(4).is_some());
        index.put(2, slot(77));
        assert_eq!(index.slot(2), Some(slot(77)));
    }

    #[test]
    fn one_retained_old_entry_does_not_keep_the_slots_of_all_later_entries() {
        let mut index = Index::default();
        let (all, kept) = (200_000_u64, 1_000);
        for n in 0..all {
            index.push(id(1, n), slot(u32::try_from(n).unwrap()));
            if n > kept {
                index.purge(id(1, n - kept));
            }
            if n > kept && n - kept != 7 {
                index.forget(n - kept);
            }
        }
        let bytes = index.memory_bytes();
        assert!(bytes < 200_000, "{bytes} bytes for {kept} entries");
        assert_eq!((index.slot(7), index.slot(8)), (Some(slot(7)), None));
        assert_eq!((index.slot(0), index.term(7)), (Some(slot(0)), Some(1)));
        for n in all - kept..all {
            assert_eq!(index.slot(n), Some(slot(u32::try_from(n).unwrap())));
        }
        index.forget(7);
        index.forget(0);
        assert_eq!(index.slot(7), None);
    }

    #[test]
    fn a_purge_beyond_the_end_keeps_committed_entries_and_allows_appends() {
        let mut index = filled(0..10);
        index.marks.committed = Some(id(1, 2));
        index.purge(id(7, 50));
        assert!(index.slot(2).is_some() && index.slot(3).is_none());
        assert_eq!((index.marks.next(), index.term(50)), (51, Some(7)));
        index.push(id(7, 51), slot(1));
        assert_eq!(index.slot(51), Some(slot(1)));
        assert!(index.slot(9).is_none() && index.slot(1).is_some());
        // Entries backfilled below the first jump survive the next jump.
        index.put(30, slot(2));
        index.purge(id(8, 90));
        assert!(index.slot(30).is_some() && index.slot(1).is_some() && index.slot(51).is_none());
        assert_eq!((index.marks.next(), index.slot(90)), (91, None));
    }

    #[test]
    fn the_counted_cache_memory_equals_a_recount_after_every_change() {
        let mut index = filled(0..10);
        let each = size_of::<Record>() + 8;
        let check = |index: &Index, expected: std::ops::Range<u64>| {
            let cached = (0..10).filter(|at| index.cached(*at).is_some());
            assert!(cached.eq(expected.clone()), "{expected:?}");
            let slots = 12 * index.slots.capacity();
            assert_eq!(index.memory_bytes(), slots + each * expected.count());
        };
        check(&index, 0..10);
        index.truncate(8);
        check(&index, 0..8);
        index.evict_upto(1);
        check(&index, 2..8);
        index.evict(4 * each - 1, slot(100).position);
        check(&index, 5..8);
        index.purge(id(9, 50));
        check(&index, 0..0);
    }

    #[test]
    fn entries_before_a_gap_cost_only_an_index_and_a_slot_each() {
        let mut index = filled(0..100);
        index.marks.committed = index.marks.last;
        index.purge(id(99, 500));
        for n in 0..100_u8 {
            assert_eq!(index.memory_bytes(), 20 * usize::from(100 - n));
            index.forget(n.into());
        }
    }
}
