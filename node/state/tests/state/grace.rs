//! Tests that a change of the retention settings can be undone during its grace period.

use roomcast_proto::command::command::Body;
use roomcast_state::{HistoryFrom, OpResult, Removals, ReplayPoint};
use roomcast_types::ids::Position;

use crate::group::{Group, reload};
use crate::script;

const INBOX: &str = "room_rules=/:inbox*:900000000:0";
const DAY_MS: u64 = 86_400_000;

fn settle(group: &mut Group, line: &str) {
    group.line(line);
    for _ in 0..100 {
        reload(group);
        if !group.state.has_backlog() {
            return;
        }
        group.line("tick");
    }
    panic!("the backlog does not end");
}

/// Returns a group in which only a rule retains five events.
fn with_inbox(settings: &str) -> Group {
    let mut group = Group::configured(&format!("{INBOX} {settings}"));
    group.line(&format!("configure grace_ms={DAY_MS}"));
    group.ops(&["publish server / to=inbox x"; 5]);
    settle(&mut group, "tick +600000");
    group
}

/// Returns the length of the inbox's history, and whether it is complete.
fn inbox(group: &Group) -> (usize, bool) {
    let page = (group.state).room_events("/", "inbox", HistoryFrom::Oldest, 9_999);
    (page.positions.len(), page.complete)
}

fn hidden(group: &Group) -> Option<u64> {
    group.state.grace().map(|it| it.hidden_events)
}

fn preview(group: &Group, settings: &str) -> Removals {
    let command = script::command(&format!("configure {settings}"), &[]).expect("a command");
    let Some(Body::Configure(configure)) = command.body else {
        unreachable!();
    };
    let proposed = configure.settings.expect("settings");
    group.state.removals(&proposed, group.state.log_time_us())
}

#[test]
fn putting_a_rule_back_restores_its_events_and_those_published_meanwhile() {
    let mut group = with_inbox("");
    settle(&mut group, "configure room_rules=none");
    assert_eq!((inbox(&group), hidden(&group)), ((0, false), Some(5)));
    assert!(group.state.floor("/") > Position::ZERO);
    for _ in 0..30 {
        group.ops(&["publish server / to=inbox x"; 100]);
    }
    assert_eq!(inbox(&group), (3_000, false));
    settle(&mut group, &format!("tick +{}", DAY_MS - 1));
    assert_eq!((inbox(&group), hidden(&group)), ((0, false), Some(3_005)));
    assert_eq!(group.state.payloads(0..=group.index).len(), 3_005);
    settle(&mut group, &format!("configure {INBOX}"));
    assert_eq!((inbox(&group), hidden(&group)), ((3_005, true), None));
    assert_eq!(group.state.floor("/"), Position::ZERO);
}

#[test]
fn hidden_events_are_dropped_when_the_period_ends_or_is_ended() {
    let mut group = with_inbox("");
    settle(&mut group, "configure room_rules=none");
    let grace = group.state.grace().unwrap();
    assert_eq!(group.state.next_due(), Some(grace.ends_us));
    let earlier = format!("configure confirm={}", grace.last_index - 1);
    settle(&mut group, &earlier);
    assert_eq!(hidden(&group), Some(5));
    let confirm = format!("configure confirm={}", grace.last_index);
    for end in [&format!("tick +{DAY_MS}"), &confirm, "configure grace_ms=0"] {
        let mut group = group.clone();
        settle(&mut group, end);
        assert_eq!((group.state.counts().events, hidden(&group)), (0, None));
        settle(&mut group, &format!("configure {INBOX}"));
        assert_eq!(inbox(&group), (0, false));
    }
}

#[test]
fn only_changes_that_retain_less_count_towards_the_limit_on_periods() {
    let mut group = with_inbox("");
    settle(&mut group, "configure room_rules=none");
    for last in (1..=30).chain((15..30).rev()) {
        settle(&mut group, &format!("configure room_rules=/:a:0:{last}"));
    }
    assert_eq!(group.state.grace().unwrap().periods, 16);
    assert_eq!(hidden(&group), Some(5));
    settle(&mut group, "configure room_rules=none");
    assert_eq!(hidden(&group), Some(0));
}

#[test]
fn a_former_rule_still_protects_its_events_from_a_flood() {
    let mut group = with_inbox("retention_count=40");
    settle(&mut group, "configure room_rules=none");
    for n in 0..100 {
        group.ops(&[&format!("publish server / to=job{n} x")]);
    }
    settle(&mut group, &format!("configure {INBOX}"));
    assert_eq!(inbox(&group), (5, true));
}

