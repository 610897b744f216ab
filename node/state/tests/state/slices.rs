//! Tests that large amounts of due work are spread over entries, and that the result is the same as
//! without slices.

use bytes::Bytes;
use roomcast_proto::command::{self, op::Kind};
use roomcast_state::{Effect, GroupState, MembersQuery, OpResult, ResumeRefusal, Verdict};
use roomcast_types::ids::SocketId;

use crate::group::{Group, reload};

const SESSIONS: usize = 3_000;
/// The most sessions, events or keys that one entry may handle.
const SLICE_MAX: usize = 2_048;

fn id(number: usize) -> Bytes {
    Bytes::copy_from_slice(&(number as u128).to_be_bytes())
}

fn each(group: &mut Group, count: usize, kind: impl Fn(usize) -> Kind) -> Vec<OpResult> {
    let numbers: Vec<usize> = (0..count).collect();
    let op = |number: &usize| command::Op {
        kind: Some(kind(*number)),
    };
    let batches = numbers.chunks(500).map(|it| it.iter().map(op).collect());
    batches.flat_map(|ops| group.batch(ops)).collect()
}

fn connect(number: usize) -> command::Connect {
    command::Connect {
        id: id(number),
        pid: id(number),
        namespace: "/".to_owned(),
        recoverable: true,
        rooms: vec!["hall".to_owned()],
        ..command::Connect::default()
    }
}

fn resume(number: usize) -> Kind {
    Kind::Resume(command::Resume {
        pid: id(number),
        namespace: "/".to_owned(),
        ..command::Resume::default()
    })
}

/// Applies `line`, and then ticks until the backlog is empty. Checks that no entry lowers `left` by
/// more than `step_max`, and that a snapshot preserves each intermediate state.
fn drain(group: &mut Group, line: &str, step_max: usize, left: impl Fn(&GroupState) -> usize) {
    let mut before = left(&group.state);
    for line in std::iter::once(line).chain(["tick"; 200]) {
        group.line(line);
        let after = left(&group.state);
        assert!(before - after <= step_max, "from {before} to {after}");
        assert!(GroupState::decode(&group.state.encode()).as_ref() == Ok(&group.state));
        if !group.state.has_backlog() {
            return assert_eq!(after, 0);
        }
        before = after;
    }
    panic!("the backlog does not end");
}

fn count_marked_connected(state: &GroupState) -> usize {
    state.sessions().filter(|it| it.is_connected()).count()
}

#[test]
fn a_detach_and_the_expiry_after_it_take_many_entries() {
    let mut group = Group::configured("resume_window_ms=1000");
    each(&mut group, SESSIONS, |n| Kind::Connect(connect(n)));
    drain(&mut group, "detach 10", 400, count_marked_connected);
    drain(&mut group, "tick +1000", 400, |it| it.sessions().count());
}

#[test]
fn sessions_are_shown_as_away_from_the_detach_on() {
    let mut group = Group::configured("resume_window_ms=1000");
    each(&mut group, SESSIONS, |n| Kind::Connect(connect(n)));
    let before = group.state.position();
    group.line("detach 10");
    let state = &group.state;
    assert!(count_marked_connected(state) > 0);
    assert!(state.has_unrecorded_detach(before) && !state.has_unrecorded_detach(state.position()));
    for room in [None, Some("hall")] {
        let page = state.members(&MembersQuery {
            namespace: "/",
            room,
            after: None,
            limit: SESSIONS,
            include_away: false,
        });
        assert_eq!((page.count, page.members.len()), (0, 0));
    }
    assert_eq!(state.connected_members("/", &["hall"], &[""; 0]), []);
    assert_eq!((state.connected_count(), state.away_count()), (0, SESSIONS));
}

#[test]
fn events_and_keys_expire_in_slices() {
    let mut group = Group::configured("retention_ms=1000 key_window_ms=2000");
    each(&mut group, 3 * SLICE_MAX, |number| {
        Kind::Publish(command::Publish {
            namespace: "/".to_owned(),
            key: Some(number.to_string()),
            ..command::Publish::default()
        })
    });
    drain(&mut group, "tick +1000", SLICE_MAX, |it| it.counts().events);
    drain(&mut group, "tick +1000", SLICE_MAX, |it| it.counts().keys);
}

#[test]
fn a_report_releases_resumed_sessions_in_slices() {
    let mut group = Group::configured("resume_window_ms=1000");
    each(&mut group, SESSIONS, |n| Kind::Connect(connect(n)));
    let results = each(&mut group, SESSIONS, resume);
    let is_recovered = |it| matches!(it, OpResult::Resume(Verdict::Recovered { .. }));
    assert!(results.into_iter().all(is_recovered));
    let through = group.state.position();
    group.ops(&[&format!("ack-all 10 through={}.max", through.index)]);
    let count_held = |state: &GroupState| {
        let is_held = |id: &SocketId| state.cursor(id) < Some(through);
        state.sessions().filter(|it| is_held(&it.id)).count()
    };
    assert!(count_held(&group.state) > SESSIONS - 400);
    drain(&mut group, "tick", SLICE_MAX / 2, count_held);
}

