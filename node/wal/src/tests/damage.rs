//! Tests flipped bits, missing files and foreign files. Damage must be detected or harmless, and
//! damaged data must never be returned.

use roomcast_types::fuzz::Mutator;

use super::*;
use crate::VerifyCursor;
use crate::frame::Position;
use crate::segment::SEGMENT_HEADER_BYTES;
use crate::tail::Tail;

/// Returns a small, cleanly closed log and its expected contents.
fn closed_log() -> (SimulatedDisk, Vec<Expected>) {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    wal.sync().unwrap();
    let mut now = vec![Expected::default(); GROUPS as usize];
    for step in script() {
        step.run(&wal).unwrap();
        now = step.expect(&now).pop().unwrap();
    }
    wal.close();
    (disk, now)
}

/// Checks a damaged log against the intact one, and returns the number of entries that it lacks.
fn count_lost(wal: &Wal, intact: &Wal, case: &str) -> usize {
    let mut lost = 0;
    for group in 0..GROUPS {
        let (log, whole) = (wal.group(group), intact.group(group));
        assert!(wal.has_loss() || log.marks() == whole.marks(), "{case}");
        for index in 0..whole.marks().next() {
            let Some(expected) = whole.read(index).unwrap() else {
                continue;
            };
            match log.read(index).unwrap() {
                Some(found) => assert_eq!(found, expected, "{case}"),
                None => {
                    let is_needed = (log.marks().first()..log.marks().next()).contains(&index);
                    assert!(!is_needed || log.first_hole(index) == Some(index), "{case}");
                    lost += 1;
                }
            }
        }
    }
    assert!(
        lost == 0 || wal.has_loss() || !wal.damaged_files().is_empty(),
        "{case}"
    );
    lost
}

/// Replaces the damaged files as a node does after its snapshots.
fn replace_damaged(wal: &Wal) {
    rewrite(wal, wal.begin_replacement().unwrap());
    assert_eq!(wal.damaged_files(), [""; 0]);
}

/// Purges each group up to its index, and rewrites the files that are due.
fn rewrite(wal: &Wal, indexes: Vec<u64>) {
    for (group, index) in (0..).zip(indexes) {
        let log = wal.group(group);
        if let Some(id) = log.next_known(index).or(log.marks().last) {
            durably(|done| log.purge(id, done)).unwrap();
        }
    }
    for _ in 0..100 {
        if wal.reclaim(&EveryThird).unwrap().due_files == 0 {
            break;
        }
    }
}

fn verify(wal: &Wal) {
    let steps = std::iter::successors(Some(VerifyCursor::default()), |at| wal.verify(*at, 500));
    assert!(steps.take(1000).count() < 1000);
}

#[test]
fn a_flipped_bit_anywhere_is_noticed_or_harmless() {
    let (disk, _) = closed_log();
    let intact = open(&disk.copy()).unwrap();
    let (mut single, mut several) = (0, 0);
    for (name, len) in disk.files() {
        for byte in 0..len {
            let damaged = disk.copy();
            damaged.flip(&name, byte, u8::try_from(byte % 8).unwrap());
            let case = format!("{name}, byte {byte}");
            let wal = open(&damaged).unwrap_or_else(|error| panic!("{case}: {error}"));
            let lost = count_lost(&wal, &intact, &case);
            assert!(wal.damaged_files().iter().all(|it| it.contains(&name)));
            single += usize::from(lost == 1);
            several += usize::from(lost > 1);
        }
    }
    assert!(
        single > 5 * several,
        "{single} lose one entry, and {several} lose more"
    );
}

/// Writes a random history in which new leaders replace uncommitted entries.
fn contested_log(mutator: &mut Mutator) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    let mut term = 1;
    for _ in 0..40 {
        let group = mutator.below(GROUPS as usize) as u32;
        let marks = wal.group(group).marks();
        let (settled, next) = (marks.settled_next(), marks.next());
        let some = settled + mutator.below((next - settled).max(1) as usize) as u64;
        let step = match mutator.below(12) {
            0..3 if settled < next => Step::Truncate(group, some),
            3 if settled < next => Step::Committed(group, some),
            4 if marks.first() < settled => Step::Purge(group, settled - 1),
            5 => Step::Jump(group, term + 1, next + mutator.below(2) as u64),
            6 => Step::Vote(group, term + 1),
            _ => Step::Append(group, term, 1 + mutator.below(3) as u64),
        };
        term += u64::from(matches!(
            step,
            Step::Truncate(..) | Step::Jump(..) | Step::Vote(..)
        ));
        step.run(&wal).unwrap();
    }
    wal.close();
    // The second start adds a checkpoint in a segment of its own.
    open(&disk).unwrap().close();
    disk
}

