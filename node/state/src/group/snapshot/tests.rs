//! Tests of restoring a state as a new log, and of losing log entries.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{
    Batch, Command, Connect, Founding, Offset, Op, Publish, Register, Resume, command::Body,
    op::Kind, resume,
};
use roomcast_types::ids::{Position, SocketId};

use super::*;
use crate::group_settings::GroupSettings;
use crate::producers::AppliedBatch;
use crate::retention::EventMeta;
use crate::{
    COMMAND_VERSION, Effect, FEATURE_LEVEL, HistoryFrom, OpResult, ResumeRefusal, Settings, Verdict,
};

const OLD_EPOCH: u64 = 7;
const NEW_EPOCH: u64 = 8;
const ROOM: &str = "r";

/// A group with one node, which registers a new incarnation after a restore.
struct Log {
    state: GroupState,
    incarnation: u64,
    sequence: u64,
}

impl Log {
    fn new() -> Self {
        let mut log = Self {
            state: GroupState::new(),
            incarnation: 10,
            sequence: 0,
        };
        log.entry(Body::Founding(Founding {
            epoch: OLD_EPOCH,
            feature_level: FEATURE_LEVEL,
            ..Founding::default()
        }));
        log.register();
        log
    }

    fn entry(&mut self, body: Body) -> Vec<Effect> {
        let command = Command {
            version: COMMAND_VERSION,
            elapsed_us: 1_000,
            body: Some(body),
            ..Command::default()
        };
        let index = self.state.position().index + 1;
        self.state.apply_command(index, &command).unwrap().effects
    }

    fn register(&mut self) {
        self.sequence = 0;
        self.entry(Body::Register(Register {
            node_id: 1,
            incarnation: self.incarnation,
            ..Register::default()
        }));
    }

    fn op(&mut self, kind: Kind) -> (Position, OpResult) {
        self.sequence += 1;
        let batch = Batch {
            incarnation: self.incarnation,
            sequence: self.sequence,
            ops: vec![Op { kind: Some(kind) }],
        };
        let effects = self.entry(Body::Batch(batch.encode_to_vec().into()));
        let results = effects.into_iter().filter_map(|effect| match effect {
            Effect::Op {
                position, result, ..
            } => Some((position, result)),
            _ => None,
        });
        results.last().expect("an operation has a result")
    }

    fn connect(&mut self, number: u8, subscriber: Option<&str>) -> Position {
        let id = Bytes::copy_from_slice(&[number; 16]);
        let connect = Connect {
            id: id.clone(),
            pid: id,
            namespace: "/".to_owned(),
            recoverable: true,
            rooms: vec![ROOM.to_owned()],
            subscriber: subscriber.map(str::to_owned),
            manual: subscriber.is_some(),
            ..Connect::default()
        };
        let (position, result) = self.op(Kind::Connect(connect));
        assert_eq!(result, OpResult::Done);
        position
    }

    fn publish(&mut self, key: &str) -> (Position, OpResult) {
        self.op(Kind::Publish(Publish {
            namespace: "/".to_owned(),
            rooms: vec![ROOM.to_owned()],
            event: Bytes::from_static(b"[\"e\"]"),
            key: Some(key.to_owned()),
            ..Publish::default()
        }))
    }

    /// Resumes from the client's offset, and returns where the replay starts.
    fn resume(&mut self, number: u8, epoch: u64, at: Position) -> Result<Position, ResumeRefusal> {
        let offset = Offset {
            epoch,
            index: at.index,
            op: at.op,
        };
        let (_, result) = self.op(Kind::Resume(Resume {
            pid: Bytes::copy_from_slice(&[number; 16]),
            namespace: "/".to_owned(),
            offset: Some(resume::Offset::Known(offset)),
            ..Resume::default()
        }));
        match result {
            OpResult::Resume(Verdict::Recovered { start, .. }) => Ok(start),
            OpResult::Resume(Verdict::NotRecovered(reason)) => Err(reason),
            other => panic!("{other:?}"),
        }
    }

    fn survives_a_snapshot(&self) {
        let again = GroupState::decode(&self.state.encode()).unwrap();
        assert!(again == self.state, "a snapshot loses something");
        assert_eq!(again.check_invariants(), Ok(()));
    }
}

