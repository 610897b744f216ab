//! Tests join replays against retention, acknowledgements, lost permissions and snapshots.

use std::collections::BTreeSet;

use proptest::prelude::*;
use prost::Message;
use roomcast_state::{
    Effect, Event, GroupState, JoinOutcome, OpResult, Refusal, ReplayPoint, ResumeRefusal, Verdict,
};
use roomcast_types::ids::Position;

use crate::script;

#[derive(Clone, Default)]
struct Log {
    state: GroupState,
    batches: u64,
    /// The effects of the last entry.
    effects: Vec<Effect>,
}

impl Log {
    fn new(settings: &str) -> Self {
        let mut log = Self::default();
        log.apply(&format!("found epoch=7 {settings}"), &[]);
        log.apply("register 10 node=1", &[]);
        log
    }

    fn apply(&mut self, line: &str, operations: &[&str]) -> Vec<Effect> {
        let entry = script::command(line, operations)
            .expect("a command")
            .encode_to_vec()
            .into();
        let index = self.state.position().index + 1;
        let applied = self.state.apply_entry(index, &entry);
        self.effects = applied.expect("a valid entry").effects;
        self.effects.clone()
    }

    fn last_join(&self) -> &JoinOutcome {
        match self.effects.last() {
            Some(Effect::Op {
                result: OpResult::Joined(join),
                ..
            }) => join,
            other => panic!("{other:?}"),
        }
    }

    fn has_takeover(&self) -> bool {
        let mut effects = self.effects.iter();
        effects.any(|it| matches!(it, Effect::Fenced { is_takeover, .. } if *is_takeover))
    }

    fn run(&mut self, operation: &str) -> (Position, OpResult) {
        self.batches += 1;
        match self
            .apply(&format!("batch 10 {}", self.batches), &[operation])
            .pop()
        {
            Some(Effect::Op {
                position, result, ..
            }) => (position, result),
            other => panic!("{other:?}"),
        }
    }

    fn publish(&mut self, rooms: &str) -> Position {
        self.run(&format!("publish server / to={rooms} [1]")).0
    }

    /// Resumes on a copy that went through a snapshot, and returns the events that joins replay.
    fn resume(&self, options: &str) -> Option<Vec<Position>> {
        let state = GroupState::decode(&self.state.encode()).expect("its own snapshot");
        assert_eq!(state, self.state);
        let mut log = Self {
            state,
            ..self.clone()
        };
        let OpResult::Resume(Verdict::Recovered {
            socket, mut start, ..
        }) = log.run(&format!("resume {options}")).1
        else {
            return None;
        };
        let session = log.state.session_by_id(&socket).expect("a resumed session");
        let (mut events, mut resumed) = (Vec::new(), session.resumed_within_replay());
        while let Some(join) = session.next_join_replay(start) {
            let mut event = resumed.take().unwrap_or_default().event;
            while event != join {
                let page = log
                    .state
                    .join_replay_page(&socket, ReplayPoint { join, event }, 2)?;
                assert!(!page.lost && page.through > event);
                events.extend(page.positions);
                event = page.through;
            }
            start = join;
        }
        Some(events)
    }
}

proptest! {
    #[test]
    fn a_verdict_is_positive_exactly_if_no_event_is_missing(
        targets in prop::collection::vec(prop::sample::select(&["a", "b", "a,b", "c"][..]), 1..16),
        after in any::<prop::sample::Index>(),
        later in 0..10usize,
    ) {
        let mut log = Log::new("retention_count=8");
        let all: Vec<_> = targets.iter().map(|rooms| log.publish(rooms)).collect();
        let after = after.index(all.len());
        let is_retained = |number: &usize, log: &Log| log.state.is_kept("/", all[*number]);
        let mut wanted: Vec<_> = (after + 1..all.len()).filter(|n| targets[*n] != "c").collect();
        log.run("connect s1 pid=p1 /");
        let (join, _) = log.run(&format!("join s1#1 a b after=7:{}", all[after]));
        let complete = log.last_join().complete;
        prop_assert_eq!(complete, wanted.iter().all(|number| is_retained(number, &log)));
        wanted.retain(|number| is_retained(number, &log));
        for _ in 0..later {
            log.publish("c");
        }
        for count in 0..=wanted.len() {
            let (read, rest) = wanted.split_at(count);
            let at = read.last().map(|last| format!("at=7:{join} replayed={}", all[*last]));
            let kept = rest.iter().filter(|number| is_retained(number, &log));
            let kept: Vec<_> = kept.map(|number| all[*number]).collect();
            let expected = (!complete || kept.len() == rest.len()).then_some(kept);
            prop_assert_eq!(log.resume(&format!("p1 / {}", at.unwrap_or_default())), expected);
        }
    }
}

