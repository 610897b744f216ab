//! Fuzzes recovery with frames that have valid checksums. Recovery must fail with an error that
//! names the problem, or return a log that works.

use bytes::BytesMut;
use roomcast_types::fuzz::{self, Mutator};

use super::super::disk::Disk;
use super::super::frame::{Frame, Header, Kind, Position};
use super::super::segment::{SEGMENT_HEADER_BYTES, SegmentReader};
use super::*;
use crate::segment_id::SegmentId;

/// Returns the disk as it is after some steps of the script, with the log closed.
fn closed_logs() -> Vec<SimulatedDisk> {
    let (disk, mut copies) = (SimulatedDisk::default(), Vec::new());
    for steps in script().chunks(11) {
        let wal = open(&disk).unwrap();
        steps.iter().for_each(|step| step.run(&wal).unwrap());
        wal.close();
        copies.push(disk.copy());
    }
    copies
}

fn change_file(disk: &SimulatedDisk, name: &str, change: impl FnOnce(&[u8]) -> Vec<u8>) {
    let file = disk.open(name).unwrap();
    let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
    file.read_at(0, &mut bytes).unwrap();
    file.truncate(0).unwrap();
    file.write_at(0, &[change(&bytes).into()]).unwrap();
}

/// Changes the frames of a segment, and writes them back with valid checksums.
fn change_frames(disk: &SimulatedDisk, segment: SegmentId, change: impl FnOnce(&mut Vec<Frame>)) {
    let Ok(mut reader) = SegmentReader::open(disk, segment, options().owner) else {
        return;
    };
    let frames = std::iter::from_fn(|| reader.next_frame().unwrap());
    let mut frames = Vec::from_iter(frames);
    change(&mut frames);
    change_file(disk, &segment.name(), |old| {
        let mut bytes = BytesMut::from(&old[..SEGMENT_HEADER_BYTES as usize]);
        for Frame { head, payload } in frames {
            let offset = u32::try_from(bytes.len()).unwrap();
            head.encode(Position { segment, offset }, &payload, &mut bytes);
            bytes.extend_from_slice(&payload);
        }
        bytes.to_vec()
    });
}

fn mutate_frames(frames: &mut Vec<Frame>, mutator: &mut Mutator) {
    let at = mutator.below(frames.len());
    if frames.is_empty() || mutator.one_in(6) {
        return mutator.list(frames);
    }
    let Frame { head, payload } = &mut frames[at];
    let kinds = [Kind::Entry, Kind::Truncate, Kind::Purge, Kind::Committed];
    let others = [Kind::Vote, Kind::Seal, Kind::Dropped, Kind::Archived];
    match mutator.below(9) {
        0 => head.kind = *mutator.pick(&[kinds, others].concat()),
        1 => head.group = mutator.number(head.group.into()) as u32,
        2 => head.term = mutator.number(head.term),
        3 => head.detail = mutator.number(head.detail.into()) as u8,
        4 => *payload = mutator.bytes(payload).into(),
        5 => {
            let head = Header {
                kind: *mutator.pick(&kinds),
                index: mutator.number(head.index),
                ..*head
            };
            let (payload, last) = (Bytes::new(), frames.len() - 1);
            frames.insert(*mutator.pick(&[at, last]), Frame { head, payload });
        }
        // A checkpoint has four marks of 18 bytes: two bytes of flags, a term and an index.
        _ if head.kind == Kind::State && payload.len() == 72 => {
            let mut bytes = payload.to_vec();
            let mark = 18 * mutator.below(4);
            let word = mark + mutator.pick(&[2, 10, 10]);
            let number = mutator.number(bytes[word].into());
            bytes[word..word + 8].copy_from_slice(&number.to_le_bytes());
            bytes[mark] = u8::from(!mutator.one_in(5));
            *payload = bytes.into();
        }
        _ => head.index = mutator.number(head.index),
    }
}

