//! The queue of frames that wait for the writer.
//!
//! Each frame is assigned its position on disk when it is queued. The lock on the queue is held for
//! no longer than it takes to copy a small payload.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use roomcast_types::ids::GroupId;

use super::catalog::Catalog;
use super::frame::{HEADER_BYTES, Header, Kind, Position};
use super::index::{EntryId, Marks, SavedVote, Slot};
use super::segment::SEGMENT_HEADER_BYTES;
use super::segment_id::SegmentId;
use super::shortage::Shortage;

/// Payloads up to this size are copied after their header. Larger ones are written without a copy.
const COPY_BYTES_MAX: usize = 4 * 1024;

/// Called when all frames queued before it are durable, or when the write has failed.
pub type OnDurable = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Consecutive frames of one segment, written with one call.
pub(super) struct Chunk {
    pub(super) position: Position,
    /// The encoded frames, in order.
    pub(super) pieces: Vec<Bytes>,
    /// Small frames that have not been moved to `pieces` yet.
    open: BytesMut,
    /// Set on the last chunk of a segment.
    pub(super) seals: bool,
}

impl Chunk {
    fn at(position: Position) -> Self {
        Self {
            position,
            pieces: Vec::new(),
            open: BytesMut::new(),
            seals: false,
        }
    }

    fn put(&mut self, position: Position, head: &Header, payload: &Bytes) {
        head.encode(position, payload, &mut self.open);
        if payload.len() <= COPY_BYTES_MAX {
            self.open.extend_from_slice(payload);
        } else {
            self.close();
            self.pieces.push(payload.clone());
        }
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.pieces.push(self.open.split().freeze());
        }
    }
}

/// The frames and callbacks of one group commit.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) chunks: Vec<Chunk>,
    pub(super) done: Vec<OnDurable>,
}

/// The write queue, with the log's state as of its last frame.
pub(super) struct Tail {
    segment_bytes: u32,
    /// The position of the next frame.
    next: Position,
    batch: Batch,
    /// The number of queued bytes.
    pub(super) waiting_bytes: usize,
    /// When the oldest frame of the writer's current batch was queued.
    batch_queued_at: Option<Instant>,
    /// When the oldest frame that the writer has not taken was queued.
    waiting_since: Option<Instant>,
    /// When a caller last finished waiting for room.
    pub(super) full_at: Option<Instant>,
    /// When the writer took its current batch.
    writing_since: Option<Instant>,
    /// The shortage that blocks the current batch.
    pub(super) shortage: Option<Shortage>,
    /// Marks of every group as of the next frame.
    pub(super) marks: Vec<Marks>,
    /// The segments that belong to the log, including the active one.
    pub(super) segments: BTreeSet<SegmentId>,
    /// The contents of those segments.
    pub(super) catalog: Catalog,
    /// Everything before this position is durable.
    pub(super) synced: Position,
    /// The position recorded by the last [`Kind::Mark`].
    marked: Position,
    /// Whether the next batch starts with a checkpoint. It is set about once a second.
    pub(super) is_checkpoint_due: bool,
    /// Set when the log accepts no more frames.
    pub(super) closed: bool,
}

impl Tail {
    /// Creates a queue that starts the new `segment`, which must be included in `segments`.
    pub(super) fn new(
        segment_bytes: u32,
        segment: SegmentId,
        segments: BTreeSet<SegmentId>,
        marks: Vec<Marks>,
        catalog: Catalog,
    ) -> Self {
        let next = Position {
            segment,
            offset: SEGMENT_HEADER_BYTES,
        };
        let mut tail = Self {
            segment_bytes,
            next,
            batch: Batch::default(),
            waiting_bytes: 0,
            batch_queued_at: None,
            waiting_since: None,
            full_at: None,
            writing_since: None,
            shortage: None,
            marks,
            segments,
            catalog,
            synced: next,
            marked: next,
            is_checkpoint_due: false,
            closed: false,
        };
        tail.begin_segment();
        tail
    }

