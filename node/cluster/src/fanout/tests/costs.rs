//! Measures the cost of delivering events to the sockets of a room.

use roomcast_types::costs::{OPERATIONS, counted};

use super::*;

/// The number of sockets in the room.
const SOCKETS: u8 = 100;

/// Sends a fixed number of events to the room, and checks the number of deliveries.
fn deliver(except: &[&str], sockets: usize) {
    let mut fanout = fanout();
    let sessions: Vec<_> = (1..=SOCKETS).map(|n| attached(&mut fanout, n)).collect();
    let events = OPERATIONS / usize::from(SOCKETS);
    let effects: Vec<_> = (0..events as u32)
        .map(|op| event(Position::new(200, op), &["r"], except))
        .map(|event| Effect::Published(Arc::new(event)))
        .collect();
    counted(|| entry(&mut fanout, 200, effects));
    let got = sessions.iter().map(|(session, _)| outbox(session).len());
    assert_eq!(got.sum::<usize>(), events * sockets);
}

#[test]
fn an_event_comes_to_a_socket() {
    deliver(&[], usize::from(SOCKETS));
}

/// Excludes the sender, as a socket's broadcast does.
#[test]
fn an_event_comes_to_a_socket_but_not_to_its_sender() {
    deliver(&[&id(1).to_string()], usize::from(SOCKETS) - 1);
}
