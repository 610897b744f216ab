//! Tests that whole entries and entries trimmed for an archive yield the same events.

mod costs;
mod loader;

use roomcast_proto::command::{
    Batch, Command, Founding, Join, Op, Publish, Register, command::Body,
};
use roomcast_proto::kept::trim;
use roomcast_state::{COMMAND_VERSION, Payload};

use roomcast_state::GroupState;

use super::*;

/// The overhead of a frame in addition to its payload.
const FRAME_BYTES: usize = 32;

/// A group with a producer, and its log.
struct Group {
    state: GroupState,
    entries: BTreeMap<u64, Bytes>,
    sequence: u64,
}

impl Group {
    fn new() -> Self {
        let mut group = Self {
            state: GroupState::new(),
            entries: BTreeMap::new(),
            sequence: 0,
        };
        group.entry(Body::Founding(Founding::default()));
        let (node_id, incarnation) = (1, 10);
        group.entry(Body::Register(Register {
            node_id,
            incarnation,
            ..Register::default()
        }));
        group
    }

    fn entry(&mut self, body: Body) {
        let index = self.entries.len() as u64 + 1;
        let command = Command {
            version: COMMAND_VERSION,
            elapsed_us: 1_000,
            wall_ms: 1_700_000_000_000 + index,
            body: Some(body),
        };
        let command = Bytes::from(command.encode_to_vec());
        self.state.apply_entry(index, &command).unwrap();
        self.entries.insert(index, command);
    }

    fn batch(&mut self, kinds: impl IntoIterator<Item = Kind>) {
        self.sequence += 1;
        let ops = kinds.into_iter().map(|kind| Op { kind: Some(kind) });
        let batch = Batch {
            incarnation: 10,
            sequence: self.sequence,
            ops: ops.collect(),
        };
        self.entry(Body::Batch(batch.encode_to_vec().into()));
    }

    /// The trimmed form of an entry, and the state's estimate of its size.
    fn archived(&self, index: u64) -> (Bytes, u64) {
        let payloads = self.state.payloads(index..=index);
        let numbers: Vec<u32> = payloads.iter().map(|payload| payload.position.op).collect();
        let whole = &self.entries[&index];
        let archived = trim(whole, &numbers).unwrap_or_else(|| whole.clone());
        (archived, payloads.iter().map(|payload| payload.bytes).sum())
    }
}

fn publish(namespace: &str, bytes: usize) -> Publish {
    Publish {
        namespace: namespace.to_owned(),
        rooms: vec!["room".to_owned()],
        event: vec![b'x'; bytes].into(),
        ..Publish::default()
    }
}

/// The events at these positions, as text.
fn events(entry: &Bytes, positions: &[Position]) -> Vec<Option<String>> {
    let mut decoded = Decoded::new(entry.clone()).unwrap();
    let event = |at: &Position| Some(format!("{:?}", decode(*at, &decoded.copy(*at)?)?));
    positions.iter().map(event).collect()
}

#[test]
fn an_archive_of_a_mixed_batch_contains_exactly_the_retained_events() {
    let mut group = Group::new();
    for round in 0..20 {
        group.batch((0..60).map(|number| match number % 25 {
            3 => Kind::Publish(Publish {
                except: vec!["e".to_owned()],
                attachments: vec![vec![round; 40].into()],
                key: Some(format!("{round}.{number}")),
                ..publish("/audit", 100 + number)
            }),
            4 => Kind::Join(Join::default()),
            _ => Kind::Publish(publish("/chat", 4_000)),
        }));
    }
    let whole_bytes: usize = group.entries.values().map(Bytes::len).sum();
    // Only the limits of `/chat` remove its events.
    let all = group.state.payloads(0..=100);
    let settings = roomcast_proto::command::Settings {
        retention_bytes: 40_000,
        ..Default::default()
    };
    let settings = Some(settings);
    group.entry(Body::Configure(roomcast_proto::command::Configure {
        settings,
        node_id: 0,
        end_grace_through: 0,
    }));
    let mut archived_bytes = 0;
    for index in 3..23 {
        let wanted = group.state.payloads(index..=index);
        let positions = |payloads: &[Payload]| -> Vec<Position> {
            let here = payloads.iter().map(|payload| payload.position);
            here.filter(|position| position.index == index).collect()
        };
        let wanted = positions(&wanted);
        let (archived, _) = group.archived(index);
        archived_bytes += archived.len();
        let whole = events(&group.entries[&index], &wanted);
        assert!(whole.iter().all(Option::is_some));
        assert_eq!(events(&archived, &wanted), whole);
        let gone = positions(&all).into_iter();
        let gone: Vec<_> = gone.filter(|at| !wanted.contains(at)).collect();
        let none = vec![None; gone.len()];
        assert_eq!(events(&archived, &gone), none, "in entry {index}");
    }
    assert!(archived_bytes * 100 < whole_bytes * 3, "{archived_bytes}");
    assert!(archived_bytes > 60 * 100);
}

#[test]
fn a_page_counts_the_memory_of_its_room_names() {
    let names = Vec::from_iter((0..300).map(|room| room.to_string()));
    for (rooms, except) in [(names.clone(), Vec::new()), (Vec::new(), names)] {
        let mut group = Group::new();
        let publish = Publish {
            rooms,
            except,
            ..publish("/chat", 10)
        };
        group.batch((0..100).map(|_| Kind::Publish(publish.clone())));
        let mut read = Read {
            positions: (0..100).map(|op| Position::new(3, op)).collect(),
            namespace: "/chat".into(),
            log_id: 0,
            wait: Wait::Limited,
        };
        read.cut_to_page(&group.state);
        // A decoded name takes at least its pointer, its length and two reference counts.
        let decoded = read.positions.len() * 300 * 4 * size_of::<usize>();
        assert!((PAGE_BYTES_MAX / 2..=PAGE_BYTES_MAX).contains(&decoded));
    }
}

/// Otherwise an archive that holds only needed events would be rewritten repeatedly.
#[test]
fn the_retained_size_estimate_is_at_least_half_of_the_archive_size() {
    let names = ["/", "/a", &format!("/{}", "n".repeat(200))];
    for (namespace, bytes) in names
        .iter()
        .flat_map(|name| [(name, 1), (name, 60), (name, 5_000)])
    {
        for (rooms, attachments, count) in
            [(0, 0, 1), (1, 0, 1), (200, 0, 1), (2, 50, 1), (1, 1, 9)]
        {
            let mut group = Group::new();
            let publish = |number: usize| Publish {
                rooms: (0..rooms).map(|room| format!("{room}")).collect(),
                except: (0..rooms / 2).map(|room| format!("e{room}")).collect(),
                // The text has a placeholder for each attachment.
                event: vec![b'x'; bytes + 28 * attachments].into(),
                attachments: vec![Bytes::new(); attachments],
                key: Some(format!("{}{number}", "k".repeat(200))),
                ..publish(namespace, 0)
            };
            group.batch((0..count).map(|number| Kind::Publish(publish(number))));
            let (archived, estimate) = group.archived(3);
            let estimate = usize::try_from(estimate).unwrap();
            let context = format!("{bytes} {rooms} {attachments} {count}, {}", archived.len());
            assert!(
                2 * (estimate + FRAME_BYTES) >= archived.len() + FRAME_BYTES,
                "{estimate} for {context}"
            );
            // The estimate must not be much higher either, or reclaimable space is overlooked.
            let more = count * (16 + 32 * (rooms / 2));
            assert!(
                estimate <= archived.len() + more,
                "{estimate} for {context}"
            );
        }
    }
}
