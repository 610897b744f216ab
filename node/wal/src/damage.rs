//! Records which of the log's files are damaged, and searches the files of a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use roomcast_platform::{files, metrics};

use super::frame::{Kind, Position};
use super::log::Wal;
use super::segment::{SEGMENT_HEADER_BYTES, SegmentError, SegmentReader};
use super::segment_id::SegmentId;

/// Whether a read failed because stored bytes are wrong or unreadable.
pub fn is_damage(error: &io::Error) -> bool {
    files::is_damage(error)
        || matches!(
            error.kind(),
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
        )
}

/// Whether the writer has created a segment's file, if the log is durable up to `end`.
fn has_file(segment: SegmentId, end: Position) -> bool {
    let offset = SEGMENT_HEADER_BYTES;
    segment.is_archive() || Position { segment, offset } < end
}

/// The damaged files that still belong to the log.
#[derive(Debug, Default)]
pub(super) struct DamagedFiles {
    /// The offset of the damage that was found first.
    offsets: Mutex<BTreeMap<SegmentId, u32>>,
    /// The retained entries whose last read for a rewrite failed. The value tells whether their
    /// failures began in an earlier call of [`Wal::reclaim`].
    failed: Mutex<BTreeMap<Position, bool>>,
    /// See [`Wal::take_replaced`].
    was_replaced: AtomicBool,
}

impl DamagedFiles {
    pub(super) fn found(&self, Position { segment, offset }: Position) {
        self.offsets.lock().entry(segment).or_insert_with(|| {
            tracing::error!(file = %segment.name(), offset, "a file of the log is damaged");
            metrics::damage_found("log").increment(1);
            offset
        });
    }

    /// Records that a file no longer belongs to the log.
    pub(super) fn removed(&self, id: SegmentId) {
        let mut offsets = self.offsets.lock();
        if offsets.remove(&id).is_some() {
            self.failed.lock().retain(|at, _| at.segment != id);
            tracing::info!(file = %id.name(), "a damaged file of the log has been replaced");
            self.was_replaced.store(true, Ordering::Release);
            metrics::damage_repaired("log").increment(1);
        }
    }

    /// Records that a call of [`Wal::reclaim`] begins.
    pub(super) fn begin_attempt(&self) {
        self.failed.lock().values_mut().for_each(|it| *it = true);
    }

    /// Records a read for a rewrite. Returns true if it failed and a later attempt must repeat it.
    pub(super) fn must_retry(&self, entry: Position, has_failed: bool) -> bool {
        let mut failed = self.failed.lock();
        if !has_failed {
            failed.remove(&entry);
        }
        has_failed && !*failed.entry(entry).or_default()
    }

    pub(super) fn contains(&self, id: SegmentId) -> bool {
        self.offsets.lock().contains_key(&id)
    }

    pub(super) fn ids(&self) -> Vec<SegmentId> {
        self.offsets.lock().keys().copied().collect()
    }
}

/// The position at which a verification of all files continues.
#[derive(Debug, Clone, Copy, Default)]
pub struct VerifyCursor {
    segment: SegmentId,
    offset: u32,
    /// The log's end and its last file when the verification began. A busy node writes segments
    /// and archives faster than it verifies them.
    end: Option<(Position, SegmentId)>,
}

impl Wal {
    /// Describes each damaged file.
    pub fn damaged_files(&self) -> Vec<String> {
        let files = self.shared.damaged.offsets.lock();
        let describe =
            |(id, at): (&SegmentId, &u32)| format!("{} is damaged at byte {at}", id.name());
        files.iter().map(describe).collect()
    }

