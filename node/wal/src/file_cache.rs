//! Reads entries from segment files, which it keeps open in a bounded cache.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_types::ids::GroupId;

use super::disk::{Disk, DiskFile};
use super::frame::{HEADER_BYTES, Header, Kind, UnverifiedHeader};
use super::index::Slot;
use super::segment_id::SegmentId;

/// Maximum number of segments that are kept open for reading.
const OPEN_FILES_MAX: usize = 64;

/// A least-recently-used cache of open segment files.
#[derive(Debug, Default)]
pub(super) struct FileCache {
    open: Mutex<OpenFiles>,
}

#[derive(Debug, Default)]
struct OpenFiles {
    /// A logical clock. Each file stores the tick of its last use.
    tick: u64,
    files: BTreeMap<SegmentId, (u64, Arc<dyn DiskFile>)>,
}

impl FileCache {
    pub(super) fn put(&self, id: SegmentId, file: Arc<dyn DiskFile>) {
        let OpenFiles { tick, files } = &mut *self.open.lock();
        *tick += 1;
        files.insert(id, (*tick, file));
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
            let OpenFiles { tick, files } = &mut *self.open.lock();
            *tick += 1;
            files.get_mut(&id).map(|(used, file)| {
                *used = *tick;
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
    ) -> io::Result<(Header, Bytes)> {
        let position = slot.position;
        let file = self.get(disk, position.segment)?;
        let mut frame = vec![0; HEADER_BYTES + slot.len as usize];
        let read = file.read_at(u64::from(position.offset), &mut frame)?;
        frame.truncate(read);
        let frame = Bytes::from(frame);
        let head = frame.first_chunk::<HEADER_BYTES>().and_then(|header| {
            let unverified = UnverifiedHeader::read(header);
            unverified.verify(position, header, &frame[HEADER_BYTES..])
        });
        match head {
            Some(head) if (head.kind, head.group, head.index) == (Kind::Entry, group, index) => {
                Ok((head, frame.slice(HEADER_BYTES..)))
            }
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "{} is damaged at byte {}: expected entry {index} of group {group}",
                    position.segment.name(),
                    position.offset
                ),
            )),
        }
    }
}