#[test]
fn fuzz_damaged_ranges_never_revive_a_replaced_entry() {
    roomcast_types::fuzz::run(400, |mutator| {
        let disk = contested_log(mutator);
        let intact = open(&disk.copy()).unwrap();
        let mut files = disk.files();
        files.retain(|(name, _)| name.starts_with("log-"));
        files.pop();
        for _ in 0..=mutator.below(3) {
            let (name, len) = mutator.pick(&files);
            let from = mutator.below(*len);
            let to = (from + mutator.pick(&[1, 40, 512, 2000])).min(*len);
            (from..to).for_each(|byte| disk.flip(name, byte, 2));
        }
        // The second start must find the same holes.
        let lost = count_lost(&open(&disk).unwrap(), &intact, "first start");
        let wal = open(&disk).unwrap();
        assert_eq!(count_lost(&wal, &intact, "second start"), lost);
        assert!(!wal.has_loss());
        replace_damaged(&wal);
        wal.close();
        let wal = open(&disk).unwrap();
        assert_eq!(wal.damaged_files(), [""; 0]);
        for group in 0..GROUPS {
            for index in 0..wal.group(group).marks().next() {
                let id = |wal: &Wal| wal.group(group).read(index).unwrap().map(|it| it.id);
                assert!(
                    id(&wal).is_none() || id(&wal) == id(&intact),
                    "{group}, {index}"
                );
            }
        }
        lost > 0
    });
}

#[test]
fn the_verification_finds_damage_in_every_file_and_the_file_is_replaced() {
    let (closed, _) = closed_log();
    let running = |disk: &SimulatedDisk| {
        let wal = open(disk).unwrap();
        Step::Append(0, 7, 1).run(&wal).unwrap();
        verify(&wal);
        assert_eq!(wal.damaged_files(), [""; 0]);
        wal
    };
    let sample = closed.copy();
    let end = running(&sample).shared.tail.lock().synced;
    for (name, len) in sample.files() {
        let len = if name == end.segment.name() {
            end.offset as usize
        } else {
            len
        };
        for byte in (0..len).step_by(97).filter(|_| !name.starts_with("synced")) {
            let disk = closed.copy();
            let wal = running(&disk);
            match byte % 2 {
                0 => disk.flip(&name, byte, 5),
                _ => disk.make_unreadable(&name, byte as u64),
            }
            verify(&wal);
            assert!(
                wal.damaged_files().concat().contains(&name),
                "{name}, byte {byte}"
            );
            replace_damaged(&wal);
            assert!(wal.take_replaced() && !wal.take_replaced());
            wal.close();
            assert_eq!(open(&disk).unwrap().damaged_files(), [""; 0]);
        }
    }
}

#[test]
fn a_verification_ends_although_erasures_keep_writing_archives() {
    let wal = open(&closed_log().0).unwrap();
    let last_file = || wal.shared.tail.lock().segments.last().copied();
    let step = |at: &VerifyCursor| {
        let before = last_file();
        Step::Append(0, 7, 6).run(&wal).unwrap();
        rewrite(&wal, wal.begin_erasure().unwrap());
        assert!(last_file() > before, "the erasure writes an archive");
        wal.verify(*at, 500)
    };
    let steps = std::iter::successors(Some(VerifyCursor::default()), step);
    assert!(steps.take(100).count() < 100);
}

#[test]
fn a_bit_that_flips_while_the_log_is_open_is_not_served() {
    let (disk, expected) = closed_log();
    let wal = open(&disk).unwrap();
    wal.sync().unwrap();
    for (name, len) in disk.files() {
        for byte in (0..len).step_by(3) {
            disk.flip(&name, byte, 3);
            for (group, log) in expected.iter().enumerate() {
                for (&index, &term) in &log.entries {
                    let group = u32::try_from(group).unwrap();
                    if let Ok(Some(record)) = wal.group(group).read(index) {
                        let whole = payload(group, term, index);
                        let is_trimmed = || trimmed(&whole, &[retained_bytes(index)]);
                        let is_valid = record.payload == whole;
                        assert!(is_valid || Some(record.payload) == is_trimmed());
                    }
                }
            }
            disk.flip(&name, byte, 3);
        }
    }
    wal.close();
}