/// Returns a group in which 100 subscribers have each pinned 199 events.
fn group_with_pins() -> Group {
    let mut group = Group::configured("retention_ms=1000");
    each(&mut group, 100, |number| {
        Kind::Connect(command::Connect {
            subscriber: Some(number.to_string()),
            ..connect(number)
        })
    });
    group.ops(&["publish server / to=hall x"; 199]);
    let count_unpinned = |state: &GroupState| 100 * 199 - count_pins(state);
    drain(&mut group, "tick +1000", 2 * SLICE_MAX, count_unpinned);
    group
}

fn count_pins(state: &GroupState) -> usize {
    state.sessions().map(|it| it.spared_count()).sum()
}

#[test]
fn a_report_unpins_events_in_slices() {
    let mut group = group_with_pins();
    group.ops(&[&format!("ack-all 10 through={}.0", group.index)]);
    assert!(count_pins(&group.state) > 90 * 199);
    drain(&mut group, "tick", SLICE_MAX + 199, count_pins);
    assert_eq!(group.state.counts().subscribers, 100);
}

#[test]
fn subscribers_over_their_limit_end_in_slices() {
    let mut group = group_with_pins();
    let line = "configure subscriber_events=100";
    drain(&mut group, line, 12, |it| it.counts().subscribers);
}

#[test]
fn a_pin_that_awaits_its_release_hides_no_gap() {
    let mut group = group_with_pins();
    group.ops(&[
        "connect s9 pid=p9 / name=mail rooms=r",
        "publish server / to=r x",
    ]);
    let first = group.index;
    group.line("tick +1000");
    group.ops(&[
        "publish server / to=r x",
        "publish server / to=r x",
        "leave s9#1 r",
    ]);
    group.ops(&[&format!("ack-all 10 through={}.0", group.index)]);
    // The first event is still pinned while the second is dropped and the third pinned.
    group.line("tick +1000");
    drain(&mut group, "tick", 2 * SLICE_MAX, |it| count_pins(it) - 1);
    let results = group.ops(&[&format!("resume p9 / name=mail at=7:{first}.1")]);
    let dropped = Verdict::NotRecovered(ResumeRefusal::Dropped);
    assert_eq!(results, [OpResult::Resume(dropped)]);
}

#[test]
fn a_resume_does_not_count_on_pins_that_it_releases() {
    let mut group = group_with_pins();
    group.ops(&[
        "connect s9 pid=p9 / name=mail rooms=r",
        "publish server / to=r x",
    ]);
    let connect = group.index;
    group.line("tick +1000");
    group.ops(&[&format!("ack-all 10 through={}.0", group.index)]);
    let results = group.ops(&[&format!("resume p9 / name=mail at=7:{connect}.0")]);
    let dropped = Verdict::NotRecovered(ResumeRefusal::Dropped);
    assert_eq!(results, [OpResult::Resume(dropped)]);
}

#[test]
fn due_timers_do_not_starve_the_sweep_or_the_limits_of_subscribers() {
    let mut group = group_with_pins();
    group.line("configure subscriber_events=200");
    for _ in 0..10 {
        group.ops(&["publish server / to=hall x"; 500]);
    }
    group.line("tick +1000");
    group.line("detach 10");
    assert!(group.state.counts().events > 5_000, "timers are still due");
    assert!(group.state.counts().subscribers < 100);
    assert!(count_marked_connected(&group.state) < group.state.counts().subscribers);
}

/// The most memberships or pins that the operations of one entry may handle, with its backlog.
const ENTRY_MAX: usize = 40_000;

fn rooms(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("r{number}")).collect()
}

fn op(kind: Kind) -> command::Op {
    command::Op { kind: Some(kind) }
}

fn publish(rooms: Vec<String>) -> command::Publish {
    command::Publish {
        namespace: "/".to_owned(),
        rooms,
        ..command::Publish::default()
    }
}

/// Returns a group in which one user has 100 sessions, each in 1,000 rooms.
fn group_with_large_sessions() -> Group {
    let mut group = Group::configured("resume_window_ms=1000");
    each(&mut group, 100, |number| {
        Kind::Connect(command::Connect {
            identity: Some("ada".to_owned()),
            rooms: rooms(1_000),
            ..connect(number)
        })
    });
    group
}

fn disconnects() -> Vec<command::Op> {
    let disconnect = |number| command::Disconnect {
        socket: Some(command::SocketRef {
            id: id(number),
            generation: 1,
        }),
        ..command::Disconnect::default()
    };
    (0..100)
        .map(disconnect)
        .map(Kind::Disconnect)
        .map(op)
        .collect()
}

