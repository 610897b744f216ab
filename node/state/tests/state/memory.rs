//! Tests the memory limit, and compares the counted memory with the real heap.

use bytes::Bytes;
use roomcast_proto::command::{self, Op, op::Kind};
use roomcast_state::{GroupState, HistoryFrom, OpResult, Refusal, StateBytes};

use crate::group::{Group, reload};
use crate::script::operation;

pub(crate) const OVERLOADED: OpResult = OpResult::Refused(Refusal::Overloaded);
const CAPACITY: u64 = 16 << 20;

fn id(n: usize) -> Bytes {
    let spread = (n as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    Bytes::copy_from_slice(&spread.to_be_bytes())
}

/// An operation in the syntax of a transcript, for socket `n` instead of `s1`.
pub(crate) fn of_socket(n: usize, line: &str) -> Op {
    let (mut op, generation) = (operation(line), 1);
    let socket = Some(command::SocketRef {
        id: id(n),
        generation,
    });
    match op.kind.as_mut().expect("a kind") {
        Kind::Connect(connect) => (connect.id, connect.pid) = (id(n), id(n)),
        Kind::Publish(publish) if publish.socket.is_some() => publish.socket = socket,
        Kind::Join(join) => join.socket = socket,
        Kind::Leave(leave) => leave.socket = socket,
        Kind::Away(away) => away.socket = socket,
        _ => {}
    }
    op
}

/// Applies the templates for each number `{n}`. `{t}` is a tenth of it, `{rooms}` are 20
/// new rooms, and `{long}` has 200 bytes.
fn repeat(group: &mut Group, numbers: std::ops::Range<usize>, templates: &str) -> Vec<OpResult> {
    let ops = numbers.flat_map(|n| {
        let rooms = Vec::from_iter((0..20).map(|k| format!("user:{}", 20 * n + k)));
        let lines = templates
            .replace("{n}", &n.to_string())
            .replace("{t}", &(n / 10).to_string())
            .replace("{rooms}", &rooms.join(","))
            .replace("{long}", &"x".repeat(200));
        Vec::from_iter(lines.split(';').map(|line| of_socket(n, line)))
    });
    let ops = Vec::from_iter(ops);
    let batches = ops.chunks(20).map(|ops| group.batch(ops.to_vec()));
    batches.flatten().collect()
}

/// Writes a limit as a leader does.
fn limit(group: &mut Group, capacity: u64) {
    let StateBytes { total, sessions } = group.state.state_bytes();
    group.line(&format!(
        "memory {capacity} own={total} sessions={sessions}"
    ));
}

/// Repeats a template until it is rejected directly after a measurement.
fn flood(group: &mut Group, template: &str) {
    for first in (0..100_000).step_by(50) {
        limit(group, CAPACITY);
        if repeat(group, first..first + 50, template)[0] == OVERLOADED {
            return assert!(group.state.memory_bytes() < CAPACITY);
        }
    }
    panic!("`{template}` was never rejected");
}

/// The number of repetitions, the settings, and the templates.
const WORKLOADS: &str = "\
    20000 | | publish server / to=a
    20000 | | publish server /
    20000 | | publish server / to=room:{t}
    20000 | | publish server / to=a key=0123456789-0123456789-01234567-{n}
    1000 | | publish server / to={rooms}
    5000 | | publish server / to={long}{n} key={long}{n}
    500 | | publish server /{n} to=a key=k
    2000 | | publish server /{t} to=a key=k{n};connect s1 /{t} as=u{n} rooms=a
    20000 | retention_count=10000 | publish server / to=a
    20000 | retention_count=10000 | publish server / to=room:{n}
    10000 | retention_count=1 | publish server / to=room:{n}
    10000 | retention_ms=1 room_rules=/:*:0:1 | publish server / to=room:{n}
    20000 | retention_ms=1 room_rules=/:*:9000000:0 | publish server / to=room:{t}
    500 | retention_count=1 | publish server /{n} to=a;publish server /{n} to=b
    500 | lifecycle_records=0 | connect s1 /{n} as=u rooms=a;away s1#1
    2000 | lifecycle_records=0 retention_ms=1 room_rules=/:*:9000000:0 | connect s1 / as=u{n} \
        recovery=off;publish s1#1 / to=a;publish s1#1 / to=b;publish s1#1 / to=c;away s1#1
    5000 | | revoke identity=user-{n} for=1000000
    5000 | lifecycle_records=0 | connect s1 /
    5000 | lifecycle_records=0 | connect s1 / as=user-{n} rooms=room:{t}
    5000 | | connect s1 / as=user-{n} rooms=room:{t} token=1:0123456789-{n};away s1#1
    500 | lifecycle_records=0 | connect s1 / rooms={rooms};away s1#1
    2000 | lifecycle_records=0 | connect s1 / rooms=a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p;away s1#1
    2000 | | connect s1 / data={long}{long}{long}{long}{long}
    5000 | retention_count=5000 keys_max=5000 | connect s1 / as=u{n} rooms=r{n};\
        publish s1#1 / to=r{n} key=k;leave s1#1 r{n}
    300 | retention_count=1 | connect s1 / name=n{n} rooms=a;publish server / to=a";

#[test]
fn the_counted_memory_is_close_to_the_heap_for_every_kind_of_growth() {
    let mut wrong = Vec::new();
    for workload in WORKLOADS.lines() {
        let parts = Vec::from_iter(workload.split('|').map(str::trim));
        let count: usize = parts[0].parse().expect("a count");
        let mut group = Group::configured(parts[1]);
        let grown = allocation_counter::measure(|| {
            repeat(&mut group, 0..count, parts[2]);
            (0..100).for_each(|_| group.line("tick +10"));
        });
        let (snapshot, mut twin) = (group.state.encode(), None);
        let decoded = allocation_counter::measure(|| twin = GroupState::decode(&snapshot).ok());
        assert!(twin.as_ref() == Some(&group.state), "{workload}");
        let counted = group.state.memory_bytes() as i64;
        let heap = [grown.bytes_current, decoded.bytes_current];
        let percent = heap.map(|bytes| 100 * bytes / counted);
        println!(
            "{percent:?} % of {} bytes each: {workload}",
            counted / count as i64
        );
        let is_close = percent.iter().all(|percent| (40..=110).contains(percent));
        // Decoding needs temporary lists.
        if !is_close || 100 * decoded.bytes_max as i64 / counted > 125 {
            wrong.push(workload);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn revocations_leave_memory_for_clients_and_some_fit_a_full_state() {
    const REVOKE: &str = "revoke identity=u{n} for=1000000";
    const FULL: OpResult = OpResult::Refused(Refusal::RevocationsFull);
    let mut group = Group::bootstrapped("groups=64");
    limit(&mut group, CAPACITY);
    assert_eq!(repeat(&mut group, 0..1_000, REVOKE)[999], FULL);
    assert_eq!(100 * 64 * group.state.revocation_bytes() / CAPACITY, 75);
    assert_eq!(repeat(&mut group, 0..1, REVOKE), [OpResult::Done]);

    let mut group = Group::configured("");
    flood(&mut group, "publish server / to={rooms}");
    limit(&mut group, CAPACITY / 2);
    assert_eq!(group.state.free_memory(), 0);
    assert!(!repeat(&mut group, 0..3_000, REVOKE).contains(&FULL));
    assert!(repeat(&mut group, 3_000..4_000, REVOKE).contains(&FULL));
}

#[test]
fn floods_leave_memory_for_a_quiet_namespace_and_for_new_clients() {
    let mut group = Group::configured("");
    for tenant in 0..6 {
        flood(
            &mut group,
            &format!("publish server /t{tenant} to={{rooms}}"),
        );
    }
    assert!(group.state.memory_bytes() > CAPACITY * 3 / 4);
    let heaviest = group.state.heaviest_namespace().expect("a namespace");
    assert_eq!(&*heaviest.name, "/t0");
    let results = group.ops(&[
        "publish server /quiet to=a",
        "connect s1 /t0 pid=p1 rooms=a",
    ]);
    assert_eq!(results, [OpResult::Done, OpResult::Done]);
}

#[test]
fn joins_of_many_light_namespaces_leave_memory_for_new_clients() {
    for replay in ["", "last=1"] {
        let mut group = Group::configured("lifecycle_records=0");
        repeat(&mut group, 0..300, "publish server /{n} to=a");
        repeat(&mut group, 0..300, "connect s1 /{n} as=u rooms=a");
        // Each round adds a few kilobytes to every session.
        let is_full = (0..100).any(|round| {
            limit(&mut group, CAPACITY / 2);
            let rooms = ["a", "b", "c"].map(|room| format!("{{long}}{round}{room}"));
            let join = format!("join s1#1 {} {replay}", rooms.join(" "));
            repeat(&mut group, 0..300, &join) == vec![OVERLOADED; 300]
        });
        assert!(is_full && group.state.memory_bytes() < CAPACITY / 2 * 15 / 16);
        for first in (1000..1050).step_by(10) {
            limit(&mut group, CAPACITY / 2);
            let login = "connect s1 /quiet{n} as=u rooms=a,b";
            let logins = repeat(&mut group, first..first + 10, login);
            assert_eq!(logins, vec![OpResult::Done; 10], "{replay}");
        }
    }
}

#[test]
fn a_flood_of_new_namespaces_leaves_memory_for_a_quiet_one() {
    let mut group = Group::configured("");
    let quiet = ["publish server /quiet to=a"];
    group.ops(&quiet);
    for first in (0..4000).step_by(200) {
        limit(&mut group, CAPACITY / 2);
        repeat(&mut group, first..first + 200, "publish server /{n} to=a");
        assert_eq!(group.ops(&quiet), [OpResult::Done], "after {first}");
    }
    assert!(group.state.memory_bytes() > CAPACITY / 2 * 3 / 4);
}

#[test]
fn only_small_events_of_light_namespaces_have_an_overdraft() {
    // The 256ths of the capacity at which the budget is full, and those with the overdraft.
    let (full, overdrawn) = (217, 224);
    let mut group = Group::configured("");
    let (quiet, busy) = (["publish server /quiet to=a"], "publish server /{n} to=a");
    group.ops(&quiet);
    for _ in 0..10 {
        repeat(&mut group, 0..200, busy);
    }
    let capacity = group.state.memory_bytes() * 256 / full;
    for _ in 0..50 {
        limit(&mut group, capacity);
        repeat(&mut group, 0..200, busy);
    }
    limit(&mut group, capacity);
    assert_eq!(repeat(&mut group, 199..201, busy), [OVERLOADED; 2]);
    assert_eq!(group.ops(&quiet), [OpResult::Done]);
    assert!(group.state.memory_bytes() < capacity * overdrawn / 256);
}

#[test]
fn one_namespace_can_fill_two_thirds_with_events_or_with_sessions() {
    for template in ["publish server / to={rooms}", "connect s1 / rooms={rooms}"] {
        let mut group = Group::configured("lifecycle_records=0");
        flood(&mut group, template);
        assert!(group.state.memory_bytes() > CAPACITY * 2 / 3, "{template}");
    }
}

#[test]
fn clients_connect_to_a_state_that_level_9_has_overfilled() {
    let mut group = Group::replaying(9, "");
    repeat(&mut group, 0..1_000, "publish server /{t} to={rooms}");
    let events = group.state.memory_bytes();
    limit(&mut group, events / 2);
    let connect = "connect s1 /{t} as=u{n} rooms=a";
    assert_eq!(repeat(&mut group, 0..1, connect), [OVERLOADED]);
    group.raise();
    reload(&mut group);
    assert_eq!(repeat(&mut group, 0..20, connect), vec![OpResult::Done; 20]);
    // Connects that create namespaces take no more than the sessions' eighth either.
    for first in (1_000..2_000).step_by(10) {
        limit(&mut group, events / 2);
        repeat(&mut group, first..first + 10, "connect s1 /new{n}");
    }
    assert!(group.state.memory_bytes() - events <= events / 2 / 8 + events / 2 / 512);
    assert_eq!(group.ops(&["publish server /0 to=a"]), [OVERLOADED]);
}

#[test]
fn subscribers_that_keep_up_reserve_only_the_pins_of_their_last_events() {
    let mut group = Group::configured("");
    repeat(&mut group, 0..500, "connect s1 / name=n{n} rooms=a");
    repeat(
        &mut group,
        500..501,
        "connect s1 / name=absent rooms=a;away s1#1",
    );
    // The pins of all these events would take twice the capacity.
    for second in 1..=20 {
        limit(&mut group, CAPACITY);
        let results = repeat(&mut group, 0..100, "publish server / to=a");
        assert_eq!(results, vec![OpResult::Done; 100]);
        assert_eq!(group.state.reserved_pins("/"), 100 * (500 + second));
        group.ops(&[&format!("ack-all 10 through={}.max", group.index)]);
        group.line("tick +1200");
        assert_eq!(group.state.reserved_pins("/"), 100 * second);
    }
    reload(&mut group);
}

#[test]
fn a_namespace_accepts_events_again_after_its_subscribers_have_caught_up() {
    let mut group = Group::configured("");
    repeat(&mut group, 0..500, "connect s1 / name=n{n} rooms=a");
    let publish = "publish server / to=a";
    flood(&mut group, publish);
    group.line("tick +2000");
    assert_eq!(group.ops(&[publish]), [OVERLOADED]);
    group.ops(&[&format!("ack-all 10 through={}.max", group.index)]);
    group.line("tick +10000");
    assert_eq!(group.ops(&[publish]), [OpResult::Done]);
}

#[test]
fn the_heaviest_user_is_rejected_before_the_others() {
    for growth in ["rooms={rooms}", ";publish s1#1 / to={rooms}"] {
        let mut group = Group::configured("");
        group.ops(&["connect s1 / pid=p1 as=ada", "connect s2 / pid=p2 as=eve"]);
        for first in (0..2000).step_by(50) {
            limit(&mut group, CAPACITY);
            repeat(
                &mut group,
                first..first + 50,
                &format!("connect s1 / as=eve {growth}"),
            );
        }
        assert!(group.state.memory_bytes() < CAPACITY * 2 / 3, "{growth}");
        let heaviest = group.state.heaviest_namespace().expect("a namespace");
        assert_eq!(heaviest.heaviest_user.as_deref(), Some("eve"));
        let results = group.ops(&["publish s1#1 / to=a", "join s1#1 a", "publish server /"]);
        assert!(results.iter().all(|result| *result == OpResult::Done));
    }
}

#[test]
fn a_lowered_limit_rejects_only_growth_and_drops_no_event() {
    let mut group = Group::configured("");
    let keyed = "publish server / to=a key=k";
    group.ops(&["connect s1 / pid=p1 rooms=a,b data=12", keyed]);
    limit(&mut group, 1);
    for growth in [
        "publish server / to=a",
        "connect s2 / pid=p2",
        "join s1#1 c",
        "join s1#1 a last=1",
        "sockets-join / c",
        "sockets-join / a last=1",
        "set-data s1 / 123",
        "set-status s1#1 1",
    ] {
        assert_eq!(group.ops(&[growth]), [OVERLOADED], "{growth}");
    }
    for other in [
        keyed,
        "publish server / to=a request=1",
        "join s1#1 a",
        "set-data s1 / 34",
        "ack s1#1 7:5.1",
        "leave s1#1 b",
        "away s1#1",
        "resume p1 /",
        "disconnect s1#2",
    ] {
        assert!(
            !matches!(group.ops(&[other])[0], OpResult::Refused(_)),
            "{other}"
        );
    }
    assert_eq!(group.state.counts().events, 1);
}

#[test]
fn tombstones_and_records_give_way_and_hide_no_gap() {
    let mut group = Group::configured("retention_count=1");
    repeat(&mut group, 0..2000, "publish server /{t} to={rooms}");
    repeat(
        &mut group,
        0..2000,
        "connect s1 / recovery=off rooms=a,b,c,d;away s1#1",
    );
    let (before, records) = (group.state.memory_bytes(), group.state.record_count());
    limit(&mut group, before);
    assert!(group.state.has_backlog());
    (0..100).for_each(|_| group.line("tick"));
    assert!(!group.state.has_backlog());
    assert!(group.state.memory_bytes() < before / 2 && group.state.record_count() < records / 2);
    assert_eq!(group.state.counts().events, 200);
    let page = group
        .state
        .room_events("/0", "user:0", HistoryFrom::Oldest, 1);
    assert!(!page.complete);
    assert!(GroupState::decode(&group.state.encode()) == Ok(group.state));
}

#[test]
fn events_that_are_extended_or_pinned_later_stay_within_the_limit() {
    for (settings, subscribers, then, room) in [
        ("room_rules=/:*:0:1", 0, "", "r{n}"),
        ("", 500, ";away s1#1", "a"),
        // These subscribers show no lag until their events leave retention.
        ("", 500, "", "a"),
    ] {
        let mut group = Group::configured(&format!("retention_ms=1 {settings}"));
        repeat(
            &mut group,
            0..subscribers,
            &format!("connect s1 / name=n{{n}} rooms=a{then}"),
        );
        flood(&mut group, &format!("publish server / to={room}"));
        let admitted = group.state.memory_bytes();
        (0..1000).for_each(|_| group.line("tick +1"));
        assert!(!group.state.has_backlog());
        assert!(
            group.state.memory_bytes().abs_diff(admitted) < admitted / 20,
            "{room}"
        );
    }
}

#[test]
fn deleted_namespaces_do_not_fill_the_memory() {
    let mut group = Group::configured("retention_ms=1");
    repeat(&mut group, 0..2000, "publish server /{n} to=a");
    limit(&mut group, 1 << 20);
    (0..100).for_each(|_| group.line("tick +1"));
    assert!(group.state.memory_bytes() < 1 << 17 && !group.state.has_backlog());
    assert!(GroupState::decode(&group.state.encode()) == Ok(group.state));
}

#[test]
fn a_delayed_measurement_rejects_only_heavy_namespaces() {
    let mut group = Group::configured("");
    repeat(&mut group, 0..900, "publish server /busy to={rooms}");
    group.line(&format!("memory {CAPACITY} own=0"));
    let results = group.ops(&["publish server /busy", "publish server /quiet"]);
    assert_eq!(results, [OVERLOADED, OpResult::Done]);
}

#[test]
fn a_changed_limit_frees_the_former_accounts_in_slices() {
    let settings = "retention_ms=1 room_rules=/:*:9000000:0";
    let mut group = Group::configured(settings);
    repeat(&mut group, 0..20_000, "publish server / to=room:{n}");
    (0..100).for_each(|_| group.line("tick +10"));
    let change = format!("configure {settings} retention_count=500000");
    let lines = std::iter::once(&*change).chain(["tick"; 100]);
    let heap = Vec::from_iter(lines.map(|it| allocation_counter::measure(|| group.line(it))));
    assert!(!group.state.has_backlog());
    let freed = heap
        .iter()
        .map(|it| it.count_total as i64 - it.count_current);
    assert!(freed.sum::<i64>() > 2_000, "nothing was rebuilt");
    // The accounts take about 4 MB. Each entry replaces a part of them.
    let mut grown = 0;
    for entry in heap {
        grown += entry.bytes_current;
        assert!(grown.abs() < 1 << 20, "the heap changed by {grown} bytes");
    }
}