#[test]
fn a_missing_file_and_a_file_of_another_log_are_rejected() {
    let (disk, _) = closed_log();
    for (name, _) in disk.files() {
        let part = disk.copy();
        super::super::disk::Disk::remove(&part, &name).unwrap();
        let opened = open(&part);
        let newest = disk
            .files()
            .iter()
            .rev()
            .find(|f| f.0.starts_with("log-"))
            .unwrap()
            .0
            .clone();
        if name == newest {
            assert!(opened.is_err() || opened.unwrap().has_loss(), "{name}");
            continue;
        }
        if name.starts_with("synced") {
            assert!(!opened.unwrap().has_loss(), "the other copy remains");
            continue;
        }
        let message = opened.unwrap_err().to_string();
        assert!(
            message.contains("missing") && message.contains(&name),
            "{message}"
        );
    }
    let other = Options {
        owner: 8,
        ..options()
    };
    let opened = Wal::open_on(Arc::new(disk), other, Arc::new(|_| {}));
    assert!(opened.unwrap_err().to_string().contains("another node"));
}

#[test]
fn a_file_that_disappears_from_an_open_log_is_replaced() {
    let (closed, _) = closed_log();
    for (name, _) in closed
        .files()
        .iter()
        .filter(|it| !it.0.starts_with("synced"))
    {
        let disk = closed.copy();
        let wal = open(&disk).unwrap();
        wal.sync().unwrap();
        super::super::disk::Disk::remove(&disk, name).unwrap();
        verify(&wal);
        assert!(wal.damaged_files().concat().contains(name), "{name}");
        replace_damaged(&wal);
        assert!(wal.needs_repair() && wal.take_replaced() && !wal.needs_repair());
        wal.close();
        assert_eq!(open(&disk).unwrap().damaged_files(), [""; 0]);
    }
}

/// Two entries take turns to be unreadable, each for one whole call.
#[test]
fn brief_read_errors_cost_no_retained_entry() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 40).run(&wal).unwrap();
    Step::Purge(0, 39).run(&wal).unwrap();
    let position = |index| wal.shared.groups[0].lock().slot(index).unwrap().position;
    let flip = |at: Position| disk.flip(&at.segment.name(), at.offset as usize + 5, 0);
    for at in [3, 6, 3, 6].map(position) {
        flip(at);
        verify(&wal);
        wal.begin_replacement().unwrap();
        wal.reclaim(&EveryThird).unwrap();
        assert_eq!(wal.group(0).lacking(&[3, 6]), [0; 0]);
        flip(at);
    }
    replace_damaged(&wal);
    for index in [3, 6] {
        assert!(wal.group(0).read(index).unwrap().is_some());
    }
}

/// With frames of 64 bytes, most wrong lengths point at the start of another frame.
#[test]
fn a_flipped_bit_in_a_length_costs_only_its_entry() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    let record = |index| Record {
        id: EntryId { term: 1, index },
        kind: 0,
        payload: Bytes::from(vec![7; 32]),
    };
    durably(|done| wal.group(0).append((0..20).map(record).collect(), done)).unwrap();
    let at = wal.shared.groups[0].lock().slot(2).unwrap().position;
    wal.close();
    let intact = open(&disk.copy()).unwrap();
    for bit in 0..32 {
        let damaged = disk.copy();
        damaged.flip(
            &at.segment.name(),
            at.offset as usize + bit / 8,
            bit as u8 % 8,
        );
        assert_eq!(
            count_lost(&open(&damaged).unwrap(), &intact, ""),
            1,
            "bit {bit}"
        );
    }
}