#[test]
fn a_former_rule_does_not_take_the_protection_of_a_current_one() {
    for wait in ["tick", "tick +600000"] {
        let mut group = with_inbox("retention_count=40");
        settle(&mut group, "configure room_rules=/:*:900000000:0");
        for n in 0..100 {
            if n == 30 {
                settle(&mut group, wait);
                settle(&mut group, &format!("configure {INBOX}"));
            }
            group.ops(&[&format!("publish server / to=job{n} x")]);
        }
        assert_eq!(inbox(&group), (5, true));
    }
}

#[test]
fn a_busy_room_loses_its_own_events_before_hidden_ones() {
    let mut group = with_inbox("retention_count=100");
    for n in 0..30 {
        group.ops(&[&format!("publish server / to=inbox{n} x")]);
    }
    settle(&mut group, "tick +600000");
    settle(&mut group, "configure room_rules=/:gauge:0:1");
    group.ops(&["publish server / to=chat x"; 200]);
    assert_eq!(hidden(&group), Some(35));
}

#[test]
fn hiding_events_takes_little_memory_and_an_undo_returns_it() {
    let mut group = Group::configured("");
    for n in 0..500 {
        group.ops(&[&format!("publish server / to=job{n} x")]);
    }
    settle(&mut group, "tick +2000");
    let before = group.state.memory_bytes();
    settle(&mut group, "configure retention_ms=1000 grace_ms=9000000");
    assert_eq!(hidden(&group), Some(500));
    assert!(group.state.memory_bytes() < before + before / 4);
    settle(&mut group, "configure retention_ms=600000");
    assert!(group.state.memory_bytes() < before + 100);
}

#[test]
fn a_join_reports_hidden_events_as_a_gap_and_replays_them_once_they_are_restored() {
    let mut group = with_inbox("");
    group.ops(&["publish server / to=inbox x", "connect s1 pid=p1 /"]);
    for (rules, expected) in [("room_rules=none", (1, false)), (INBOX, (5, true))] {
        settle(&mut group, &format!("configure {rules}"));
        let [OpResult::Joined(outcome)] = &group.ops(&["join s1#1 inbox after=7:1.0"])[..] else {
            panic!("the join fails");
        };
        let (join, event) = (Position::new(group.index, 0), Position::ZERO);
        let (socket, from) = (script::socket_id(1), ReplayPoint { join, event });
        let page = group.state.join_replay_page(&socket, from, 99).unwrap();
        assert_eq!((page.positions.len(), outcome.complete), expected);
    }
}

#[test]
fn a_shorter_retention_does_not_keep_acknowledged_events_for_the_former_maximum() {
    let settings = "retention_ms=9000000 retention_min_ms=120000";
    let mut group = Group::configured(settings);
    group.ops(&["connect s1 pid=p1 /", "publish server / x"]);
    let ack = format!("ack s1#1 7:{}.1", group.index);
    settle(&mut group, "configure retention_ms=1000 grace_ms=9000000");
    settle(&mut group, "tick +200000");
    assert_eq!(hidden(&group), Some(1));
    group.ops(&[&ack]);
    settle(&mut group, "tick +200000");
    assert_eq!(group.state.counts().events, 0);
}

#[test]
fn a_preview_counts_what_a_change_would_remove_or_restore() {
    let counts = |it: Removals| (it.expired, it.evicted, it.restored, it.grace_ms);
    let mut group = with_inbox("");
    group.ops(&["publish server / to=inbox x"]);
    for (change, expired, evicted) in [
        ("room_rules=none", 5, 0),
        ("room_rules=/:inbox:0:3", 2, 0),
        ("retention_ms=1", 0, 0),
        ("retention_count=4", 0, 2),
    ] {
        let expected = (expired, evicted, 0, DAY_MS);
        assert_eq!(counts(preview(&group, change)), expected, "{change}");
        let mut changed = group.clone();
        settle(&mut changed, &format!("configure {change}"));
        assert_eq!(inbox(&changed).0 as u64, 6 - expired - evicted);
    }
    settle(&mut group, "configure room_rules=none");
    assert_eq!(counts(preview(&group, INBOX)), (0, 0, 5, DAY_MS));
    assert_eq!(counts(preview(&group, "grace_ms=0")), (0, 5, 0, 0));
}
