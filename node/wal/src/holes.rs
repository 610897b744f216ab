//! Finds the entries that damage has removed from a group's Raft log, and stores their substitutes.
//!
//! A substitute is only in memory. A node that stops before its next snapshot fetches it again.

use super::index::{EntryId, Record};
use super::log::GroupLog;

impl GroupLog {
    /// Returns the first unpurged entry from `from` onward that recovery did not find, and that
    /// has no substitute. An archived entry may be trimmed, so it counts as a hole if the record of
    /// its purge is lost.
    pub fn first_hole(&self, from: u64) -> Option<u64> {
        let entries = self.index().lock();
        let mut indexes = from.max(entries.marks.first())..entries.marks.next();
        let is_whole = |at| {
            entries
                .slot(at)
                .is_some_and(|it| !it.position.segment.is_archive())
        };
        indexes.find(|at| !is_whole(*at) && !entries.substitutes.contains_key(at))
    }

    /// Returns the first entry from `from` onward whose term is certain.
    pub fn next_known(&self, from: u64) -> Option<EntryId> {
        self.index().lock().next_known(from)
    }

    /// Whether this log is certainly equal to any log that contains `id`, up to that entry or to
    /// its own end.
    pub fn agrees_with(&self, id: EntryId) -> bool {
        self.index().lock().agrees_with(id)
    }

    /// Whether this log certainly has another, uncommitted entry at the index of `id`.
    pub fn conflicts_with(&self, id: EntryId) -> bool {
        let differs = |own: EntryId| own.term < id.term || (own.index == id.index && own != id);
        id.index >= self.marks().settled_next() && self.next_known(id.index).is_some_and(differs)
    }

    /// Whether an earlier entry of this log is certainly in every log that contains `anchor`.
    pub fn leads_to(&self, id: EntryId, anchor: EntryId) -> bool {
        let entries = self.index().lock();
        entries.next_known(id.index) == Some(id) && entries.agrees_with(anchor)
    }

    /// Stores copies of the entries that lead to `anchor`, unless a new leader has replaced that.
    pub fn substitute(&self, anchor: EntryId, records: Vec<Record>) {
        let mut entries = self.index().lock();
        if entries.next_known(anchor.index) != Some(anchor) {
            return;
        }
        let wanted = entries.marks.first()..=anchor.index;
        let records = records.into_iter();
        for record in records.filter(|record| wanted.contains(&record.id.index)) {
            entries.substitute(record);
        }
    }

    /// Returns the memory of this group's substitutes.
    pub fn substitute_bytes(&self) -> usize {
        let bytes = |record: &Record| 2 * size_of::<Record>() + record.payload.len();
        self.index().lock().substitutes.values().map(bytes).sum()
    }
}
