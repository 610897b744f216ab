//! Examples of closing, purging and moving namespaces. `model_fences` has the random tests.

use roomcast_proto::command::{self, op::Kind};
use roomcast_state::{Counts, Effect, Fence, HistoryFrom, OpResult, Refusal};
use roomcast_types::ids::Position;

use crate::cell::Cell;
use crate::group::Group;
use crate::script;

const STALE: OpResult = OpResult::Refused(Refusal::Stale);
const INVALID: OpResult = OpResult::Refused(Refusal::Invalid);
const SHORT: &str = "retention_ms=3000 retention_min_ms=1000 resume_window_ms=5000 \
    key_window_ms=3000 subscriber_window_ms=5000";

fn fenced(fence: Fence) -> OpResult {
    OpResult::Refused(Refusal::Fenced(fence))
}

/// Returns a cell with a session, a durable subscriber and a key in `/a`, and their event.
fn with_customer() -> (Cell, Position) {
    let mut cell = Cell::new(SHORT);
    cell.done(&[
        "connect s1 pid=p1 /a rooms=r",
        "connect s2 pid=p2 /a rooms=r name=mail",
        "publish server /a to=r key=k x",
    ]);
    let event = Position::new(cell.index(), 2);
    (cell, event)
}

/// Connects more sessions than one entry can disconnect.
fn connect_crowd(cell: &mut Cell) {
    let rooms = Vec::from_iter((0..30).map(|n| format!("r{n}"))).join(",");
    let connect = |n| format!("connect s{n} pid=p{n} /a rooms={rooms}");
    cell.done(&Vec::from_iter((10..210).map(connect)));
}

/// Returns the numbers of away sessions, events and keys.
fn contents(cell: &Cell) -> (usize, usize, usize) {
    let counts = cell.state.counts();
    (counts.away, counts.events, counts.keys)
}

#[test]
fn a_fence_rejects_every_write_from_its_position_on() {
    let writes = [
        "connect s3 pid=p3 /a",
        "connect s3 pid=p3 /a-new",
        "resume p1 /a",
        "resume p1 /a moved=yes",
        "resume - /a name=mail",
        "join s1#1 q",
        "leave s1#1 r",
        "ack s2#1 7:1.0",
        "set-status s1#1 x",
        "set-data s1 /a x",
        "publish s1#1 /a to=r x",
        "publish server /a request=1 x",
        "publish server /a-new x",
        "sockets-join /a q",
        "sockets-leave /a r",
        "disconnect-sockets /a",
    ];
    for (change, fence, deletion) in [
        ("fence close /a*", Fence::Closed, OpResult::Done),
        ("fence begin /a*", Fence::Leaving, fenced(Fence::Leaving)),
    ] {
        let (mut cell, event) = with_customer();
        let accepted = ["publish s1#1 /a to=r x", change, "publish server /b x"];
        let results = cell.ops(&[&accepted[..], &writes[..]].concat());
        assert_eq!(results[..3], vec![OpResult::Done; 3]);
        assert_eq!(results[3..], vec![fenced(fence); writes.len()]);
        assert_eq!(contents(&cell), (2, 3, 1));
        assert_eq!(cell.op(&format!("delete /a 7:{}.2", event.index)), deletion);
    }
}

#[test]
fn a_fence_rejects_a_token_renewal() {
    let mut group = Group::configured("");
    group.ops(&["connect s1 pid=p1 /a"]);
    let kind = Some(Kind::Renew(command::Renew {
        socket: script::reference("s1#1"),
        ..command::Renew::default()
    }));
    let ops = vec![script::operation("fence close /a"), command::Op { kind }];
    assert_eq!(group.batch(ops), [OpResult::Done, fenced(Fence::Closed)]);
}

#[test]
fn a_change_needs_valid_patterns() {
    let mut cell = Cell::new("");
    assert_eq!(cell.op("fence close /a b"), INVALID);
    assert_eq!(cell.fence("/a"), None);
}

