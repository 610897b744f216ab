//! Tests that retention is fair between rooms, and that it reports when a limit cuts into a window.

use prost::Message;
use roomcast_state::{FEATURE_LEVEL, GroupState, HistoryFrom};

use crate::group::Group;
use crate::script;

fn group_with(settings: &str) -> Group {
    let mut group = Group::new();
    group.line(&format!("level {FEATURE_LEVEL}"));
    group.line(&format!("configure {settings}"));
    group
}

fn is_whole(group: &Group, room: &str) -> bool {
    let page = group.state.room_events("/", room, HistoryFrom::Oldest, 1);
    page.complete && !page.positions.is_empty()
}

#[test]
fn a_quiet_room_keeps_its_events_regardless_of_who_fills_the_busy_one() {
    let users: Vec<String> = (3..100).map(|n| format!("s{n}#1")).collect();
    let users: Vec<&str> = users.iter().map(String::as_str).collect();
    let cases: [(&str, &[&str]); 4] = [
        ("server", &["server"]),
        ("s1#1", &["s1#1"]),
        ("s2#1", &["s2#1"]),
        ("server", &users),
    ];
    for limit in ["retention_count=200", "retention_bytes=20000"] {
        for (quiet, busy) in cases {
            let mut group = group_with(limit);
            group.ops(&["connect s1 pid=p1 /"]);
            for n in 2..100 {
                group.ops(&[&format!("connect s{n} pid=p{n} / as=user{n}")]);
            }
            for n in 0..30 {
                group.ops(&[&format!("publish {quiet} / to=quiet{} x", n % 10)]);
            }
            for (n, publisher) in busy.iter().cycle().take(1_000).enumerate() {
                group.ops(&[&format!("publish {publisher} / to=other{n},busy x")]);
            }
            assert!(!is_whole(&group, "busy"));
            let all_whole = (0..10).all(|n| is_whole(&group, &format!("quiet{n}")));
            assert!(all_whole, "{limit}, {quiet}");
        }
    }
}

#[test]
fn a_user_displaces_no_other_events_by_flooding_one_room_or_many() {
    for rooms in [1, 1_000] {
        let mut group = group_with("retention_count=200");
        group.ops(&["connect s1 pid=p1 / as=eve"]);
        group.ops(&["publish server / to=r0 x"; 20]);
        let first = group.index;
        for n in 0..1_000 {
            group.ops(&[&format!("publish s1#1 / to=r{} x", n % rooms)]);
        }
        assert_eq!(group.state.payloads(first..=first).len(), 20);
    }
}

#[test]
fn removing_a_room_rule_drops_its_events_in_slices() {
    let mut group = group_with("retention_ms=1000 room_rules=/:a:0:9000");
    for _ in 0..10 {
        group.ops(&["publish server / to=a x"; 500]);
    }
    for line in ["tick +1000"; 10] {
        group.line(line);
    }
    assert_eq!(group.state.counts().events, 5_000);
    assert_eq!(group.state.next_due(), None);
    group.line("configure room_rules=none");
    assert!((3_900..5_000).contains(&group.state.counts().events));
    assert!(GroupState::decode(&group.state.encode()).unwrap() == group.state);
    for line in ["tick"; 10] {
        group.line(line);
    }
    assert_eq!(group.state.counts().events, 0);
}

#[test]
fn a_limit_that_cuts_into_a_window_is_reported() {
    let mut state = group_with("retention_count=2 keys_max=1 resume_window_ms=1000").state;
    let mut sequence = 0;
    let mut cuts = |elapsed_ms: u64, key: &str| {
        sequence += 1;
        let publish = format!("publish server / to=a {key} x");
        let entry = script::command(&format!("batch 10 {sequence} +{elapsed_ms}"), &[&publish]);
        let entry = entry.expect("a command").encode_to_vec().into();
        let applied = state.apply_with_details(state.position().index + 1, &entry);
        let cuts = applied.expect("a valid entry").1.cuts;
        (cuts.events, cuts.keys)
    };
    assert_eq!(cuts(0, "key=a"), (0, 0));
    assert_eq!(cuts(1_001, "key=b"), (0, 1));
    assert_eq!(cuts(0, ""), (0, 0), "the evicted event was old enough");
    assert_eq!(cuts(0, ""), (1, 0));
}
