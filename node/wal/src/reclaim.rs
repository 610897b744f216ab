//! Frees disk space by deleting and compacting old segments.
//!
//! A sealed segment is deleted when Raft has purged all its entries and none is retained as
//! history. If only a small part is retained, that part is first copied to an archive. A namespace
//! with long retention therefore does not pin the data of other namespaces.
//!
//! - **An archive contains trimmed entries**, which keep only the operations whose events are
//!   needed. History reads accept both full and trimmed entries. Apply rejects a trimmed entry,
//!   because the rest of its batch is gone.
//! - **An archive whose entries are all needed is not rewritten**, except to merge many small
//!   archives into one. Otherwise rewriting would never stop.
//! - **A segment with a truncation or a snapshot install is deleted only after all earlier
//!   segments.** Otherwise a restart would restore the discarded entries. When such segments waste
//!   half a segment, the earlier ones are archived, however much of them is needed.

use std::io;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use roomcast_types::ids::GroupId;

use super::catalog::{Contents, ReclaimCursor};
use super::frame::{HEADER_BYTES, Header, Kind};
use super::index::Slot;
use super::log::Wal;
use super::segment_id::SegmentId;

/// Maximum number of segments, and of archives, inspected per call. The next call continues after
/// them.
pub(super) const INSPECTED_SEGMENTS_MAX: usize = 16;
/// An archive is small if its size is below the segment size divided by this.
const SMALL_ARCHIVE_DIVISOR: u64 = 8;
/// This many small archives are merged even if all their content is retained, so that the file
/// count stays bounded. Each byte is copied only a few times before its archive is large.
const MERGED_ARCHIVES: usize = 8;

/// Tells the log which purged entries must be retained as history.
pub trait RetainedHistory {
    /// Returns a lower bound: no entry before this index is retained.
    fn first(&self, group: GroupId) -> u64;
    /// Returns the retained parts of these entries, ordered by entry and part number. Returns
    /// `None` if that is not known yet.
    fn retained(&self, group: GroupId, indexes: RangeInclusive<u64>) -> Option<Vec<Part>>;
    /// Reduces a payload to the given parts, or returns `None` if it contains nothing else. The
    /// payload may have been trimmed before.
    fn trim(&self, payload: &Bytes, parts: &[u32]) -> Option<Bytes>;
}

/// A retained part of an entry. The caller defines how parts are numbered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// The entry's index.
    pub index: u64,
    /// The part's number within the entry.
    pub number: u32,
    /// Estimated size in a trimmed payload: at least half of the real size with its framing.
    pub bytes: u32,
}

/// The result of one [`Wal::reclaim`] call.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Reclaimed {
    /// The number of deleted segments.
    pub(crate) segments: usize,
    /// The total size of the deleted files.
    pub bytes: u64,
    /// Bytes that were copied to archives.
    pub copied: u64,
    /// The number of files that still wait to be rewritten.
    pub due_files: usize,
    /// The call ended at its limit, so another call can rewrite more of these files.
    pub has_more: bool,
}

/// An entry with at least one retained part.
pub(super) struct RetainedEntry {
    group: GroupId,
    index: u64,
    slot: Slot,
    /// The entry's range in [`Removable::parts`].
    parts: Range<usize>,
}

/// A segment that can be deleted once its retained entries are archived.
pub(super) struct Removable {
    pub(super) id: SegmentId,
    pub(super) contents: Contents,
    retained: Vec<RetainedEntry>,
    /// The retained part numbers of all entries, concatenated.
    parts: Vec<u32>,
    /// The estimated size of the retained data.
    retained_bytes: u64,
}

/// Sealed segments with their contents.
type Sealed = Vec<(SegmentId, Contents)>;

impl Removable {
    pub(super) fn new(id: SegmentId, contents: Contents) -> Self {
        Self {
            id,
            contents,
            retained: Vec::new(),
            parts: Vec::new(),
            retained_bytes: 0,
        }
    }

