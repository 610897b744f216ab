//! Tests that the state stays within its limits, and that it rejects entries that this build cannot
//! interpret.

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{self, command::Body, op::Kind};
use roomcast_state::{
    ACKNOWLEDGE_EXCEPT_MAX, ApplyError, COMMAND_VERSION, GroupState, HistoryFrom, OpResult,
    Refusal, ResumeRefusal, Verdict,
};
use roomcast_types::ids::Position;

use crate::group::Group;
use crate::script;

fn recovered(result: &OpResult) -> bool {
    matches!(result, OpResult::Resume(Verdict::Recovered { .. }))
}

fn refused(reason: ResumeRefusal) -> OpResult {
    OpResult::Resume(Verdict::NotRecovered(reason))
}

#[test]
fn endless_joins_and_leaves_use_bounded_memory_and_only_invalidate_old_offsets() {
    let mut group = Group::new();
    group.ops(&["connect s1 pid=p1 /chat"]);
    let round = ["join s1#1 a", "publish server /chat to=a x", "leave s1#1 a"];
    for _ in 0..1500 {
        group.ops(&round);
    }
    let bytes = group.state.encode().len();
    // 1,500 events of about 12 bytes each, 1,024 intervals of about 15, 3,000 records of about 25.
    assert!(bytes < 120_000, "{bytes}");
    let last = group.index;
    // Resume from the start, from just before the oldest retained interval, and from its end.
    let results = group.ops(&["resume p1 /chat"]);
    assert_eq!(results, [refused(ResumeRefusal::Dropped)]);
    let given_up = last - 1024;
    let too_early = format!("resume p1 /chat at=7:{given_up}.1");
    assert_eq!(group.ops(&[&too_early]), [refused(ResumeRefusal::Dropped)]);
    let in_time = format!("resume p1 /chat at=7:{given_up}.2");
    assert!(recovered(&group.ops(&[&in_time])[0]));
    let id = script::socket_id(1);
    let owed = group
        .state
        .owed(&id, 2, Position::new(given_up, 2), 5000)
        .expect("current");
    assert_eq!((owed.positions.len(), owed.lost), (1024, false));
}

#[test]
fn expired_pids_are_forgotten_after_ten_thousand() {
    let mut group = Group::new();
    let pid = |number: u32| {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&number.to_be_bytes());
        Bytes::copy_from_slice(&bytes)
    };
    let connect = |number| command::Connect {
        id: pid(number),
        pid: pid(number),
        namespace: "/".to_owned(),
        recoverable: true,
        ..command::Connect::default()
    };
    let away = |number| command::Away {
        socket: Some(command::SocketRef {
            id: pid(number),
            generation: 1,
        }),
    };
    let both = |number| [Kind::Connect(connect(number)), Kind::Away(away(number))];
    let ops = (0..10_002)
        .flat_map(both)
        .map(|kind| command::Op { kind: Some(kind) });
    group.batch(ops.collect());
    group.line("tick +120000");
    (0..100).for_each(|_| group.line("tick"));
    let resume = |number| command::Op {
        kind: Some(Kind::Resume(command::Resume {
            pid: pid(number),
            namespace: "/".to_owned(),
            ..command::Resume::default()
        })),
    };
    let results = group.batch([0, 1, 2, 10_001].map(resume).to_vec());
    let (unknown, expired) = (ResumeRefusal::Unknown, ResumeRefusal::Expired);
    assert_eq!(results, [unknown, unknown, expired, expired].map(refused));
}

#[test]
fn dormant_namespaces_look_incomplete_only_after_they_are_evicted() {
    let mut group = Group::new();
    for number in 0..64 {
        group.ops(&[&format!("publish server /n{number} to=a x")]);
    }
    group.line("tick +600000");
    assert_eq!(group.state.counts().namespaces, 64);
    // The namespace that would be deleted next is in use when another becomes dormant.
    group.ops(&["connect s1 pid=p1 /n0"]);
    let wake = group.state.clone();
    group.ops(&["publish server /n64 to=a x", "publish server /n65 to=a x"]);
    group.line("tick +600000");
    let complete = |group: &Group, namespace: &str, room: &str| {
        group
            .state
            .room_events(namespace, room, HistoryFrom::Oldest, 1)
            .complete
    };
    assert!(group.state.session_by_id(&script::socket_id(1)).is_some());
    assert!(complete(&group, "/n0", "new"));
    assert!(!complete(&group, "/n0", "a"));
    assert!(
        !complete(&group, "/n1", "new"),
        "deleted: it cannot be known any more"
    );
    assert!(complete(&group, "/n2", "new"));
    assert!(!complete(&group, "/n2", "a"));
    assert!(complete(&group, "/never", "new"));
    assert_eq!(GroupState::decode(&wake.encode()).as_ref(), Ok(&wake));
    assert_eq!(
        GroupState::decode(&group.state.encode()).as_ref(),
        Ok(&group.state)
    );
}

