//! Crashes the disk at every write and sync of a script, and checks recovery.

use super::*;

/// Runs the script until it ends or the disk fails. Returns the allowed states and the interrupted
/// step.
fn run(disk: &SimulatedDisk, script: &[Step]) -> (Vec<Vec<Expected>>, Option<usize>) {
    let mut now = vec![Expected::default(); GROUPS as usize];
    let Ok(wal) = open(disk) else {
        return (vec![now], Some(0));
    };
    if wal.sync().is_err() {
        wal.close();
        return (vec![now], Some(0));
    }
    for (at, step) in script.iter().enumerate() {
        let mut allowed = step.expect(&now);
        if step.run(&wal).is_err() {
            wal.close();
            return (allowed, Some(at));
        }
        now = allowed.pop().unwrap();
    }
    wal.close();
    (vec![now], None)
}

fn assert_one_of(wal: &Wal, allowed: &[Vec<Expected>], context: &str) -> usize {
    let complaints: Vec<_> = allowed
        .iter()
        .map(|state| (0..GROUPS).try_for_each(|group| state[group as usize].matches(wal, group)))
        .collect();
    let fits = complaints.iter().position(Result::is_ok);
    fits.unwrap_or_else(|| panic!("{context}: {complaints:#?}"))
}

#[test]
fn a_run_without_a_crash_is_read_back() {
    let disk = SimulatedDisk::default();
    let script = script();
    let (allowed, cut) = run(&disk, &script);
    assert_eq!(cut, None);
    let names: Vec<_> = disk.files().into_iter().map(|(name, _)| name).collect();
    assert!(
        names.iter().any(|name| name.starts_with("archive-")),
        "{names:?}"
    );
    assert!(!names.contains(&"log-0000000000".to_owned()), "{names:?}");
    for _ in 0..3 {
        let wal = open(&disk).unwrap();
        assert_one_of(&wal, &allowed, "reopened");
        assert!(!wal.has_loss());
        wal.close();
    }
}

#[test]
fn a_log_survives_a_kill_during_recovery_and_a_later_power_loss() {
    let whole = SimulatedDisk::default();
    let (allowed, _) = run(&whole, &script());
    for (operation, seed) in (0..8).flat_map(|at| (0..8).map(move |seed| (at, seed))) {
        // A failed operation ends the process, and its earlier writes stay unsynced.
        let disk = whole.copy();
        disk.fail_at(operation);
        drop(open(&disk));
        disk.fail_at(usize::MAX);
        open(&disk).unwrap().sync().unwrap();
        let context = format!("operation {operation}, seed {seed}");
        let wal = open(&disk.reboot(seed)).unwrap_or_else(|error| panic!("{context}: {error}"));
        assert_one_of(&wal, &allowed, &context);
    }
}

#[test]
fn a_restart_after_a_failed_sync_replays_only_what_is_on_the_disk() {
    let script = script();
    let whole = SimulatedDisk::default();
    run(&whole, &script);
    for at in 0..whole.operations() {
        let (disk, context) = (SimulatedDisk::default(), format!("failed at {at}"));
        disk.fail_at(at);
        let (allowed, _) = run(&disk, &script);
        disk.fail_at(usize::MAX);
        // The machine has kept running, and so has its page cache.
        let wal = open(&disk).unwrap_or_else(|error| panic!("{context}: {error}"));
        let replayed = &allowed[assert_one_of(&wal, &allowed, &context)];
        let step = Step::Append(0, 20, 3);
        step.run(&wal).unwrap();
        wal.close();
        let wal = open(&disk.reboot(0)).unwrap_or_else(|error| panic!("{context}: {error}"));
        assert_one_of(&wal, &[step.expect(replayed).pop().unwrap()], &context);
        assert!(!wal.has_loss(), "{context}");
        assert!(wal.damaged_files().is_empty(), "{context}");
    }
}

#[test]
fn a_log_survives_several_starts_in_a_row_that_crash() {
    for script in [script(), Vec::new()] {
        let whole = SimulatedDisk::default();
        let (allowed, _) = run(&whole, &script);
        for (operation, seed) in (0..20).flat_map(|at| (0..6).map(move |seed| (at, seed))) {
            let context = format!("operation {operation}, seed {seed}");
            let mut disk = whole.copy();
            for start in 0..4 {
                disk.crash_at(operation + start * seed % 3);
                run(&disk, &[]);
                disk = disk.reboot((seed + start) as u64);
            }
            let wal = open(&disk).unwrap_or_else(|error| panic!("{context}: {error}"));
            assert_one_of(&wal, &allowed, &context);
            assert!(!wal.has_loss(), "{context}");
            accepts_appends(&wal, &disk, allowed[0].clone(), &context);
        }
    }
}