    /// Queues a frame.
    pub(super) fn put(&mut self, head: Header, payload: &Bytes) -> Slot {
        let len = u32::try_from(HEADER_BYTES + payload.len()).unwrap_or(u32::MAX);
        if self.batch.chunks.is_empty() {
            self.mark_synced();
            if self.is_checkpoint_due {
                self.put_checkpoint();
            }
        }
        self.make_room(len);
        let slot = self.write(head, payload);
        self.catalog.wrote(slot.position.segment, &head);
        slot
    }

    /// Queues a change to a group's marks. The caller has already updated the group's index.
    pub(super) fn put_mark(&mut self, group: GroupId, head: Header, marks: Marks) {
        // The frame may start a new segment, whose checkpoint must not include the change yet.
        self.put(head, &Bytes::new());
        self.marks[group as usize] = marks;
    }

    /// Registers a callback for when everything queued so far is durable.
    pub(super) fn on_durable(&mut self, done: OnDurable) {
        self.batch.done.push(done);
    }

    /// Takes all queued frames as one batch.
    pub(super) fn take(&mut self) -> Batch {
        self.waiting_bytes = 0;
        self.batch_queued_at = self.unsynced_since();
        self.waiting_since = None;
        self.writing_since = Some(Instant::now());
        let mut batch = std::mem::take(&mut self.batch);
        batch.chunks.iter_mut().for_each(Chunk::close);
        batch
    }

    /// Records that the last batch, and everything before `synced`, is durable.
    pub(super) fn finished(&mut self, synced: Option<Position>) {
        self.writing_since = None;
        self.batch_queued_at = None;
        self.shortage = None;
        self.synced = synced.unwrap_or(self.synced);
    }

    /// Returns when the oldest frame that is not durable was queued.
    pub(super) fn unsynced_since(&self) -> Option<Instant> {
        self.batch_queued_at.or(self.waiting_since)
    }

    /// Returns how long the writer has been working on its current batch.
    pub(super) fn writing_for(&self) -> Option<Duration> {
        self.writing_since.map(|since| since.elapsed())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batch.chunks.is_empty() && self.batch.done.is_empty()
    }

    /// Queues a [`Kind::Mark`], which lets recovery distinguish a torn write from corruption.
    pub(super) fn mark_synced(&mut self) {
        if self.synced.segment == self.next.segment && self.synced > self.marked {
            self.marked = self.synced;
            let offset = u64::from(self.synced.offset);
            self.make_room(HEADER_BYTES as u32);
            // The offset means nothing in the next segment.
            if self.synced.segment == self.next.segment {
                self.write(Header::of(Kind::Mark, offset), &Bytes::new());
            }
        }
    }

    /// Starts a new segment if a frame of `len` bytes and a seal no longer fit. A frame that is
    /// larger than a segment gets its own segment.
    fn make_room(&mut self, len: u32) {
        let end = self
            .next
            .offset
            .saturating_add(len)
            .saturating_add(HEADER_BYTES as u32);
        let is_new = self.batch_begins_segment();
        if end > self.segment_bytes && !is_new {
            self.seal();
        }
    }

    /// Ends the active segment and starts the next one.
    pub(super) fn seal(&mut self) {
        let next = self.next.segment.next();
        self.write(Header::of(Kind::Seal, u64::from(next.0)), &Bytes::new());
        if let Some(chunk) = self.batch.chunks.last_mut() {
            chunk.seals = true;
        }
        self.catalog
            .sealed(self.next.segment, u64::from(self.next.offset));
        self.next = Position {
            segment: next,
            offset: SEGMENT_HEADER_BYTES,
        };
        self.segments.insert(next);
        self.begin_segment();
    }

    fn batch_begins_segment(&self) -> bool {
        let checkpoint = self.checkpoint_bytes();
        self.next.offset <= SEGMENT_HEADER_BYTES + checkpoint + HEADER_BYTES as u32
    }

    /// Queues the checkpoint that starts each segment. It allows earlier segments to be deleted.
    fn begin_segment(&mut self) {
        let mut segments = BytesMut::with_capacity(4 * self.segments.len());
        self.segments
            .iter()
            .for_each(|segment| segments.put_u32_le(segment.0));
        let segments = segments.freeze();
        self.write(Header::of(Kind::Segments, 0), &segments);
        self.write_marks();
    }