#[test]
fn private_rooms_of_ended_sockets_are_not_remembered() {
    let mut group = Group::new();
    group.ops(&[
        "connect s1 pid=p1 /",
        "publish server / to=@s1 x",
        "disconnect s1#1",
    ]);
    let before = group.state.encode().len();
    group.line("tick +600000");
    let name = script::room("@s1");
    let after = group.state.encode();
    assert!(after.len() < before);
    assert!(
        !after
            .windows(name.len())
            .any(|window| window == name.as_bytes())
    );
}

#[test]
fn an_unsupported_command_fails_and_leaves_the_state_unchanged() {
    let mut group = Group::new();
    let before = group.state.clone();
    let mut refuse = |bytes: &[u8]| {
        let error = group
            .state
            .apply_entry(9, &Bytes::copy_from_slice(bytes))
            .expect_err("no");
        assert_eq!(group.state, before);
        error
    };
    let command = command::Command {
        version: COMMAND_VERSION,
        ..command::Command::default()
    };

    let newer = command::Command {
        version: COMMAND_VERSION + 1,
        ..command.clone()
    };
    assert!(matches!(
        refuse(&newer.encode_to_vec()),
        ApplyError::UnknownVersion(2)
    ));
    assert!(matches!(refuse(b""), ApplyError::UnknownVersion(0)));
    assert!(matches!(refuse(b"\xff\xff"), ApplyError::Undecodable(_)));
    // Field 22, length-delimited and empty.
    let unknown = [command.encode_to_vec(), vec![0xb2, 0x01, 0x00]].concat();
    assert!(matches!(refuse(&unknown), ApplyError::UnknownBody(22)));
    let batch = Some(Body::Batch(script::batch(
        10,
        1,
        vec![command::Op { kind: None }],
    )));
    let batch = command::Command {
        body: batch,
        ..command.clone()
    };
    assert!(matches!(
        refuse(&batch.encode_to_vec()),
        ApplyError::UnknownOperation(0)
    ));
    let garbage = command::Command {
        body: Some(Body::Batch("garbage".into())),
        ..command.clone()
    };
    assert!(matches!(
        refuse(&garbage.encode_to_vec()),
        ApplyError::Undecodable(_)
    ));
    let kept = command::Command {
        body: Some(Body::Kept(Bytes::new())),
        ..command.clone()
    };
    assert!(matches!(refuse(&kept.encode_to_vec()), ApplyError::Trimmed));
    let error = group
        .state
        .apply_command(2, &command)
        .expect_err("it was applied");
    assert!(matches!(
        error,
        ApplyError::OutOfOrder {
            index: 2,
            applied: 2
        }
    ));
}

#[test]
fn log_time_saturates_instead_of_overflowing() {
    let mut group = Group::new();
    group.ops(&[
        "connect s1 pid=p1 /",
        "publish server / to=a key=k x",
        "away s1#1",
    ]);
    for _ in 0..3 {
        group.index += 1;
        let command = command::Command {
            version: COMMAND_VERSION,
            elapsed_us: u64::MAX,
            ..command::Command::default()
        };
        group
            .state
            .apply_command(group.index, &command)
            .expect("a tick");
        group.ops(&[
            "connect s1 pid=p1 /",
            "publish server / to=a key=k x",
            "away s1#1",
        ]);
    }
    assert_eq!(group.state.counts().events, 1);
}