#[test]
fn sessions_are_disconnected_once_and_in_slices_before_a_release() {
    let mut cell = Cell::new("");
    connect_crowd(&mut cell);
    cell.done(&["connect s1 /a recovery=off", "connect s2 pid=p2 /b"]);
    cell.done(&["fence begin /a"]);
    assert!(cell.pending() == 1 && cell.state.connected_count() > 100);
    let early = cell.split_off(8);
    assert_eq!(cell.op(&early.ticket()), STALE);
    cell.wait(0);
    let excluded = cell.effects.iter().filter_map(|effect| match effect {
        Effect::Excluded {
            socket,
            fence: Fence::Leaving,
            ..
        } => Some(socket.0[0]),
        _ => None,
    });
    assert!(excluded.eq([1].into_iter().chain(10..210u8)));
    assert_eq!(
        (cell.state.connected_count(), cell.state.away_count()),
        (1, 200)
    );
    assert_eq!(
        cell.op(&early.ticket()),
        STALE,
        "a client may have a later offset"
    );
    let ticket = cell.split_off(9).ticket();
    cell.done(&[ticket]);
}

#[test]
fn a_closed_namespace_can_be_resumed_until_it_has_aged() {
    let (mut cell, event) = with_customer();
    cell.done(&["fence close /a"]);
    cell.done(&["fence open /a"]);
    assert_eq!(cell.resume("p1 /a"), Some(vec![event]));
    cell.done(&["fence close /a"]);
    cell.wait(5_000);
    assert_eq!(contents(&cell), (0, 0, 0));
}

#[test]
fn a_moving_namespace_ages_only_one_resume_window_after_the_split() {
    for (is_abandoned, resumes) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut cell, event) = with_customer();
        cell.done(&["fence begin /a"]);
        cell.wait(3_600_000);
        if is_abandoned {
            cell.done(&["fence abandon"]);
        } else {
            cell = cell.split_off(8);
            cell.wait(3_600_000);
            cell.wait(2_000);
            cell.done(&["fence accept"]);
        }
        cell.wait(4_999);
        assert_eq!(contents(&cell), (2, 1, 1));
        if resumes {
            assert_eq!(cell.resume("p1 /a"), Some(vec![event]));
            assert_eq!(cell.resume("- /a name=mail"), Some(vec![event]));
            let repeated = cell.op("publish server /a to=r key=k x");
            assert_eq!(repeated, OpResult::Duplicate { first: event });
        } else {
            cell.wait(1);
            assert_eq!(contents(&cell), (0, 0, 0));
        }
    }
}

const ROOMS: [&str; 4] = ["hidden", "ruled", "pinned", "recent"];

/// Returns a cell whose namespace `/a` retains events for every possible reason.
fn with_all_kinds_of_data() -> Cell {
    let rule = "room_rules=/a:ruled:900000000:0";
    let mut cell = Cell::new(&format!(
        "lifecycle_records=0 retention_ms=1000 retention_min_ms=1000 {rule},/a:hidden:900000000:0"
    ));
    cell.line("configure grace_ms=86400000");
    cell.done(&["connect s1 pid=p1 /a as=u name=mail rooms=pinned"]);
    for room in ROOMS {
        cell.wait(2_000);
        let publish = |n| format!("publish s1#1 /a to={room} key={room}{n} x");
        cell.done(&Vec::from_iter((0..800).map(publish)));
    }
    cell.line(&format!("configure {rule}"));
    connect_crowd(&mut cell);
    cell.wait(0);
    assert_eq!(cell.state.grace().map(|it| it.hidden_events), Some(800));
    assert_eq!(cell.state.counts().spared, 800);
    cell
}

/// Only the fence and the namespace's tombstone remain, also after the namespace is used again.
fn assert_purged(cell: &mut Cell) {
    assert_eq!(
        (cell.state.counts(), cell.pending()),
        (Counts::default(), 0)
    );
    assert_eq!(cell.state.first_needed_index(), None);
    assert!(
        cell.state.memory_bytes() < 2_000,
        "{}",
        cell.state.memory_bytes()
    );
    assert!(cell.fence("/a").is_some());
    for line in ["fence force /a", "publish server /a to=other x"] {
        cell.done(&[line]);
        for room in ROOMS {
            let page = cell.state.room_events("/a", room, HistoryFrom::Oldest, 9);
            assert!(page.positions.is_empty() && !page.complete, "{room}");
        }
    }
    assert_eq!(cell.resume("p10 /a"), None);
    assert_eq!(cell.resume("- /a as=u name=mail"), None);
}

