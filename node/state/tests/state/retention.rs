//! Tests that retention is fair between rooms, and that it reports when a limit cuts into a window.

use prost::Message;
use roomcast_state::{GroupState, HistoryFrom, OpResult, ReplayPoint};

use crate::group::Group;
use crate::script;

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
            let mut group = Group::configured(limit);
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
        let mut group = Group::configured("retention_count=200");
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
    let mut group = Group::configured("retention_ms=1000 room_rules=/:a:0:9000");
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
    let mut state = Group::configured("retention_count=2 keys_max=1 resume_window_ms=1000").state;
    let mut sequence = 0;
    let mut cuts = |elapsed_ms: u64, key: &str| {
        sequence += 1;
        let publish = format!("publish server / to=a {key} x");
        let entry = script::command(&format!("batch 10 {sequence} +{elapsed_ms}"), &[&publish]);
        let entry = entry.expect("a command").encode_to_vec().into();
        let applied = state.apply_entry(state.position().index + 1, &entry);
        let cuts = applied.expect("a valid entry").cuts;
        (cuts.events, cuts.keys)
    };
    assert_eq!(cuts(0, "key=a"), (0, 0));
    assert_eq!(cuts(1_001, "key=b"), (0, 1));
    assert_eq!(cuts(0, ""), (0, 0), "the evicted event was old enough");
    assert_eq!(cuts(0, ""), (1, 0));
}

#[test]
fn a_flood_of_small_rooms_displaces_no_event_that_a_rule_retains() {
    let rules = "room_rules=/:gauge:0:1,/:inbox:9000000:0";
    for wait in ["tick", "tick +1000"] {
        let mut group =
            Group::configured(&format!("retention_ms=1000 retention_count=200 {rules}"));
        group.ops(&["publish server / to=gauge x"]);
        group.ops(&["publish server / to=inbox x"; 40]);
        group.line(wait);
        for n in 0..1_000 {
            group.ops(&[&format!("publish server / to=job{n} x")]);
        }
        assert!(is_whole(&group, "gauge") && is_whole(&group, "inbox"));
    }
}

#[test]
fn a_join_still_gets_a_last_value_that_is_displaced_at_once() {
    let settings = "room_rules=/:gauge:0:1 retention_min_ms=120000";
    let mut group = Group::configured(settings);
    group.ops(&["publish server / to=gauge x"]);
    group.line("tick +600000");
    let join = ["connect s1 pid=p1 /", "join s1#1 gauge last=1"];
    group.ops(&[join[0], join[1], "publish server / to=gauge x"]);
    let session = group.state.session_by_id(&script::socket_id(1));
    let point = ReplayPoint {
        join: session.expect("it has connected").connected_at.next(),
        ..ReplayPoint::default()
    };
    let page = group
        .state
        .join_replay_page(&script::socket_id(1), point, 9);
    assert!(page.is_some_and(|page| page.positions.len() == 1 && !page.lost));
    group.line("tick +30000");
    assert_eq!(group.state.counts().events, 1);
}

#[test]
fn deleting_a_last_value_frees_its_room() {
    let mut group = Group::configured("room_rules=/:gauge:0:1");
    group.ops(&["publish server / to=gauge x"]);
    let delete = format!("delete / 7:{}.0", group.index);
    group.line("tick +600000");
    assert_eq!(group.ops(&[&delete]), [OpResult::Done]);
    assert!(!group.state.is_room("/", "gauge"));
}

#[test]
fn a_last_value_does_not_make_sessions_remember_every_room() {
    let mut group =
        Group::configured("retention_ms=1000 lifecycle_records=0 room_rules=/:gauge:0:1");
    group.ops(&[
        "connect s1 pid=p1 / rooms=gauge",
        "publish server / to=gauge x",
    ]);
    group.ops(&["leave s1#1 gauge"]);
    let sizes = [(); 2].map(|()| {
        for _ in 0..200 {
            group.ops(&["join s1#1 a", "publish server / to=a x", "leave s1#1 a"]);
            group.line("tick +1000");
        }
        group.state.encode().len()
    });
    assert!(sizes[1] < sizes[0] + 100, "{sizes:?}");
}

#[test]
fn an_upgrade_ends_the_early_drops_that_nobody_has_asked_for() {
    const HOUR_MS: u64 = 3_600_000;
    // The settings, and whether events that nobody waits for survive half of their retention.
    let cases = [
        ("retention_ms=7200000", true),
        ("retention_overrides=/:7200000", true),
        ("retention_min_ms=1000 retention_overrides=/:7200000", true),
        ("retention_ms=7200000 retention_min_ms=1000", false),
        ("retention_overrides=/:7200000:1000", false),
    ];
    for (settings, survives) in cases {
        let mut group = Group::replaying(10, settings);
        group.ops(&["publish server / to=a x"]);
        let mut without_upgrade = group.clone();
        group.raise();
        for group in [&mut group, &mut without_upgrade] {
            group.line(&format!("tick +{HOUR_MS}"));
        }
        assert_eq!(is_whole(&group, "a"), survives, "{settings}");
        assert!(!is_whole(&without_upgrade, "a"), "{settings}");
        group.line(&format!("tick +{HOUR_MS}"));
        assert!(!is_whole(&group, "a"), "{settings}");
    }
}