    /// Queues the marks of all groups. Damage to earlier frames then hides no vote and no log end.
    pub(super) fn put_checkpoint(&mut self) {
        self.is_checkpoint_due = false;
        let segment = self.next.segment;
        self.make_room(self.checkpoint_bytes());
        if self.next.segment == segment {
            self.write_marks();
        }
    }

    fn write_marks(&mut self) {
        for group in 0..self.marks.len() {
            let state = encode_marks(&self.marks[group]);
            let head = Header {
                group: u32::try_from(group).unwrap_or(u32::MAX),
                ..Header::of(Kind::State, 0)
            };
            self.write(head, &state);
        }
    }

    fn checkpoint_bytes(&self) -> u32 {
        let states = self.marks.len() * (HEADER_BYTES + MARKS_BYTES);
        let segments = HEADER_BYTES + 4 * self.segments.len();
        u32::try_from(states + segments).unwrap_or(u32::MAX / 2)
    }

    fn write(&mut self, head: Header, payload: &Bytes) -> Slot {
        let position = self.next;
        let chunks = &mut self.batch.chunks;
        if chunks
            .last()
            .is_none_or(|chunk| chunk.position.segment != position.segment)
        {
            chunks.push(Chunk::at(position));
        }
        if let Some(chunk) = chunks.last_mut() {
            chunk.put(position, &head, payload);
        }
        let len = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        self.next.offset += HEADER_BYTES as u32 + len;
        self.waiting_bytes += HEADER_BYTES + payload.len();
        self.waiting_since.get_or_insert_with(Instant::now);
        Slot { position, len }
    }
}

/// Payload size of a [`Kind::State`] frame.
const MARKS_BYTES: usize = 4 * 18;

fn encode_marks(marks: &Marks) -> Bytes {
    let mut bytes = BytesMut::with_capacity(MARKS_BYTES);
    let mut put = |flags: u8, a: u64, b: u64| {
        bytes.put_u8(flags);
        bytes.put_u8(0);
        bytes.put_u64_le(a);
        bytes.put_u64_le(b);
    };
    for id in [marks.purged, marks.last, marks.committed] {
        put(
            u8::from(id.is_some()),
            id.map_or(0, |id| id.term),
            id.map_or(0, |id| id.index),
        );
    }
    match marks.vote {
        Some(vote) => put(1 + u8::from(vote.committed), vote.term, vote.voted_for),
        None => put(0, 0, 0),
    }
    bytes.freeze()
}

/// Decodes the output of [`encode_marks`]. Returns `None` if the length is wrong.
pub(super) fn decode_marks(bytes: &[u8]) -> Option<Marks> {
    if bytes.len() != MARKS_BYTES {
        return None;
    }
    let field = |n: usize| {
        let at = n * 18;
        let word = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap_or([0; 8]));
        (bytes[at], word(at + 2), word(at + 10))
    };
    let id = |n: usize| match field(n) {
        (0, ..) => None,
        (_, term, index) => Some(EntryId { term, index }),
    };
    let vote = match field(3) {
        (0, ..) => None,
        (flags, term, voted_for) => Some(SavedVote {
            term,
            voted_for,
            committed: flags == 2,
        }),
    };
    Some(Marks {
        purged: id(0),
        last: id(1),
        committed: id(2),
        vote,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_round_trip() {
        let id = |n| EntryId {
            term: n,
            index: n * 7,
        };
        let vote = SavedVote {
            term: 9,
            voted_for: 2,
            committed: true,
        };
        for marks in [
            Marks::default(),
            Marks {
                purged: Some(id(1)),
                last: Some(id(4)),
                committed: Some(id(3)),
                vote: Some(vote),
            },
            Marks {
                vote: Some(SavedVote {
                    committed: false,
                    ..vote
                }),
                ..Marks::default()
            },
        ] {
            assert_eq!(decode_marks(&encode_marks(&marks)), Some(marks));
        }
        assert_eq!(decode_marks(b"short"), None);
    }
}
