//! Fuzzes commands and snapshots. The state must reject them, or remain usable afterwards.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::sync::LazyLock;

use bytes::Bytes;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use prost::Message;
use roomcast_proto::command::Command;
use roomcast_proto::kept;
use roomcast_state::{
    BUCKET_COUNT, COMMAND_VERSION, FollowQuery, GroupState, HistoryFrom, MembersQuery,
};
use roomcast_types::fuzz::{self, Mutator};
use roomcast_types::ids::Position;

use crate::model_grace::with_grace;
use crate::steps::{NAMESPACES, ROOMS, Step, step};
use crate::world::World;

/// How many entries are applied after the changed input.
const LATER_ENTRIES: usize = 10;

/// Valid logs from the generator of the property tests. Each entry has the state before it.
static LOGS: LazyLock<Vec<Vec<(GroupState, Bytes)>>> = LazyLock::new(|| {
    let mut runner = TestRunner::deterministic();
    let log = |_| {
        let mut world = World::new();
        for _ in 0..60 {
            match step().new_tree(&mut runner).expect("a step").current() {
                // A restore is not an entry. `finish` makes one.
                Step::Restore { .. } => {}
                step => world.step(&step),
            }
        }
        let mut state = GroupState::new();
        let entries = world.entries.into_iter().map(with_grace).map(|entry| {
            let before = state.clone();
            assert!(apply(&mut state, &entry));
            (before, entry)
        });
        entries.collect()
    };
    (0..12).map(log).collect()
});

/// Applies the next entry, and returns whether the state could interpret it.
fn apply(state: &mut GroupState, entry: &Bytes) -> bool {
    let index = state.position().index + 1;
    state.apply_entry(index, entry).is_ok()
}

fn query(state: &GroupState) {
    let counts = state.counts();
    assert_eq!(state.sessions().count(), counts.connected + counts.away);
    assert_eq!(state.payloads(0..=u64::MAX).len(), counts.events);
    assert_eq!(state.namespace_counts().count(), counts.namespaces);
    black_box((state.lag_us(), state.last_event(), state.log_time_at(9)));
    for session in state.sessions() {
        black_box(state.owed(&session.id, session.generation, Position::ZERO, 3));
        black_box((state.is_lost(session), state.node_of(session)));
    }
    let rooms = ROOMS.map(str::to_owned);
    for namespace in NAMESPACES {
        for room in ROOMS {
            black_box(state.room_events(namespace, room, HistoryFrom::Last(2), 3));
            black_box(state.members(&MembersQuery {
                namespace,
                room: Some(room),
                after: None,
                limit: 3,
                include_away: false,
            }));
        }
        for (rooms, after) in [(&rooms[..], Position::ZERO), (&[], state.last_event())] {
            let query = FollowQuery {
                namespace,
                rooms,
                events: true,
                lifecycle: true,
                limit: 3,
                bytes_max: 1000,
            };
            black_box(state.follow_page(&query, state.follow_cursor(after)));
        }
    }
}

/// Queries the state, sometimes restores it as a backup, and lets every timer fire.
fn finish(mut state: GroupState, mutator: &mut Mutator) {
    query(&state);
    if mutator.one_in(3) {
        let mut lost = BTreeSet::from_iter(state.needed_entries());
        lost.retain(|_| mutator.one_in(2));
        state.lose_entries(&lost);
        state.begin_restored_log(mutator.number(9), mutator.number(9));
    }
    let tick = Command {
        version: COMMAND_VERSION,
        elapsed_us: u64::MAX,
        ..Command::default()
    };
    assert!(apply(&mut state, &tick.encode_to_vec().into()));
    GroupState::decode(&state.encode()).expect("a state's own snapshot is valid");
}

#[test]
fn fuzz_commands() {
    fuzz::run(500, |mutator| {
        let log = mutator.pick(&LOGS);
        let at = mutator.below(log.len());
        let mut state = log[at].0.clone();
        let mut is_applied = true;
        for (number, (_, entry)) in log[at..].iter().take(LATER_ENTRIES).enumerate() {
            let entry = match number == 0 || mutator.one_in(4) {
                true => mutator.protobuf(entry).into(),
                false => entry.clone(),
            };
            black_box(kept::trim(&entry, &[0, 2]));
            is_applied &= apply(&mut state, &entry);
        }
        assert_eq!(state.check_since(&log[at].0), Ok(()));
        // The checks of snapshots must accept every state that commands can produce.
        let decoded = GroupState::decode(&state.encode()).expect("a state's own snapshot");
        assert!(decoded == state, "the snapshot differs from the state");
        finish(state, mutator);
        is_applied
    });
}

fn mutate_snapshot(valid: &[u8], mutator: &mut Mutator) -> Vec<u8> {
    // The table of buckets is all zeros, and would receive half of all changes.
    let table = [0; BUCKET_COUNT as usize];
    let start = valid.windows(table.len()).position(|bytes| bytes == table);
    let start = start.expect("the group is bootstrapped");
    let mut parts = [
        valid[..start].to_vec(),
        valid[start + table.len()..].to_vec(),
    ];
    for _ in 0..=mutator.below(2) {
        let part = &mut parts[usize::from(!mutator.one_in(20))];
        *part = match mutator.one_in(8) {
            true => mutator.bytes(part),
            false => mutator.varint(part),
        };
    }
    parts.join(&table[..])
}

#[test]
fn fuzz_snapshot_states() {
    fuzz::run(1200, |mutator| {
        let log = mutator.pick(&LOGS);
        let at = 1 + mutator.below(log.len() - 1);
        let mut valid = log[at].0.clone();
        if mutator.one_in(10) {
            valid.begin_restored_log(5, 5);
        }
        let bytes = mutate_snapshot(&valid.encode(), mutator);
        let Ok(mut state) = GroupState::decode(&bytes) else {
            return false;
        };
        assert!(state.encode().len() <= 2 * bytes.len());
        query(&state);
        // The first entry repeats the last applied one, whose results come from the snapshot.
        for (_, entry) in log[at - 1..].iter().take(LATER_ENTRIES) {
            assert!(apply(&mut state, entry));
        }
        finish(state, mutator);
        true
    });
}
