//! Segment files: their headers, and a scanner over their frames.
//!
//! A segment is preallocated, starts with a header and is filled with frames. A sealed segment ends
//! with a [`Kind::Seal`] frame. The `log-` segments form one sequence. An `archive-` file holds
//! retained entries that were copied out of mostly obsolete segments.
//!
//! All blocks of a segment are allocated when the segment is created. Small writes also fill the
//! next 256 KiB with zeros in advance, because the first write to a block makes a sync wait for the
//! file system's metadata too. Under light load, every byte of the log is therefore written twice.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::RECOVERY_ADVICE;
use super::damage::is_damage;
use super::disk::{Disk, DiskFile};
use super::frame::{Frame, HEADER_BYTES, Header, Kind, Position, UnverifiedHeader};
use super::segment_id::SegmentId;

/// The first bytes of every segment.
const MAGIC: &[u8; 8] = b"RCASTLOG";
/// The format version that this build reads and writes.
const VERSION: u32 = 1;
/// Size of the segment header.
pub(super) const SEGMENT_HEADER_BYTES: u32 = 32;
/// Buffer size for scanning a segment.
const READ_BUFFER_BYTES: usize = 1024 * 1024;
/// The unit in which a disk fails to read.
const SECTOR_BYTES: u64 = 4096;
/// Comparing slices is much faster than testing each byte of a preallocated segment.
const ZEROS: &[u8] = &[0; SECTOR_BYTES as usize];
/// The durable offset of a sealed file.
pub(super) const SEALED: u32 = u32::MAX;
/// File name suffix of a segment that has no header yet. Recovery deletes such files.
pub(super) const UNFINISHED: &str = ".unfinished";

/// Durably creates a segment. The file gets its final name only after its header is synced.
pub(super) fn create(
    disk: &dyn Disk,
    id: SegmentId,
    owner: u64,
    bytes: u64,
) -> io::Result<Arc<dyn DiskFile>> {
    let unfinished = format!("{}{UNFINISHED}", id.name());
    let file = match disk.create(&unfinished, bytes) {
        Ok(file) => file,
        Err(error) => {
            // The partial file must not occupy the last free space.
            disk.remove(&unfinished).ok();
            return Err(error);
        }
    };
    let mut header = BytesMut::with_capacity(SEGMENT_HEADER_BYTES as usize);
    header.put_slice(MAGIC);
    header.put_u32_le(VERSION);
    header.put_u32_le(id.0);
    header.put_u64_le(owner);
    header.put_u32_le(0);
    header.put_u32_le(crc32fast::hash(&header));
    file.write_at(0, &[header.freeze()])?;
    file.sync()?;
    disk.rename(&unfinished, &id.name())?;
    disk.sync_names()?;
    Ok(file)
}

/// An error from reading a segment.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// The file could not be read.
    #[error("{file}: {source}")]
    Io {
        /// The file name.
        file: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The file has an unsupported format version.
    #[error("{file} has format {version}, but this version reads format {VERSION}")]
    Version {
        /// The file name.
        file: String,
        /// The version in the file's header.
        version: u32,
    },
    /// The file was written by another node, or for another cluster.
    #[error("{file} was written by another node or for another cluster")]
    Foreign {
        /// The file name.
        file: String,
    },
    /// The file has valid checksums, but contradicts the rest of the log.
    #[error(
        "{file} is damaged at byte {offset}: {what}. This node's log cannot be trusted. \
         {RECOVERY_ADVICE}"
    )]
    Damaged {
        /// The file name.
        file: String,
        /// The offset at which the corruption starts.
        offset: u64,
        /// A description of the corruption.
        what: String,
    },
}

/// Reads the frames of a segment in order.
pub(super) struct SegmentReader {
    pub(super) id: SegmentId,
    /// False if the header is damaged. The frames can still be read.
    pub(super) has_valid_header: bool,
    /// Whether a read has failed at a sector.
    has_read_error: bool,
    file: Arc<dyn DiskFile>,
    len: u64,
    /// Offset of the next frame.
    offset: u64,
    buffer: Vec<u8>,
    /// Offset of the buffer's first byte.
    buffered_at: u64,
}

/// What follows the last valid frame of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    /// Only zeros, or the end of the file.
    Clean,
    /// Bytes that are not a valid frame.
    Torn,
}

/// One step of [`SegmentReader::scan`].
pub(super) enum Scanned {
    Frame(Frame),
    /// Durable bytes that are not valid frames. The reader has skipped them.
    Damage {
        /// False if they were a single frame with a payload, which never removes entries.
        may_truncate: bool,
    },
    End(End),
}

impl SegmentReader {
    /// Opens a segment and checks its header.
    pub(super) fn open(disk: &dyn Disk, id: SegmentId, owner: u64) -> Result<Self, SegmentError> {
        let failed = |source| SegmentError::Io {
            file: id.name(),
            source,
        };
        let file = disk.open(&id.name()).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        let mut reader = Self {
            id,
            has_valid_header: true,
            has_read_error: false,
            file,
            len,
            offset: u64::from(SEGMENT_HEADER_BYTES),
            buffer: Vec::new(),
            buffered_at: 0,
        };
        reader.check_header(owner)?;
        Ok(reader)
    }

