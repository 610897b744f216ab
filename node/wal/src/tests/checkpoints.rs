//! Tests the checkpoint of a segment that a vote, a truncation or a purge begins.

use super::super::frame::{Header, Kind};
use super::*;

fn vote(term: u64) -> SavedVote {
    SavedVote {
        term,
        voted_for: 1,
        committed: false,
    }
}

#[test]
fn a_log_opens_after_any_change_has_begun_a_segment() {
    // Each run has enough frames of one kind to fill several segments.
    for kind in [Kind::Vote, Kind::Truncate, Kind::Purge] {
        let disk = SimulatedDisk::default();
        let wal = open(&disk).unwrap();
        let log = wal.group(1);
        durably(|done| log.append(records(1, 1, 0..201), done)).unwrap();
        for step in 1..=200 {
            let beyond = EntryId {
                term: 1,
                index: 200 + step,
            };
            let changed = durably(|done| match kind {
                Kind::Vote => log.save_vote(vote(step), done),
                Kind::Truncate => log.truncate(201 - step, done),
                _ => log.purge(beyond, done),
            });
            changed.unwrap();
        }
        let marks = log.marks();
        wal.close();
        let reopened = open(&disk).unwrap_or_else(|error| panic!("{kind:?}: {error}"));
        assert_eq!(reopened.group(1).marks(), marks, "{kind:?}");
    }
}

/// Writes votes as version 0.1.0 did, whose checkpoints included the next frame. Each checkpoint
/// claims a term that is `ahead` of that frame's.
fn log_with_early_checkpoints(ahead: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let wal = open(&disk).unwrap();
    for term in 1..=200 {
        let head = Header {
            group: 1,
            term,
            ..Header::of(Kind::Vote, 1)
        };
        let written = wal.shared.put_durably(|tail| {
            tail.marks[1].vote = Some(vote(term + ahead));
            tail.put(head, &Bytes::new());
        });
        written.unwrap();
    }
    wal.close();
    disk
}

#[test]
fn a_checkpoint_may_include_the_next_frame_but_nothing_else() {
    let wal = open(&log_with_early_checkpoints(0)).unwrap();
    assert_eq!(wal.group(1).marks().vote, Some(vote(200)));
    let error = open(&log_with_early_checkpoints(1)).unwrap_err();
    assert!(error.to_string().contains("does not match"), "{error}");
}