#[test]
fn synced_entries_survive_a_crash_at_any_operation() {
    let script = script();
    let whole = SimulatedDisk::default();
    run(&whole, &script);
    let operations = whole.operations();
    assert!(operations > 150, "{operations}");
    let (mut cuts, mut continued) = (0, 0);
    for at in 0..operations {
        let disk = SimulatedDisk::default();
        disk.crash_at(at);
        let (allowed, cut) = run(&disk, &script);
        cuts += usize::from(cut.is_some());
        for seed in 0..6 {
            let rebooted = disk.reboot(seed);
            let context = format!("crash at {at} in {cut:?}, seed {seed}");
            let wal = open(&rebooted).unwrap_or_else(|error| panic!("{context}: {error}"));
            let found = assert_one_of(&wal, &allowed, &context);
            assert!(
                !wal.has_loss(),
                "{context}: nothing that was told is missing"
            );
            continued += usize::from(accepts_appends(
                &wal,
                &rebooted,
                allowed[found].clone(),
                &context,
            ));
        }
    }
    assert!(cuts > operations / 2);
    assert_eq!(continued, operations * 6);
}

/// Checks that a recovered log accepts appends and keeps them across a clean restart.
fn accepts_appends(wal: &Wal, disk: &SimulatedDisk, mut now: Vec<Expected>, context: &str) -> bool {
    for group in 0..GROUPS {
        let step = Step::Append(group, 20, 3);
        now = step.expect(&now).pop().unwrap();
        step.run(wal)
            .unwrap_or_else(|error| panic!("{context}: {error}"));
    }
    wal.close();
    let wal = open(disk).unwrap_or_else(|error| panic!("{context}, once more: {error}"));
    assert_one_of(&wal, &[now], context);
    wal.close();
    true
}

#[test]
fn a_failed_write_or_sync_closes_the_log_and_reports_a_fatal_error() {
    let script = script();
    let whole = SimulatedDisk::default();
    run(&whole, &script);
    for at in (20..whole.operations()).step_by(7) {
        let disk = SimulatedDisk::default();
        disk.fail_at(at);
        let (allowed, cut) = run(&disk, &script);
        // Only a failed file removal is not fatal.
        if cut.is_some() {
            let wal = open(&disk.reboot(at as u64)).unwrap();
            assert_one_of(&wal, &allowed, &format!("failed at {at}"));
            wal.close();
        }
    }
    let told = Arc::new(parking_lot::Mutex::new(String::new()));
    let disk = SimulatedDisk::default();
    let teller = Arc::clone(&told);
    let on_fatal = Arc::new(move |why: &str| why.clone_into(&mut teller.lock()));
    let wal = Wal::open_on(Arc::new(disk.clone()), options(), on_fatal).unwrap();
    wal.sync().unwrap();
    // Skip the write and fail its sync.
    disk.fail_at(disk.operations() + 1);
    assert!(Step::Append(0, 1, 2).run(&wal).is_err());
    assert_eq!(*told.lock(), "cannot write to the log: the disk has failed");
    assert!(Step::Append(0, 1, 2).run(&wal).is_err(), "it is closed");
    wal.close();
}

#[test]
fn a_commit_mark_becomes_durable_without_another_write() {
    let disk = SimulatedDisk::default();
    let committed_after_crash = || {
        let marks = open(&disk.reboot(0)).unwrap().group(0).marks();
        marks.committed.map(|id| id.index)
    };
    let wal = open(&disk).unwrap();
    Step::Append(0, 1, 10).run(&wal).unwrap();
    Step::Committed(0, 6).run(&wal).unwrap();
    let is_durable = (0..600).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        committed_after_crash() == Some(6)
    });
    assert!(is_durable, "the mark of an idle log is not written");

    Step::Committed(0, 9).run(&wal).unwrap();
    wal.close();
    assert_eq!(committed_after_crash(), Some(9));
}

#[test]
fn a_torn_end_of_every_length_loses_the_last_batch_only() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    wal.sync().unwrap();
    let mut now = vec![Expected::default(); GROUPS as usize];
    for step in [Step::Append(0, 1, 2), Step::Append(1, 1, 2)] {
        step.run(&wal).unwrap();
        now = step.expect(&now).pop().unwrap();
    }
    let kept = disk.copy();
    let last = Step::Append(0, 1, 4);
    let allowed = last.expect(&now);
    last.run(&wal).unwrap();
    let after = disk.copy();
    wal.close();
    let len = after.files()[0].1;
    let mut found = std::collections::BTreeSet::new();
    for cut in 0..len {
        let torn = after.copy();
        torn.cut("log-0000000000", cut);
        match open(&torn) {
            Ok(wal) => {
                let fits = allowed.iter().position(|state| {
                    (0..GROUPS).all(|g| state[g as usize].matches(&wal, g).is_ok())
                });
                found.extend(fits);
                wal.close();
            }
            Err(error) => assert!(matches!(error, OpenError::Segment(_)), "{error}"),
        }
    }
    assert_eq!(
        found.len(),
        allowed.len(),
        "every length of the last batch was found"
    );
    let wal = open(&kept).unwrap();
    assert_one_of(&wal, &[now], "before the last batch");
    wal.close();
}

#[test]
fn dropping_the_last_handle_flushes_and_closes_the_log() {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    let log = wal.group(0);
    log.append(records(0, 1, 0..3), Box::new(drop)).unwrap();
    drop(wal);
    assert!(log.append(records(0, 1, 3..4), Box::new(drop)).is_err());
    assert_eq!(open(&disk.reboot(0)).unwrap().group(0).marks().next(), 3);
}
