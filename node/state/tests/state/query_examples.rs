//! Tests the queries whose results the reference model does not predict.

use roomcast_state::queries::{self, Query, RoomUpdate};
use roomcast_state::{Fate, Revoked};
use roomcast_types::ids::Position;
use roomcast_types::limits::PAGE_BYTES_MAX;

use crate::group::Group;
use crate::script::socket_id;

fn group_after(lines: &[&str]) -> Group {
    let mut group = Group::configured("");
    group.ops(lines);
    group
}

#[test]
fn a_page_of_sockets_is_filled_exactly_to_its_byte_limit() {
    let others = 128 + "ada".len() + format!(r#""{}","hall","#, socket_id(1)).len();
    for (excess, count) in [(0, 64), (1, 63)] {
        let mut group = group_after(&[]);
        let data = "1".repeat(PAGE_BYTES_MAX / 64 - others + excess);
        for n in 1..=65 {
            group.ops(&[&format!(
                "connect s{n} pid=p{n} / as=ada rooms=hall data={data}"
            )]);
        }
        let query = queries::Sockets {
            namespace: "/".into(),
            rooms: Vec::new(),
            except: Vec::new(),
            search: String::new(),
            after: None,
            limit: 100,
        };
        let (page, next) = query.run(&group.state);
        assert_eq!(
            (page.len(), next),
            (usize::from(count), Some(socket_id(count)))
        );
    }
}

#[test]
fn a_page_of_members_ends_after_the_member_that_exceeds_its_bytes() {
    let group = group_after(&[
        "connect s1 pid=p1 / rooms=a data=123",
        "set-status s1#1 45",
        "connect s2 pid=p2 / rooms=a data=6",
        "connect s3 pid=p3 / rooms=a",
    ]);
    for (bytes_max, count, next) in [(4, 1, Some(1)), (5, 2, Some(2)), (6, 3, None)] {
        let query = queries::RoomMembers {
            namespace: "/".into(),
            room: "a".into(),
            after: None,
            limit: 9,
            bytes_max,
            include_away: true,
        };
        let (page, statuses) = query.run(&group.state);
        assert_eq!(
            (page.members.len(), page.next),
            (count, next.map(socket_id))
        );
        assert_eq!(statuses[0].as_deref(), Some(&b"45"[..]));
    }
}

#[test]
fn changes_list_only_the_sockets_and_rooms_that_changed_after_a_position() {
    let mut group = group_after(&[
        "connect s1 pid=p1 / rooms=a",
        "connect s2 pid=p2 / rooms=a,b",
    ]);
    let after = Position::new(group.index, 1);
    group.ops(&["leave s1#1 a", "connect s3 pid=p3 / rooms=a"]);
    let (state, [left, joined]) = (&group.state, [1, 3].map(socket_id));
    let query = queries::ChangedMembers {
        namespace: "/".into(),
        room: "a".into(),
        after,
    };
    assert_eq!(query.run(state), Some(vec![left, joined]));
    let query = queries::RoomChanges {
        namespace: "/".into(),
        room: "a".into(),
        after: Some(after),
    };
    let RoomUpdate::Changes(changes) = query.run(state) else {
        panic!("the changes are not known");
    };
    assert!(
        changes
            .iter()
            .map(|it| (it.0, it.1.is_some()))
            .eq([(left, false), (joined, true)])
    );

    let records = queries::RecentRecords { after, limit: 9 }.run(state);
    let records = Vec::from_iter(records.iter().map(|it| (it.0.socket, it.1.is_some())));
    assert_eq!(records, [(left, false), (joined, true), (joined, false)]);
    let query = queries::ExistingRooms {
        namespace: "/".into(),
        rooms: vec!["a".into(), "c".into()],
    };
    assert_eq!(query.run(state), (2, vec![true, false]));
}

#[test]
fn revocations_are_listed_with_their_remaining_time() {
    let mut group = group_after(&[
        "revoke identity=ada issued=5 for=30",
        "revoke token=t for=30",
    ]);
    group.line("tick +10");
    let (state, revoked) = (&group.state, Revoked::Identity("ada".into()));
    assert_eq!(state.revocation_count(), 2);
    let query = queries::Revocations {
        after: None,
        limit: 1,
        now_ms: 0,
    };
    assert_eq!(query.run(state), [(revoked.clone(), 5, 20_000)]);
    let found = queries::RevocationOf { revoked }.run(state);
    assert_eq!(found.map(|it| it.until_us), Some(30_000));
    for (issued_s, expected) in [(5, true), (6, false)] {
        let query = queries::IsRevoked {
            identity: Some("ada".into()),
            issued_s,
            id: String::new(),
        };
        assert_eq!(query.run(state), expected);
    }
}

#[test]
fn an_event_is_found_by_its_key_and_a_miss_is_explained() {
    let group = group_after(&[
        "connect s1 pid=p1 / rooms=a",
        "publish server / key=first",
        "leave s1#1 a",
        "publish server / key=second",
        "join s1#1 b c",
        "publish server /",
        "leave s1#1 c",
    ]);
    let (state, at) = (&group.state, Position::new(group.index, 3));
    assert_eq!(state.events_of_key("/", "second"), [at]);
    assert_eq!(state.last_event(), Position::new(group.index, 5));
    let session = state.session_by_id(&socket_id(1)).unwrap();
    for (room, fate) in [
        ("a", Fate::LeftBefore("a".into())),
        ("b", Fate::JoinedLater("b".into())),
        ("c", Fate::JoinedLater("c".into())),
        ("d", Fate::Elsewhere),
    ] {
        assert_eq!(state.fate(session, at, &[room.into()], &[]), fate);
    }
}

#[test]
fn an_encoded_query_shows_its_cost() {
    fn cost(query: impl Query) -> (bool, bool) {
        (
            queries::is_unpaged(&query.encode()),
            queries::is_slow(&query.encode()),
        )
    }
    assert_eq!(
        cost(queries::ChangedMembers {
            namespace: "/".into(),
            room: "a".into(),
            after: Position::ZERO
        }),
        (true, false)
    );
    assert_eq!(cost(queries::NamespaceSizes), (true, true));
}

#[test]
fn only_a_list_that_visits_many_items_is_a_long_scan() {
    let mut cell = crate::cell::Cell::new("");
    for batch in 0..9 {
        let rooms = Vec::from_iter((0..1_000).map(|it| format!("r{batch}.{it}"))).join(",");
        cell.done(&[format!("publish server /large to={rooms} x")]);
    }
    cell.done(&[
        "connect s1 pid=p1 /large rooms=r",
        "connect s2 pid=p2 /small",
    ]);
    for (namespace, is_long) in [("/large", true), ("/small", false), ("/none", false)] {
        let query = queries::RoomNames {
            namespace: namespace.into(),
            search: String::new(),
            after: None,
            limit: 1,
        };
        assert_eq!(queries::is_long_scan(&cell.state, &query.encode()), is_long);
        let query = queries::RoomSizes { page: query };
        assert_eq!(queries::is_long_scan(&cell.state, &query.encode()), is_long);
    }
    for (names, is_long) in [(1, false), (100, true)] {
        let query = queries::Sockets {
            namespace: "/large".into(),
            rooms: vec!["r".into(); names],
            except: vec!["x".into(); names],
            search: String::new(),
            after: None,
            limit: 1,
        };
        assert_eq!(queries::is_long_scan(&cell.state, &query.encode()), is_long);
    }
}