#[test]
fn a_restored_log_keeps_all_positions_and_marks_all_sessions_as_away() {
    let mut log = Log::new();
    log.connect(1, None);
    let first = log.publish("k").0;
    let second = log.publish("l").0;
    let before = log.state.position().index;
    log.state.begin_restored_log(before, 5);
    log.survives_a_snapshot();
    assert_eq!(log.state.position().index, before + 1);
    log.entry(Body::Founding(Founding {
        epoch: NEW_EPOCH,
        ..Founding::default()
    }));
    assert_eq!(log.state.epoch(), Some(NEW_EPOCH));
    let counts = log.state.counts();
    assert_eq!((counts.connected, counts.away, counts.events), (0, 1, 2));
    let history = log.state.room_events("/", ROOM, HistoryFrom::Oldest, 10);
    assert_eq!(history.positions, [first, second]);
    assert!(history.complete);

    log.incarnation += 1;
    log.register();
    let again = log.publish("k").1;
    assert_eq!(again, OpResult::Duplicate { first }, "keys are known");
    assert_eq!(log.resume(1, OLD_EPOCH, second), Ok(second));
    assert_eq!(log.resume(1, NEW_EPOCH, second), Ok(second));
}

#[test]
fn a_resume_fails_only_if_it_needs_a_lost_event() {
    let mut log = Log::new();
    log.connect(1, None);
    log.connect(2, Some("mail"));
    let events = ["a", "b", "c"].map(|key| log.publish(key).0);
    log.state.lose_entries(&BTreeSet::from([events[1].index]));
    log.survives_a_snapshot();
    let history = log.state.room_events("/", ROOM, HistoryFrom::Oldest, 10);
    assert_eq!(history.positions, [events[0], events[2]]);
    assert!(!history.complete);
    assert_eq!(log.state.floor("/"), events[1], "streams report the gap");
    for number in [1, 2] {
        let resumed = log.resume(number, OLD_EPOCH, events[0]);
        assert_eq!(resumed, Err(ResumeRefusal::Dropped), "{number}");
        let resumed = log.resume(number, OLD_EPOCH, events[1]);
        assert_eq!(resumed, Ok(events[1]), "{number}");
    }
}

#[test]
fn losing_a_pinned_event_fails_the_resume_of_its_subscriber() {
    let mut log = Log::new();
    log.connect(2, Some("mail"));
    let events = ["a", "b", "c"].map(|key| log.publish(key).0);
    log.entry(Body::Configure(roomcast_proto::command::Configure {
        settings: Some(roomcast_proto::command::Settings {
            retention_count: 1,
            ..Default::default()
        }),
        node_id: 1,
        end_grace_through: 0,
    }));
    assert_eq!(log.state.counts().spared, 2);
    log.state.lose_entries(&BTreeSet::from([events[0].index]));
    log.survives_a_snapshot();
    assert_eq!(log.state.counts().spared, 1);
    let lost = log.resume(2, OLD_EPOCH, Position::ZERO);
    assert_eq!(lost, Err(ResumeRefusal::Dropped));
    assert_eq!(log.resume(2, OLD_EPOCH, events[0]), Ok(events[0]));
}

#[test]
fn a_snapshot_with_an_impossible_value_is_rejected() {
    const ID: SocketId = SocketId([1; 16]);
    fn finish_batch(state: &mut GroupState, sequence: u64, op_count: u32) {
        let batch = AppliedBatch {
            sequence,
            index: 1,
            op_count,
            notable: Vec::new(),
        };
        state.data.producers.finish_batch(10, batch);
    }
    fn configure(state: &mut GroupState, change: fn(&mut Settings)) {
        let mut settings = Settings::DEFAULT;
        change(&mut settings);
        state.data.settings = GroupSettings::new(settings);
    }
    type Damage = fn(&mut GroupState);
    let damages: [(&str, Damage); 11] = [
        ("counter", |state| state.data.log.follow_mark(u64::MAX, 0)),
        ("counter", |state| finish_batch(state, u64::MAX, 1)),
        ("counter", |state| {
            state.data.sessions.get_mut(&ID).generation = u64::MAX;
        }),
        ("log time", |state| state.data.log.follow_mark(0, u64::MAX)),
        ("log time", |state| {
            let event = EventMeta::new(state.position(), 1 << 60, 1, [][..].into(), None, 0);
            state
                .namespace_mut("/")
                .transitions()
                .record(event, &mut Default::default());
        }),
        ("position", |state| {
            state
                .namespace_mut("/")
                .rooms
                .drop_event(&[], Position::new(99, 0));
        }),
        ("setting", |state| {
            configure(state, |settings| settings.retention_ms = 1 << 50)
        }),
        ("setting", |state| {
            configure(state, |settings| settings.key_window_ms = 1 << 50)
        }),
        ("membership", |state| {
            state.data.sessions.get_mut(&ID).open.clear()
        }),
        ("idempotency key", |state| {
            let keys = &mut state.namespace_mut("/").keys;
            let (name, record) = keys.iter().next().unwrap();
            let (name, mut record) = (name.clone(), *record);
            record.first.op += 1;
            keys.insert(name, record);
        }),
        // A repeated batch would produce four billion effects.
        ("operation count", |state| finish_batch(state, 9, u32::MAX)),
    ];
    let mut log = Log::new();
    log.connect(1, None);
    log.publish("k");
    let outcomes = damages.map(|(_, damage)| {
        let mut state = log.state.clone();
        damage(&mut state);
        GroupState::decode(&state.encode()).err()
    });
    let expected = damages.map(|(what, _)| Some(SnapshotError::Invalid(what)));
    assert_eq!(outcomes, expected);
}

