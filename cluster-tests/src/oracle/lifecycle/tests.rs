//! Injects each kind of fault once, and checks that the audit finds exactly that fault.

use super::*;

const fn at(index: u64) -> Offset {
    Offset {
        epoch: 9,
        index,
        op: 0,
    }
}

fn joined(room: &str) -> SessionEvent {
    SessionEvent::Joined(room.to_owned())
}

fn left(room: &str) -> SessionEvent {
    SessionEvent::Left(room.to_owned())
}

/// A correct stream. Ann joins and leaves `r`, joins `s`, is disconnected for a while, and then
/// leaves permanently. Bob stays in `r`.
fn story() -> Vec<Message> {
    [
        (10, "ann", SessionEvent::Connected),
        (11, "bob", SessionEvent::Connected),
        (12, "ann", joined("r")),
        (13, "bob", joined("r")),
        (14, "ann", left("r")),
        (15, "ann", joined("s")),
        (16, "ann", SessionEvent::Away),
        (17, "ann", SessionEvent::Back),
        (18, "ann", left("s")),
        (18, "ann", SessionEvent::Disconnected),
    ]
    .map(|(index, id, fate)| Message {
        offset: at(index),
        last: fate != left("s"),
        told: Content::Session(id.to_owned(), fate),
    })
    .to_vec()
}

/// The record of what the two clients did.
fn done() -> Lifecycle {
    let lifecycle = Lifecycle::new();
    for (number, id) in ["ann", "bob"].into_iter().enumerate() {
        assert_eq!(lifecycle.client(id), number);
        lifecycle.connected(number, id);
    }
    for (client, change, room, index) in [
        (0, Change::Join, "r", 12),
        (1, Change::Join, "r", 13),
        (0, Change::Leave, "r", 14),
        (0, Change::Join, "s", 15),
    ] {
        lifecycle.asking(client, change, room);
        lifecycle.answered((client, 1), change, room, at(index));
    }
    lifecycle.closing(0);
    lifecycle
}

fn tell(lifecycle: &Lifecycle, messages: Vec<Message>) {
    for Message { offset, last, told } in messages {
        lifecycle.told(offset, last, told);
    }
}

/// The faults that are not zero.
fn faults_of(lifecycle: &Lifecycle) -> Vec<(&'static str, u64)> {
    let faults = lifecycle.audit().faults().into_iter();
    faults.filter(|(_, count)| *count > 0).collect()
}

/// The faults found after `change` has modified the stream.
fn faults(change: impl FnOnce(&mut Vec<Message>)) -> Vec<(&'static str, u64)> {
    let (lifecycle, mut messages) = (done(), story());
    change(&mut messages);
    tell(&lifecycle, messages);
    faults_of(&lifecycle)
}

fn message(index: u64, id: &str, fate: SessionEvent) -> Message {
    Message {
        offset: at(index),
        last: true,
        told: Content::Session(id.to_owned(), fate),
    }
}

#[test]
fn a_correct_lifecycle_stream_passes_the_audit() {
    let lifecycle = done();
    tell(&lifecycle, story());
    let report = lifecycle.audit();
    assert!(report.is_clean() && report.has_traffic(), "{report}");
    let counts = (report.connects, report.joins, report.leaves);
    assert_eq!(counts, (2, 3, 2));
    assert_eq!((report.disconnects, report.expiries), (1, 0));
}

#[test]
fn each_missing_record_is_detected() {
    for missing in 0..story().len() {
        let found = faults(|story| drop(story.remove(missing)));
        let kinds: Vec<_> = found.iter().map(|(kind, _)| *kind).collect();
        // Without this message, later messages may be invalid too.
        match &story()[missing].told {
            Content::Session(_, SessionEvent::Away) => assert_eq!(found, [("doubled", 1)]),
            Content::Session(_, SessionEvent::Back) => {
                assert_eq!(found, [], "it went while it was away")
            }
            _ => assert!(kinds.contains(&"lost"), "without {missing}: {found:?}"),
        }
    }
}

#[test]
fn each_duplicate_record_is_detected() {
    for (place, told) in story().into_iter().enumerate() {
        let last = Message { last: true, ..told };
        let again = Message {
            offset: last.offset.next(),
            ..last.clone()
        };
        // Duplicate the message at its own position, and at the next.
        let found = faults(|story| {
            story.insert(place, story[place].clone());
            story[place].last = false;
        });
        assert_eq!(found, [("doubled", 1)], "{place} twice at one position");
        if place != 8 {
            let found = faults(|story| story.insert(place + 1, again));
            assert_eq!(found, [("doubled", 1)], "{place} again");
        }
    }
}

#[test]
fn an_offset_repeated_after_its_last_message_is_detected() {
    let found = faults(|story| {
        let twice = story[2..4].to_vec();
        story.splice(4..4, twice);
    });
    assert_eq!(found, [("doubled", 2), ("out of order", 1)]);
    let found = faults(|story| story[3].offset = at(12));
    assert!(found.contains(&("out of order", 1)), "{found:?}");
    // An offset whose last message never arrives.
    assert_eq!(faults(|story| story[4].last = false), [("out of order", 1)]);
    let found = faults(|story| {
        let mark = Message {
            told: Content::Mark,
            ..story[4].clone()
        };
        story.insert(4, mark);
    });
    assert_eq!(found, [("out of order", 1)], "it was marked already");
}