    /// Makes the damaged files due, and seals the active segment if it is one of them. Returns the
    /// index up to which each group must be purged before they can be replaced. Blocks.
    pub fn begin_replacement(&self) -> io::Result<Vec<u64>> {
        let shared = &self.shared;
        let _exclusive = roomcast_platform::edge::lock_for_io(&shared.reclaiming);
        let mut purge = vec![0; shared.groups.len()];
        shared.put_durably(|tail| {
            for id in shared.damaged.ids() {
                let contents = tail.catalog.segments.get(&id).cloned().unwrap_or_default();
                if contents.bytes == 0 {
                    tail.seal();
                }
                let first = if contents.truncates { SegmentId(0) } else { id };
                tail.catalog.make_due(first..=id);
                let due = tail.catalog.segments.range(first..=id);
                for (group, (_, last)) in due.flat_map(|(_, it)| &it.entries) {
                    // The layer above never purges up to entry 0 alone.
                    purge[*group as usize] = purge[*group as usize].max(*last).max(1);
                }
            }
        })?;
        Ok(purge)
    }

    /// Whether a file is damaged, or [`Self::take_replaced`] has yet to report its replacement.
    pub fn needs_repair(&self) -> bool {
        let damaged = &self.shared.damaged;
        !damaged.offsets.lock().is_empty() || damaged.was_replaced.load(Ordering::Acquire)
    }

    /// Whether a damaged file was replaced since the last call. Retained entries may be missing.
    pub fn take_replaced(&self) -> bool {
        self.shared
            .damaged
            .was_replaced
            .swap(false, Ordering::AcqRel)
    }

    /// Records the files that were deleted from outside as damaged. The writer notices no deletion,
    /// and a restart would lose all that it has written since. Blocks.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn find_deleted_files(&self) -> io::Result<()> {
        let mut expected = {
            let tail = self.shared.tail.lock();
            let mut segments = tail.segments.clone();
            segments.retain(|segment| has_file(*segment, tail.synced));
            segments
        };
        let listed = BTreeSet::from_iter(self.shared.disk.list()?);
        expected.retain(|segment| !listed.contains(&segment.name()));
        for segment in expected {
            self.shared.report_damage(Position { segment, offset: 0 });
        }
        Ok(())
    }

    /// Verifies about `bytes` of one file. Returns where to continue, or `None` at the end. Blocks.
    pub fn verify(&self, cursor: VerifyCursor, bytes: u32) -> Option<VerifyCursor> {
        let (segment, end, last) = {
            let tail = self.shared.tail.lock();
            let (end, last) = cursor.end.unwrap_or((tail.synced, *tail.segments.last()?));
            let rest = tail.segments.range(cursor.segment..);
            let mut rest = rest.take_while(|id| **id <= last);
            let segment = rest.find(|id| id.is_archive() || **id <= end.segment)?;
            (*segment, end, last)
        };
        let offset = if segment == cursor.segment {
            cursor.offset
        } else {
            0
        };
        let next = self.verify_part(Position { segment, offset }, bytes, end);
        let next = next.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot verify a file of the log");
            let is_damaged = match &error {
                SegmentError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound => {
                    has_file(segment, end)
                }
                SegmentError::Io { source, .. } => is_damage(source),
                _ => true,
            };
            if is_damaged {
                self.shared.report_damage(Position { segment, offset });
            }
            None
        });
        let (segment, offset) = next.map_or((segment.next(), 0), |offset| (segment, offset));
        let end = Some((end, last));
        Some(VerifyCursor {
            segment,
            offset,
            end,
        })
    }

    /// Returns the offset of the next frame, or `None` if the file needs no further reading.
    fn verify_part(
        &self,
        from: Position,
        bytes: u32,
        end: Position,
    ) -> Result<Option<u32>, SegmentError> {
        let shared = &self.shared;
        let mut reader = SegmentReader::open(&*shared.disk, from.segment, shared.options.owner)?;
        if !reader.has_valid_header {
            shared.report_damage(Position { offset: 0, ..from });
            return Ok(None);
        }
        reader.seek(from.offset);
        reader.file().uncache(from.offset.into(), bytes.into());
        while reader.position() != end {
            let at = reader.position();
            if at.offset - from.offset >= bytes {
                return Ok(Some(at.offset));
            }
            match reader.next_frame()? {
                Some(frame) if frame.head.kind == Kind::Seal => break,
                Some(_) => {}
                None => {
                    shared.report_damage(at);
                    break;
                }
            }
        }
        Ok(None)
    }
}