proptest! {
    #[test]
    fn a_join_with_last_replays_the_newest_retained_events_of_each_room(
        targets in prop::collection::vec(prop::sample::select(&["a", "b", "a,b", "c"][..]), 0..16),
        last in 1..4usize,
    ) {
        let mut log = Log::new("retention_count=8");
        let all: Vec<_> = targets.iter().map(|rooms| (log.publish(rooms), *rooms)).collect();
        let newest = |only_retained: bool| {
            let of_room = |room| {
                let events = all.iter().rev().filter(move |(_, rooms)| rooms.contains(room));
                let is_listed = |at: &Position| !only_retained || log.state.is_kept("/", *at);
                events.map(|(at, _)| *at).filter(is_listed).take(last).collect::<Vec<_>>()
            };
            ["a", "b"].map(of_room)
        };
        let (retained, published) = (newest(true), newest(false));
        log.run("connect s1 pid=p1 /");
        let (join, _) = log.run(&format!("join s1#1 a b last={last}"));
        prop_assert_eq!(log.last_join().complete, retained == published);
        let expected: BTreeSet<_> = retained.into_iter().flatten().collect();
        prop_assert!(expected.iter().all(|at| *at > log.last_join().start));
        prop_assert_eq!(log.resume("p1 /"), Some(Vec::from_iter(expected)));
        let (again, _) = log.run(&format!("join s1#1 a b last={last}"));
        let session = log.state.session_by_id(&script::socket_id(1)).unwrap();
        prop_assert_eq!(session.next_join_replay(join), None, "{}", again);
    }
}

#[test]
fn a_subscriber_continues_after_its_last_acknowledgement_in_the_rooms_that_it_may_read() {
    let mut log = Log::new("");
    let events = ["a", "b", "a", "b"].map(|room| log.publish(room));
    log.run("connect s1 pid=p1 / name=mail manual=yes");
    let (join, _) = log.run("join s1#1 a b after=7:1.0");
    assert_eq!(
        log.resume("- / name=mail allowed=a"),
        Some(vec![events[0], events[2]])
    );
    for (count, event) in events.iter().enumerate() {
        log.run(&format!("ack s1#1 7:{join} replayed={event}"));
        assert_eq!(
            log.resume("- / name=mail").as_deref(),
            Some(&events[count + 1..])
        );
    }
    assert_eq!(log.state.cursor(&script::socket_id(1)), Some(join));
}

#[test]
fn endless_joins_cost_the_client_its_old_offsets_and_not_the_server_its_memory() {
    let mut log = Log::new("lifecycle_records=0");
    log.publish("a");
    log.run("connect s1 pid=p1 /");
    let sizes = [(); 2].map(|()| {
        for _ in 0..1_100 {
            log.run("join s1#1 a after=7:1.0");
            log.run("leave s1#1 a");
        }
        log.state.encode().len()
    });
    assert_eq!((sizes[0], log.resume("p1 /")), (sizes[1], None));
}

#[test]
fn only_a_current_resume_of_a_subscriber_is_a_takeover() {
    let mut log = Log::new("");
    log.run("connect s1 pid=p1 / name=mail");
    log.run("connect s2 pid=p2 /");
    for (resume, is_takeover) in [
        ("- / name=mail generation=1", true),
        ("- / name=mail generation=1", false),
        ("p1 / generation=2 moved=yes", false),
        ("p1 / generation=3", true),
        ("p2 / generation=1", false),
    ] {
        log.run(&format!("resume {resume}"));
        assert_eq!(log.has_takeover(), is_takeover, "{resume}");
    }
}

