//! Tests a socket's acknowledgements, delivery modes and moves.

mod channels;
mod replay_to_live;
mod slow;

use std::sync::Arc;

use roomcast_engine::{Frames, SessionHandle};
use roomcast_proto::socketio::Parser;
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::ack_requests::PendingAck;
use super::delivery::Frozen;
use super::disconnect::{DisconnectListener, Kick};
use super::local::LocalSocket;
use super::replay::{Advanced, Interrupted};
use super::unlogged::Stamped;
use crate::testing::{event, identity, numbering, session, text, texts};

const LIVE: Result<Advanced, Interrupted> = Ok(Advanced::Live);

const fn at(index: u64) -> Position {
    Position::new(index, 0)
}

/// The replay must read from this position to the end of the log.
fn behind(after: u64) -> Result<Advanced, Interrupted> {
    let (after, through) = (at(after), Position::MAX);
    Ok(Advanced::Behind { after, through })
}

fn catching_up(start: u64, resumed: u64) -> (Arc<LocalSocket>, SessionHandle) {
    let session = session(1000);
    let socket = LocalSocket::catching_up(identity(1), session.clone(), at(start), at(resumed));
    (Arc::new(socket), session)
}

fn live_from(position: Position, frames_max: usize) -> (Arc<LocalSocket>, SessionHandle) {
    let session = session(frames_max);
    let socket = LocalSocket::live(identity(1), session.clone(), position);
    (Arc::new(socket), session)
}

/// An unlogged event with this name.
fn unlogged(name: &str) -> Stamped {
    let mut event = event(Position::ZERO, &[], &[]);
    event.event = format!("[\"{name}\"]").into();
    Stamped::new(Arc::new(event), numbering(0), Parser::Json)
}

fn never(_: Option<u32>) -> Arc<Frames> {
    unreachable!("nothing is encoded for a socket that does not get it")
}

#[test]
fn a_live_socket_gets_only_events_after_its_delivered_position() {
    let (socket, session) = live_from(at(5), 10);
    assert!(!socket.deliver(at(4), None, never) && !socket.deliver(at(5), None, never));
    assert!(socket.deliver(at(6), None, |_| text("6")));
    assert!(!socket.deliver(at(6), None, never), "once");
    assert_eq!(
        (texts(&session), socket.delivered()),
        (vec!["6".into()], at(6))
    );
}

#[test]
fn a_resumed_socket_is_never_live_before_its_resume() {
    let (socket, session) = catching_up(3, 7);
    for cursor in [3, 4, 6] {
        assert_eq!(socket.advance(at(cursor)), behind(cursor), "{cursor}");
    }
    assert_eq!(socket.advance(at(7)), LIVE);
    assert!(socket.deliver(at(8), None, |_| text("8")));
    assert_eq!(texts(&session), ["8"]);
}

#[test]
fn an_event_seen_while_catching_up_is_left_to_the_replay() {
    let (socket, session) = catching_up(3, 7);
    assert!(!socket.deliver(at(9), None, never));
    assert_eq!(
        socket.advance(at(8)),
        behind(8),
        "9 is owed and not replayed"
    );
    assert_eq!(socket.advance(at(9)), LIVE);
    assert!(
        !socket.deliver(at(9), None, never),
        "the replay delivered it"
    );
    assert_eq!(texts(&session), [""; 0]);
}

#[test]
fn a_catching_up_socket_gets_no_volatile_events() {
    let (socket, session) = catching_up(3, 7);
    assert!(!socket.deliver_volatile(&mut unlogged("v")));
    assert_eq!(socket.advance(at(7)), LIVE);
    assert_eq!(texts(&session), [""; 0]);
}

