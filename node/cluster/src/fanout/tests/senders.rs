//! Tests that each delivery follows the socket's current right to see senders.

use roomcast_proto::peer::SenderRooms;
use roomcast_state::Source;

use super::*;

/// The right to see senders in the rooms with this prefix.
pub(super) fn seeing(prefix: &str) -> SenderRooms {
    SenderRooms {
        prefixes: vec![prefix.to_owned()],
        ..SenderRooms::default()
    }
}

pub(super) fn from_client(position: Position, rooms: &[&str]) -> Effect {
    Effect::Published(Arc::new(Event {
        source: Source::client(id(200), Some("ada"), bytes::Bytes::new()),
        ..event(position, rooms, &[])
    }))
}

#[test]
fn a_policy_change_applies_to_the_next_delivery_in_each_room() {
    let mut fanout = fanout();
    let (session, socket) = attached_as(&mut fanout, 1, |attach| attach.meta = Some(seeing("r")));
    entry(&mut fanout, 2, vec![joined(1, 2, OURS, "s")]);
    let mut index = 2;
    let mut sees_sender = |rooms: &[&str]| {
        index += 1;
        let published = from_client(Position::new(index, 0), rooms);
        entry(&mut fanout, index, vec![published]);
        texts(&session).pop().unwrap().contains("ada")
    };
    let targets: [&[&str]; 5] = [&["r"], &["r"], &["s"], &["s", "r"], &["s", "r2"]];
    for (prefix, expected) in [
        ("r", [true, true, false, true, false]),
        ("s", [false, false, true, true, true]),
        ("t", [false; 5]),
    ] {
        socket.set_sender_rooms(|| seeing(prefix));
        assert_eq!(targets.map(&mut sees_sender), expected, "{prefix}");
    }
}
