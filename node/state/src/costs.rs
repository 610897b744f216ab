//! Measures the instruction counts of applying entries.

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{self, Command, command::Body, op::Kind};
use roomcast_types::costs::{OPERATIONS, counted};

use super::{COMMAND_VERSION, FEATURE_LEVEL, GroupState};

const INCARNATION: u64 = 10;
/// Operations per batch.
const BATCH: usize = 100;
/// Sockets per room.
const ROOM: usize = 20;

/// A group with one producer.
struct Group {
    state: GroupState,
    index: u64,
    sequence: u64,
}

impl Group {
    fn new() -> Self {
        Self::with_settings(None)
    }

    fn with_settings(settings: Option<command::Settings>) -> Self {
        let mut group = Self {
            state: GroupState::new(),
            index: 0,
            sequence: 0,
        };
        let founding = command::Founding {
            epoch: 1,
            feature_level: FEATURE_LEVEL,
            settings,
            ..command::Founding::default()
        };
        let register = command::Register {
            node_id: 1,
            incarnation: INCARNATION,
            ..command::Register::default()
        };
        let entries = [Body::Founding(founding), Body::Register(register)];
        let entries = entries.map(|body| group.entry(body));
        group.apply(&entries);
        group
    }

    /// Encodes the next log entry.
    fn entry(&mut self, body: Body) -> (u64, Bytes) {
        self.index += 1;
        let command = Command {
            version: COMMAND_VERSION,
            elapsed_us: 1_000,
            wall_ms: 1_700_000_000_000 + self.index,
            body: Some(body),
        };
        (self.index, command.encode_to_vec().into())
    }

    /// Encodes one operation per socket, in batches.
    fn batches(&mut self, kind: impl Fn(usize) -> Kind) -> Vec<(u64, Bytes)> {
        (0..OPERATIONS)
            .step_by(BATCH)
            .map(|first| self.batch((first..first + BATCH).map(&kind)))
            .collect()
    }

    /// Encodes operations as one batch.
    fn batch(&mut self, kinds: impl Iterator<Item = Kind>) -> (u64, Bytes) {
        self.sequence += 1;
        let batch = command::Batch {
            incarnation: INCARNATION,
            sequence: self.sequence,
            ops: kinds.map(|kind| command::Op { kind: Some(kind) }).collect(),
        };
        self.entry(Body::Batch(batch.encode_to_vec().into()))
    }

    fn apply(&mut self, entries: &[(u64, Bytes)]) {
        for (index, entry) in entries {
            self.state.apply_entry(*index, entry).unwrap();
        }
    }
}

/// Returns 16 pseudo-random bytes for socket `n`.
fn id(n: usize) -> Bytes {
    let spread = (n as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    Bytes::copy_from_slice(&spread.to_be_bytes())
}

fn socket(n: usize) -> Option<command::SocketRef> {
    let (id, generation) = (id(n), 1);
    Some(command::SocketRef { id, generation })
}

fn connect(n: usize) -> Kind {
    Kind::Connect(command::Connect {
        id: id(n),
        pid: id(n),
        namespace: "/chat".to_owned(),
        identity: Some(format!("user {n}")),
        recoverable: true,
        rooms: vec![format!("room {}", n / ROOM)],
        ..command::Connect::default()
    })
}

fn publish(n: usize) -> Kind {
    Kind::Publish(command::Publish {
        socket: socket(n),
        namespace: "/chat".to_owned(),
        rooms: vec![format!("room {}", n / ROOM)],
        event: Bytes::from_static(br#"["message",{"from":"ada","text":"Is it late?"}]"#),
        ..command::Publish::default()
    })
}

fn away(n: usize) -> Kind {
    Kind::Away(command::Away { socket: socket(n) })
}

fn resume(n: usize) -> Kind {
    Kind::Resume(command::Resume {
        pid: id(n),
        namespace: "/chat".to_owned(),
        identity: Some(format!("user {n}")),
        offset: Some(command::resume::Offset::Known(command::Offset {
            epoch: 1,
            index: 12,
            op: 99,
        })),
        ..command::Resume::default()
    })
}

#[test]
fn a_connect_with_a_room_is_applied() {
    let mut group = Group::new();
    let connects = group.batches(connect);
    counted(|| group.apply(&connects));
    assert_eq!(group.state.counts().connected, OPERATIONS);
}

#[test]
fn a_publish_to_a_room_is_applied() {
    let mut group = Group::new();
    let connects = group.batches(connect);
    group.apply(&connects);
    let publishes = group.batches(publish);
    counted(|| group.apply(&publishes));
    assert_eq!(group.state.counts().events, OPERATIONS);
}

#[test]
fn a_publish_to_a_full_namespace_is_applied() {
    let mut group = Group::with_settings(Some(command::Settings {
        retention_count: OPERATIONS as u64,
        ..command::Settings::default()
    }));
    let entries = [group.batches(connect), group.batches(publish)].concat();
    group.apply(&entries);
    let publishes = group.batches(|n| publish(n % ROOM));
    counted(|| group.apply(&publishes));
    assert_eq!(group.state.counts().events, OPERATIONS);
}

#[test]
fn a_resume_is_applied() {
    let mut group = Group::new();
    for kind in [connect as fn(usize) -> Kind, publish, away] {
        let entries = group.batches(kind);
        group.apply(&entries);
    }
    let resumes = group.batches(resume);
    assert_eq!(group.state.counts().connected, 0);
    counted(|| group.apply(&resumes));
    assert_eq!(group.state.counts().connected, OPERATIONS);
}

/// The cost per event must not grow with the number of subscribers in the room.
#[test]
fn a_pinned_event_is_released() {
    let mut group = Group::with_settings(Some(command::Settings {
        retention_count: 1,
        ..command::Settings::default()
    }));
    let subscribe = |n| {
        Kind::Connect(command::Connect {
            id: id(n),
            pid: id(n),
            namespace: "/chat".to_owned(),
            subscriber: Some(format!("subscriber {n}")),
            recoverable: true,
            rooms: vec!["room 0".to_owned()],
            ..command::Connect::default()
        })
    };
    let mut entries = vec![group.batch((0..ROOM).map(subscribe))];
    entries.extend(group.batches(|_| publish(0)));
    let index = group.index;
    let acknowledge = |n, op| {
        Kind::Acknowledge(command::Acknowledge {
            socket: socket(n),
            offset: Some(command::Offset {
                epoch: 1,
                index,
                op,
            }),
            replayed: None,
        })
    };
    // Subscriber 0 keeps the whole backlog, and each other subscriber keeps one event.
    entries.push(group.batch((1..ROOM).map(|n| acknowledge(n, 97))));
    group.apply(&entries);
    assert_eq!(group.state.counts().spared, OPERATIONS - 1);
    let release = group.batch(std::iter::once(acknowledge(0, 99)));
    counted(|| group.apply(&[release]));
    assert_eq!(group.state.counts().spared, 1);
}

/// The cost of the entry must not grow with the number of retained events.
#[test]
fn a_size_limit_is_changed() {
    let limit = |count: usize| {
        Some(command::Settings {
            retention_count: count as u64,
            ..command::Settings::default()
        })
    };
    let mut group = Group::with_settings(limit(8 * OPERATIONS));
    let mut entries = group.batches(connect);
    (0..8).for_each(|_| entries.extend(group.batches(publish)));
    group.apply(&entries);
    let change = group.entry(Body::Configure(command::Configure {
        settings: limit(OPERATIONS),
        node_id: 1,
        end_grace_through: 0,
    }));
    counted(|| group.apply(&[change]));
    assert!(group.state.has_backlog());
}
