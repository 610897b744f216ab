//! Measures the cost of reading events back for a replay.

use roomcast_types::costs::{OPERATIONS, counted};

use super::*;

#[test]
fn an_event_is_replayed() {
    let mut group = Group::new();
    group.batch((0..OPERATIONS).map(|_| Kind::Publish(publish("/chat", 50))));
    let entry = &group.entries[&3];
    let found = counted(|| {
        let mut decoded = Decoded::new(entry.clone()).unwrap();
        let positions = (0..OPERATIONS as u32).map(|op| Position::new(3, op));
        let events = positions.filter_map(|at| decode(at, &decoded.copy(at)?));
        events.count()
    });
    assert_eq!(found, OPERATIONS);
}
