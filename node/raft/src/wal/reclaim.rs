//! Frees disk space by deleting and compacting old segments.
//!
//! A sealed segment is deleted when Raft has purged all its entries and none is retained as
//! history. If only a small part is retained, that part is first copied to an archive. A namespace
//! with long retention therefore does not pin the data of other namespaces.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::frame::{HEADER_BYTES, Head, Kind};
use super::index::Slot;
use super::log::Wal;
use super::segment::SegmentId;
use roomcast_core::ids::GroupId;

/// Maximum number of segments, and of archives, inspected per call. The next call continues after
/// them.
const LOOK_SEGMENTS_MAX: usize = 16;
/// An archive is small if its size is below the segment size divided by this.
const SMALL_PART: u64 = 8;
/// This many small archives are merged even if all their content is retained, so that the file
/// count stays bounded. Each byte is copied only a few times before its archive is large.
const MERGED_ARCHIVES: usize = 8;

/// The last segment and the last archive that were inspected. Separate cursors prevent a large
/// number of archives from starving the segments.
#[derive(Debug, Default)]
pub(super) struct LookedAt {
    segments: SegmentId,
    archives: SegmentId,
}

/// Tells the log which purged entries must be retained as history.
pub trait Needs {
    /// Returns a lower bound: no entry before this index is retained.
    fn first(&self, group: GroupId) -> u64;
    /// Returns the retained parts of these entries, ordered by entry and part number. Returns
    /// `None` if that is not known yet.
    fn wanted(&self, group: GroupId, indexes: RangeInclusive<u64>) -> Option<Vec<Part>>;
    /// Reduces a payload to the given parts, or returns `None` to copy it unchanged. The payload
    /// may have been trimmed before.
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
}

/// A summary of the contents of each segment.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    segments: BTreeMap<SegmentId, Contents>,
}

#[derive(Debug, Default, Clone)]
struct Contents {
    /// The file size, or 0 until the segment is sealed.
    bytes: u64,
    /// First and last index by group.
    entries: BTreeMap<GroupId, (u64, u64)>,
    /// The segment truncates entries in earlier segments. Deleting it would resurrect them.
    takes_back: bool,
}

impl Catalog {
    /// Records that a frame was written to a segment.
    pub(super) fn wrote(&mut self, segment: SegmentId, head: &Head) {
        let contents = self.segments.entry(segment).or_default();
        match head.kind {
            Kind::Entry => {
                let range = contents
                    .entries
                    .entry(head.group)
                    .or_insert((head.index, head.index));
                *range = (range.0.min(head.index), range.1.max(head.index));
            }
            Kind::Truncate => contents.takes_back = true,
            // A purge beyond the last entry discards uncommitted entries.
            Kind::Purge => contents.takes_back |= head.detail == 1,
            _ => {}
        }
    }

    /// Records that a segment was sealed.
    pub(super) fn sealed(&mut self, segment: SegmentId, bytes: u64) {
        self.segments.entry(segment).or_default().bytes = bytes;
    }

    /// Returns the file count and total size. The active segment counts as fully preallocated.
    pub(super) fn size(&self, segment_bytes: u32) -> (usize, u64) {
        let bytes = |contents: &Contents| match contents.bytes {
            0 => u64::from(segment_bytes),
            bytes => bytes,
        };
        (self.segments.len(), self.segments.values().map(bytes).sum())
    }
}

/// An entry with at least one retained part.
struct Wanted {
    group: GroupId,
    index: u64,
    slot: Slot,
    /// The entry's range in [`Removable::parts`].
    parts: Range<usize>,
}

/// A segment that can be deleted once its retained entries are archived.
struct Removable {
    id: SegmentId,
    contents: Contents,
    wanted: Vec<Wanted>,
    /// The retained part numbers of all entries, concatenated.
    parts: Vec<u32>,
    /// The estimated size of the retained data.
    wanted_bytes: u64,
}

/// Sealed segments with their contents.
type Sealed = Vec<(SegmentId, Contents)>;

impl Removable {
    fn new(id: SegmentId, contents: Contents) -> Self {
        Self {
            id,
            contents,
            wanted: Vec::new(),
            parts: Vec::new(),
            wanted_bytes: 0,
        }
    }

