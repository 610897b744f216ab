//! The `synced` file, which records how far the log is durable.
//!
//! The file is updated after every sync of the log but is not synced itself. It survives a process
//! crash and is never ahead of the log. If recovery reaches the recorded position, no acknowledged
//! entry is missing, even if the end of the log is torn. If the log ends earlier, data was lost,
//! and the file records the loss until the log is repaired.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::disk::{Disk, DiskFile};
use super::frame::Position;
use super::segment_id::SegmentId;

/// The file name, in the directory of the segments.
const NAME: &str = "synced";
/// The file size: a segment ID followed by an offset.
const BYTES: usize = 8;
/// A position beyond every real one. It records that data was lost.
const LOSS: Position = Position {
    segment: SegmentId(u32::MAX),
    offset: u32::MAX,
};

/// Reads and updates the `synced` file.
#[derive(Debug)]
pub(super) struct SyncMarker {
    /// `None` if the file could not be created. Nothing is recorded in that case.
    file: Option<Arc<dyn DiskFile>>,
    /// The position recorded by the previous run.
    before: Option<Position>,
    /// Whether durable entries are missing from the log.
    loss: AtomicBool,
}

impl SyncMarker {
    /// Reads the file, or creates it if it does not exist.
    pub(super) fn open(disk: &dyn Disk) -> io::Result<Self> {
        let exists = disk.list()?.iter().any(|name| name == NAME);
        let file = if exists {
            Some(disk.open(NAME)?)
        } else {
            let created = disk.create(NAME, BYTES as u64);
            created
                .inspect_err(|error| {
                    tracing::warn!(%error,
                    "cannot create the log's `synced` file")
                })
                .ok()
        };
        let mut bytes = [0; BYTES];
        let read = match &file {
            Some(file) if exists => file.read_at(0, &mut bytes)?,
            _ => 0,
        };
        let word = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap_or([0; 4]));
        let before = (read == BYTES).then(|| Position {
            segment: SegmentId(word(0)),
            offset: word(4),
        });
        Ok(Self {
            file,
            before,
            loss: AtomicBool::new(false),
        })
    }

    /// Compares the recovered `end` of the log with the recorded position, and records any loss.
    /// Must be called before anything is written to the log.
    pub(super) fn check(&self, end: Position) -> io::Result<()> {
        let is_short = self.before.is_some_and(|recorded| end < recorded);
        if is_short && let Some(file) = &self.file {
            tracing::warn!(
                "the log ends before its last synced position: acknowledged entries are missing; \
                 this node will fetch them from its peers before it votes"
            );
            // Sync the flag, because the log will look intact at the next startup.
            file.write_at(0, &[encode(LOSS)])?;
            file.sync()?;
        }
        self.loss.store(is_short, Ordering::Release);
        Ok(())
    }

    /// Whether durable entries are missing from the log.
    pub(super) fn loss(&self) -> bool {
        self.loss.load(Ordering::Acquire)
    }

    /// Records that everything before `position` is durable.
    pub(super) fn synced(&self, position: Position) {
        if self.loss() {
            return;
        }
        if let Some(file) = &self.file
            && let Err(error) = file.write_at(0, &[encode(position)])
        {
            // A stale position is safe; it only detects fewer losses.
            tracing::debug!(%error, "cannot update the log's `synced` file");
        }
    }

    /// Clears the loss flag, and records that everything before `position` is durable.
    pub(super) fn clear_loss(&self, position: Position) {
        self.loss.store(false, Ordering::Release);
        self.synced(position);
    }
}

fn encode(position: Position) -> Bytes {
    let words = [
        position.segment.0.to_le_bytes(),
        position.offset.to_le_bytes(),
    ];
    Bytes::copy_from_slice(&words.concat())
}
