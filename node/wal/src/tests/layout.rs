//! Tests where the write queue places frames. No writer runs, so no timer adds a frame.

use super::*;
use crate::catalog::Catalog;
use crate::frame::{Header, Kind, Position};
use crate::index::Marks;
use crate::segment_id::SegmentId;
use crate::tail::Tail;

const ACTIVE: SegmentId = SegmentId(40);

fn queue() -> Tail {
    let segments = (0..=ACTIVE.0).map(SegmentId).collect();
    let marks = vec![Marks::default(); GROUPS as usize];
    Tail::new(SEGMENT_BYTES, ACTIVE, segments, marks, Catalog::default())
}

/// Queues an entry and returns its end.
fn put(tail: &mut Tail, len: u32) -> Position {
    let payload = Bytes::from(vec![7; len as usize]);
    let mut end = tail.put(Header::of(Kind::Entry, 0), &payload).position;
    end.offset += 32 + len;
    end
}

/// Takes the batch, and compares its size with the counted size.
fn take(tail: &mut Tail) -> Vec<u8> {
    let counted = tail.waiting_bytes;
    let chunks = tail.take().chunks;
    let pieces: Vec<Bytes> = chunks.into_iter().flat_map(|it| it.pieces).collect();
    let bytes: Vec<u8> = pieces.concat();
    assert_eq!(bytes.len(), counted);
    bytes
}

#[test]
fn a_segment_is_filled_to_its_last_byte() {
    for (excess, segment) in [(0, ACTIVE), (1, ACTIVE.next())] {
        let mut tail = queue();
        // The entry's header and the seal have 32 bytes each.
        let free = SEGMENT_BYTES - put(&mut tail, 1).offset - 64;
        assert_eq!(put(&mut tail, free + excess).segment, segment);
    }
}

#[test]
fn marks_and_checkpoints_never_make_a_segment_too_large() {
    for len in 800..1500 {
        let mut tail = queue();
        put(&mut tail, 1);
        let end = put(&mut tail, len);
        take(&mut tail);
        tail.finished(Some(end));
        tail.mark_synced();
        tail.put_checkpoint();
        tail.seal();
        let bytes = tail.catalog.segments[&ACTIVE].bytes;
        assert!(bytes <= u64::from(SEGMENT_BYTES), "{len}: {bytes}");
    }
}

#[test]
fn an_oversized_entry_leaves_no_empty_segment() {
    let mut tail = queue();
    let offset = 32 + u32::try_from(take(&mut tail).len()).unwrap();
    let segment = ACTIVE;
    tail.finished(Some(Position { segment, offset }));
    assert_eq!(put(&mut tail, 5000).segment, ACTIVE);
    assert_eq!(put(&mut tail, 5000).segment, ACTIVE.next());
}

#[test]
fn each_sync_is_recorded_once_by_the_next_batch() {
    let mut tail = queue();
    let end = put(&mut tail, 10);
    take(&mut tail);
    tail.finished(Some(end));
    put(&mut tail, 10);
    let batch = take(&mut tail);
    assert_eq!(batch[8], Kind::Mark as u8);
    assert_eq!(batch[24..32], u64::from(end.offset).to_le_bytes());
    put(&mut tail, 10);
    assert_eq!(take(&mut tail)[8], Kind::Entry as u8);
}

#[test]
fn a_cached_entry_does_not_keep_its_receive_buffer() {
    let wal = open(&SimulatedDisk::default()).unwrap();
    let buffer = Bytes::from(vec![7; 65_536]);
    let mut received = records(0, 1, 0..1);
    received[0].payload = buffer.slice(..10);
    durably(|done| wal.group(0).append(received, done)).unwrap();
    assert!(wal.group(0).is_cached(0));
    assert!(buffer.is_unique());
}
