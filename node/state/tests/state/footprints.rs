//! Fixes the bytes that each kind of change counts for. They decide which operations are rejected,
//! so replicas of different versions must agree on them.

use crate::group::Group;
use crate::script::socket_id;

/// Returns the bytes of the events and of the sessions of the only namespace.
fn counted(group: &Group) -> (i64, i64) {
    let memory = group.state.heaviest_namespace().expect("a namespace");
    (memory.event_bytes as i64, memory.session_bytes as i64)
}

#[test]
fn each_operation_counts_for_a_fixed_number_of_bytes() {
    // What a publish reserves for one durable subscriber.
    let pin = 68;
    let (mut group, mut total) = (Group::configured(""), (0, 0));
    let session = 1_040 + 2 * socket_id(1).to_string().len() as i64;
    for (line, events, sessions) in [
        ("connect s1 pid=p1 /", 4_000, session + 1_500),
        (
            "connect s2 pid=p2 / as=ada data=12 token=1:t1",
            0,
            session + 206,
        ),
        ("connect s3 pid=p3 / name=mail", 0, session + 736),
        ("join s1#1 hall", 0, 628),
        ("join s2#1 hall", 0, 430),
        ("join s3#1 hall", 0, 430),
        ("set-status s2#1 123", 0, 6),
        ("publish server / to=hall", 144 + pin, 0),
        ("publish server / to=hall", 96 + pin, 0),
        ("publish server / to=hall key=key", 302 + pin, 0),
        ("publish server / to=aa,b,c", 946, 0),
        ("leave s1#1 hall", 0, 6),
        ("join s1#1 aa last=1", -194, 756),
        ("away s1#1", 0, 0),
    ] {
        group.ops(&[line]);
        total = (total.0 + events, total.1 + sessions);
        assert_eq!(counted(&group), total, "{line}");
    }
}

#[test]
fn a_deleted_room_counts_for_its_tombstone_until_it_is_created_again() {
    let mut group = Group::configured("retention_ms=1000");
    group.ops(&["connect s1 pid=p1 /", "publish server / to=hall"]);
    group.line("tick +1000");
    assert_eq!(counted(&group).0, 4_168);
    group.ops(&["join s1#1 hall"]);
    assert_eq!(counted(&group).0, 4_000);
}

/// Returns the bytes of four events, two of which are charged to two shares of one identity.
fn with_charged_events(settings: &str) -> i64 {
    let settings = format!("retention_ms=1000 retention_count=4 {settings}");
    let mut group = Group::configured(&settings);
    group.ops(&["connect s1 pid=p1 / as=ada"]);
    for room in ["a", "b", "a", "a"] {
        group.ops(&[&format!("publish s1#1 / to={room}")]);
    }
    counted(&group).0
}

#[test]
fn charged_events_count_for_their_accounts() {
    let (events, rooms, accounts) = (2 * 96 + 2 * 112, 2 * 240, 3 * 216);
    assert_eq!(with_charged_events(""), 4_000 + events + rooms + accounts);
}

#[test]
fn only_a_rule_that_ends_before_the_retention_needs_rechecks() {
    let with_rule = |ms| with_charged_events(&format!("room_rules=/:*:{ms}:0"));
    let [shorter, equal, longer] = [999, 1_000, 1_001].map(with_rule);
    assert_eq!((shorter, equal), (longer + 2 * 64, longer));
}
