//! Tests that other rooms cannot break what a room rule promises.

use roomcast_state::HistoryFrom;
use roomcast_types::ids::Position;

use crate::group::{Group, reload};

const INBOX: &str = "room_rules=/*:inbox*:9000000:0";

/// Publishes `count` events, each to the rooms that its number yields.
fn publish(group: &mut Group, count: usize, rooms: impl Fn(usize) -> String) {
    let lines = Vec::from_iter((0..count).map(|n| format!("publish server / to={} x", rooms(n))));
    for batch in lines.chunks(100) {
        group.ops(&Vec::from_iter(batch.iter().map(String::as_str)));
    }
    reload(group);
}

fn flood(group: &mut Group) {
    publish(group, 1_000, |n| format!("job{n}"));
}

fn retained(group: &Group, room: &str) -> usize {
    let page = group.state.room_events("/", room, HistoryFrom::Oldest, 999);
    page.positions.len()
}

/// Returns a group that protects 100 events, and has 40 in an inbox.
fn with_inbox(settings: &str) -> Group {
    let mut group = Group::configured(&format!("retention_count=400 {settings}"));
    publish(&mut group, 40, |_| "inbox".into());
    group
}

#[test]
fn a_burst_of_gauge_values_evicts_nothing_that_a_rule_covers() {
    let mut group = with_inbox(&format!("{INBOX},/:gauge*:0:1"));
    publish(&mut group, 1_000, |n| format!("gauge{}", n % 50));
    assert_eq!(retained(&group, "inbox"), 40);
}

#[test]
fn an_event_loses_its_protection_when_it_is_displaced_or_its_time_ends() {
    for (rule, wait) in [("0:1", 0), ("0:1", 600_000), ("1000:0", 1_000)] {
        let mut group = with_inbox(&format!("{INBOX},/:gauge*:{rule}"));
        for _ in 0..3 {
            publish(&mut group, 50, |n| format!("gauge{n}"));
            flood(&mut group);
            assert_eq!(retained(&group, "inbox"), 40, "{rule}");
            assert!(retained(&group, "gauge0") > 0, "{rule}");
            group.line(&format!("tick +{wait}"));
        }
    }
}

#[test]
fn protection_follows_changed_rules() {
    for rules in ["", "room_rules=/:*:9000000:0"] {
        let mut group = with_inbox(rules);
        publish(&mut group, 350, |n| format!("gauge{}", n % 50));
        group.line(&format!("configure {INBOX}"));
        flood(&mut group);
        assert_eq!(retained(&group, "inbox"), 40, "{rules}");
    }
}

#[test]
fn a_raise_takes_the_protection_from_displaced_events() {
    let mut group = Group::replaying(8, &format!("retention_count=400 {INBOX},/:gauge*:0:1"));
    group.ops(&["publish server / to=inbox x"; 40]);
    for n in 0..350 {
        group.ops(&[&format!("publish server / to=gauge{} x", n % 50)]);
    }
    group.raise();
    flood(&mut group);
    assert_eq!(retained(&group, "inbox"), 40);
}

#[test]
fn a_value_is_protected_again_after_its_successor_is_deleted() {
    let mut group = with_inbox("room_rules=/:gauge:0:1");
    publish(&mut group, 2, |_| "gauge".into());
    let delete = format!("delete / 7:{}.1", group.index);
    publish(&mut group, 300, |n| format!("job{n}"));
    group.ops(&[&delete]);
    flood(&mut group);
    assert_eq!(retained(&group, "gauge"), 1);
}

#[test]
fn the_notice_of_a_deletion_neither_replaces_a_last_value_nor_keeps_its_room() {
    for (deleted, kept) in [(&[0][..], &[1][..]), (&[1], &[0]), (&[0, 1], &[])] {
        let mut group = Group::configured("room_rules=/:gauge:0:1");
        publish(&mut group, 2, |_| "gauge".into());
        let index = group.index;
        for op in deleted {
            group.ops(&[&format!(
                "publish server / to=gauge deletes=7:{index}.{op} x"
            )]);
        }
        reload(&mut group);
        group.line("tick +9000000");
        (0..30).for_each(|_| group.line("tick"));
        let page = (group.state).room_events("/", "gauge", HistoryFrom::Oldest, 9);
        let kept = Vec::from_iter(kept.iter().map(|op| Position::new(index, *op)));
        assert_eq!(page.positions, kept, "{deleted:?}");
    }
}

#[test]
fn rules_can_use_a_quarter_of_both_limits_at_once() {
    let mut group = with_inbox(&format!("{INBOX} retention_bytes=400000"));
    group.ops(&[&format!("publish server / to=inbox {}", "x".repeat(90_000))]);
    flood(&mut group);
    assert_eq!(retained(&group, "inbox"), 41);
}

fn is_complete(group: &Group, room: &str) -> bool {
    let page = group.state.room_events("/", room, HistoryFrom::Oldest, 1);
    page.complete
}