#[test]
fn a_mark_at_the_resume_offset_of_a_consumer_is_valid() {
    let found = faults(|story| {
        let mark = Message {
            told: Content::Mark,
            ..story[4].clone()
        };
        story.insert(5, mark);
    });
    assert_eq!(found, []);
}

#[test]
fn a_record_whose_position_differs_from_the_ack_is_detected() {
    let found = faults(|story| {
        story[3].offset = Offset { op: 1, ..at(13) };
    });
    assert_eq!(found, [("lost", 1), ("phantom", 1)]);
}

#[test]
fn records_before_the_connect_or_after_the_session_end_are_detected() {
    let found = faults(|story| {
        story.swap(0, 2);
        let (first, third) = (story[0].offset, story[2].offset);
        (story[0].offset, story[2].offset) = (third, first);
        story[0].offset = at(9);
    });
    assert!(found.contains(&("out of order", 1)) || found.contains(&("out of order", 2)));
    let found = faults(|story| story.push(message(19, "ann", SessionEvent::Away)));
    assert_eq!(found, [("out of order", 1)]);
    let found = faults(|story| story[9] = message(18, "ann", SessionEvent::Expired));
    assert_eq!(found, [("out of order", 1)], "it was not away");
}

#[test]
fn a_record_without_a_matching_operation_is_detected() {
    let found = faults(|story| story.push(message(19, "bob", joined("s"))));
    assert_eq!(found, [("phantom", 1)]);
    let found = faults(|story| story.push(message(19, "bob", left("r"))));
    assert_eq!(found, [("phantom", 1)]);
    let found = faults(|story| {
        story.push(Message {
            last: false,
            ..message(19, "bob", left("r"))
        });
        story.push(message(19, "bob", SessionEvent::Disconnected));
    });
    assert_eq!(found, [("phantom", 1)], "bob is there");
    let found = faults(|story| story.push(message(19, "bob", SessionEvent::Away)));
    assert_eq!(found, [("lost", 1)], "bob is there, and not away");
}

#[test]
fn an_unacknowledged_operation_explains_at_most_one_record() {
    let lifecycle = done();
    tell(&lifecycle, story());
    lifecycle.asking(1, Change::Join, "s");
    assert_eq!(faults_of(&lifecycle), []);
    tell(&lifecycle, vec![message(19, "bob", joined("s"))]);
    assert_eq!(faults_of(&lifecycle), []);
    lifecycle.asking(1, Change::Leave, "s");
    tell(&lifecycle, vec![message(20, "bob", left("s"))]);
    assert_eq!(faults_of(&lifecycle), []);
    tell(&lifecycle, vec![message(21, "bob", joined("s"))]);
    assert_eq!(faults_of(&lifecycle), [("phantom", 1)]);
}

#[test]
fn an_unknown_session_needs_an_unacknowledged_connect_and_must_end() {
    let lifecycle = done();
    tell(&lifecycle, story());
    tell(
        &lifecycle,
        vec![message(19, "cid", SessionEvent::Connected)],
    );
    assert_eq!(faults_of(&lifecycle), [("lost", 1), ("phantom", 1)]);
    lifecycle.unanswered(1);
    assert_eq!(faults_of(&lifecycle), [("lost", 1)]);
    tell(&lifecycle, vec![message(20, "cid", SessionEvent::Away)]);
    tell(&lifecycle, vec![message(21, "cid", SessionEvent::Expired)]);
    assert_eq!(faults_of(&lifecycle), []);
    assert_eq!(lifecycle.audit().unclaimed, 1);
}

#[test]
fn a_replaced_session_must_have_an_end_record() {
    let lifecycle = done();
    tell(&lifecycle, story());
    lifecycle.connected(1, "bob again");
    tell(
        &lifecycle,
        vec![message(19, "bob again", SessionEvent::Connected)],
    );
    assert_eq!(faults_of(&lifecycle), [("lost", 1)]);
    let mut end = message(20, "bob", left("r"));
    end.last = false;
    tell(
        &lifecycle,
        vec![end, message(20, "bob", SessionEvent::Disconnected)],
    );
    assert_eq!(faults_of(&lifecycle), []);
}

#[test]
fn a_gap_is_detected() {
    let found = faults(|story| {
        story.push(Message {
            offset: at(30),
            last: true,
            told: Content::Gap,
        });
    });
    assert_eq!(found, [("gaps", 1)]);
}

#[test]
fn a_session_must_stay_in_exactly_one_own_room() {
    let faults_with = |changes: &[SessionEvent]| {
        let lifecycle = Lifecycle::new();
        lifecycle.expect_own_rooms("user:");
        lifecycle.connected(lifecycle.client("ann"), "ann");
        let story = (10..).zip([SessionEvent::Connected].iter().chain(changes));
        let story = story.map(|(index, fate)| message(index, "ann", fate.clone()));
        tell(&lifecycle, story.collect());
        faults_of(&lifecycle)
    };
    assert_eq!(faults_with(&[joined("user:ann")]), []);
    assert_eq!(faults_with(&[]), [("lost", 1)]);
    for change in [left("user:ann"), joined("user:bob")] {
        assert_eq!(faults_with(&[joined("user:ann"), change]), [("phantom", 1)]);
    }
}