/// No mark covers the last batch, but the file `synced` does.
#[test]
fn damage_in_the_last_batch_after_a_crash_is_reported_and_later_entries_stay() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    wal.sync().unwrap();
    Step::Append(0, 1, 4).run(&wal).unwrap();
    let before = disk.copy();
    let end = wal.shared.tail.lock().synced.offset as usize;
    Step::Append(0, 1, 3).run(&wal).unwrap();
    let crashed = disk.copy();
    let last = wal.shared.groups[0].lock().slot(6).unwrap().position.offset as usize;
    let later = wal.shared.tail.lock().synced.offset as usize;
    wal.close();
    for byte in end..later {
        let damaged = crashed.copy();
        damaged.flip("log-0000000000", byte, 1);
        let wal = open(&damaged).unwrap();
        let next = wal.group(0).marks().next();
        assert!(wal.has_loss(), "byte {byte}");
        assert_eq!(next, if byte < last { 7 } else { 6 }, "byte {byte}");
        wal.close();
    }
    for byte in SEGMENT_HEADER_BYTES as usize..end {
        let damaged = crashed.copy();
        damaged.flip("log-0000000000", byte, 1);
        let wal = open(&damaged).unwrap();
        assert_eq!(wal.damaged_files().len(), 1, "byte {byte}");
        assert_eq!(wal.group(0).marks().next(), 7, "later entries stay");
    }
    let wal = open(&before).unwrap();
    assert!(!wal.has_loss());
    wal.close();
}

/// The lost frames have recorded the purge and the deletions, so files and entries seem missing.
#[test]
fn a_log_opens_in_doubt_after_it_has_lost_any_synced_end() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 40).run(&wal).unwrap();
    wal.shared.put_durably(Tail::seal).unwrap();
    for step in [Step::Append(0, 1, 2), Step::Purge(0, 39), Step::Reclaim] {
        step.run(&wal).unwrap();
    }
    assert_eq!(wal.group(0).lacking(&[1]), [1]);
    let (crashed, end) = (disk.copy(), wal.shared.tail.lock().synced);
    for len in (SEGMENT_HEADER_BYTES..end.offset).rev() {
        let damaged = crashed.copy();
        damaged.cut(&end.segment.name(), len as usize);
        // The first two starts end before their first write.
        for _ in 0..2 {
            let started = Wal::recover(Arc::new(damaged.clone()), options(), Arc::new(|_| {}));
            let (wal, _) = started.unwrap_or_else(|error| panic!("{len} bytes: {error}"));
            assert!(wal.has_loss(), "{len} bytes");
        }
        for _ in 0..2 {
            let started = open(&damaged).unwrap_or_else(|error| panic!("{len} bytes: {error}"));
            assert!(started.has_loss(), "{len} bytes");
            for index in 0..42 {
                let found = started.group(0).read(index).unwrap();
                assert!(found.is_none() || found == wal.group(0).read(index).unwrap());
            }
        }
        // A node purges up to its snapshot, and catches up.
        let started = open(&damaged).unwrap();
        Step::Jump(0, 1, 50).run(&started).unwrap();
        assert_eq!(started.group(0).lacking(&[0, 3]), [0; 0], "{len} bytes");
        started.clear_loss().unwrap();
        started.close();
        assert!(!open(&damaged).unwrap().has_loss(), "{len} bytes");
    }
}

/// A killed process leaves a partial write. It was never acknowledged, so it is not a loss.
#[test]
fn a_torn_write_after_the_synced_end_is_not_a_loss() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    wal.sync().unwrap();
    Step::Append(0, 1, 4).run(&wal).unwrap();
    let killed = disk.copy();
    let end = wal.shared.tail.lock().synced.offset as usize;
    wal.close();
    killed.flip("log-0000000000", end + 40, 1);
    let wal = open(&killed).unwrap();
    assert!(!wal.has_loss());
    assert_eq!(wal.group(0).marks().next(), 4);
    wal.close();
}

/// Later writes make the log look intact, so the loss must be recorded.
#[test]
fn a_loss_stays_recorded_until_it_is_cleared() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 4).run(&wal).unwrap();
    let killed = disk.copy();
    let end = wal.shared.tail.lock().synced.offset as usize;
    wal.close();
    killed.flip("log-0000000000", end - 1, 1);
    for start in 0..3 {
        let wal = open(&killed).unwrap();
        assert!(wal.has_loss(), "start {start}");
        Step::Append(1, 1, 2).run(&wal).unwrap();
        wal.close();
    }
    let wal = open(&killed).unwrap();
    wal.clear_loss().unwrap();
    assert!(!wal.has_loss());
    Step::Append(1, 1, 2).run(&wal).unwrap();
    wal.close();
    assert!(!open(&killed).unwrap().has_loss());
}
