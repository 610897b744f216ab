//! Tests how a socket falls behind when its client does not read, and how it catches up.

use std::sync::Arc;

use roomcast_types::ids::Position;
use roomcast_types::limits;

use crate::socket::local::LocalSocket;
use crate::socket::replay::{Advanced, Interrupted};
use crate::testing::{Begun, Reader, identity, session, text};

const LIVE: Result<Advanced, Interrupted> = Ok(Advanced::Live);

const SOON: std::time::Duration = std::time::Duration::from_secs(10);

const fn at(index: u64) -> Position {
    Position::new(index, 0)
}

/// The pending events follow the given event and extend to `through`.
fn behind(after: u64, through: Position) -> Result<Advanced, Interrupted> {
    let after = at(after);
    Ok(Advanced::Behind { after, through })
}

/// A socket that is live from position 5 on, with an outbox of the given capacity.
fn live(frames_max: usize) -> (Arc<LocalSocket>, Reader, Arc<Begun>) {
    let (session, begun) = (session(frames_max), Arc::new(Begun::default()));
    let mut identity = identity(1);
    identity.catch_ups = Arc::<Begun>::clone(&begun);
    let socket = LocalSocket::live(identity, session.clone(), at(5));
    (Arc::new(socket), Reader::new(session), begun)
}

/// Events 6 and 7 fill an outbox of two frames, and event 8 overflows it.
fn fallen_behind() -> (Arc<LocalSocket>, Reader, Arc<Begun>) {
    let (socket, reader, begun) = live(2);
    assert!(event(&socket, 6) && event(&socket, 7) && begun.starts.lock().is_empty());
    assert!(!event(&socket, 8));
    (socket, reader, begun)
}

/// Delivers a logged event, as the fan-out would.
fn event(socket: &Arc<LocalSocket>, index: u64) -> bool {
    socket.deliver(at(index), None, |_| text(index.to_string()))
}

/// Delivers an event, as the replay would.
fn replayed(socket: &Arc<LocalSocket>, index: u64) -> Result<(), Interrupted> {
    socket.deliver_replayed(at(index), &text(index.to_string()))
}

#[test]
fn a_full_outbox_makes_a_live_socket_catch_up_from_its_delivered_position() {
    let (socket, mut reader, begun) = fallen_behind();
    assert_eq!(*begun.starts.lock(), [at(7)]);
    assert_eq!(socket.delivered(), at(7));
    assert!(!reader.session.is_closed() && !event(&socket, 9));
    assert_eq!(begun.starts.lock().len(), 1, "one catch-up at a time");
    assert_eq!(
        socket.advance(at(7)),
        behind(7, Position::MAX),
        "8 and 9 are owed"
    );
    assert_eq!(reader.read(2), ["6", "7"], "what was in the outbox stays");
    assert_eq!(replayed(&socket, 8), Ok(()));
    assert_eq!(replayed(&socket, 9), Ok(()));
    assert!(matches!(replayed(&socket, 10), Err(Interrupted::Full(_))));
    assert_eq!(socket.advance(at(9)), LIVE);
    assert_eq!(reader.read(9), ["8", "9"]);
    assert!(event(&socket, 10));
    assert_eq!(reader.read(9), ["10"]);
}

#[test]
fn a_catch_up_begins_after_the_fan_out_position() {
    let (socket, _reader, _begun) = live(1);
    let begun = Arc::new(Begun::default());
    *begun.fanned_out.lock() = at(70);
    let mut identity = identity(1);
    identity.catch_ups = Arc::<Begun>::clone(&begun);
    let behind = LocalSocket::live(identity, socket.session.clone(), at(5));
    let behind = Arc::new(behind);
    behind.send_now(&text("a"));
    behind.send_now(&text("b"));
    assert_eq!(*begun.starts.lock(), [at(70)]);
    assert_eq!(behind.delivered(), at(70), "it was owed nothing since 5");
}

#[test]
fn acks_wait_in_order_while_the_outbox_is_full() {
    let (socket, mut reader, begun) = live(1);
    assert!(event(&socket, 6));
    socket.send_now(&text("a"));
    socket.operation_issued();
    socket.ack_after_operations(text("b"));
    socket.ack_at(at(7), text("at 7"));
    socket.operation_completed();
    assert!(!event(&socket, 8));
    assert_eq!(*begun.starts.lock(), [at(6)]);
    assert_eq!(socket.freeze(at(8)), None, "answers are kept");
    let mut got = reader.read(1);
    socket.send_now(&text("late"));
    for _ in 0..2 {
        let full = socket.advance(at(6));
        assert!(matches!(full, Err(Interrupted::Full(_))), "{full:?}");
        got.extend(reader.read(1));
    }
    for cursor in [6, 7] {
        let advanced = socket.advance(at(cursor));
        assert_eq!(advanced, behind(cursor, Position::MAX), "8 is owed");
        got.extend(reader.read(1));
    }
    assert_eq!(got, ["6", "a", "b", "late", "at 7"], "none overtakes");
}

