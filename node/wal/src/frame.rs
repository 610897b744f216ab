//! The log's record format. A frame is a 32-byte little-endian header followed by a payload:
//!
//! | bytes | field |
//! |---|---|
//! | 0..4 | payload length |
//! | 4..8 | CRC-32 of the rest of the header and the payload, seeded with segment and offset |
//! | 8 | kind |
//! | 9 | detail: an entry's type, or whether a vote is committed |
//! | 10..12 | zero |
//! | 12..16 | group |
//! | 16..24 | term |
//! | 24..32 | index |
//! | 32.. | payload |
//!
//! The seed makes a frame valid only at its own position. Stale blocks of an earlier file and
//! misdirected writes therefore fail the checksum.

use bytes::{BufMut, Bytes, BytesMut};
use roomcast_types::ids::GroupId;

use super::segment_id::SegmentId;

/// Size of a frame header.
pub(super) const HEADER_BYTES: usize = 32;
/// Maximum payload size. A larger length indicates corruption and must not be allocated.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The type of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// An entry of a group's Raft log.
    Entry = 1,
    /// Deletes a group's entries from `index` onward.
    Truncate = 2,
    /// Purges a group's entries up to (`term`, `index`).
    Purge = 3,
    /// A group's vote. `index` is the candidate, and `detail` is 1 if the vote is committed.
    Vote = 4,
    /// A group is committed up to (`term`, `index`).
    Committed = 5,
    /// Ends the segment. `index` is the ID of the next segment.
    Seal = 6,
    /// All bytes of this segment before offset `index` were durable when this frame was written.
    Mark = 7,
    /// A checkpoint of one group's marks. Each segment starts with one per group.
    State = 8,
    /// At the start of a segment: the list of all segments, including this one.
    Segments = 9,
    /// Segment `index` is no longer needed and may be missing.
    Dropped = 10,
    /// Adds archive `index` to the log.
    Archived = 11,
}

impl Kind {
    const ALL: [Self; 11] = [
        Self::Entry,
        Self::Truncate,
        Self::Purge,
        Self::Vote,
        Self::Committed,
        Self::Seal,
        Self::Mark,
        Self::State,
        Self::Segments,
        Self::Dropped,
        Self::Archived,
    ];

    fn of(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// The fields of a frame header, without length and checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) detail: u8,
    pub(super) group: GroupId,
    pub(super) term: u64,
    pub(super) index: u64,
}

impl Header {
    /// Creates a header that carries only a kind and an index.
    pub(super) fn of(kind: Kind, index: u64) -> Self {
        Self {
            kind,
            detail: 0,
            group: 0,
            term: 0,
            index,
        }
    }

    /// Appends the encoded header of a frame that will be written at `position`.
    pub(super) fn encode(&self, position: Position, payload: &[u8], to: &mut BytesMut) {
        let start = to.len();
        let len =
            u32::try_from(payload.len()).expect("frame payloads do not exceed PAYLOAD_BYTES_MAX");
        to.put_u32_le(len);
        to.put_u32_le(0);
        to.put_u8(self.kind as u8);
        to.put_u8(self.detail);
        to.put_u16_le(0);
        to.put_u32_le(self.group);
        to.put_u64_le(self.term);
        to.put_u64_le(self.index);
        let checksum = checksum(position, &to[start..], payload);
        to[start + 4..start + 8].copy_from_slice(&checksum.to_le_bytes());
    }
}

/// The position of a frame in the log: segment and byte offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) segment: SegmentId,
    pub(super) offset: u32,
}

/// A parsed frame header whose checksum has not been verified.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnverifiedHeader {
    /// The payload length.
    pub(super) len: usize,
    checksum: u32,
    head: Option<Header>,
}

impl UnverifiedHeader {
    /// Parses a header. Do not trust the result until [`Self::verify`] has checked the payload.
    pub(super) fn read(header: &[u8; HEADER_BYTES]) -> Self {
        let u32_at =
            |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().unwrap_or([0; 4]));
        let u64_at =
            |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().unwrap_or([0; 8]));
        Self {
            len: u32_at(0) as usize,
            checksum: u32_at(4),
            head: Kind::of(header[8]).map(|kind| Header {
                kind,
                detail: header[9],
                group: u32_at(12),
                term: u64_at(16),
                index: u64_at(24),
            }),
        }
    }

    /// Whether the kind is known and the length is within the limit.
    pub(super) fn is_plausible(&self) -> bool {
        self.head.is_some() && self.len <= PAYLOAD_BYTES_MAX
    }

    /// Returns the header if the checksum matches this position and payload.
    pub(super) fn verify(
        &self,
        position: Position,
        header: &[u8; HEADER_BYTES],
        payload: &[u8],
    ) -> Option<Header> {
        let is_valid =
            payload.len() == self.len && checksum(position, header, payload) == self.checksum;
        self.head.filter(|_| is_valid)
    }
}

fn checksum(position: Position, header: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&position.segment.0.to_le_bytes());
    hasher.update(&position.offset.to_le_bytes());
    hasher.update(&header[..4]);
    hasher.update(&header[8..]);
    hasher.update(payload);
    hasher.finalize()
}

/// A verified frame that was read from disk.
#[derive(Debug, Clone)]
pub(super) struct Frame {
    pub(super) head: Header,
    pub(super) payload: Bytes,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_detects_every_flipped_bit_and_a_wrong_position() {
        let head = Header {
            kind: Kind::Entry,
            detail: 1,
            group: 3,
            term: 4,
            index: 5,
        };
        let position = Position {
            segment: SegmentId(7),
            offset: 96,
        };
        let mut bytes = BytesMut::new();
        head.encode(position, b"payload", &mut bytes);
        bytes.extend_from_slice(b"payload");
        let read = |bytes: &[u8], position| {
            let header: [u8; HEADER_BYTES] = bytes[..HEADER_BYTES].try_into().unwrap();
            let unverified = UnverifiedHeader::read(&header);
            let payload = bytes.get(HEADER_BYTES..HEADER_BYTES + unverified.len);
            unverified.verify(position, &header, payload.unwrap_or_default())
        };
        assert_eq!(read(&bytes, position), Some(head));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&damaged, position), None, "bit {bit}");
        }
        for other in [
            Position {
                offset: 97,
                ..position
            },
            Position {
                segment: SegmentId(8),
                ..position
            },
        ] {
            assert_eq!(read(&bytes, other), None);
        }
    }
}
