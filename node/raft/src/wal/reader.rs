//! Reads entries from the cache or from segment files.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::disk::{Disk, DiskFile, UnchangedDisk};
use super::frame::{Claim, HEADER_BYTES, Head, Kind};
use super::index::{EntryId, Record, Slot};
use super::log::{GroupLog, Options, Wal};
use super::recovery::OpenError;
use super::segment::SegmentId;
use roomcast_core::ids::GroupId;

/// Maximum number of segments that are kept open for reading.
const OPEN_FILES_MAX: usize = 64;

/// A least-recently-used cache of open segment files.
#[derive(Debug, Default)]
pub(super) struct Files {
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    /// A logical clock. Each file stores the tick of its last use.
    turn: u64,
    files: BTreeMap<SegmentId, (u64, Arc<dyn DiskFile>)>,
}

impl Files {
    pub(super) fn put(&self, id: SegmentId, file: Arc<dyn DiskFile>) {
        let Open { turn, files } = &mut *self.open.lock();
        *turn += 1;
        files.insert(id, (*turn, file));
        if files.len() > OPEN_FILES_MAX {
            let oldest = files.iter().min_by_key(|(_, (used, _))| *used);
            if let Some(&oldest) = oldest.map(|(id, _)| id) {
                files.remove(&oldest);
            }
        }
    }

    pub(super) fn forget(&self, id: SegmentId) {
        self.open.lock().files.remove(&id);
    }

    /// Closes all cached files; reads reopen them. Returns false if none was open.
    pub(super) fn close_all(&self) -> bool {
        let files = std::mem::take(&mut self.open.lock().files);
        !files.is_empty()
    }

    fn get(&self, disk: &dyn Disk, id: SegmentId) -> io::Result<Arc<dyn DiskFile>> {
        let found = {
            let Open { turn, files } = &mut *self.open.lock();
            *turn += 1;
            files.get_mut(&id).map(|(used, file)| {
                *used = *turn;
                Arc::clone(file)
            })
        };
        if let Some(file) = found {
            return Ok(file);
        }
        let file = disk.open(&id.name())?;
        self.put(id, Arc::clone(&file));
        Ok(file)
    }

    /// Reads and verifies an entry's frame. Corrupt data is an error and is never returned.
    pub(super) fn read(
        &self,
        disk: &dyn Disk,
        group: GroupId,
        index: u64,
        slot: Slot,
    ) -> io::Result<(Head, Bytes)> {
        let place = slot.place;
        let file = self.get(disk, place.segment)?;
        let mut frame = vec![0; HEADER_BYTES + slot.len as usize];
        let read = file.read_at(u64::from(place.offset), &mut frame)?;
        frame.truncate(read);
        let frame = Bytes::from(frame);
        let head = frame.first_chunk::<HEADER_BYTES>().and_then(|header| {
            let claim = Claim::read(header);
            claim.verify(place, header, &frame[HEADER_BYTES..])
        });
        match head {
            Some(head) if (head.kind, head.group, head.index) == (Kind::Entry, group, index) => {
                Ok((head, frame.slice(HEADER_BYTES..)))
            }
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "{} is damaged at byte {}: expected entry {index} of group {group}",
                    place.segment.name(),
                    place.offset
                ),
            )),
        }
    }
}

impl Wal {
    /// Opens the log of a stopped node for reading. Nothing in `dir` is modified. Blocks.
    pub(crate) fn open_unchanged(dir: &Path, options: Options) -> Result<Self, OpenError> {
        let disk = UnchangedDisk::open(dir).map_err(OpenError::Disk)?;
        let (wal, _writer) = Self::recover(Arc::new(disk), options, Arc::new(|_: &str| {}))?;
        Ok(wal)
    }
}

impl GroupLog {
    /// Whether an entry, and therefore every later one, is cached.
    pub(crate) fn is_cached(&self, index: u64) -> bool {
        self.index().lock().cached(index).is_some()
    }

    /// Reads an entry from the cache or the disk. Returns `None` if it is not stored.
    ///
    /// # Errors
    /// An I/O error or corruption.
    pub(crate) fn read(&self, index: u64) -> io::Result<Option<Record>> {
        // Retry once: the entry may move to an archive between the lookup and the read.
        for _ in 0..2 {
            let slot = {
                let entries = self.index().lock();
                if let Some(record) = entries.cached(index) {
                    return Ok(Some(record.clone()));
                }
                entries.slot(index)
            };
            let Some(slot) = slot else {
                return Ok(None);
            };
            match self
                .shared
                .files
                .read(&*self.shared.disk, self.id, index, slot)
            {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
                Ok((head, payload)) => {
                    let (term, kind) = (head.term, head.detail);
                    return Ok(Some(Record {
                        id: EntryId { term, index },
                        kind,
                        payload,
                    }));
                }
            }
        }
        Ok(None)
    }
}
