//! The `synced` file, which records how far the log is durable.
//!
//! The file is updated after every sync of the log but is not synced itself. It survives a process
//! crash and is never ahead of the log. If recovery reaches the recorded position, no acknowledged
//! entry is missing, even if the end of the log is torn. If the log ends earlier, data was lost,
//! and the file records the loss until the log is repaired.
//!
//! The file has a checksum and a second copy (see `node/platform/src/files/small/mod.rs`).
//!
//! The checksum counts only if the copy exists, because stored directories without one may have a
//! `synced` whose checksum is missing or stale.
//!
//! Syncing the file would double the syncs of a commit. After a power loss, it can therefore lag by
//! the kernel's writeback delay, 30 seconds by default. Damage that begins after its position and
//! that no mark follows then looks like a torn write.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use roomcast_platform::edge::lock_for_io;
use roomcast_platform::files::is_damage;

use super::disk::{Disk, DiskFile};
use super::frame::Position;
use super::segment::UNFINISHED;
use super::segment_id::SegmentId;

/// Stored directories have the copy under this name. Despite its suffix, recovery keeps it.
pub(super) const COPY_NAME: &str = "synced.copy.unfinished";
/// The file and its copy, in the directory of the segments.
pub(super) const NAMES: [&str; 2] = ["synced", COPY_NAME];
/// The file size: a segment ID, an offset and their checksum.
const BYTES: usize = 12;
/// A position that every log reaches.
const START: Position = Position {
    segment: SegmentId(0),
    offset: 0,
};
/// A position beyond every real one. It records that data was lost.
const LOSS: Position = Position {
    segment: SegmentId(u32::MAX),
    offset: u32::MAX,
};

/// Reads and updates the `synced` file.
#[derive(Debug)]
pub(super) struct SyncMarker {
    files: Mutex<Files>,
    /// Whether durable entries are missing from the log.
    loss: AtomicBool,
}

#[derive(Debug)]
struct Files {
    /// In the order of [`NAMES`]. `None` if a file could not be created.
    open: [Option<Arc<dyn DiskFile>>; 2],
    /// The last recorded position.
    position: Position,
    /// The damaged files whose repair has not been reported yet.
    damaged: BTreeSet<&'static str>,
}

impl SyncMarker {
    /// Reads both files, and replaces a missing or damaged one.
    pub(super) fn open(disk: &dyn Disk) -> io::Result<Self> {
        let listed = disk.list()?;
        let exists = |name: &str| listed.iter().any(|it| it == name);
        let open = |name| match exists(name).then(|| disk.open(name)).transpose() {
            Err(error) if is_damage(&error) => Ok(None),
            opened => opened,
        };
        let mut files = Files {
            open: [open(NAMES[0])?, open(COPY_NAME)?],
            position: START,
            damaged: BTreeSet::new(),
        };
        let contents = files.read();
        if exists(COPY_NAME) {
            files.position = contents.iter().find_map(|it| decode(it)).unwrap_or(LOSS);
            files.note_damage(&contents);
        } else if exists(NAMES[0]) {
            // A power loss may have left an earlier release's new file empty.
            let is_empty = files.open[0]
                .as_ref()
                .is_some_and(|it| matches!(it.len(), Ok(0)));
            let otherwise = if is_empty { START } else { LOSS };
            files.position = decode_unchecked(&contents[0]).unwrap_or(otherwise);
        }
        if let Err(error) = files.replace_invalid(disk, &contents) {
            tracing::warn!(%error, "cannot create the log's `synced` file");
        }
        Ok(Self {
            files: Mutex::new(files),
            loss: AtomicBool::new(false),
        })
    }

