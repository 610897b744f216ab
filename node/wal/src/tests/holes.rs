//! Tests what a log knows about a damaged entry, before and after it has a substitute.

use super::*;

fn id(term: u64, index: u64) -> EntryId {
    EntryId { term, index }
}

/// Returns a log with the terms 1, 1, 2, 3 and 3, whose entry 2 is damaged.
fn with_hole() -> Wal {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    for (term, count) in [(1, 2), (2, 1), (3, 2)] {
        Step::Append(0, term, count).run(&wal).unwrap();
    }
    let at = wal.shared.groups[0].lock().slot(2).unwrap().position;
    wal.close();
    disk.flip(&at.segment.name(), at.offset as usize + 40, 0);
    open(&disk).unwrap()
}

#[test]
fn the_term_of_a_hole_is_never_guessed() {
    let wal = with_hole();
    let log = wal.group(0);
    let holes = [0, 2, 3].map(|from| log.first_hole(from));
    assert_eq!(holes, [Some(2), Some(2), None]);
    let known = [1, 2, 5].map(|from| log.next_known(from));
    assert_eq!(known, [Some(id(1, 1)), Some(id(3, 3)), None]);
    for (anchor, agrees) in [
        (id(1, 1), true),
        (id(1, 2), false),
        (id(2, 2), false),
        (id(3, 9), true),
        (id(4, 9), false),
    ] {
        assert_eq!(log.agrees_with(anchor), agrees, "{anchor:?}");
        assert_eq!(log.leads_to(id(1, 0), anchor), agrees, "{anchor:?}");
        assert!(!log.leads_to(id(1, 2), anchor), "{anchor:?}");
    }
}

#[test]
fn a_substitute_is_served_and_counted_until_its_entry_is_removed() {
    for removal in [Step::Purge(0, 2), Step::Truncate(0, 2)] {
        let wal = with_hole();
        let log = wal.group(0);
        log.substitute(id(2, 3), records(0, 2, 2..3));
        assert_eq!(log.first_hole(0), Some(2), "the anchor was replaced");
        log.substitute(id(3, 3), records(0, 2, 2..3));
        Step::Purge(0, 1).run(&wal).unwrap();
        assert_eq!((log.first_hole(0), log.term(2)), (None, Some(2)));
        assert_eq!(log.read(2).unwrap(), records(0, 2, 2..3).pop());
        // The nodes of a B-tree can be half empty.
        let overhead = log.substitute_bytes() - payload(0, 2, 2).len();
        assert_eq!(overhead / size_of::<Record>(), 2);
        removal.run(&wal).unwrap();
        assert_eq!(log.substitute_bytes(), 0, "{removal:?}");
    }
}

#[test]
fn only_an_uncommitted_entry_of_another_term_conflicts() {
    let wal = open(&SimulatedDisk::default()).unwrap();
    for step in [Step::Append(0, 2, 5), Step::Committed(0, 2)] {
        step.run(&wal).unwrap();
    }
    for (term, expected) in [(1, vec![3, 4]), (2, vec![]), (3, vec![3, 4])] {
        let conflicts =
            (0..7).filter(|&index| wal.group(0).conflicts_with(EntryId { term, index }));
        assert_eq!(Vec::from_iter(conflicts), expected, "term {term}");
    }
}