fn mutate_disk(disk: &SimulatedDisk, mutator: &mut Mutator) {
    let files = disk.files();
    let logs = files.iter().filter(|(name, _)| name.starts_with("log-"));
    let name = match logs.max() {
        // No later checkpoint contradicts a change in the newest segment.
        Some((newest, _)) if mutator.one_in(3) => newest,
        _ => &mutator.pick(&files).0,
    };
    match (SegmentId::of(name), mutator.below(20)) {
        (_, 0) => disk.remove(name).unwrap(),
        (Some(_), 1) => change_file(disk, name, |old| {
            let (header, frames) = old.split_at(old.len().min(SEGMENT_HEADER_BYTES as usize));
            let mut header = mutator.bytes(header);
            header.resize(SEGMENT_HEADER_BYTES as usize - 4, 0);
            [&header[..], &crc32fast::hash(&header).to_le_bytes(), frames].concat()
        }),
        (Some(id), 4..) => change_frames(disk, id, |frames| mutate_frames(frames, mutator)),
        _ => change_file(disk, name, |old| mutator.bytes(old)),
    }
}

/// Reads, appends, purges and reclaims, as a running node does.
fn use_log(wal: &Wal) {
    assert!(wal.memory_bytes() < 64 * 1024);
    for group in 0..GROUPS {
        let log = wal.group(group);
        let marks = log.marks();
        let unpurged = marks.first()..marks.next();
        for index in (0..70).chain(unpurged.clone().take(1000)) {
            let is_hole = log.read(index).unwrap().is_none() && unpurged.contains(&index);
            assert!(!is_hole || wal.has_loss() || !wal.damaged_files().is_empty());
        }
        let id = EntryId {
            term: marks.last.map_or(1, |last| last.term + 1),
            index: marks.next(),
        };
        let (kind, payload) = (1, Bytes::from(vec![7; 500]));
        let record = Record { id, kind, payload };
        durably(|done| log.append(vec![record.clone()], done)).unwrap();
        assert_eq!(log.read(id.index).unwrap(), Some(record));
        durably(|done| log.purge(id, done)).unwrap();
    }
    wal.reclaim(&NoHistory).unwrap();
}

#[test]
fn fuzz_log_recovery() {
    let logs = closed_logs();
    fuzz::run(1000, |mutator| {
        let disk = mutator.pick(&logs).copy();
        for _ in 0..=mutator.below(2) {
            mutate_disk(&disk, mutator);
        }
        let opened = open(&disk);
        match &opened {
            Ok(wal) => use_log(wal),
            Err(error) => assert!(!matches!(error, OpenError::Disk(_)), "{error}"),
        }
        opened.is_ok()
    });
}

/// Returns a log with the entries 0 to 3 of group 0, followed by one more frame.
fn log_ending_with(kind: Kind, term: u64, index: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 4).run(&wal).unwrap();
    wal.close();
    append_frame(&disk, kind, term, index);
    disk
}

fn append_frame(disk: &SimulatedDisk, kind: Kind, term: u64, index: u64) {
    let head = Header {
        term,
        ..Header::of(kind, index)
    };
    let payload = Bytes::new();
    change_frames(disk, SegmentId(0), |all| all.push(Frame { head, payload }));
}

#[test]
fn a_frame_with_an_impossible_index_or_term_is_reported_as_damage() {
    for (kind, term, index) in [(Kind::Purge, 1, u64::MAX), (Kind::Vote, u64::MAX, 1)] {
        let error = open(&log_ending_with(kind, term, index)).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("log-0000000000 is damaged"), "{error}");
    }
}

#[test]
fn an_entry_after_a_truncation_beyond_the_end_is_reported_as_damage() {
    let disk = log_ending_with(Kind::Truncate, 1, 9);
    append_frame(&disk, Kind::Entry, 1, 9);
    let error = open(&disk).unwrap_err().to_string();
    assert!(error.contains("log-0000000000 is damaged"), "{error}");
}

#[test]
fn deleting_a_segment_does_not_visit_every_index_of_a_gap() {
    let disk = log_ending_with(Kind::Purge, 1, 1 << 50);
    append_frame(&disk, Kind::Entry, 1, (1 << 50) + 1);
    let (done, wait) = sync_channel(1);
    std::thread::spawn(move || {
        use_log(&open(&disk).unwrap());
        done.send(disk.open("log-0000000000").is_err()).unwrap();
    });
    assert_eq!(
        wait.recv_timeout(std::time::Duration::from_secs(30)),
        Ok(true)
    );
}
