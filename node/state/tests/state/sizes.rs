//! Measures the heap that events, rooms and namespaces take, and how large states scale.

use std::time::Instant;

use allocation_counter::measure;
use roomcast_proto::command::op::Kind;
use roomcast_state::GroupState;

use crate::group::Group;
use crate::script::operation;

const RULE: &str = "retention_ms=1 room_rules=/*:inbox*:604800000:0";

/// Spreads events over rooms and namespaces, and lets a rule extend them if there is one.
fn filled(settings: &str, events: usize, rooms: usize, namespaces: usize) -> Group {
    let limits = "retention_count=40000000 retention_bytes=8000000000";
    let mut group = Group::configured(&format!("{limits} {settings}"));
    let template = operation("publish server / x");
    for first in (0..events).step_by(500) {
        group.batch(Vec::from_iter((first..first + 500).map(|n| {
            let mut op = template.clone();
            if let Some(Kind::Publish(publish)) = &mut op.kind {
                publish.namespace = format!("/{}", n % namespaces);
                publish.rooms = vec![format!("inbox:{}", n * 7_919 % rooms)];
            }
            op
        })));
        group.line("tick +1");
    }
    assert!(group.state.counts().events == events && !group.state.has_backlog());
    group
}

/// Returns the heap of such a state, as grown or as decoded, whichever is larger.
fn heap(settings: &str, events: usize, rooms: usize, namespaces: usize) -> i64 {
    let (mut group, mut twin) = (None, None);
    let grown = measure(|| group = Some(filled(settings, events, rooms, namespaces)));
    let snapshot = group.expect("it was filled").state.encode();
    let decoded = measure(|| twin = Some(GroupState::decode(&snapshot).expect("its own snapshot")));
    grown.bytes_current.max(decoded.bytes_current)
}

#[test]
fn events_rooms_and_namespaces_are_compact() {
    let plain = heap("", 20_000, 20, 1);
    let rows = [
        ("event", plain / 20_000, 100),
        // This includes a tenth of its inbox.
        (
            "event with a rule",
            heap(RULE, 20_000, 2_000, 1) / 20_000,
            140,
        ),
        (
            "room with four events",
            (heap("", 20_000, 5_000, 1) - plain) / 5_000,
            300,
        ),
        ("namespace", heap("", 1_000, 1, 1_000) / 1_000, 3_000),
    ];
    println!("{rows:?}");
    assert!(rows.iter().all(|(_, bytes, max)| bytes <= max));
}

/// Prints the costs of `EVENTS` events that a rule retains, at ten per inbox. The times are
/// meaningful only in an optimised build.
#[test]
fn a_state_of_many_inboxes_survives_a_snapshot() {
    let events = std::env::var("EVENTS").map_or(10_000, |it| it.parse().unwrap());
    let report = |step: &str, run: &mut dyn FnMut()| {
        let start = Instant::now();
        let heap = measure(run);
        let (kept, peak) = (heap.bytes_current / events, heap.bytes_max as i64 / events);
        println!(
            "{step}: {:.2?}, {kept} bytes per event, at most {peak}",
            start.elapsed()
        );
    };
    let (mut group, mut snapshot, mut twin) = (Group::new(), bytes::Bytes::new(), None);
    let count = events as usize;
    report("apply", &mut || group = filled(RULE, count, count / 10, 1));
    report("encode", &mut || snapshot = group.state.encode());
    report("decode", &mut || twin = GroupState::decode(&snapshot).ok());
    assert!(twin.as_ref() == Some(&group.state));
    report("new limit", &mut || {
        group.line("configure retention_bytes=16000000000")
    });
    report("next slice", &mut || group.line("tick"));
    println!("snapshot: {} bytes per event", snapshot.len() / count);
}