    pub(super) fn file(&self) -> Arc<dyn DiskFile> {
        Arc::clone(&self.file)
    }

    /// Returns the position of the next frame.
    pub(super) fn position(&self) -> Position {
        Position {
            segment: self.id,
            offset: u32::try_from(self.offset).unwrap_or(u32::MAX),
        }
    }

    fn check_header(&mut self, owner: u64) -> Result<(), SegmentError> {
        let size = SEGMENT_HEADER_BYTES as usize;
        let header = self.bytes(0, size)?.to_vec();
        let u32_at =
            |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().unwrap_or([0; 4]));
        let file = self.id.name();
        if header.len() < size
            || header[..8] != *MAGIC
            || crc32fast::hash(&header[..size - 4]) != u32_at(size - 4)
        {
            self.has_valid_header = false;
            return Ok(());
        }
        if u32_at(8) != VERSION {
            let version = u32_at(8);
            return Err(SegmentError::Version { file, version });
        }
        if header[16..24] != owner.to_le_bytes() {
            return Err(SegmentError::Foreign { file });
        }
        if u32_at(12) != self.id.0 {
            return Err(self.damaged(12, "the segment header has the ID of another segment"));
        }
        Ok(())
    }

    /// Continues at the frame with this offset, or at the first frame for an offset of 0.
    pub(super) fn seek(&mut self, offset: u32) {
        self.offset = offset.max(SEGMENT_HEADER_BYTES).into();
    }

    /// Returns the next frame, if it is valid.
    pub(super) fn next_frame(&mut self) -> Result<Option<Frame>, SegmentError> {
        let found = self.frame_at(self.position())?;
        Ok(found.map(|(frame, len)| {
            self.offset += len as u64;
            frame
        }))
    }

    /// Returns the next frame, skips damage, or reports the end. The file was durable at least up
    /// to the offset `durable`. It may end with a torn write after that.
    pub(super) fn scan(&mut self, durable: u32) -> Result<Scanned, SegmentError> {
        if let Some(frame) = self.next_frame()? {
            return Ok(Scanned::Frame(frame));
        }
        let (bad, end) = (self.position(), self.end()?);
        let is_marked = end == End::Torn && (durable == SEALED || self.was_durable(bad)?);
        if end == End::Clean || !(is_marked || bad.offset < durable) {
            return Ok(Scanned::End(end));
        }
        let Some(found) = self.next_valid(bad)? else {
            return Ok(Scanned::End(end));
        };
        if !is_marked && found.offset > durable {
            return Ok(Scanned::End(end));
        }
        let len = self.payload_len(bad, found)?;
        let declared = u32::try_from(self.offset + (HEADER_BYTES + len) as u64).unwrap_or(0);
        // The declared end is preferred, because a client's payload can imitate a frame.
        let declared = Position {
            offset: declared,
            ..bad
        };
        let next = if declared > found && self.frame_at(declared)?.is_some() {
            declared
        } else {
            found
        };
        self.seek(next.offset);
        let may_truncate = declared != found || len == 0;
        Ok(Scanned::Damage { may_truncate })
    }

    /// Returns the length that a damaged frame declares. If the checksum shows that the frame ends
    /// at `next`, only that field is damaged, and the true length is returned.
    fn payload_len(&mut self, bad: Position, next: Position) -> Result<usize, SegmentError> {
        let offset = u64::from(bad.offset);
        let Some(mut header) = self.bytes(offset, HEADER_BYTES)?.first_chunk().copied() else {
            return Ok(0);
        };
        let declared = UnverifiedHeader::read(&header).len;
        let len = next.offset - bad.offset - HEADER_BYTES as u32;
        header[..4].copy_from_slice(&len.to_le_bytes());
        let corrected = UnverifiedHeader::read(&header);
        if corrected.is_plausible() {
            let payload = self.bytes(offset + HEADER_BYTES as u64, corrected.len)?;
            if corrected.verify(bad, &header, payload).is_some() {
                return Ok(corrected.len);
            }
        }
        Ok(declared)
    }

    /// Returns the first valid frame that can follow a damaged one.
    fn next_valid(&mut self, bad: Position) -> Result<Option<Position>, SegmentError> {
        let first = bad.offset.saturating_add(HEADER_BYTES as u32);
        self.find_frame(first, 1..=u8::MAX, |_| true)
    }

    /// Returns the first wanted frame of these kinds that starts at `offset` or later.
    fn find_frame(
        &mut self,
        mut offset: u32,
        kinds: RangeInclusive<u8>,
        is_wanted: impl Fn(&Header) -> bool,
    ) -> Result<Option<Position>, SegmentError> {
        let segment = self.id;
        while offset < u32::try_from(self.len).unwrap_or(u32::MAX) {
            // No kind is zero, so the preallocated end can be skipped in whole sectors.
            let kind_at = u64::from(offset) + 8;
            if kind_at.is_multiple_of(SECTOR_BYTES) && self.bytes(kind_at, ZEROS.len())? == ZEROS {
                offset = offset.saturating_add(SECTOR_BYTES as u32);
                continue;
            }
            let position = Position { segment, offset };
            // A cheap filter: a kind, a detail and two zeros.
            let header = self.bytes(offset.into(), HEADER_BYTES)?;
            if matches!(header.get(8..12), Some([kind, _, 0, 0]) if kinds.contains(kind))
                && let Some((frame, _)) = self.frame_at(position)?
                && is_wanted(&frame.head)
            {
                return Ok(Some(position));
            }
            offset += 1;
        }
        Ok(None)
    }

    fn frame_at(&mut self, position: Position) -> Result<Option<(Frame, usize)>, SegmentError> {
        let offset = u64::from(position.offset);
        let Ok(header) = <[u8; HEADER_BYTES]>::try_from(self.bytes(offset, HEADER_BYTES)?) else {
            return Ok(None);
        };
        let unverified = UnverifiedHeader::read(&header);
        if !unverified.is_plausible() {
            return Ok(None);
        }
        let payload = self.bytes(offset + HEADER_BYTES as u64, unverified.len)?;
        let Some(head) = unverified.verify(position, &header, payload) else {
            return Ok(None);
        };
        let payload = Bytes::copy_from_slice(payload);
        Ok(Some((
            Frame { head, payload },
            HEADER_BYTES + unverified.len,
        )))
    }

    /// Whether damage may have caused this end. A crash leaves the header and readable sectors.
    pub(super) fn may_end_early(&self, end: &End) -> bool {
        let is_empty = self.offset == u64::from(SEGMENT_HEADER_BYTES);
        let is_torn = *end == End::Torn;
        (is_torn && self.has_read_error) || (!self.has_valid_header && (is_torn || is_empty))
    }

    /// Classifies the bytes after the last valid frame.
    fn end(&mut self) -> Result<End, SegmentError> {
        let mut at = self.offset;
        while at < self.len {
            let some = self.bytes(at, READ_BUFFER_BYTES)?;
            let mut pages = some.chunks(ZEROS.len());
            if !pages.all(|page| ZEROS.starts_with(page)) {
                return Ok(End::Torn);
            }
            at += some.len() as u64;
        }
        Ok(End::Clean)
    }

    /// Whether a later [`Kind::Mark`] shows that `bad` was durable. If so, the invalid data there
    /// is corruption and not a torn write.
    fn was_durable(&mut self, bad: Position) -> Result<bool, SegmentError> {
        let mark = Kind::Mark as u8;
        let covers = |head: &Header| head.index > u64::from(bad.offset);
        let found = self.find_frame(bad.offset + 1, mark..=mark, covers)?;
        Ok(found.is_some())
    }

    /// Returns `len` bytes at `offset`, or fewer at the end of the file.
    fn bytes(&mut self, offset: u64, len: usize) -> Result<&[u8], SegmentError> {
        let buffered = self.buffered_at..self.buffered_at + self.buffer.len() as u64;
        if !(buffered.contains(&offset) && offset + len as u64 <= buffered.end) {
            let rest = usize::try_from(self.len.saturating_sub(offset)).unwrap_or(usize::MAX);
            // A reader that seeks needs only the header of the file's start.
            let ahead = if offset == 0 { 0 } else { READ_BUFFER_BYTES };
            self.buffer.resize(rest.min(len.max(ahead)), 0);
            let read = match self.file.read_at(offset, &mut self.buffer) {
                Err(error) if is_damage(&error) => {
                    self.has_read_error = true;
                    read_sectors(&*self.file, offset, &mut self.buffer)
                }
                read => read,
            };
            let read = read.map_err(|source| SegmentError::Io {
                file: self.id.name(),
                source,
            })?;
            self.buffer.truncate(read);
            self.buffered_at = offset;
        }
        let from = usize::try_from(offset - self.buffered_at).unwrap_or(usize::MAX);
        let to = (from + len).min(self.buffer.len());
        Ok(&self.buffer[from.min(to)..to])
    }

    /// Builds a corruption error for this segment.
    pub(super) fn damaged(&self, offset: u64, what: impl Into<String>) -> SegmentError {
        SegmentError::Damaged {
            file: self.id.name(),
            offset,
            what: what.into(),
        }
    }
}

/// Fills the buffer sector by sector. An unreadable sector becomes bytes that are no valid frame.
fn read_sectors(file: &dyn DiskFile, mut offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let len = buffer.len();
    let (first, rest) =
        buffer.split_at_mut(len.min((SECTOR_BYTES - offset % SECTOR_BYTES) as usize));
    for sector in std::iter::once(first).chain(rest.chunks_mut(SECTOR_BYTES as usize)) {
        match file.read_at(offset, sector) {
            Ok(read) => sector[read..].fill(0),
            Err(error) if is_damage(&error) => sector.fill(u8::MAX),
            Err(error) => return Err(error),
        }
        offset += sector.len() as u64;
    }
    Ok(len)
}
