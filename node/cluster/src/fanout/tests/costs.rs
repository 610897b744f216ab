//! Measures the cost of delivering events to the sockets of a room.

use roomcast_types::costs::{OPERATIONS, counted};

use super::senders::{from_client, seeing};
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

/// Like [`deliver`] with metadata and a visible sender, for sockets that are also in other rooms.
fn deliver_with_metadata(targets: &[&str], other_rooms: usize) {
    let (mut fanout, others) = (fanout(), numbered_rooms(other_rooms));
    let attach = |n| {
        let (session, _) = attached_as(&mut fanout, n, |attach| attach.meta = Some(seeing("r")));
        fanout.index.join(id(n), &others);
        session
    };
    let sessions: Vec<_> = (1..=SOCKETS).map(attach).collect();
    let effects = |index| {
        let events = 0..OPERATIONS as u32 / u32::from(SOCKETS);
        Vec::from_iter(events.map(|op| from_client(Position::new(index, op), targets)))
    };
    entry(&mut fanout, 200, effects(200));
    sessions.iter().for_each(|session| drop(outbox(session)));
    let effects = effects(201);
    counted(|| entry(&mut fanout, 201, effects));
    let delivered = sessions.iter().map(|session| outbox(session).len());
    assert_eq!(delivered.sum::<usize>(), OPERATIONS);
}

fn numbered_rooms(count: usize) -> Vec<Arc<str>> {
    Vec::from_iter((0..count).map(|number| Arc::from(format!("r{number}"))))
}

#[test]
fn an_event_is_delivered_with_metadata() {
    deliver_with_metadata(&["r"], 0);
}

#[test]
fn an_event_for_two_rooms_is_delivered_to_a_socket_in_a_thousand() {
    deliver_with_metadata(&["r", "r1"], 1000);
}

#[test]
fn a_socket_joins_one_of_a_thousand_rooms() {
    let (mut fanout, rooms) = (fanout(), numbered_rooms(OPERATIONS));
    let (session, _) = attached(&mut fanout, 1);
    counted(|| fanout.index.join(id(1), &rooms));
    entry(&mut fanout, 2, vec![published(2, 0, "r999")]);
    assert_eq!(outbox(&session).len(), 1);
}