#[test]
fn a_volatile_event_carries_the_delivered_offset_and_needs_a_writable_transport() {
    let (socket, session) = live_from(at(5), 10);
    assert!(socket.deliver_volatile(&mut unlogged("v")));
    session.outbox().set_blocked(true);
    let blocked = socket.deliver_volatile(&mut unlogged("w"));
    assert!(!blocked, "its client does not keep up");
    assert_eq!(texts(&session), [r#"42["v","0.5.0"]"#]);
    assert_eq!(socket.delivered(), at(5));
}

#[test]
fn a_partly_delivered_entry_is_not_reported_as_delivered() {
    for (socket, _session) in [live_from(Position::new(5, 2), 10), catching_up(5, 7)] {
        assert_eq!(socket.delivered_entry_end(), Position::new(4, u32::MAX));
    }
}

#[test]
fn transient_events_are_queued_in_order_and_dropped_by_a_full_outbox() {
    let (socket, session) = live_from(at(5), 3);
    assert!(socket.deliver_transient(&mut unlogged("t")));
    assert!(socket.deliver(at(6), None, |_| text("6")));
    assert!(socket.deliver_transient(&mut unlogged("u")));
    assert!(!socket.deliver_transient(&mut unlogged("dropped")));
    assert!(!session.is_closed(), "it would not be replayed either");
    let expected = [r#"42["t","0.5.0"]"#, "6", r#"42["u","0.6.0"]"#];
    assert_eq!(texts(&session), expected);
}

#[test]
fn transient_events_wait_for_the_replay_and_carry_its_end() {
    let (socket, session) = catching_up(3, 7);
    assert!(!socket.deliver_transient(&mut unlogged("t")));
    socket.ack_at(at(7), text("answer"));
    assert!(!socket.deliver_transient(&mut unlogged("u")));
    assert_eq!(socket.advance(at(6)), behind(6));
    assert_eq!(texts(&session), [""; 0], "the replay comes first");
    assert_eq!(socket.advance(at(8)), LIVE);
    let expected = ["answer", r#"42["t","0.8.0"]"#, r#"42["u","0.8.0"]"#];
    assert_eq!(texts(&session), expected);
}

#[test]
fn held_acks_are_sent_before_the_first_later_event() {
    let (socket, session) = catching_up(3, 7);
    socket.ack_at(at(8), text("8"));
    socket.deliver(at(9), None, never);
    socket.ack_at(at(10), text("10"));
    assert_eq!(socket.deliver_replayed(at(7), &text("7")), Ok(()));
    assert_eq!(socket.delivered(), at(7));
    assert_eq!(socket.advance(at(8)), behind(8));
    assert_eq!(texts(&session), ["7", "8"]);
    assert_eq!(socket.advance(at(9)), LIVE);
    assert_eq!(
        texts(&session),
        ["10"],
        "nothing owed lies between 9 and 10"
    );
}

#[test]
fn a_closed_socket_accepts_no_events_and_discards_held_ones() {
    let (socket, session) = catching_up(3, 7);
    socket.ack_at(at(8), text("held"));
    socket.deliver_transient(&mut unlogged("held"));
    socket.operation_issued();
    socket.ack_after_operations(text("waiting"));
    socket.stop();
    socket.operation_completed();
    socket.ack_at(at(9), text("late"));
    socket.send_now(&text("now"));
    socket.ack_after_operations(text("after"));
    assert!(!socket.deliver(at(9), None, never));
    assert!(!socket.deliver_volatile(&mut unlogged("v")));
    assert!(!socket.deliver_transient(&mut unlogged("t")));
    assert_eq!(socket.advance(at(9)), Err(Interrupted::Stopped));
    assert!(socket.is_stopped(), "and does not bring it back to life");
    let replayed = socket.deliver_replayed(at(100), &text("e"));
    assert_eq!(replayed, Err(Interrupted::Stopped));
    assert_eq!(socket.delivered(), at(3), "nothing counts any more");
    assert_eq!(texts(&session), [""; 0]);
}

#[test]
fn an_ack_is_sent_after_the_operations_issued_before_it() {
    let (socket, session) = live_from(at(0), 10);
    socket.ack_after_operations(text("at once"));
    socket.operation_issued();
    socket.operation_issued();
    socket.ack_after_operations(text("after two"));
    socket.operation_issued();
    socket.ack_after_operations(text("after three"));
    socket.operation_completed();
    assert_eq!(texts(&session), ["at once"]);
    socket.operation_completed();
    assert_eq!(texts(&session), ["after two"]);
    socket.operation_completed();
    assert_eq!(texts(&session), ["after three"]);
}

#[test]
fn too_many_acks_waiting_for_operations_close_the_transport() {
    let (socket, session) = live_from(at(0), 10);
    socket.operation_issued();
    for _ in 0..limits::SOCKET_ANSWERS_HELD_MAX {
        socket.ack_after_operations(text("a"));
    }
    assert!(!session.is_closed());
    socket.ack_after_operations(text("a"));
    assert!(session.is_closed());
}

#[test]
fn too_many_acks_held_during_a_replay_close_the_transport() {
    let (socket, session) = catching_up(3, 7);
    for _ in 0..limits::SOCKET_ANSWERS_HELD_MAX {
        socket.ack_at(at(8), text("a"));
    }
    assert!(!session.is_closed());
    socket.ack_at(at(8), text("a"));
    assert!(session.is_closed());
}

#[test]
fn a_socket_can_acknowledge_only_its_pending_requests_and_only_once() {
    let (socket, _session) = live_from(at(0), 1000);
    assert_eq!(socket.take_ack_request(0), None, "not asked");
    for number in 1..=limits::SOCKET_REQUESTS_MAX as u64 + 1 {
        socket.deliver(at(number), Some(number), |_| text("question"));
    }
    assert_eq!(socket.take_ack_request(0), None, "the oldest of too many");
    assert_eq!(
        (socket.take_ack_request(1), socket.take_ack_request(1)),
        (Some(2), None)
    );
}

#[test]
fn an_idle_socket_freezes_with_its_delivered_position_and_pending_acks() {
    let frozen = |delivered, pending_acks: &[PendingAck]| {
        Some(Frozen {
            delivered: at(delivered),
            pending_acks: pending_acks.to_vec(),
        })
    };
    let (live, session) = live_from(at(5), 1000);
    live.deliver(at(6), Some(9), |_| text("question"));
    live.operation_issued();
    assert_eq!(live.freeze(at(7)), None, "an operation is under way");
    live.operation_completed();
    live.ack_opened();
    assert_eq!(live.freeze(at(7)), None, "an answer is due");
    live.ack_closed();
    let asked = PendingAck { id: 0, request: 9 };
    assert_eq!(
        live.freeze(at(7)),
        frozen(7, &[asked]),
        "not owed what it did not get"
    );
    assert_eq!(live.freeze(at(8)), None, "once");
    assert!(live.is_stopped() && !live.deliver(at(8), None, never));
    assert_eq!(texts(&session), ["question"]);

    let (late, _session) = catching_up(3, 7);
    late.deliver_replayed(at(4), &text("4")).unwrap();
    late.ack_at(at(6), text("held"));
    assert_eq!(late.freeze(at(9)), None, "an answer is held");
    assert_eq!(late.advance(at(6)), behind(6));
    assert_eq!(
        late.freeze(at(9)),
        frozen(6, &[]),
        "the rest is replayed elsewhere"
    );
    let replayed = late.deliver_replayed(at(7), &text("7"));
    assert_eq!(replayed, Err(Interrupted::Stopped));

    let (moved, _session) = live_from(at(5), 10);
    moved.adopt_ack_requests(&[asked]);
    assert_eq!(
        (moved.take_ack_request(0), moved.take_ack_request(0)),
        (Some(9), None)
    );
}

#[test]
fn a_socket_freezes_only_after_its_replay_has_passed_the_sent_ack_requests() {
    let (socket, session) = catching_up(3, 7);
    let question = |index: u64| socket.deliver(at(index), Some(index), |_| text("question"));
    assert!(question(5));
    let large = text("x".repeat(2 << 20));
    assert!(matches!(
        socket.deliver_replayed(at(6), &large),
        Err(Interrupted::Full(_))
    ));
    assert_eq!(texts(&session), ["question"]);
    assert_eq!(
        socket.freeze(at(7)),
        None,
        "it would be asked again elsewhere"
    );
    assert_eq!(socket.advance(at(6)), behind(6));
    assert!(socket.freeze(at(7)).is_some());
}

/// Records each disconnect.
#[derive(Debug, Default)]
struct NotingHolder(parking_lot::Mutex<Vec<bool>>);

impl DisconnectListener for NotingHolder {
    fn kicked(self: Arc<Self>, kick: Kick) {
        self.0.lock().push(kick == Kick::Connection);
    }
}

#[test]
fn a_kicked_socket_notifies_its_client_and_its_disconnect_listener_once() {
    for early in [true, false] {
        let noted = Arc::new(NotingHolder::default());
        let listener: Arc<dyn DisconnectListener> = Arc::<NotingHolder>::clone(&noted);
        let (socket, session) = live_from(at(5), 10);
        // A socket can be disconnected before it has a listener.
        if early {
            socket.kick(true, "test", &numbering(0));
            assert_eq!(*noted.0.lock(), [false; 0]);
        }
        socket.set_disconnect_listener(Arc::downgrade(&listener));
        if !early {
            socket.kick(true, "test", &numbering(0));
        }
        assert!(socket.is_stopped() && !socket.deliver(at(6), None, never));
        assert_eq!(texts(&session), ["41"]);
        assert_eq!(*noted.0.lock(), [true], "early: {early}");
    }
}

#[test]
fn the_notice_of_a_closed_namespace_does_not_pass_undelivered_events() {
    let (socket, session) = catching_up(3, 7);
    socket.hold_live();
    assert!(socket.deliver(at(9), None, |_| text("9")));
    socket.end_resumable("namespace_closed", Kick::Socket, &numbering(0));
    let notice = r#"42["roomcast:disconnect",{"reason":"namespace_closed"},"0.3.0"]"#;
    assert_eq!(texts(&session), [notice, "41"]);
}