#[test]
fn a_move_does_not_reopen_a_connection_that_the_log_has_closed() {
    let mut log = Log::new("");
    log.run("connect s1 pid=p1 /");
    log.run("away s1#1");
    let (_, result) = log.run("resume p1 / generation=1 moved=yes");
    assert_eq!(result, OpResult::Refused(Refusal::Stale));
}

#[test]
fn an_attempt_that_arrived_before_the_last_resume_is_not_a_takeover() {
    let mut log = Log::new("");
    let (connect, _) = log.run("connect s1 pid=p1 / name=mail");
    let (resume, _) = log.run(&format!("resume - / name=mail seen={}", connect.index));
    assert!(log.has_takeover());
    log.state = GroupState::decode(&log.state.encode()).expect("its own snapshot");
    let late = format!("name=mail seen={}", resume.index - 1);
    let (_, result) = log.run(&format!("connect s2 pid=p2 / {late}"));
    assert_eq!(result, OpResult::Refused(Refusal::Stale));
    log.run(&format!("resume - / {late}"));
    assert!(!log.has_takeover());
}

#[test]
fn a_loss_is_repeated_until_something_of_the_new_subscription_has_arrived() {
    let mut log = Log::new("");
    let (old, _) = log.run("connect s1 pid=p1 / name=mail");
    let (new, _) = log.run("connect s2 pid=p2 / name=mail");
    log.state = GroupState::decode(&log.state.encode()).expect("its own snapshot");
    for (operation, loss) in [
        ("join s2#1 a".to_owned(), Some(ResumeRefusal::Dropped)),
        (
            "resume p2 / name=mail".to_owned(),
            Some(ResumeRefusal::Dropped),
        ),
        (
            format!("resume p2 / name=mail at=7:{old}"),
            Some(ResumeRefusal::Dropped),
        ),
        (
            format!("resume p2 / at=7:{new} moved=yes"),
            Some(ResumeRefusal::Dropped),
        ),
        (format!("ack s2#1 7:{old}"), Some(ResumeRefusal::Dropped)),
        (format!("ack s2#1 7:{new}"), None),
        (format!("resume - / name=mail at=7:{new}"), None),
        (format!("ack-all 10 through={}", new.next()), None),
    ] {
        let mut log = log.clone();
        log.run(&operation);
        let (_, result) = log.run("resume - / name=mail");
        let OpResult::Resume(Verdict::Recovered { loss: reported, .. }) = result else {
            panic!("{result:?}");
        };
        assert_eq!(reported, loss, "{operation}");
    }
}

#[test]
fn a_subscriber_and_a_join_continue_after_the_offset_of_a_lost_event() {
    let mut log = Log::new("");
    log.run("connect s1 pid=p1 / name=mail");
    log.run("join s1#1 a");
    let last = log.publish("a");
    log.apply(&format!("epoch 8 through={} loss=1", last.index), &[]);
    log.apply("register 11 node=1", &[]);
    let mut batches = 1..;
    let mut run = |operation: &str| {
        let batch = format!("batch 11 {}", batches.next().expect("a number"));
        match log.apply(&batch, &[operation]).pop() {
            Some(Effect::Op { result, .. }) => result,
            other => panic!("{other:?}"),
        }
    };
    run("publish server / to=a [2]");
    let lost = format!("7:{}.0", last.index + 1);
    let end = Position::new(last.index, u32::MAX);

    let resumed = run(&format!("resume p1 / name=mail at={lost}"));
    let OpResult::Resume(Verdict::Recovered { start, loss, .. }) = resumed else {
        panic!("{resumed:?}");
    };
    assert_eq!((start, loss), (end, Some(ResumeRefusal::Dropped)));

    run("connect s2 pid=p2 /");
    let OpResult::Joined(join) = run(&format!("join s2#1 a after={lost}")) else {
        panic!("the join is rejected");
    };
    assert_eq!((join.start, join.complete), (end, false));
}

#[test]
fn a_session_from_level_9_stores_a_removal_after_the_level_has_risen() {
    let mut log = Log::new("level=9");
    log.run("connect s1 pid=p1 / meta=yes");
    log.run("join s1#1 a");
    log.apply("level 11", &[]);
    log.run("sockets-leave / a");
    let session = log.state.sessions().next().expect("a session");
    assert_eq!(session.removals().len(), 1);
}