#[test]
fn a_purge_removes_everything_in_slices_and_leaves_a_gap() {
    let mut cell = with_all_kinds_of_data();
    assert_eq!(cell.op("fence purge /a"), STALE);
    cell.done(&["fence close /a", "fence purge /a"]);
    let size = |cell: &Cell| cell.state.payloads(0..=cell.index()).len() + contents(cell).2;
    for _ in 0..200 {
        if cell.pending() == 0 {
            break;
        }
        let before = size(&cell);
        assert_eq!(
            cell.ops(&["fence open /a", "fence force /* /a"]),
            [STALE, STALE]
        );
        assert!(before - size(&cell) <= 2_048);
    }
    assert!(
        !cell
            .effects
            .iter()
            .any(|it| matches!(it, Effect::Expired { .. }))
    );
    assert_purged(&mut cell);
}

#[test]
fn a_new_cell_has_nothing_of_the_namespaces_that_stay() {
    let mut old = with_all_kinds_of_data();
    old.done(&["fence begin /b"]);
    assert_purged(&mut old.split_off(8));
}

#[test]
fn purging_a_moved_namespace_does_not_report_its_sessions_as_ended() {
    let (mut old, _) = with_customer();
    old.done(&["fence begin /a"]);
    let (ticket, records) = (old.split_off(8).ticket(), old.state.record_count());
    old.done(&[ticket.as_str(), "fence purge /a"]);
    assert_eq!(
        (contents(&old), old.state.record_count()),
        ((0, 0, 0), records)
    );
}

#[test]
fn a_delayed_change_does_not_undo_a_newer_one() {
    let mut cell = Cell::new("");
    let seen = cell.index();
    let close = format!("fence close seen={seen} /a");
    let open = format!("fence open seen={seen} /a");
    cell.done(&["publish server /a x"]);
    assert_eq!(cell.ops(&[&close, &open]), [OpResult::Done, STALE]);
    let closed_at = cell.index();
    assert_eq!(cell.op(&open), STALE);
    assert_eq!(cell.fence("/a"), Some(Fence::Closed));
    cell.done(&[format!("fence open seen={closed_at} /a")]);
    assert_eq!(cell.fence("/a"), None);
}

#[test]
fn a_repeated_release_does_not_affect_a_later_split() {
    for is_abandoned in [false, true] {
        let (mut old, _) = with_customer();
        old.done(&["fence begin /a"]);
        let first = old.split_off(8).ticket();
        old.done(&[first.as_str(), "fence begin /b"]);
        let second = old.split_off(9).ticket();
        old.done(&[first]);
        assert_eq!(old.fence("/b"), Some(Fence::Leaving));
        let (step, fence) = match is_abandoned {
            true => ("fence abandon", None),
            false => (second.as_str(), Some(Fence::Elsewhere)),
        };
        old.done(&[step]);
        assert_eq!(old.fence("/a"), Some(Fence::Elsewhere));
        assert_eq!(old.fence("/b"), fence);
    }
}

#[test]
fn a_client_of_a_lost_new_cell_is_not_recovered_in_the_old_cell() {
    let (mut old, event) = with_customer();
    old.done(&["fence begin /a"]);
    let ticket = old.split_off(8).ticket();
    old.done(&[ticket.as_str(), "fence force /a"]);
    assert_eq!(old.resume("p1 /a at=8:99.0"), None);
    assert_eq!(old.resume("- /a name=mail at=8:99.0"), None);
    assert_eq!(old.resume("- /a name=mail"), Some(vec![event]));
    // An unmodified client keeps its offset in its next session.
    old.done(&["connect s3 pid=p3 /a rooms=r"]);
    assert_eq!(old.resume("p3 /a at=8:99.0"), Some(Vec::new()));
}
