//! Tests how the scanner distinguishes damage from a torn write, on segments with known offsets.

use bytes::BytesMut;

use super::*;
use crate::disk::Disk;
use crate::frame::{Header, Kind, Position};
use crate::segment::{self, End, SEALED, Scanned, SegmentReader};
use crate::segment_id::SegmentId;

const ID: SegmentId = SegmentId(0);
/// A kind, an index and a payload length.
type Shape = (Kind, u64, usize);
/// Consecutive entries start at the offsets 32, 96, 160 and so on.
const ENTRY: Shape = (Kind::Entry, 999, 32);

/// Writes a frame and returns its end.
fn write(disk: &SimulatedDisk, offset: u32, (kind, index, len): Shape) -> u32 {
    let (segment, payload) = (ID, vec![Kind::Mark as u8; len]);
    let mut frame = BytesMut::new();
    Header::of(kind, index).encode(Position { segment, offset }, &payload, &mut frame);
    frame.extend_from_slice(&payload);
    let end = offset + u32::try_from(frame.len()).unwrap();
    let file = disk.open(&ID.name()).unwrap();
    file.write_at(offset.into(), &[frame.freeze()]).unwrap();
    end
}

fn written(frames: &[Shape], flipped: &[usize]) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    segment::create(&disk, ID, 7, 512).unwrap();
    let mut offset = 32;
    for frame in frames {
        offset = write(&disk, offset, *frame);
    }
    flipped.iter().for_each(|at| disk.flip(&ID.name(), *at, 0));
    disk
}

/// Returns `f` per frame, `d` per damage (`D` if it may truncate), then `.` (clean) or `!` (torn).
fn scan(disk: &SimulatedDisk, durable: u32) -> String {
    let mut reader = SegmentReader::open(disk, ID, 7).unwrap();
    let mut steps = String::new();
    while !steps.ends_with(['.', '!']) {
        steps.push(match reader.scan(durable).unwrap() {
            Scanned::Frame(_) => 'f',
            Scanned::Damage { may_truncate: true } => 'D',
            Scanned::Damage { .. } => 'd',
            Scanned::End(End::Clean) => '.',
            Scanned::End(End::Torn) => '!',
        });
    }
    steps
}

#[test]
fn an_invalid_frame_is_skipped_only_if_it_was_durable() {
    for (third, durable, expected) in [
        (ENTRY, 0, "f!"),
        (ENTRY, 96, "f!"),
        (ENTRY, 159, "f!"),
        (ENTRY, 160, "fdf."),
        (ENTRY, 224, "fdf."),
        (ENTRY, SEALED, "fdf."),
        ((Kind::Mark, 32, 0), 0, "f!"),
        ((Kind::Mark, 96, 0), 0, "f!"),
        ((Kind::Mark, 160, 0), 0, "fdf."),
    ] {
        let disk = written(&[ENTRY, ENTRY, third], &[140]);
        assert_eq!(scan(&disk, durable), expected, "{third:?}, {durable}");
    }
}

#[test]
fn damage_may_hide_a_truncation_unless_it_is_one_frame_with_a_payload() {
    let sealed = |frames: &[Shape], flipped: &[usize]| scan(&written(frames, flipped), SEALED);
    for at in 96..160 {
        assert_eq!(sealed(&[ENTRY; 3], &[at]), "fdf.", "byte {at}");
    }
    let frames = [ENTRY, (Kind::Truncate, 1, 0), ENTRY];
    for at in 96..128 {
        assert_eq!(sealed(&frames, &[at]), "fDf.", "byte {at}");
    }
    assert_eq!(sealed(&[ENTRY; 4], &[140, 200]), "fDf.");
    assert_eq!(sealed(&[ENTRY; 3], &[200]), "ff!");
}

#[test]
fn a_payload_that_imitates_a_frame_is_skipped() {
    let disk = written(&[ENTRY; 3], &[]);
    write(&disk, 128, (Kind::Vote, 1, 0));
    assert_eq!(scan(&disk, SEALED), "fDf.");
}

#[test]
fn an_unreadable_sector_costs_only_the_frames_that_overlap_it() {
    // Frames 63 to 127 overlap the bytes from 4096 to 8191.
    let expected = format!("{}D{}.", "f".repeat(63), "f".repeat(72));
    for byte in [4096, 8191] {
        let disk = written(&[ENTRY; 200], &[]);
        disk.make_unreadable(&ID.name(), byte);
        assert_eq!(scan(&disk, SEALED), expected, "byte {byte}");
    }
}

#[test]
fn a_frame_is_found_at_every_offset_around_the_end_of_zeroed_sectors() {
    for offset in 3 * 4096 - 40..3 * 4096 + 8 {
        let disk = written(&[ENTRY], &[]);
        write(&disk, offset, (Kind::Mark, offset.into(), 0));
        for durable in [0, SEALED] {
            assert_eq!(scan(&disk, durable), "fDf.", "offset {offset}");
        }
    }
}