#[test]
fn a_namespace_over_the_limit_is_rejected_until_another_is_empty() {
    let mut group = Group::new();
    group.line("configure namespaces_max=2");
    let full = OpResult::Refused(Refusal::NamespacesFull);
    let done = [OpResult::Done, OpResult::Done];
    assert_eq!(
        group.ops(&["connect s1 pid=p1 /a", "publish server /b to=r x"]),
        done
    );
    let refused = group.ops(&["connect s2 pid=p2 /c", "publish server /c to=r x"]);
    assert_eq!(refused, [full.clone(), full.clone()]);
    assert_eq!(group.state.counts().namespaces, 2, "nothing was made");
    let known = group.ops(&["connect s3 pid=p3 /a", "publish server /b to=r y"]);
    assert_eq!(known, done);
    // An away session keeps its namespace alive; an ended one does not.
    group.ops(&["away s1#1", "disconnect s3#1"]);
    assert_eq!(group.ops(&["connect s2 pid=p2 /c"]), [full]);
    group.line("tick +120000");
    assert_eq!(group.ops(&["connect s2 pid=p2 /c"]), [OpResult::Done]);
    // The events of /b expire. A dormant namespace does not count, but reviving it does.
    group.line("tick +600000");
    assert_eq!(group.ops(&["connect s4 pid=p4 /d"]), [OpResult::Done]);
    assert_eq!(
        group.ops(&["connect s5 pid=p5 /b"]),
        [OpResult::Refused(Refusal::NamespacesFull)]
    );
}

#[test]
fn early_drops_are_spread_over_entries() {
    let mut group = Group::configured("retention_min_ms=1000");
    group.ops(&["connect s1 pid=p1 /", "connect s2 pid=p2 /"]);
    let events = 5_000;
    for _ in 0..events / 500 {
        group.ops(&["publish server / to=a x"; 500]);
    }
    let report = format!("ack-all 10 through={}.0", group.index);
    group.ops(&[&report]);
    let kept = |group: &Group| group.state.counts().events;
    // One event is not acknowledged: its entry is the one that the report names.
    let unacknowledged = 499;
    group.line("tick +1000");
    let mut before = events;
    while kept(&group) > unacknowledged {
        let dropped = before - kept(&group);
        assert!((900..=1_024).contains(&dropped), "{dropped}");
        assert!(group.state.next_due() <= Some(group.state.log_time_us()));
        let restored = GroupState::decode(&group.state.encode());
        assert_eq!(restored.as_ref(), Ok(&group.state));
        before = kept(&group);
        group.line("tick");
    }
    assert_eq!(kept(&group), unacknowledged);
    // The next early-drop check is aligned across all namespaces.
    assert_eq!(group.state.next_due(), Some(5_000_000));
}

#[test]
fn a_report_with_too_many_exceptions_is_rejected() {
    let mut group = Group::new();
    group.ops(&["connect s1 pid=p1 /"]);
    let listed = |count: usize| {
        let all = vec!["s1#1:3.0"; count].join(",");
        format!("ack-all 10 through=3.0 except={all}")
    };
    let results = group.ops(&[
        &listed(ACKNOWLEDGE_EXCEPT_MAX),
        &listed(ACKNOWLEDGE_EXCEPT_MAX + 1),
    ]);
    assert_eq!(results, [OpResult::Done, OpResult::Refused(Refusal::Limit)]);
}

#[test]
fn names_are_charged_like_the_bytes_they_take() {
    let mut group = Group::new();
    let rooms: Vec<String> = (0..1_000)
        .map(|number| format!("room{number:04}"))
        .collect();
    let (targets, excepts) = rooms.split_at(500);
    let publish = format!(
        "publish server / to={} except={} x",
        targets.join(","),
        excepts.join(",")
    );
    let charged = |group: &Group| group.state.counts().event_bytes;
    group.ops(&["publish server / to=a x"]);
    assert_eq!(charged(&group), 64 + 33 + 1);
    group.ops(&[&publish]);
    assert_eq!(charged(&group), 64 + 33 + 1 + 64 + 1_000 * 40 + 1);
    // These events leave retention because of their names' size, not their payload's.
    group.line("configure retention_bytes=100000");
    for _ in 0..10 {
        group.ops(&[&publish]);
    }
    // Two of them remain, and the small event of the other room.
    assert_eq!(group.state.counts().events, 3);
    // A duplicate name is charged once.
    group.ops(&["publish server / to=a,a except=b,b x"]);
    let earlier = 2 * (64 + 40_000 + 1) + 64 + 33 + 1;
    assert_eq!(charged(&group), earlier + 64 + 33 + 33 + 1);
}

