//! Records what each segment contains, so that reclaiming can select segments without reading them.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use roomcast_types::ids::GroupId;

use super::frame::{Header, Kind};
use super::segment_id::SegmentId;

/// A summary of the contents of each segment.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub(super) segments: BTreeMap<SegmentId, Contents>,
    /// The newest archive of this run, even if it is deleted. Readers may still know its ID.
    pub(super) last_archive: Option<SegmentId>,
}

#[derive(Debug, Default, Clone)]
pub(super) struct Contents {
    /// The file size, or 0 until the segment is sealed.
    pub(super) bytes: u64,
    /// First and last index by group.
    pub(super) entries: BTreeMap<GroupId, (u64, u64)>,
    /// The segment truncates entries in earlier segments. Deleting it would resurrect them.
    pub(super) truncates: bool,
    /// The file is to be rewritten; see [`super::erasure`].
    pub(super) is_due: bool,
}

impl Catalog {
    /// Records that a frame was written to a segment.
    pub(super) fn wrote(&mut self, segment: SegmentId, head: &Header) {
        let contents = self.segments.entry(segment).or_default();
        match head.kind {
            Kind::Entry => {
                let range = contents
                    .entries
                    .entry(head.group)
                    .or_insert((head.index, head.index));
                *range = (range.0.min(head.index), range.1.max(head.index));
            }
            Kind::Truncate => contents.truncates = true,
            // A purge beyond the last entry discards uncommitted entries.
            Kind::Purge => contents.truncates |= head.detail == 1,
            _ => {}
        }
    }

    /// Records that a segment was sealed.
    pub(super) fn sealed(&mut self, segment: SegmentId, bytes: u64) {
        self.segments.entry(segment).or_default().bytes = bytes;
        self.last_archive = self
            .last_archive
            .max(segment.is_archive().then_some(segment));
    }

    /// Whether the active segment contains an entry.
    pub(super) fn has_unsealed_entries(&self) -> bool {
        let mut all = self.segments.values();
        all.any(|contents| contents.bytes == 0 && !contents.entries.is_empty())
    }

    /// Marks the sealed files in a range as due.
    pub(super) fn make_due(&mut self, files: impl RangeBounds<SegmentId>) {
        for (_, contents) in self.segments.range_mut(files) {
            contents.is_due = contents.bytes > 0;
        }
    }

    pub(super) fn clear_due(&mut self, file: SegmentId) {
        self.segments.entry(file).and_modify(|it| it.is_due = false);
    }

    pub(super) fn due_count(&self) -> usize {
        self.segments.values().filter(|it| it.is_due).count()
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

/// The last segment, archive and due file that were inspected. Separate cursors prevent a large
/// number of archives from starving the segments.
#[derive(Debug, Default)]
pub(super) struct ReclaimCursor {
    pub(super) segments: SegmentId,
    pub(super) archives: SegmentId,
    pub(super) due: SegmentId,
}
