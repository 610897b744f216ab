//! Tests the exact boundaries that random commands rarely or never reach.

use roomcast_state::{Effect, FEATURE_LEVEL, KEY_BYTES_MAX, OpResult};
use roomcast_types::ids::Position;
use roomcast_types::limits::{STATUS_BYTES_MAX, SUBSCRIBER_NAME_BYTES_MAX};

use crate::group::Group;
use crate::script::{operation, socket_id};

#[test]
fn a_text_may_reach_its_limit_but_not_exceed_it() {
    for (prefix, max) in [
        ("set-status s1#1 ", STATUS_BYTES_MAX),
        ("set-data s1 / ", 4_096),
        ("publish server / ", 50),
        ("publish server / file=", 50),
        ("publish server / key=", KEY_BYTES_MAX),
        ("publish server / to=", 1_024),
        ("join s1#1 ", 1_024),
        ("sockets-join / ", 1_024),
        ("connect s2 pid=p2 / rooms=", 1_024),
        ("connect s2 pid=p2 / name=", SUBSCRIBER_NAME_BYTES_MAX),
    ] {
        let accepted = [max - 1, max, max + 1].map(|bytes| {
            let mut group = Group::configured("event_bytes_max=50");
            let line = format!("{prefix}{}", "1".repeat(bytes));
            group.ops(&["connect s1 pid=p1 /", &line])[1] == OpResult::Done
        });
        assert_eq!(accepted, [true, true, false], "{prefix}");
    }
}

/// Each operation costs 128 of an entry's 32,768 units. All replicas must suspend the batch at the
/// same operation.
#[test]
fn the_names_in_rejected_operations_count_as_work() {
    let list = |name: &str, count: usize| vec![name; count].join(",");
    for line in [
        format!("connect s1 pid=p1 invalid rooms={}", list("a", 127)),
        format!("join s1#1 {}", "a ".repeat(127)),
        format!("leave s1#1 {}", "a ".repeat(127)),
        format!(
            "publish s1#1 / to={} except={}",
            list("a", 124),
            list("b", 24)
        ),
        format!("ack-all 11 except={}", list("s1#1:1.0", 127)),
    ] {
        let mut group = Group::configured("");
        let effects = group.entry(&vec![operation(&line); 257]);
        let applied = effects.iter().filter(|it| matches!(it, Effect::Op { .. }));
        assert_eq!((applied.count(), group.is_suspended), (256, true), "{line}");
    }
}

#[test]
fn an_ignored_bootstrap_may_name_an_unknown_level() {
    let mut group = Group::new();
    group.line(&format!("found epoch=8 level={}", FEATURE_LEVEL + 1));
    assert_eq!(
        (group.state.epoch(), group.state.feature_level()),
        (Some(7), FEATURE_LEVEL)
    );
}

#[test]
fn the_event_at_a_subscribers_cursor_is_not_pinned_after_a_leave() {
    for is_acknowledged in [false, true] {
        let mut group = Group::configured("retention_ms=1000");
        group.ops(&[
            "connect s1 pid=p1 / name=mail manual=yes rooms=a",
            "publish server / to=a",
        ]);
        let connect = Position::new(group.index, 0);
        group.line("tick +600");
        // The second event keeps the past membership in the state.
        group.ops(&["publish server / to=b", "leave s1#1 a"]);
        if is_acknowledged {
            group.ops(&[&format!("ack s1#1 7:{}", connect.next())]);
        }
        group.line("tick +600");
        let owed = group.state.owed(&socket_id(1), 1, connect, 9).unwrap();
        assert_eq!(owed.lost, is_acknowledged);
    }
}