    /// Adds an entry with its retained parts.
    fn retain(&mut self, group: GroupId, slot: Slot, parts: &[Part]) {
        let Some(Part { index, .. }) = parts.first() else {
            return;
        };
        let first = self.parts.len();
        self.parts.extend(parts.iter().map(|part| part.number));
        self.retained.push(RetainedEntry {
            group,
            index: *index,
            slot,
            parts: first..self.parts.len(),
        });
        let bytes: u64 = parts.iter().map(|part| u64::from(part.bytes)).sum();
        let bytes = bytes.min(u64::from(slot.len));
        // Bound the estimate, so that a fully retained archive is not copied again.
        let bytes = match self.id.is_archive() {
            true => bytes.max(u64::from(slot.len) / 2),
            false => bytes,
        };
        self.retained_bytes += HEADER_BYTES as u64 + bytes;
    }

    /// Iterates over the retained entries with their part numbers.
    pub(super) fn with_parts(&self) -> impl Iterator<Item = (&RetainedEntry, &[u32])> {
        let parts = |retained: &RetainedEntry| &self.parts[retained.parts.clone()];
        self.retained
            .iter()
            .map(move |retained| (retained, parts(retained)))
    }

    /// Returns the size of the frames that have a retained part.
    pub(super) fn frame_bytes(&self) -> u64 {
        let bytes = |entry: &RetainedEntry| HEADER_BYTES as u64 + u64::from(entry.slot.len);
        self.retained.iter().map(bytes).sum()
    }

    fn gain(&self) -> u64 {
        self.contents.bytes.saturating_sub(self.retained_bytes)
    }
}

impl Wal {
    /// Deletes and compacts segments that are no longer needed. Blocks.
    ///
    /// # Errors
    /// An I/O error. No retained data is lost.
    pub fn reclaim(&self, history: &dyn RetainedHistory) -> io::Result<Reclaimed> {
        let mut cursor = roomcast_platform::edge::lock_for_io(&self.shared.reclaiming);
        let mut reclaimed = Reclaimed::default();
        self.shared.damaged.begin_attempt();
        let deleted = self.delete_dropped();
        // Neither step waits for a file that the other one cannot read.
        let compacted = self.compact(history, &mut cursor, &mut reclaimed);
        let rewritten = self.rewrite_due(history, &mut cursor.due, &mut reclaimed);
        deleted.and(compacted).and(rewritten)?;
        reclaimed.due_files = self.shared.tail.lock().catalog.due_count();
        Ok(reclaimed)
    }

    /// Replaces the files of which at most half is retained, and merges small archives.
    fn compact(
        &self,
        history: &dyn RetainedHistory,
        cursor: &mut ReclaimCursor,
        reclaimed: &mut Reclaimed,
    ) -> io::Result<()> {
        let segment_bytes = u64::from(self.shared.options.segment_bytes);
        let is_worth_a_copy = |files: &[Removable]| {
            files.iter().map(Removable::gain).sum::<u64>() >= segment_bytes / 2
        };
        let purged = self.purged().into_iter();
        let (archives, segments): (Sealed, Sealed) = purged.partition(|(id, _)| id.is_archive());
        let (segments, _) = self.removable(history, segments, &mut cursor.segments, 0);
        let (blocked, segments): (Vec<_>, Vec<_>) =
            segments.into_iter().partition(|it| self.is_blocked(it));
        if is_worth_a_copy(&blocked)
            && let Some(last) = blocked.iter().map(|segment| segment.id).max()
        {
            self.shared.tail.lock().catalog.make_due(..=last);
        }
        let small_bytes = segment_bytes / SMALL_ARCHIVE_DIVISOR;
        let (emptied, small) = self.removable(history, archives, &mut cursor.archives, small_bytes);
        let removable = segments.into_iter().chain(emptied);
        let (whole, mut partly): (Vec<_>, Vec<_>) =
            removable.partition(|segment| segment.retained.is_empty());
        // Delete first: a full disk has no space for copies.
        self.replace(&whole, history, reclaimed)?;
        let merges = small.len() >= MERGED_ARCHIVES;
        if merges || is_worth_a_copy(&partly) {
            partly.extend(small.into_iter().filter(|_| merges));
            self.replace(&partly, history, reclaimed)?;
        }
        Ok(())
    }

    /// Whether a segment must stay, because it may truncate the entries of an earlier one.
    pub(super) fn is_blocked(&self, segment: &Removable) -> bool {
        segment.contents.truncates && self.shared.tail.lock().segments.first() != Some(&segment.id)
    }

