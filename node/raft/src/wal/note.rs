//! Up to where the log was durable, noted after every sync: a few bytes that survive the process
//! without a sync of their own. The note is never ahead of the disk. So a log that reaches it lacks
//! nothing that anybody was told of, however torn its end is, and one that ends before it has lost
//! something: the note says so from then on, until the log is whole again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::disk::{Disk, DiskFile};
use super::frame::Place;
use super::segment::SegmentId;

/// Its file, beside the segments.
const NAME: &str = "synced";
/// Segment, then offset.
const BYTES: usize = 8;
/// Beyond every place: something is missing.
const LOSS: Place = Place {
    segment: SegmentId(u32::MAX),
    offset: u32::MAX,
};

/// See the module's text.
#[derive(Debug)]
pub(super) struct Note {
    /// `None` when the disk had no room for it: then nothing is noted.
    file: Option<Arc<dyn DiskFile>>,
    /// What an earlier life noted.
    before: Option<Place>,
    /// The log lacks something.
    loss: AtomicBool,
}

impl Note {
    /// Reads what was noted, and begins a note when there is none.
    pub(super) fn open(disk: &dyn Disk) -> io::Result<Self> {
        let is_there = disk.list()?.iter().any(|name| name == NAME);
        let file = if is_there {
            Some(disk.open(NAME)?)
        } else {
            let created = disk.create(NAME, BYTES as u64);
            created
                .inspect_err(|error| tracing::warn!(%error, "the log's end cannot be noted"))
                .ok()
        };
        let mut bytes = [0; BYTES];
        let read = match &file {
            Some(file) if is_there => file.read_at(0, &mut bytes)?,
            _ => 0,
        };
        let word = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap_or([0; 4]));
        let before = (read == BYTES).then(|| Place {
            segment: SegmentId(word(0)),
            offset: word(4),
        });
        Ok(Self {
            file,
            before,
            loss: AtomicBool::new(false),
        })
    }

    /// The log ends here, before anything is written to it. Whether it lacks something.
    pub(super) fn check(&self, end: Place) -> io::Result<()> {
        let is_short = self.before.is_some_and(|noted| end < noted);
        if is_short && let Some(file) = &self.file {
            tracing::warn!(
                "the log ends before what was durable: acknowledged entries are missing; the node \
                 gets them from the others before it votes"
            );
            // Durably: the next start finds a log that looks whole.
            file.write_at(0, &[encode(LOSS)])?;
            file.sync()?;
        }
        self.loss.store(is_short, Ordering::Release);
        Ok(())
    }

    /// Whether the log lacks something that was durable.
    pub(super) fn loss(&self) -> bool {
        self.loss.load(Ordering::Acquire)
    }

    /// Everything before this place is durable.
    pub(super) fn synced(&self, place: Place) {
        if self.loss() {
            return;
        }
        if let Some(file) = &self.file
            && let Err(error) = file.write_at(0, &[encode(place)])
        {
            // A note that is behind only notices less.
            tracing::debug!(%error, "the log's end was not noted");
        }
    }

    /// What was lost is here again, and everything before this place is durable.
    pub(super) fn mended(&self, place: Place) {
        self.loss.store(false, Ordering::Release);
        self.synced(place);
    }
}

fn encode(place: Place) -> Bytes {
    let words = [place.segment.0.to_le_bytes(), place.offset.to_le_bytes()];
    Bytes::copy_from_slice(&words.concat())
}
