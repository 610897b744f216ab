//! Tests a stalled disk: nothing is reported as durable, all entries stay readable, and the queued
//! frames form one batch.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use roomcast_testkit::wait::until_blocking;

use super::*;

#[test]
fn while_the_disk_stalls_entries_are_readable_and_not_acknowledged() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 1).run(&wal).unwrap();
    let stall = disk.stall();
    let durable = Arc::new(AtomicUsize::new(0));
    let append = |group: u32, index: u64| {
        let durable = durable.clone();
        let done: OnDurable = Box::new(move |result: io::Result<()>| {
            result.unwrap();
            durable.fetch_add(1, Ordering::AcqRel);
        });
        let records = records(group, 1, index..index + 1);
        wal.group(group).append(records, done).unwrap();
    };
    append(0, 1);
    until_blocking("the writer is stuck", || disk.waiting() == 1);
    let before = disk.operations();
    for index in 2..50 {
        append(0, index);
        append(1, index - 2);
    }
    for index in 0..50 {
        let read = wal.group(0).read(index).unwrap().unwrap();
        assert_eq!(read.payload, payload(0, 1, index));
    }
    assert_eq!(durable.load(Ordering::Acquire), 0);

    drop(stall);
    until_blocking("all is durable", || durable.load(Ordering::Acquire) == 97);
    let operations = disk.operations() - before;
    let files = wal.size().0;
    assert!(
        operations < 97,
        "{operations} operations for 97 appends, {files} files: they were not batched"
    );
    wal.close();
    let wal = open(&disk.reboot(3)).unwrap();
    for index in 0..50 {
        assert!(wal.group(0).read(index).unwrap().is_some(), "{index}");
    }
    wal.close();
}

#[test]
fn a_hung_disk_is_detected_at_every_step_of_a_write() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 1).run(&wal).unwrap();
    let append = |index: u64, done: OnDurable| {
        let records = records(0, 1, index..index + 1);
        wal.group(0).append(records, done)
    };
    // The first write includes the mark that records the log's initial frames as durable.
    durably(|done| append(1, done)).unwrap();
    let before = disk.operations();
    durably(|done| append(2, done)).unwrap();
    let operations = disk.operations() - before;
    assert!(operations >= 3, "{operations}: entry, sync, note");
    for (at, index) in (0..operations).zip(3..) {
        let stall = disk.stall_at(disk.operations() + at);
        append(index, Box::new(drop)).unwrap();
        until_blocking("the writer is stuck", || disk.waiting() == 1);
        assert!(wal.check_stall(Duration::ZERO), "operation {at}");
        drop(stall);
        until_blocking("it keeps up again", || !wal.is_stalled());
        wal.sync().unwrap();
    }
    wal.close();
}

fn queue_entries(wal: &Wal, indexes: std::ops::Range<u64>) {
    wal.group(0)
        .append(records(0, 1, indexes), Box::new(drop))
        .unwrap();
}

/// Returns a log whose writer is stuck at entry 0 until the second value is dropped.
fn with_stuck_writer() -> (Wal, impl Sized) {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    wal.sync().unwrap();
    let stall = disk.stall();
    queue_entries(&wal, 0..1);
    until_blocking("the writer is stuck", || disk.waiting() == 1);
    (wal, stall)
}

#[test]
fn a_full_queue_makes_callers_wait_until_the_disk_takes_it() {
    let (wal, stall) = with_stuck_writer();
    assert!(wal.room(1000).now_or_never().is_some());
    queue_entries(&wal, 1..100);
    let mut room = std::pin::pin!(wal.room(1000));
    assert!(room.as_mut().now_or_never().is_none());
    assert!(wal.is_full(1000) && !wal.lag().is_zero() && !wal.is_stalled());
    drop(stall);
    wal.close();
    assert!(room.now_or_never().is_some());
    assert!(wal.lag().is_zero());
}

#[test]
fn only_small_entries_pass_a_full_queue_and_only_until_it_has_doubled() {
    let (wal, stall) = with_stuck_writer();
    queue_entries(&wal, 1..100);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    let passes = |bytes: usize, bytes_max: usize| {
        let (room, time) = (wal.room_for(bytes, bytes_max), Duration::from_millis(100));
        runtime.block_on(async { tokio::time::timeout(time, room).await.is_ok() })
    };
    let queued = wal.waiting_bytes();
    assert!(passes(1 << 20, 2 * queued) && passes(1000, queued));
    assert!(!passes(1 << 20, queued) && !passes(1000, queued / 2));
    drop(stall);
    wal.close();
}

#[test]
fn a_queue_is_full_at_its_limit_and_shortly_after_a_wait() {
    // Without a running writer, the first checkpoint stays queued.
    let disk = Arc::new(SimulatedDisk::default());
    let (wal, _writer) = Wal::recover(disk, options(), Arc::new(|_: &str| {})).unwrap();
    let queued = wal.waiting_bytes();
    assert!(wal.is_full(queued) && !wal.is_full(queued + 1));
    let (now, second) = (std::time::Instant::now(), Duration::from_secs(1));
    // No time has elapsed since a future instant, however slowly the test runs.
    for (waited, is_full) in [(now + 3600 * second, true), (now - 2 * second, false)] {
        wal.shared.tail.lock().full_at = Some(waited);
        assert_eq!(wal.is_full(queued + 1), is_full);
    }
}