#[test]
fn an_event_that_was_not_for_the_session_is_not_lost() {
    let mut log = Log::new("retention_count=2");
    let [sent, _excluded] = ["a", "a"].map(|room| log.publish(room));
    log.run("connect s1 pid=p1 / name=mail manual=yes");
    let (join, _) = log.run("join s1#1 a after=7:1.0");
    log.run(&format!("ack s1#1 7:{join} replayed={sent}"));
    log.publish("b");
    log.publish("b");
    assert_eq!(log.resume("- / name=mail"), None);
    log.run(&format!("trim s1#1 join={join} last={sent}"));
    assert_eq!(log.resume("- / name=mail"), Some(Vec::new()));
}

#[test]
fn a_join_replays_exactly_the_events_between_its_starting_point_and_itself() {
    for start in 0..3 {
        let mut log = Log::new("");
        let events = ["a,b"; 3].map(|rooms| log.publish(rooms));
        log.run("connect s1 pid=p1 / rooms=c");
        let (join, _) = log.run(&format!("join s1#1 a after=7:{}", events[start]));
        let later = log.publish("a,b");
        let session = log.state.session_by_id(&script::socket_id(1)).unwrap();
        let expected = &events[start + 1..];
        if expected.is_empty() {
            assert_eq!(session.next_join_replay(Position::ZERO), None);
            continue;
        }
        assert_eq!(
            session.replay_start("a", events[start]),
            Some(events[start])
        );
        assert_eq!(session.replay_start("a", Position::ZERO), None);
        for at in events.into_iter().chain([later]) {
            let is_end = session.ends_join_replay(ReplayPoint { join, event: at });
            assert_eq!(is_end, at >= events[2]);
            let mut event = Event::of(Default::default(), at, 0);
            event.rooms = vec!["a".into(), "b".into()];
            let rooms = session.replayed_rooms(join, &event).unwrap().join(",");
            assert_eq!(rooms, if expected.contains(&at) { "a" } else { "" });
            event.except = vec!["c".into()];
            assert_eq!(session.replayed_rooms(join, &event), None);
        }
    }
}

#[test]
fn a_join_skips_the_events_that_arrived_through_a_room_that_was_not_left() {
    for has_left in [false, true] {
        let mut log = Log::new("");
        let [unseen, replayed] = ["a,b"; 2].map(|rooms| log.publish(rooms));
        log.run("connect s1 pid=p1 /");
        log.run(&format!("join s1#1 a after=7:{unseen}"));
        let live = log.publish("a,b");
        let mut expected = vec![unseen];
        if has_left {
            log.run("leave s1#1 a");
            expected.extend([replayed, live]);
        }
        let (join, _) = log.run("join s1#1 b after=7:1.0");
        log.run("leave s1#1 a");
        let from = ReplayPoint {
            join,
            event: Position::ZERO,
        };
        let page = log.state.join_replay_page(&script::socket_id(1), from, 9);
        assert_eq!(page.unwrap().positions, expected);
    }
}

#[test]
fn only_an_incomplete_join_by_the_server_has_a_gap_notice() {
    for (by, start, expected) in [("server", 0, "a"), ("server", 1, ""), ("client", 0, "")] {
        let mut log = Log::new("retention_count=2");
        let events = ["a"; 4].map(|room| log.publish(room));
        log.run("connect s1 pid=p1 /");
        let (join, _) = log.run(&format!("join s1#1 a by={by} after=7:{}", events[start]));
        let session = log.state.session_by_id(&script::socket_id(1)).unwrap();
        assert_eq!(session.rooms_with_gap(join).join(","), expected);
    }
}

#[test]
fn a_session_keeps_1024_replays_and_one_more_for_each_of_its_rooms() {
    let mut log = Log::new("lifecycle_records=0");
    log.publish("a");
    log.run("connect s1 pid=p1 /");
    let mut joins = Vec::new();
    for _ in 0..1_027 {
        joins.push(log.run("join s1#1 a after=7:1.0").0);
        log.run("leave s1#1 a");
    }
    let session = log.state.session_by_id(&script::socket_id(1)).unwrap();
    assert_eq!(session.next_join_replay(Position::ZERO), Some(joins[1]));
}