    /// Archives the retained entries of these files, and deletes the files.
    pub(super) fn replace(
        &self,
        files: &[Removable],
        history: &dyn RetainedHistory,
        reclaimed: &mut Reclaimed,
    ) -> io::Result<()> {
        // One pass finds all damaged entries, so that the next call succeeds.
        let damaged = files
            .iter()
            .filter(|it| self.shared.damaged.contains(it.id));
        let entries = damaged.flat_map(|it| &it.retained);
        if entries.filter(|it| self.read_retained(it).is_err()).count() > 0 {
            return Ok(());
        }
        reclaimed.copied += self.archive(files, history)?;
        self.remove(files)?;
        reclaimed.segments += files.len();
        reclaimed.bytes += files.iter().map(|file| file.contents.bytes).sum::<u64>();
        Ok(())
    }

    /// Returns the number of log files and their total size.
    pub fn size(&self) -> (usize, u64) {
        let bytes = self.shared.options.segment_bytes;
        self.shared.tail.lock().catalog.size(bytes)
    }

    /// Returns the sealed files in which Raft needs no entry, in order.
    pub(super) fn purged(&self) -> Sealed {
        let mut sealed: Sealed = {
            let tail = self.shared.tail.lock();
            let durable = tail.synced.segment;
            let all = tail.catalog.segments.iter();
            all.filter(|(id, contents)| contents.bytes > 0 && (id.is_archive() || **id < durable))
                .map(|(id, contents)| (*id, contents.clone()))
                .collect()
        };
        sealed.retain(|(id, contents)| {
            let mut ranges = contents.entries.iter();
            !ranges.any(|(group, range)| self.has_unpurged(*id, *group, *range))
        });
        sealed
    }

    /// Whether Raft needs one of these entries of a file. Their indexes alone do not decide that:
    /// they may have been truncated, and a quiet group never purges that far.
    fn has_unpurged(&self, id: SegmentId, group: GroupId, (first, last): (u64, u64)) -> bool {
        let is_damaged = self.shared.damaged.contains(id);
        let index = self.shared.groups[group as usize].lock();
        // Without the damaged file, the next start could not explain the holes.
        if is_damaged && index.marks.first() < index.marks.next().min(last + 1) {
            return true;
        }
        index
            .stored(first.max(index.marks.first()), last)
            .any(|(_, slot)| slot.position.segment == id)
    }

    /// Inspects a bounded number of files, starting after `cursor` and wrapping around.
    ///
    /// Returns the files of which at most half is retained, and the other files that are smaller
    /// than `small` bytes.
    fn removable(
        &self,
        history: &dyn RetainedHistory,
        mut purged: Sealed,
        cursor: &mut SegmentId,
        small: u64,
    ) -> (Vec<Removable>, Vec<Removable>) {
        let first = purged.partition_point(|(id, _)| *id <= *cursor);
        purged.rotate_left(first);
        let mut inspected = 0;
        let (mut removable, mut full) = (Vec::new(), Vec::new());
        for (id, contents) in purged {
            let mut ranges = contents.entries.iter();
            let may_retain = ranges.any(|(group, (_, last))| history.first(*group) <= *last);
            if may_retain && inspected == INSPECTED_SEGMENTS_MAX {
                continue;
            }
            let mut segment = Removable::new(id, contents);
            if may_retain {
                (inspected, *cursor) = (inspected + 1, id);
                if !self.collect_retained(&mut segment, history) {
                    continue;
                }
            }
            if segment.retained_bytes * 2 <= segment.contents.bytes {
                removable.push(segment);
            } else if segment.contents.bytes < small {
                full.push(segment);
            }
        }
        (removable, full)
    }

    /// Collects the retained entries of a segment. Returns false if they are not known yet.
    pub(super) fn collect_retained(
        &self,
        segment: &mut Removable,
        history: &dyn RetainedHistory,
    ) -> bool {
        for (group, (first, last)) in segment.contents.entries.clone() {
            let first = first.max(history.first(group));
            // Any later entries of the segment were truncated.
            let last = last.min(self.group(group).marks().first().saturating_sub(1));
            if first > last {
                continue;
            }
            let Some(parts) = history.retained(group, first..=last) else {
                return false;
            };
            for parts in parts.chunk_by(|part, next| part.index == next.index) {
                let slot = self.shared.groups[group as usize]
                    .lock()
                    .slot(parts[0].index);
                if let Some(slot) = slot.filter(|slot| slot.position.segment == segment.id) {
                    segment.retain(group, slot, parts);
                }
            }
        }
        true
    }