    /// Adds an entry with its retained parts.
    fn want(&mut self, group: GroupId, slot: Slot, parts: &[Part]) {
        let Some(Part { index, .. }) = parts.first() else {
            return;
        };
        let first = self.parts.len();
        self.parts.extend(parts.iter().map(|part| part.number));
        self.wanted.push(Wanted {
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
        self.wanted_bytes += HEADER_BYTES as u64 + bytes;
    }

    /// Iterates over the retained entries with their part numbers.
    fn with_parts(&self) -> impl Iterator<Item = (&Wanted, &[u32])> {
        let parts = |wanted: &Wanted| &self.parts[wanted.parts.clone()];
        self.wanted
            .iter()
            .map(move |wanted| (wanted, parts(wanted)))
    }

    fn gain(&self) -> u64 {
        self.contents.bytes.saturating_sub(self.wanted_bytes)
    }
}

impl Wal {
    /// Deletes and compacts segments that are no longer needed. Blocks.
    ///
    /// # Errors
    /// An I/O error. No retained data is lost.
    pub(crate) fn reclaim(&self, needs: &dyn Needs) -> io::Result<Reclaimed> {
        let mut looked_at = self.shared.reclaiming.lock();
        let LookedAt { segments, archives } = &mut *looked_at;
        let (given_up, archived) = self.given_up();
        let small_bytes = u64::from(self.shared.options.segment_bytes) / SMALL_PART;
        let (mut removable, _) = self.removable(needs, given_up, segments, 0);
        let (emptied, small) = self.removable(needs, archived, archives, small_bytes);
        removable.extend(emptied);
        let (whole, mut partly): (Vec<_>, Vec<_>) = removable
            .into_iter()
            .partition(|segment| segment.wanted.is_empty());
        // Delete first: a full disk has no space for copies.
        self.remove(&whole)?;
        let merges = small.len() >= MERGED_ARCHIVES;
        // Copy only if that frees at least half a segment, or if small archives must be merged.
        let gain: u64 = partly.iter().map(Removable::gain).sum();
        let mut copied = 0;
        if merges || gain >= u64::from(self.shared.options.segment_bytes) / 2 {
            partly.extend(small.into_iter().filter(|_| merges));
            copied = self.archive(&partly, needs)?;
        } else {
            partly.clear();
        }
        self.remove(&partly)?;
        let gone = || whole.iter().chain(&partly);
        Ok(Reclaimed {
            segments: gone().count(),
            bytes: gone().map(|segment| segment.contents.bytes).sum(),
            copied,
        })
    }

    /// Returns the number of log files and their total size.
    pub(crate) fn size(&self) -> (usize, u64) {
        let bytes = self.shared.options.segment_bytes;
        self.shared.tail.lock().catalog.size(bytes)
    }

    /// Returns the segments and the archives whose entries Raft has all purged, in order.
    fn given_up(&self) -> (Sealed, Sealed) {
        let sealed: Vec<_> = {
            let tail = self.shared.tail.lock();
            let oldest = tail.segments.first().copied();
            let durable = tail.synced.segment;
            let all = tail.catalog.segments.iter();
            all.filter(|(id, contents)| {
                let may_go = !contents.takes_back || Some(**id) == oldest;
                contents.bytes > 0 && may_go && (id.is_archive() || **id < durable)
            })
            .map(|(id, contents)| (*id, contents.clone()))
            .collect()
        };
        let given_up = |contents: &Contents| {
            contents
                .entries
                .iter()
                .all(|(group, (_, last))| self.group(*group).marks().first() > *last)
        };
        let given_up = sealed
            .into_iter()
            .filter(|(_, contents)| given_up(contents));
        given_up.partition(|(id, _)| !id.is_archive())
    }

    /// Inspects a bounded number of files, starting after `looked_at` and wrapping around.
    ///
    /// Returns the files of which at most half is retained, and the other files that are smaller
    /// than `small` bytes.
    fn removable(
        &self,
        needs: &dyn Needs,
        mut given_up: Sealed,
        looked_at: &mut SegmentId,
        small: u64,
    ) -> (Vec<Removable>, Vec<Removable>) {
        let first = given_up.partition_point(|(id, _)| *id <= *looked_at);
        given_up.rotate_left(first);
        let mut looks = 0;
        let (mut removable, mut full) = (Vec::new(), Vec::new());
        for (id, contents) in given_up {
            let mut ranges = contents.entries.iter();
            let has_wanted = ranges.any(|(group, (_, last))| needs.first(*group) <= *last);
            if has_wanted && looks == LOOK_SEGMENTS_MAX {
                continue;
            }
            let mut segment = Removable::new(id, contents);
            if has_wanted {
                (looks, *looked_at) = (looks + 1, id);
                if !self.look(&mut segment, needs) {
                    continue;
                }
            }
            if segment.wanted_bytes * 2 <= segment.contents.bytes {
                removable.push(segment);
            } else if segment.contents.bytes < small {
                full.push(segment);
            }
        }
        (removable, full)
    }

    /// Collects the retained entries of a segment. Returns false if they are not known yet.
    fn look(&self, segment: &mut Removable, needs: &dyn Needs) -> bool {
        for (group, (first, last)) in segment.contents.entries.clone() {
            let first = first.max(needs.first(group));
            if first > last {
                continue;
            }
            let Some(parts) = needs.wanted(group, first..=last) else {
                return false;
            };
            for parts in parts.chunk_by(|part, next| part.index == next.index) {
                let slot = self.shared.groups[group as usize]
                    .lock()
                    .slot(parts[0].index);
                if let Some(slot) = slot.filter(|slot| slot.place.segment == segment.id) {
                    segment.want(group, slot, parts);
                }
            }
        }
        true
    }

    /// Copies the retained entries of these segments to new archives, and returns their size.
    fn archive(&self, segments: &[Removable], needs: &dyn Needs) -> io::Result<u64> {
        let shared = &self.shared;
        let mut rest: Vec<_> = segments.iter().flat_map(Removable::with_parts).collect();
        // Archive entries in log order, regardless of their source segment.
        rest.sort_by_key(|(wanted, _)| (wanted.group, wanted.index));
        let frames = rest.iter().map(|(wanted, parts)| {
            let (group, index) = (wanted.group, wanted.index);
            let (head, payload) = shared
                .files
                .read(&*shared.disk, group, index, wanted.slot)?;
            let trimmed = needs.trim(&payload, parts);
            Ok((head, trimmed.unwrap_or(payload)))
        });
        let mut frames = frames.peekable();
        let mut wanted = rest.iter().map(|(wanted, _)| wanted);
        let mut id = self.next_archive();
        let mut copied = 0;
        while frames.peek().is_some() {
            let archived = self.write_archive(id, &mut frames)?;
            copied += archived.bytes;
            for ((_, slot), wanted) in archived.entries.into_iter().zip(&mut wanted) {
                let mut index = shared.groups[wanted.group as usize].lock();
                if index.slot(wanted.index) == Some(wanted.slot) {
                    index.put(wanted.index, slot);
                }
            }
            id = id.next();
        }
        Ok(copied)
    }

    fn remove(&self, gone: &[Removable]) -> io::Result<()> {
        if gone.is_empty() {
            return Ok(());
        }
        let shared = &self.shared;
        for segment in gone {
            for (&group, &(first, last)) in &segment.contents.entries {
                for index in first..=last {
                    let mut entries = shared.groups[group as usize].lock();
                    if entries
                        .slot(index)
                        .is_some_and(|slot| slot.place.segment == segment.id)
                    {
                        entries.forget(index);
                    }
                }
            }
        }
        // Delete the files only after the log durably records that they may be missing.
        shared.put_durably(|tail| {
            for segment in gone {
                tail.put(
                    Head::of(Kind::Dropped, u64::from(segment.id.0)),
                    &Bytes::new(),
                );
                tail.segments.remove(&segment.id);
                tail.catalog.segments.remove(&segment.id);
            }
        })?;
        for segment in gone {
            shared.files.forget(segment.id);
            shared.disk.remove(&segment.id.name())?;
        }
        shared.disk.sync_names()
    }
}