    /// Repairs both files from memory, and returns those that were repaired since the last call.
    pub(super) fn verify(&self, disk: &dyn Disk) -> io::Result<Vec<&'static str>> {
        let mut files = lock_for_io(&self.files);
        let contents = files.read();
        // Without a copy, the file may still be in an earlier release's format.
        if files.open[1].is_some() {
            files.note_damage(&contents);
        }
        files.replace_invalid(disk, &contents)?;
        Ok(std::mem::take(&mut files.damaged).into_iter().collect())
    }

    /// Compares the recovered `end` of the log with the recorded position, and records any loss.
    /// Must be called before anything is written to the log.
    pub(super) fn check(&self, end: Position) -> io::Result<()> {
        let is_short = end < lock_for_io(&self.files).position;
        if is_short { self.record_loss() } else { Ok(()) }
    }

    /// Returns the offset up to which the newest segment is known to be durable.
    pub(super) fn durable_offset(&self, newest: SegmentId) -> u32 {
        let Position { segment, offset } = lock_for_io(&self.files).position;
        if segment == newest { offset } else { 0 }
    }

    /// Like [`Self::loss`], but also valid before [`Self::check`].
    pub(super) fn has_recorded_loss(&self) -> bool {
        lock_for_io(&self.files).position == LOSS
    }

    /// Records a loss durably, because the log will look intact at the next startup.
    pub(super) fn record_loss(&self) -> io::Result<()> {
        let mut files = lock_for_io(&self.files);
        tracing::warn!(
            "the log has lost durable data: acknowledged entries may be missing; this node will \
             fetch them from its peers before it votes"
        );
        files.position = LOSS;
        self.loss.store(true, Ordering::Release);
        for file in files.open.iter().flatten() {
            file.write_at(0, &[encode(LOSS)])?;
            file.sync()?;
        }
        Ok(())
    }

    /// Whether durable entries are missing from the log.
    pub(super) fn loss(&self) -> bool {
        self.loss.load(Ordering::Acquire)
    }

    /// Records that everything before `position` is durable.
    pub(super) fn synced(&self, position: Position) {
        let mut files = lock_for_io(&self.files);
        if self.loss() {
            return;
        }
        files.position = position;
        let content = [encode(position)];
        for file in files.open.iter().flatten() {
            if let Err(error) = file.write_at(0, &content) {
                // A stale position is safe; it only detects fewer losses.
                tracing::debug!(%error, "cannot update the log's `synced` file");
            }
        }
    }

    /// Clears the loss flag, and records that everything before `position` is durable.
    pub(super) fn clear_loss(&self, position: Position) {
        self.loss.store(false, Ordering::Release);
        self.synced(position);
    }
}

impl Files {
    /// Reads both files. A missing or unreadable file counts as empty.
    fn read(&self) -> [Vec<u8>; 2] {
        self.open.each_ref().map(|file| {
            let mut bytes = vec![0; BYTES];
            let read = file.as_ref().and_then(|it| it.read_at(0, &mut bytes).ok());
            bytes.truncate(read.unwrap_or(0));
            bytes
        })
    }

    fn note_damage(&mut self, contents: &[Vec<u8>; 2]) {
        for (file, bytes) in NAMES.into_iter().zip(contents) {
            if decode(bytes).is_none() && self.damaged.insert(file) {
                tracing::warn!(file, "a record of the log's synced position is damaged");
            }
        }
    }

    /// Replaces each file whose content lacks a valid checksum.
    fn replace_invalid(&mut self, disk: &dyn Disk, contents: &[Vec<u8>; 2]) -> io::Result<()> {
        for ((name, open), bytes) in NAMES.iter().zip(&mut self.open).zip(contents) {
            if decode(bytes).is_none() {
                let temporary = format!("{name}{UNFINISHED}");
                let file = disk.create(&temporary, BYTES as u64)?;
                file.write_at(0, &[encode(self.position)])?;
                file.sync()?;
                disk.rename(&temporary, name)?;
                *open = Some(file);
                disk.sync_names()?;
            }
        }
        Ok(())
    }
}

fn encode(position: Position) -> Bytes {
    let mut bytes = BytesMut::with_capacity(BYTES);
    bytes.put_u32_le(position.segment.0);
    bytes.put_u32_le(position.offset);
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes.freeze()
}

fn decode(bytes: &[u8]) -> Option<Position> {
    decode_unchecked(bytes).filter(|position| encode(*position) == bytes)
}

fn decode_unchecked(bytes: &[u8]) -> Option<Position> {
    let mut words = bytes.get(..8)?;
    Some(Position {
        segment: SegmentId(words.get_u32_le()),
        offset: words.get_u32_le(),
    })
}
