//! Rewrites *due* files, however much of them is retained, so that only retained data remains.
//!
//! An erasure makes every file due. A segment is also due if it blocks the deletion of a later one.
//! The marks are not stored, so the caller begins another erasure after a restart.

use std::io;
use std::slice;

use super::frame::HEADER_BYTES;
use super::log::Wal;
use super::reclaim::{INSPECTED_SEGMENTS_MAX, Reclaimed, Removable, RetainedHistory};
use super::segment::SEGMENT_HEADER_BYTES;
use super::segment_id::SegmentId;

/// The size of an archive's header and seal.
const EMPTY_ARCHIVE_BYTES: u64 = SEGMENT_HEADER_BYTES as u64 + HEADER_BYTES as u64;

impl Wal {
    /// Seals the active segment if it has entries, and makes all sealed files due. Blocks.
    ///
    /// Returns the last index of each group. [`Self::reclaim`] can finish the erasure after Raft
    /// has purged these entries.
    ///
    /// # Errors
    /// The log is closed.
    pub fn begin_erasure(&self) -> io::Result<Vec<u64>> {
        let _exclusive = roomcast_platform::edge::lock_for_io(&self.shared.reclaiming);
        let mut last = Vec::new();
        self.shared.put_durably(|tail| {
            if tail.catalog.has_unsealed_entries() {
                tail.seal();
            }
            tail.catalog.make_due(..);
            last.extend(tail.marks.iter().map(|it| it.next().saturating_sub(1)));
        })?;
        Ok(last)
    }

    /// Handles due files until it has read about one segment. It starts after `cursor` and wraps
    /// around, so that a file that cannot be rewritten does not starve the others.
    pub(super) fn rewrite_due(
        &self,
        history: &dyn RetainedHistory,
        cursor: &mut SegmentId,
        reclaimed: &mut Reclaimed,
    ) -> io::Result<()> {
        let mut due = self.purged();
        due.retain(|(_, contents)| contents.is_due);
        let first = due.partition_point(|(id, _)| *id <= *cursor);
        due.rotate_left(first);
        // A repair does not wait for an erasure.
        due.sort_by_cached_key(|(id, _)| !self.shared.damaged.contains(*id));
        let (mut inspected, mut read) = (0, 0);
        for (id, contents) in due {
            let mut file = Removable::new(id, contents);
            if self.is_blocked(&file) {
                continue;
            }
            if inspected == INSPECTED_SEGMENTS_MAX
                || read >= u64::from(self.shared.options.segment_bytes)
            {
                reclaimed.has_more = true;
                break;
            }
            (inspected, *cursor) = (inspected + 1, id);
            if self.collect_retained(&mut file, history) {
                read += file.frame_bytes();
                self.rewrite(&file, history, reclaimed)?;
            }
        }
        Ok(())
    }

    /// Replaces one file. Files are not merged here: inspecting an archive visits every retained
    /// part between its first and its last entry.
    fn rewrite(
        &self,
        file: &Removable,
        history: &dyn RetainedHistory,
        reclaimed: &mut Reclaimed,
    ) -> io::Result<()> {
        if self.has_only_retained_data(file, history)? {
            self.shared.tail.lock().catalog.clear_due(file.id);
            return Ok(());
        }
        // The copy must not take the space that the log's writer needs.
        if self.shared.disk.free_bytes()? < 2 * file.frame_bytes() {
            return Ok(());
        }
        self.replace(slice::from_ref(file), history, reclaimed)
    }

    /// Whether a copy of the file would have the same contents. That holds only for archives.
    fn has_only_retained_data(
        &self,
        file: &Removable,
        history: &dyn RetainedHistory,
    ) -> io::Result<bool> {
        if !file.id.is_archive()
            || self.shared.damaged.contains(file.id)
            || file.contents.bytes > EMPTY_ARCHIVE_BYTES + file.frame_bytes()
        {
            return Ok(false);
        }
        for (entry, parts) in file.with_parts() {
            let stored = self.read_retained(entry)?;
            if stored.is_none_or(|(_, payload)| history.trim(&payload, parts).is_some()) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