#[test]
fn ack_requests_keep_their_order_while_the_outbox_is_full() {
    let (socket, mut reader, begun) = live(2);
    let ask = |index: u64| socket.deliver(at(index), Some(index), |_| text(format!("{index}?")));
    assert!(
        event(&socket, 6) && ask(7) && ask(8),
        "held counts as given"
    );
    assert_eq!(*begun.starts.lock(), [at(7)]);
    assert!(!event(&socket, 9));
    assert_eq!(reader.read(9), ["6", "7?"]);
    assert_eq!(replayed(&socket, 9), Ok(()));
    assert_eq!(socket.advance(at(9)), LIVE);
    assert_eq!(reader.read(9), ["8?", "9"]);
    assert_eq!(
        (socket.take_ack_request(1), socket.take_ack_request(1)),
        (Some(8), None)
    );
}

#[test]
fn too_many_acks_held_for_a_slow_client_close_the_transport() {
    let (socket, reader, _begun) = fallen_behind();
    for _ in 0..limits::SOCKET_ANSWERS_HELD_MAX / 2 {
        socket.send_now(&text("a"));
        socket.ack_at(at(9), text("a"));
    }
    assert!(!reader.session.is_closed());
    socket.send_now(&text("a"));
    assert!(reader.session.is_closed());
}

#[test]
fn too_many_bytes_of_acks_held_for_a_slow_client_close_the_transport() {
    let (socket, reader, _begun) = fallen_behind();
    let half = text("x".repeat(limits::SOCKET_ANSWERS_HELD_BYTES_MAX / 2));
    socket.send_now(&half);
    assert!(!reader.session.is_closed());
    socket.operation_issued();
    socket.ack_after_operations(half);
    assert!(reader.session.is_closed(), "two halves and their headers");
}

#[test]
fn a_nearly_finished_replay_has_a_fixed_end_and_live_events_are_held() {
    let (socket, mut reader, _begun) = fallen_behind();
    socket.hold_live();
    assert!(event(&socket, 9), "held");
    socket.ack_at(at(9), text("at 9"));
    assert!(event(&socket, 10));
    assert_eq!(reader.read(9), ["6", "7"]);
    assert_eq!(socket.advance(at(7)), behind(7, at(8)));
    assert_eq!(replayed(&socket, 8), Ok(()));
    let full = socket.advance(at(8));
    assert!(matches!(full, Err(Interrupted::Full(_))), "{full:?}");
    assert_eq!(socket.delivered(), at(9), "as far as it went");
    assert!(event(&socket, 11), "still held");
    assert_eq!(reader.read(9), ["8", "9"]);
    assert!(matches!(socket.advance(at(8)), Err(Interrupted::Full(_))));
    assert_eq!(reader.read(9), ["at 9", "10"]);
    assert_eq!(socket.advance(at(8)), LIVE);
    assert!(event(&socket, 12));
    assert_eq!(reader.read(9), ["11", "12"]);
}

#[test]
fn held_events_over_the_limit_are_replayed_from_the_log_instead() {
    let (socket, mut reader, _begun) = fallen_behind();
    socket.hold_live();
    socket.ack_at(at(8), text("at 8"));
    let last = 8 + limits::SOCKET_EVENTS_HELD_MAX as u64;
    for index in 9..=last {
        assert!(event(&socket, index), "{index}");
    }
    assert!(!event(&socket, last + 1));
    assert!(!event(&socket, last + 2), "events are held no more");
    reader.read(9);
    let rest = behind(last + 1, Position::MAX);
    assert_eq!(socket.advance(at(last + 1)), rest, "all are the log's");
    assert_eq!(reader.read(9), ["at 8"], "but what it has not");
    assert_eq!(socket.advance(at(last + 2)), LIVE);
    assert_eq!(reader.read(9), [""; 0]);
}

#[test]
fn a_socket_with_held_events_freezes_at_the_last_position_in_its_outbox() {
    let (socket, _reader, _begun) = fallen_behind();
    socket.hold_live();
    assert!(event(&socket, 9));
    let frozen = socket.freeze(at(9)).unwrap();
    assert_eq!(frozen.delivered, at(7), "8 and 9 are replayed elsewhere");
    assert_eq!(socket.advance(at(9)), Err(Interrupted::Stopped));
}

#[tokio::test]
async fn waiting_for_outbox_space_fails_when_the_socket_is_stopped() {
    let (socket, reader, _begun) = fallen_behind();
    let waiting = {
        let socket = Arc::clone(&socket);
        tokio::spawn(async move { socket.space(0).await })
    };
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    socket.stop();
    let waited = tokio::time::timeout(SOON, waiting).await.unwrap();
    assert!(waited.unwrap().is_err());
    assert!(!reader.session.is_closed(), "the transport goes on");
    assert!(socket.space(0).await.is_err());
}