#[test]
fn each_component_detects_a_change_that_bypasses_the_others() {
    const ID: SocketId = SocketId([1; 16]);
    type Damage = fn(&mut GroupState);
    let damages: [(&str, Damage); 6] = [
        ("is open", |state| {
            state.data.access.begin_purge(&"/".into())
        }),
        ("was not counted", |state| {
            state.data.sessions.get_mut(&ID).manual = false
        }),
        ("pids differ", |state| {
            state
                .data
                .sessions
                .change(&ID, |session| session.pid = None);
        }),
        ("producer's lists", |state| {
            state.data.producers.disown(10, &state.data.sessions[&ID])
        }),
        ("lists session", |state| {
            state
                .namespace_mut("/")
                .rooms
                .remove_member(&ROOM.into(), &ID);
        }),
        ("does not list it", |state| {
            let namespace = state.namespace_mut("/");
            let position = namespace.events.newest().unwrap();
            namespace.rooms.drop_event(&[ROOM.into()], position);
        }),
    ];
    let mut log = Log::new();
    log.connect(1, None);
    log.publish("k");
    assert_eq!(log.state.check_invariants(), Ok(()));
    for (expected, damage) in damages {
        let mut state = log.state.clone();
        damage(&mut state);
        let error = state.check_invariants().unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_dropped_event_must_not_return() {
    let mut log = Log::new();
    log.connect(1, None);
    let event = log.publish("k").0;
    let before = log.state.clone();
    log.state.lose_entries(&BTreeSet::from([event.index]));
    assert_eq!(log.state.check_since(&before), Ok(()));
    let error = before.check_since(&log.state).unwrap_err();
    assert!(error.contains("Dropped"), "{error}");
}

#[test]
fn only_the_formats_from_the_first_release_to_the_latest_are_read() {
    let mut bytes = Log::new().state.encode().to_vec();
    let latest = format_of(FEATURE_LEVEL, PARTS);
    assert_eq!(Format(bytes[4]), latest);
    for format in [Format::FIRST.0 - 1, latest.0 + 1] {
        bytes[4] = format;
        assert_eq!(
            GroupState::decode(&bytes),
            Err(SnapshotError::UnknownVersion(format))
        );
    }
}

#[test]
fn a_session_that_expires_before_the_new_epoch_loses_no_record_in_a_snapshot() {
    let mut log = Log::new();
    log.connect(1, None);
    log.state.begin_restored_log(log.state.position().index, 5);
    let founding = Command {
        version: COMMAND_VERSION,
        elapsed_us: Settings::DEFAULT.resume_window_us(),
        body: Some(Body::Founding(Founding {
            epoch: NEW_EPOCH,
            ..Founding::default()
        })),
        ..Command::default()
    };
    log.state
        .apply_command(log.state.position().index + 1, &founding)
        .unwrap();
    log.survives_a_snapshot();
    log.incarnation += 1;
    log.register();
    let last = log.state.records().next_back().unwrap();
    assert_eq!(last.kind, crate::LifecycleKind::Expired);
}

#[test]
fn a_part_of_a_later_level_does_not_change_the_format_of_an_earlier_one() {
    let formats = |level_of_part| {
        let parts = [10, level_of_part].map(|level| Part {
            since: Format::of_level(level),
            ..PARTS[0]
        });
        [11, 12, 13].map(|level| format_of(level, &parts).0)
    };
    assert_eq!(formats(12), [13, 15, 15]);
    assert_eq!(formats(13), [13, 13, 16]);
}

#[test]
fn a_state_has_no_encoding_until_its_level_is_served() {
    let empty = GroupState::new();
    assert_eq!(GroupState::decode(&empty.encode()).as_ref(), Ok(&empty));
    let (incarnation, sequence) = (10, 0);
    let mut log = Log {
        state: empty,
        incarnation,
        sequence,
    };
    log.entry(Body::Founding(Founding {
        epoch: OLD_EPOCH,
        feature_level: SERVED_LEVEL_MIN - 1,
        ..Founding::default()
    }));
    let encoded = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| log.state.encode()));
    assert!(encoded.is_err());
    log.state.raise_offline();
    log.survives_a_snapshot();
}
