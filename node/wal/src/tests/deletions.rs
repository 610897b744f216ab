//! Tests the exact conditions under which a file may leave the log.

use super::*;
use crate::segment;
use crate::segment_id::SegmentId;
use crate::tail::Tail;

/// Runs the steps and seals the active segment.
fn fill(wal: &Wal, steps: &[Step]) {
    steps.iter().for_each(|step| step.run(wal).unwrap());
    wal.shared.put_durably(Tail::seal).unwrap();
}

#[test]
fn only_a_damaged_file_waits_for_the_purge_of_its_replaced_entries() {
    for (is_damaged, last_needed) in [(false, 2), (true, 5)] {
        let wal = open(&SimulatedDisk::default()).unwrap();
        fill(&wal, &[Step::Append(0, 1, 6)]);
        fill(&wal, &[Step::Truncate(0, 3), Step::Append(0, 2, 5)]);
        let first = wal.shared.groups[0].lock().slot(0).unwrap().position;
        if is_damaged {
            wal.shared.report_damage(first);
        }
        assert_eq!(wal.needs_repair(), is_damaged);
        for index in 0..8 {
            Step::Purge(0, index).run(&wal).unwrap();
            let is_free = wal.purged().iter().any(|(id, _)| *id == first.segment);
            assert_eq!(is_free, index >= last_needed, "{is_damaged}, {index}");
        }
        wal.reclaim(&NoHistory).unwrap();
        assert_eq!(wal.needs_repair(), is_damaged);
        assert_eq!(wal.take_replaced(), is_damaged);
        assert!(!wal.needs_repair());
    }
}

#[test]
fn a_purge_keeps_its_file_only_if_it_discards_entries_of_an_earlier_file() {
    for (upto, deleted, lacking) in [(2, 1, vec![]), (3, 1, vec![]), (4, 0, vec![2, 3])] {
        let disk = SimulatedDisk::default();
        let wal = open(&disk).unwrap();
        // Group 1 keeps the first file.
        fill(&wal, &[Step::Append(1, 1, 1), Step::Append(0, 1, 4)]);
        fill(&wal, &[Step::Committed(0, 1), Step::Jump(0, 1, upto)]);
        assert_eq!(wal.reclaim(&NoHistory).unwrap().segments, deleted, "{upto}");
        wal.close();
        let wal = open(&disk).unwrap();
        assert_eq!(wal.group(0).lacking(&[0, 1, 2, 3]), lacking, "{upto}");
    }
}

#[test]
fn an_erasure_includes_the_active_segment_only_if_it_has_entries() {
    let wal = open(&SimulatedDisk::default()).unwrap();
    for (step, last, due) in [
        (Step::Vote(0, 1), [0, 0, 0], 0),
        (Step::Append(1, 1, 3), [0, 2, 0], 1),
        (Step::Vote(0, 2), [0, 2, 0], 1),
        (Step::Append(2, 1, 2), [0, 2, 1], 2),
    ] {
        step.run(&wal).unwrap();
        assert_eq!(wal.begin_erasure().unwrap(), last);
        assert_eq!(wal.reclaim(&NoHistory).unwrap().due_files, due, "{step:?}");
    }
}

#[test]
fn an_archive_stays_if_damage_removes_the_frame_that_added_it() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Jump(0, 1, 9).run(&wal).unwrap();
    let end = wal.shared.tail.lock().synced;
    Step::Backfill(0, 1, 3, 1).run(&wal).unwrap();
    wal.close();
    // The next start crashed before it wrote a list of the files.
    segment::create(&disk, SegmentId(1), options().owner, 512).unwrap();
    disk.cut(&end.segment.name(), end.offset as usize);
    let wal = open(&disk).unwrap();
    assert_eq!(wal.group(0).read(3).unwrap(), records(0, 1, 3..4).pop());
}

#[test]
fn a_file_whose_deletion_has_failed_is_deleted_by_the_next_reclaim() {
    let mut has_failed = false;
    for failing in 0..12 {
        let disk = SimulatedDisk::default();
        let wal = open(&disk).unwrap();
        fill(&wal, &[Step::Append(0, 1, 4), Step::Purge(0, 3)]);
        let first = wal.purged()[0].0.name();
        disk.fail_at(disk.operations() + failing);
        // A failed write closes the log, and the next start deletes the file.
        if wal.reclaim(&NoHistory).is_err() && !wal.shared.tail.lock().closed {
            has_failed = true;
            wal.reclaim(&NoHistory).unwrap();
            assert!(
                disk.files().iter().all(|(name, _)| *name != first),
                "{failing}"
            );
        }
    }
    assert!(has_failed);
}

#[test]
fn the_deletion_of_the_active_file_counts_as_damage() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 1).run(&wal).unwrap();
    wal.find_deleted_files().unwrap();
    assert!(!wal.needs_repair());
    let active = wal.shared.tail.lock().synced.segment.name();
    crate::disk::Disk::remove(&disk, &active).unwrap();
    wal.find_deleted_files().unwrap();
    assert_eq!(
        wal.damaged_files(),
        [format!("{active} is damaged at byte 0")]
    );
}