fn revocation() -> command::Op {
    op(Kind::Revoke(command::Revoke {
        whose: Some(command::revoke::Whose::Identity("ada".to_owned())),
        kept_ms: 1_000,
        ..command::Revoke::default()
    }))
}

#[test]
fn a_batch_that_ends_many_memberships_continues_in_later_entries() {
    let kick = op(Kind::DisconnectSockets(command::DisconnectSockets {
        sockets: Some(command::Selector {
            namespace: "/".to_owned(),
            ..command::Selector::default()
        }),
        close: false,
    }));
    let full = group_with_large_sessions();
    for mut ops in [disconnects(), vec![kick], vec![revocation()]] {
        ops.push(op(Kind::Publish(publish(Vec::new()))));
        let (mut group, mut done) = (full.clone(), 0);
        for _ in 0..4 {
            let before = group.state.sessions().count();
            for effect in group.entry(&ops) {
                if let Effect::Op {
                    op,
                    position,
                    result,
                    ..
                } = effect
                {
                    assert_eq!((op, position.op, result), (done, done, OpResult::Done));
                    done += 1;
                }
            }
            assert!((before - group.state.sessions().count()) * 1_000 <= ENTRY_MAX);
            reload(&mut group);
            if !group.is_suspended {
                break;
            }
        }
        assert_eq!(done as usize, ops.len());
        assert_eq!(
            (group.state.sessions().count(), group.state.counts().events),
            (0, 1)
        );
    }
}

#[test]
fn a_revocation_stops_all_deliveries_at_once_and_outlives_its_node() {
    let mut group = group_with_large_sessions();
    let effects = group.entry(&[revocation()]);
    let revoked = effects
        .iter()
        .filter(|it| matches!(it, Effect::Revoked { .. }));
    assert_eq!((revoked.count(), group.is_suspended), (100, true));
    group.line("detach 10");
    (0..40).for_each(|_| group.line("tick"));
    assert_eq!(group.state.sessions().count(), 0);
}

#[test]
fn changed_limits_evict_the_same_events_and_keys_in_slices() {
    let retained = [false, true].map(|is_sliced| {
        let mut group = match is_sliced {
            true => Group::configured("retention_count=6000"),
            false => Group::replaying(8, "retention_count=6000"),
        };
        each(&mut group, 6_000, |number| {
            Kind::Publish(command::Publish {
                key: Some(number.to_string()),
                event: vec![b'x'; number % 300].into(),
                ..publish(vec![format!("r{}", number * number % 97)])
            })
        });
        let count = |group: &Group| group.state.counts().events + group.state.counts().keys;
        group.line("configure retention_count=60000");
        group.line("configure retention_count=500 retention_bytes=100000 keys_max=10");
        assert_eq!(count(&group) == 12_000, is_sliced);
        group.raise();
        for _ in 0..20 {
            let before = count(&group);
            reload(&mut group);
            group.line("tick");
            assert!(before - count(&group) <= SLICE_MAX);
        }
        assert!(!group.state.has_backlog() && count(&group) <= 510);
        let events = group.state.payloads(0..=group.index).into_iter();
        (Vec::from_iter(events.map(|it| it.position)), count(&group))
    });
    assert_eq!(retained[0], retained[1]);
}

#[test]
fn the_events_that_a_large_publish_evicts_are_pinned_in_slices() {
    let mut group = group_with_pins();
    group.line("configure retention_bytes=60000");
    group.ops(&["publish server / to=hall x"; 500]);
    let before = count_pins(&group.state);
    group.entry(&[op(Kind::Publish(command::Publish {
        event: vec![b'x'; 29_000].into(),
        ..publish(vec!["hall".to_owned()])
    }))]);
    assert!(count_pins(&group.state) - before <= 2 * SLICE_MAX);
    drain(&mut group, "tick", 1, |it| usize::from(it.has_backlog()));
    assert!(count_pins(&group.state) - before > 15_000);
}

#[test]
fn the_events_of_an_ended_subscriber_are_dropped_in_slices() {
    let mut group = Group::configured("retention_count=1");
    let subscriber = command::Connect {
        subscriber: Some("mail".to_owned()),
        rooms: rooms(1),
        ..connect(0)
    };
    group.batch(vec![op(Kind::Connect(subscriber))]);
    let before = group.index;
    each(&mut group, 50, |_| Kind::Publish(publish(rooms(1_000))));
    assert!(
        group.index > before + 1,
        "the rooms of a publish count as work"
    );
    group.entry(&disconnects()[..1]);
    assert!((49 - group.state.counts().spared) * 1_000 <= ENTRY_MAX);
    drain(&mut group, "tick +600000", 3, |it| it.counts().spared);
}
