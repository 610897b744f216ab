//! Tests a full disk, exhausted file descriptors and a hanging disk. The log must wait, report the
//! problem and resume.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use roomcast_testkit::wait::until_blocking;

use super::super::{Shortage, Space};
use super::*;

/// Timeout for every wait.
const LIMIT: Duration = Duration::from_secs(20);

/// Opens a log for which a fatal error fails the test.
fn open_infallible(disk: &SimulatedDisk) -> Wal {
    open_with(disk, SEGMENT_BYTES)
}

fn open_with(disk: &SimulatedDisk, segment_bytes: u32) -> Wal {
    let fails = Arc::new(|why: &str| panic!("the log has ended: {why}"));
    let options = Options {
        segment_bytes,
        reserve_bytes: 2 * u64::from(segment_bytes),
        ..options()
    };
    Wal::open_on(Arc::new(disk.clone()), options, fails).unwrap()
}

/// Retains the entries from this index onward.
struct From(u64);

impl RetainedHistory for From {
    fn first(&self, _: u32) -> u64 {
        self.0
    }

    fn retained(&self, _: u32, indexes: RangeInclusive<u64>) -> Option<Vec<Part>> {
        parts(indexes.filter(|index| *index >= self.0))
    }

    fn trim(&self, _: &Bytes, _: &[u32]) -> Option<Bytes> {
        None
    }
}

fn used(disk: &SimulatedDisk) -> u64 {
    disk.files().iter().map(|(_, bytes)| *bytes as u64).sum()
}

/// Appends entries until the log reports `disk_problem`, and returns their count.
fn fill(wal: &Wal, durable: &Arc<AtomicUsize>, disk_problem: &str) -> u64 {
    let log = wal.group(0);
    let deadline = Instant::now() + LIMIT;
    loop {
        assert!(
            Instant::now() < deadline,
            "{disk_problem}: {:?}",
            wal.disk_problem()
        );
        let next = log.marks().next();
        let durable = Arc::clone(durable);
        let done: OnDurable = Box::new(move |result: io::Result<()>| {
            result.unwrap();
            durable.fetch_add(1, Ordering::AcqRel);
        });
        log.append(records(0, 1, next..next + 1), done).unwrap();
        std::thread::sleep(Duration::from_micros(200));
        wal.check_stall(Duration::ZERO);
        if wal
            .disk_problem()
            .is_some_and(|now| now.contains(disk_problem))
        {
            return next + 1;
        }
    }
}

/// Asserts that all appended entries become durable and survive a crash.
fn assert_resumes(disk: &SimulatedDisk, wal: &Wal, durable: &AtomicUsize, given: u64) {
    until_blocking("all is durable", || {
        durable.load(Ordering::Acquire) as u64 == given
    });
    until_blocking("it keeps up", || !wal.is_stalled());
    assert_eq!(wal.disk_problem(), None);
    let wal = open(&disk.reboot(5)).unwrap();
    for index in 0..given {
        let read = wal.group(0).read(index).unwrap().unwrap();
        assert_eq!(read.payload, payload(0, 1, index), "{index}");
    }
    wal.close();
}

#[test]
fn the_log_waits_on_a_full_disk_instead_of_failing() {
    let disk = SimulatedDisk::default();
    let wal = open_infallible(&disk);
    wal.sync().unwrap();
    disk.set_capacity(Some(used(&disk) + 3 * u64::from(SEGMENT_BYTES)));
    let durable = Arc::new(AtomicUsize::new(0));
    let given = fill(&wal, &durable, "disk is full");
    assert!((durable.load(Ordering::Acquire) as u64) < given);
    disk.set_capacity(None);
    assert_resumes(&disk, &wal, &durable, given);
    wal.close();
}

#[test]
fn the_log_waits_for_file_descriptors_instead_of_failing() {
    let disk = SimulatedDisk::default();
    let wal = open_infallible(&disk);
    wal.sync().unwrap();
    disk.set_out_of_files(true);
    let durable = Arc::new(AtomicUsize::new(0));
    let given = fill(&wal, &durable, "open files");
    disk.set_out_of_files(false);
    assert_resumes(&disk, &wal, &durable, given);
    wal.close();
}

#[test]
fn a_log_opens_on_a_full_disk_and_can_reclaim_space() {
    let disk = SimulatedDisk::default();
    let large = 8 * SEGMENT_BYTES;
    let wal = open_with(&disk, large);
    wal.check_space().unwrap();
    for _ in 0..60 {
        Step::Append(0, 1, 10).run(&wal).unwrap();
    }
    // Simulate another process filling the rest of the disk.
    disk.set_capacity(Some(used(&disk)));
    assert_eq!(wal.check_space().unwrap(), Space::Exhausted);
    let disk = disk.copy();
    disk.set_capacity(Some(used(&disk)));

    let wal = open_with(&disk, large);
    assert!(wal.check_space().unwrap() < Space::Enough);
    assert!(wal.disk_problem().unwrap().contains("disk-reserve-bytes"));
    Step::Vote(0, 7).run(&wal).unwrap();
    Step::Purge(0, 598).run(&wal).unwrap();
    let files = wal.size().0;
    while wal.reclaim(&From(300)).unwrap().segments > 0 {}
    assert!(wal.size().0 < files, "there was room to say what may go");
    assert_eq!(wal.check_space().unwrap(), Space::Enough);
    for index in 300..600 {
        assert!(wal.group(0).read(index).unwrap().is_some(), "{index}");
    }
    wal.close();
}

#[test]
fn a_shutdown_does_not_wait_for_disk_space() {
    let disk = SimulatedDisk::default();
    let wal = open_infallible(&disk);
    wal.sync().unwrap();
    disk.set_capacity(Some(used(&disk)));
    let log = wal.group(0);
    let (done, wait) = sync_channel(1);
    let tell: OnDurable = Box::new(move |result: io::Result<()>| drop(done.send(result)));
    log.append(records(0, 1, 0..60), tell).unwrap();
    until_blocking("it waits", || wal.check_stall(Duration::from_millis(50)));
    wal.give_up_waiting();
    assert!(wait.recv_timeout(LIMIT).unwrap().is_err());
    wal.close();
}

#[test]
fn a_cancelled_start_does_not_wait_for_disk_space() {
    let disk = SimulatedDisk::default();
    let wal = open_infallible(&disk);
    wal.sync().unwrap();
    disk.set_capacity(Some(used(&disk)));
    let appended = wal.group(0).append(records(0, 1, 0..60), Box::new(drop));
    appended.unwrap();
    until_blocking("it waits", || wal.check_stall(Duration::from_millis(50)));
    let dropping = std::thread::spawn(move || drop(wal));
    until_blocking("the log is closed", || dropping.is_finished());
}

#[test]
fn each_reserve_is_released_once_and_the_ballast_returns_with_ample_space() {
    let disk = SimulatedDisk::default();
    let wal = open_infallible(&disk);
    wal.sync().unwrap();
    let before = used(&disk);
    for (free, ballast) in [(2047, 0), (2048, 512), (2047, 0), (9000, 512)] {
        disk.set_capacity(Some(before + free));
        wal.check_space().unwrap();
        assert_eq!(wal.free_and_reserve(), (free, 4096));
        assert_eq!(used(&disk), before + ballast, "{free}");
        assert_eq!(wal.shared.release_reserve(Shortage::DiskSpace), ballast > 0);
        assert_eq!(used(&disk), before);
    }
    assert!(wal.shared.release_reserve(Shortage::Files));
    assert!(!wal.shared.release_reserve(Shortage::Files));
}
