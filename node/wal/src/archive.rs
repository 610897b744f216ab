//! Archives: files of entries that Raft has purged but that are retained as history.
//!
//! An archive holds entries that were copied out of old segments or backfilled from another
//! replica. It becomes part of the log when a [`Kind::Archived`] frame is durable. Recovery deletes
//! any archive that has no such frame.

use std::io;
use std::iter::Peekable;

use bytes::{Bytes, BytesMut};
use roomcast_types::ids::GroupId;

use super::disk::DiskFile;
use super::frame::{HEADER_BYTES, Header, Kind, Position};
use super::index::{Record, Slot};
use super::log::Wal;
use super::segment::{self, SEGMENT_HEADER_BYTES};
use super::segment_id::SegmentId;

/// A finished archive.
pub(super) struct Archived {
    /// The entries and their slots, in file order.
    pub(super) entries: Vec<(Header, Slot)>,
    /// The file size.
    pub(super) bytes: u64,
}

impl Wal {
    /// Stores entries of a group as history, and returns the count and bytes made durable. Blocks.
    ///
    /// `records` must be in ascending order, and some replica must have applied each one. Entries
    /// that are already stored, or that Raft has not purged on this node, are skipped.
    ///
    /// # Errors
    /// An I/O error. Archives completed before the error remain.
    pub fn backfill(&self, group: GroupId, records: &[Record]) -> io::Result<(usize, u64)> {
        let _exclusive = roomcast_platform::edge::lock_for_io(&self.shared.reclaiming);
        let log = self.group(group);
        let indexes: Vec<u64> = records.iter().map(|record| record.id.index).collect();
        let lacking = log.lacking(&indexes);
        let first = log.marks().first();
        let is_hole = |index: &u64| *index < first && lacking.binary_search(index).is_ok();
        let holes = records.iter().filter(|record| is_hole(&record.id.index));
        let frames = holes.map(|record| Ok((record.header(group), record.payload.clone())));
        let mut frames = frames.peekable();
        let (mut count, mut bytes) = (0, 0);
        let mut id = self.next_archive();
        while frames.peek().is_some() {
            let archived = self.write_archive(id, &mut frames)?;
            count += archived.entries.len();
            bytes += archived.bytes;
            let mut index = self.shared.groups[group as usize].lock();
            for (head, slot) in archived.entries {
                index.put(head.index, slot);
            }
            id = id.next();
        }
        Ok((count, bytes))
    }

    /// Returns the next unused archive ID. The caller must be the only creator of archives.
    pub(super) fn next_archive(&self) -> SegmentId {
        let newest = self.shared.tail.lock().catalog.last_archive;
        newest.map_or(SegmentId::archive(0), |id| id.next())
    }

    /// Writes as many frames as fit (at least one) to a new archive, and adds it to the log.
    pub(super) fn write_archive(
        &self,
        id: SegmentId,
        frames: &mut Peekable<impl Iterator<Item = io::Result<(Header, Bytes)>>>,
    ) -> io::Result<Archived> {
        let shared = &self.shared;
        let archived = self.fill_archive(id, frames).inspect_err(|_| {
            // The partial file is not part of the log, and the disk may be full.
            shared.disk.remove(&id.name()).ok();
        })?;
        shared.put_durably(|tail| {
            tail.put(Header::of(Kind::Archived, u64::from(id.0)), &Bytes::new());
            tail.segments.insert(id);
            let entries = archived.entries.iter();
            entries.for_each(|(head, _)| tail.catalog.wrote(id, head));
            tail.catalog.sealed(id, archived.bytes);
        })?;
        Ok(archived)
    }

    fn fill_archive(
        &self,
        id: SegmentId,
        frames: &mut Peekable<impl Iterator<Item = io::Result<(Header, Bytes)>>>,
    ) -> io::Result<Archived> {
        let shared = &self.shared;
        let file = segment::create(&*shared.disk, id, shared.options.owner, 0)?;
        let mut position = Position {
            segment: id,
            offset: SEGMENT_HEADER_BYTES,
        };
        let mut entries = Vec::new();
        let fits = |position: Position, payload: &Bytes| {
            let frames = 2 * HEADER_BYTES as u64 + payload.len() as u64;
            u64::from(position.offset) + frames <= u64::from(shared.options.segment_bytes)
        };
        while let Some(frame) = frames.next_if(|frame| {
            let payload = frame.as_ref().map(|(_, payload)| payload);
            entries.is_empty() || payload.map_or(true, |payload| fits(position, payload))
        }) {
            let (head, payload) = frame?;
            let len = u32::try_from(payload.len()).map_err(io::Error::other)?;
            entries.push((head, Slot { position, len }));
            write_frame(&*file, &mut position, &head, payload)?;
        }
        write_frame(
            &*file,
            &mut position,
            &Header::of(Kind::Seal, 0),
            Bytes::new(),
        )?;
        file.sync()?;
        let bytes = u64::from(position.offset);
        Ok(Archived { entries, bytes })
    }
}

fn write_frame(
    file: &dyn DiskFile,
    position: &mut Position,
    head: &Header,
    payload: Bytes,
) -> io::Result<()> {
    let mut header = BytesMut::with_capacity(HEADER_BYTES);
    head.encode(*position, &payload, &mut header);
    let bytes = header.len() + payload.len();
    file.write_at(u64::from(position.offset), &[header.freeze(), payload])?;
    position.offset += u32::try_from(bytes).map_err(io::Error::other)?;
    Ok(())
}