    /// Returns `None` if the entry is damaged. The caller of [`Self::reclaim`] backfills it.
    pub(super) fn read_retained(
        &self,
        entry: &RetainedEntry,
    ) -> io::Result<Option<(Header, Bytes)>> {
        let file = entry.slot.position.segment;
        let stored = self.shared.read(entry.group, entry.index, entry.slot)?;
        let damaged = &self.shared.damaged;
        if damaged.must_retry(entry.slot.position, stored.is_none()) {
            // A brief read error must not cost what may be the only copy.
            return Err(io::Error::other(format!("{} is damaged", file.name())));
        }
        Ok(stored.or_else(|| {
            let index = self.shared.groups[entry.group as usize].lock();
            let record = index.cached(entry.index)?;
            Some((record.header(entry.group), record.payload.clone()))
        }))
    }

    /// Copies the retained entries of these segments to new archives, and returns their size.
    fn archive(&self, segments: &[Removable], history: &dyn RetainedHistory) -> io::Result<u64> {
        let shared = &self.shared;
        let mut rest: Vec<_> = segments.iter().flat_map(Removable::with_parts).collect();
        // Archive entries in log order, regardless of their source segment.
        rest.sort_by_key(|(retained, _)| (retained.group, retained.index));
        let frames = rest.iter().filter_map(|(retained, parts)| {
            let trim = |(head, payload)| (head, history.trim(&payload, parts).unwrap_or(payload));
            Some(self.read_retained(retained).transpose()?.map(trim))
        });
        let mut frames = frames.peekable();
        let mut sources = rest.iter().map(|(retained, _)| retained);
        let mut id = self.next_archive();
        let mut copied = 0;
        while frames.peek().is_some() {
            let archived = self.write_archive(id, &mut frames)?;
            copied += archived.bytes;
            for (head, slot) in archived.entries {
                let source = sources.find(|it| (it.group, it.index) == (head.group, head.index));
                let mut index = shared.groups[head.group as usize].lock();
                if index.slot(head.index) == source.map(|it| it.slot) {
                    index.put(head.index, slot);
                    // The cache would give the untrimmed entry to a node that backfills.
                    index.evict_upto(head.index);
                }
            }
            id = id.next();
        }
        Ok(copied)
    }

    fn remove(&self, removed: &[Removable]) -> io::Result<()> {
        if removed.is_empty() {
            return Ok(());
        }
        let shared = &self.shared;
        for segment in removed {
            for (&group, &(first, last)) in &segment.contents.entries {
                // The range may contain a gap of any length, which a snapshot has skipped.
                let mut from = first;
                loop {
                    let mut entries = shared.groups[group as usize].lock();
                    let Some(index) = entries.next_stored(from).filter(|at| *at <= last) else {
                        break;
                    };
                    from = index + 1;
                    if entries
                        .slot(index)
                        .is_some_and(|slot| slot.position.segment == segment.id)
                    {
                        entries.forget(index);
                    }
                }
            }
        }
        // Delete the files only after the log durably records that they may be missing.
        shared.put_durably(|tail| {
            for segment in removed {
                tail.put(
                    Header::of(Kind::Dropped, u64::from(segment.id.0)),
                    &Bytes::new(),
                );
                tail.segments.remove(&segment.id);
                tail.catalog.segments.remove(&segment.id);
                shared.damaged.removed(segment.id);
            }
        })?;
        removed.iter().for_each(|it| shared.files.forget(it.id));
        shared.dropped.lock().extend(removed.iter().map(|it| it.id));
        self.delete_dropped()
    }

    /// Deletes the files that have left the log. Each stays listed until its deletion is durable,
    /// because it may hold deleted events.
    fn delete_dropped(&self) -> io::Result<()> {
        let shared = &self.shared;
        let dropped = shared.dropped.lock().clone();
        if dropped.is_empty() {
            return Ok(());
        }
        let mut failure = None;
        for id in dropped {
            let error = shared.disk.remove(&id.name()).err();
            failure = failure.or(error.filter(|it| it.kind() != io::ErrorKind::NotFound));
        }
        failure.map_or_else(|| shared.disk.sync_names(), Err)?;
        shared.dropped.lock().clear();
        Ok(())
    }
}