fn expire(group: &mut Group) {
    group.line("tick +9000000");
    (0..30).for_each(|_| group.line("tick"));
    assert_eq!(group.state.counts().events, 0);
    reload(group);
}

#[test]
fn other_rooms_that_expire_cause_no_gap_in_a_room_with_a_rule() {
    let mut group = Group::configured(INBOX);
    publish(&mut group, 1, |_| "inbox-old".into());
    expire(&mut group);
    publish(&mut group, 10_500, |n| format!("order{n}"));
    expire(&mut group);
    publish(&mut group, 1, |_| "inbox-ada".into());
    assert!(is_complete(&group, "inbox-ada") && is_complete(&group, "inbox-bob"));
    assert!(!is_complete(&group, "inbox-old") && !is_complete(&group, "order0"));
}

#[test]
fn changed_rules_neither_hide_nor_invent_gaps_of_forgotten_rooms_and_namespaces() {
    for (rooms, namespaces) in [(10_500, 0), (1, 100)] {
        let rules = format!("{INBOX},/:a*:1000:0");
        let mut group = Group::configured(&format!("{rules},/:ab*:1000:0"));
        publish(&mut group, rooms, |n| format!("ab{n}"));
        expire(&mut group);
        for n in 0..namespaces {
            group.ops(&[&format!("publish server /{n} to=order x")]);
        }
        expire(&mut group);
        assert!(is_complete(&group, "ac") && !is_complete(&group, "ab0"));
        for rules in [&rules, INBOX, &format!("{INBOX},/:ab0:0:1")] {
            group.line(&format!("configure {rules}"));
            let mut in_use = group.clone();
            publish(&mut in_use, 1, |_| "inbox".into());
            for group in [&group, &in_use] {
                assert!(is_complete(group, "inbox") && !is_complete(group, "ab0"));
            }
        }
    }
}

#[test]
fn a_namespace_that_is_deleted_while_a_rule_is_added_keeps_its_gaps() {
    let mut group = Group::configured("");
    for n in 0..64 {
        group.ops(&[&format!("publish server /{n} to=inbox x")]);
    }
    expire(&mut group);
    group.ops(&[&format!("publish server / to=job {}", "x".repeat(2_000))]);
    group.line(&format!("configure retention_bytes=1000 {INBOX}"));
    let state = &group.state;
    assert!(state.namespace_counts().all(|it| &*it.name != "/0"));
    let page = state.room_events("/0", "inbox", HistoryFrom::Oldest, 1);
    assert!(!page.complete);
}

#[test]
fn removing_a_less_specific_rule_causes_no_gap_in_the_rooms_of_another() {
    let mut group = Group::configured(&format!("{INBOX},/*:*:1000:0"));
    publish(&mut group, 10_500, |n| format!("order{n}"));
    expire(&mut group);
    group.line(&format!("configure {INBOX}"));
    assert!(is_complete(&group, "inbox") && !is_complete(&group, "order0"));
}

#[test]
fn publishers_that_take_turns_in_a_room_pay_for_their_shares_once() {
    let mut group = Group::configured(INBOX);
    for n in 1..=8 {
        group.ops(&[&format!("connect s{n} pid=p{n} / as=user{n}")]);
    }
    let lines = Vec::from_iter((1..=8).map(|n| format!("publish s{n}#1 / to=inbox x")));
    let round = Vec::from_iter(lines.iter().map(String::as_str));
    group.ops(&round);
    group.line("tick +600000");
    let before = group.state.memory_bytes();
    group.ops(&round.repeat(50));
    assert_eq!(retained(&group, "inbox"), 408);
    assert!(group.state.memory_bytes() - before <= 400 * 150);
}

/// Asserts that the later of 1,000 steps allocate about as much as the earlier ones.
fn assert_linear(mut step: impl FnMut()) {
    let mut half = || allocation_counter::measure(|| (0..500).for_each(|_| step())).bytes_total;
    let (first, second) = (half(), half());
    assert!(second < first * 3 / 2, "{first} bytes, then {second}");
}

#[test]
fn deleting_a_last_value_does_not_visit_the_values_that_were_deleted_before() {
    let with_gauge = |rule: &str| {
        let mut group = Group::configured(&format!("room_rules=/:gauge:{rule}"));
        publish(&mut group, 1, |_| "gauge".into());
        group.line("tick +600000");
        group
    };
    let mut group = with_gauge("9000000:1");
    publish(&mut group, 1_000, |_| "gauge".into());
    let (first, mut left) = (group.index - 9, 1_000_u64);
    assert_linear(|| {
        left -= 1;
        group.ops(&[&format!("delete / 7:{}.{}", first + left / 100, left % 100)]);
    });
    assert_eq!(retained(&group, "gauge"), 1);
    let mut group = with_gauge("0:1");
    assert_linear(|| {
        let delete = format!("delete / 7:{}.0", group.index + 1);
        group.ops(&["publish server / to=gauge x"]);
        group.ops(&[&delete]);
    });
    assert_eq!(retained(&group, "gauge"), 1);
}
