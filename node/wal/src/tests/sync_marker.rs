//! Damage to the `synced` file or its copy neither hides a loss nor invents one.

use super::*;
use crate::disk::Disk;
use crate::sync_marker::{COPY_NAME, NAMES};

/// Returns the disk of a killed process.
fn killed(has_loss: bool) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 4).run(&wal).unwrap();
    let killed = disk.copy();
    if has_loss {
        let end = wal.shared.tail.lock().synced.offset as usize;
        killed.flip("log-0000000000", end - 1, 1);
    }
    killed
}

fn write(disk: &SimulatedDisk, name: &str, bytes: &'static [u8]) {
    let file = disk.open(name).unwrap();
    file.write_at(0, &[Bytes::from_static(bytes)]).unwrap();
}

fn assert_opens(disk: &SimulatedDisk, has_loss: bool, repaired: &[&str]) {
    let wal = open(disk).unwrap();
    assert_eq!(wal.has_loss(), has_loss);
    assert_eq!(wal.verify_sync_marker().unwrap(), repaired);
    assert!(wal.verify_sync_marker().unwrap().is_empty());
    wal.close();
}

#[test]
fn every_flipped_bit_of_the_sync_marker_is_repaired() {
    for has_loss in [false, true] {
        let killed = killed(has_loss);
        for name in NAMES {
            for (byte, bit) in (0..12).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
                let disk = killed.copy();
                disk.flip(name, byte, bit);
                assert_opens(&disk, has_loss, &[name]);
                write(&disk, name, &[0; 12]);
                assert_opens(&disk, has_loss, &[name]);
            }
        }
    }
}

#[test]
fn two_damaged_markers_count_as_a_loss_unless_the_log_is_open() {
    for has_loss in [false, true] {
        let disk = killed(has_loss);
        let wal = open(&disk).unwrap();
        wal.sync().unwrap();
        NAMES.iter().for_each(|name| disk.flip(name, 0, 0));
        assert_opens(&disk.copy(), true, &NAMES);
        assert_eq!(wal.verify_sync_marker().unwrap(), NAMES);
        assert_opens(&disk.reboot(0), has_loss, &[]);
    }
}

#[test]
fn a_marker_that_an_earlier_release_wrote_is_not_damaged() {
    for (position, has_loss) in [(&[0; 8], false), (&[0xff; 8], true)] {
        // The file keeps its length after a rollback.
        for len in [8, 12] {
            let disk = killed(false);
            disk.remove(COPY_NAME).unwrap();
            disk.cut("synced", len);
            write(&disk, "synced", position);
            assert_opens(&disk, has_loss, &[]);
        }
    }
}