#[test]
fn each_entry_drops_at_most_1024_more_excess_records_than_it_adds() {
    let mut group = Group::new();
    group.line("configure lifecycle_records=10");
    for number in 1..=3 {
        group.ops(&[&format!("connect s{number} pid=p{number} /")]);
    }
    let rooms: Vec<String> = (0..1000).map(|number| format!("r{number}")).collect();
    let join = format!("sockets-join / {}", rooms.join(" "));
    assert_eq!(group.ops(&[&join]), [OpResult::Done]);
    assert_eq!(
        group.state.record_count(),
        3000,
        "what one entry has written is whole"
    );
    group.line("tick");
    assert_eq!(group.state.record_count(), 3000 - 1024);
    group.ops(&["disconnect s1#1"]);
    assert_eq!(
        group.state.record_count(),
        1001,
        "as many as came, and no more than are left"
    );
    group.line("tick");
    group.line("tick");
    assert_eq!(group.state.record_count(), 10);
}

#[test]
fn records_are_bounded_by_their_bytes_too() {
    let mut group = Group::new();
    group.line("configure lifecycle_records=1000000");
    let data = "1".repeat(4096);
    for number in 0..20_000_u32 {
        let mut id = [0; 16];
        id[..4].copy_from_slice(&number.to_be_bytes());
        let connect = command::Connect {
            id: Bytes::copy_from_slice(&id),
            namespace: "/".to_owned(),
            data: Bytes::copy_from_slice(data.as_bytes()),
            ..command::Connect::default()
        };
        let kind = Some(Kind::Connect(connect));
        group.batch(vec![command::Op { kind }]);
    }
    let charged = group.state.record_count() * (160 + 4096);
    assert!(
        (60 << 20..=(64 << 20) + 5000).contains(&charged),
        "{charged}"
    );
}

#[test]
fn guests_leave_one_share_of_the_namespaces_to_identities() {
    let mut group = Group::new();

    group.line("configure namespaces_max=64");
    let mut connect = |n: u8, who: &str| {
        group.ops(&[&format!("connect s{n} pid=p{n} /n{n} {who}")]) == [OpResult::Done]
    };
    assert_eq!((0..64).filter(|n| connect(*n, "")).count(), 62);
    assert!(connect(64, "as=ada"));
}

#[test]
fn a_namespace_that_was_full_before_the_raise_gets_shares() {
    let mut group = Group::replaying(1, "retention_count=100");
    group.ops(&["connect s1 pid=p1 / as=eve", "connect s2 pid=p2 / as=ada"]);
    let flood = ["publish s1#1 / to=loud x"; 300];
    group.ops(&flood);
    group.raise();
    group.ops(&["publish s2#1 / to=quiet x"]);
    assert!(GroupState::decode(&group.state.encode()).unwrap() == group.state);
    group.ops(&flood);
    assert_eq!(group.state.counts().events, 100);
    let page = group
        .state
        .room_events("/", "quiet", HistoryFrom::Oldest, 9);
    assert_eq!((page.positions.len(), page.complete), (1, true));
}

#[test]
fn a_log_remembers_its_last_256_earlier_epochs() {
    let mut group = Group::configured("");
    for epoch in 8..=8 + 256 {
        group.line(&format!("epoch {epoch} through=2"));
    }
    assert!(!group.state.has_entry(7, 2) && group.state.has_entry(8, 2));
    assert_eq!(GroupState::decode(&group.state.encode()), Ok(group.state));
}

#[test]
fn losing_the_events_of_many_subscribers_takes_several_entries() {
    let mut group = Group::configured("subscribers_max=1000");
    for n in 1..=200 {
        group.ops(&[&format!(
            "connect s{n} pid=p{n} / name=n{n} manual=yes rooms=a"
        )]);
    }
    group.ops(&["publish server / to=a x"; 503]);
    let index = group.state.position().index;
    // The stride removes events from the middle.
    let lose = |n| script::operation(&format!("lose / at={index}.{}", n * 97 % 503));
    let results = group.batch((0..500).map(lose).collect());
    assert_eq!(results, vec![OpResult::Done; 500]);
    assert!(group.state.position().index > index + 2);
    assert_eq!(group.state.counts().events, 3);
}
