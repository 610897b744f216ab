//! Tests which sockets a report mentions, and which events count as arrived.

use roomcast_engine::SessionHandle;

use super::*;
use crate::socket::Advanced;
use crate::testing::{identity, live, session, text};

fn at(index: u64) -> Position {
    Position::new(index, 0)
}

/// A receipt of a socket that was attached at 10.
fn receipt(arrived: u64, reported: u64) -> Receipt {
    let mut receipt = Receipt::new(at(arrived), at(10));
    receipt.reported = at(reported);
    receipt
}

#[test]
fn a_lagging_socket_is_listed_whenever_the_shared_cursor_advances() {
    assert_eq!(mention(&receipt(30, 10), at(20), true), Mention::Included);
    assert_eq!(mention(&receipt(20, 10), at(20), true), Mention::Included);
    assert_eq!(mention(&receipt(19, 10), at(20), true), Mention::Exception);
    assert_eq!(
        mention(&receipt(19, 19), at(20), true),
        Mention::Exception,
        "again"
    );
}

#[test]
fn a_socket_attached_later_is_listed_only_if_it_has_progressed() {
    assert_eq!(mention(&receipt(5, 5), at(9), true), Mention::Absent);
    assert_eq!(mention(&receipt(7, 5), at(9), true), Mention::Exception);
    assert_eq!(mention(&receipt(30, 5), at(9), true), Mention::Exception);
    assert_eq!(mention(&receipt(30, 9), at(9), true), Mention::Absent);
}

#[test]
fn only_sockets_with_progress_are_listed_if_the_shared_cursor_does_not_advance() {
    assert_eq!(mention(&receipt(30, 20), at(20), false), Mention::Absent);
    assert_eq!(mention(&receipt(19, 19), at(20), false), Mention::Absent);
    assert_eq!(mention(&receipt(19, 15), at(20), false), Mention::Exception);
    assert_eq!(mention(&receipt(30, 15), at(20), false), Mention::Exception);
}

#[test]
fn a_long_list_is_split_and_only_its_last_operation_advances_the_shared_cursor() {
    let (socket, _session) = live(1);
    for (count, sizes) in [
        (0, &[0][..]),
        (1, &[1]),
        (ACKNOWLEDGE_EXCEPT_MAX, &[1000]),
        (ACKNOWLEDGE_EXCEPT_MAX + 1, &[1000, 1]),
        (2 * ACKNOWLEDGE_EXCEPT_MAX + 5, &[1000, 1000, 5]),
    ] {
        let listed = vec![(&socket, at(7)); count];
        let operations = operations(3, at(20), &listed);
        let lengths: Vec<usize> = operations.iter().map(|op| op.except.len()).collect();
        assert_eq!(lengths, sizes);
        let (last, others) = operations.split_last().unwrap();
        assert!(!last.more && others.iter().all(|operation| operation.more));
        assert!(operations.iter().all(|op| op.through == last.through));
    }
}

#[test]
fn a_report_covers_only_events_that_are_several_periods_old() {
    let mut reporter = Reporter::default();
    assert_eq!(reporter.period(7, at(50), at(40)), None);
    assert_eq!(reporter.period(7, at(51), at(40)), None);
    // The first result is the position at which this incarnation began.
    assert_eq!(reporter.period(7, at(90), at(80)), Some(at(50)));
    assert_eq!(reporter.period(7, at(91), at(80)), Some(at(50)));
    assert_eq!(reporter.period(7, at(92), at(80)), Some(at(50)));
    assert_eq!(reporter.period(7, at(93), at(80)), Some(at(80)));
    assert_eq!(reporter.period(7, at(94), at(99)), Some(at(80)));
    assert_eq!(reporter.period(7, at(95), at(99)), Some(at(80)));
    assert_eq!(reporter.period(7, at(100), at(99)), Some(at(80)));
    // The result never passes the fan-out, and a new incarnation starts over.
    assert_eq!(reporter.period(7, at(101), at(99)), Some(at(94)));
    assert_eq!(reporter.period(8, at(102), at(99)), None);
}

/// A socket that catches up from 5 since it was resumed at 10, and its session.
fn catching_up() -> (LocalSocket, SessionHandle) {
    let session = session(1000);
    let socket = LocalSocket::catching_up(identity(1), session.clone(), at(5), at(10));
    (socket, session)
}

#[test]
fn a_pong_advances_a_live_socket_to_the_fan_out_position() {
    let (socket, session) = live(1);
    socket.ponged(session.pushed_count(), at(20));
    assert_eq!(socket.receipt().arrived, at(20));
    // An event is queued but never written, so this PONG does not cover it.
    let written = session.pushed_count();
    socket.deliver(at(30), None, |_| text("42[]"));
    for progress in [30, 31, 32] {
        socket.ponged(written, at(progress));
        assert_eq!(socket.receipt().arrived, at(20));
    }
    socket.ponged(session.pushed_count(), at(40));
    assert_eq!(socket.receipt().arrived, at(40));
    socket.stop();
    socket.ponged(session.pushed_count(), at(50));
    assert_eq!(socket.receipt().arrived, at(40));
}

#[test]
fn a_pong_advances_a_catching_up_socket_only_to_its_replayed_position() {
    let (socket, session) = catching_up();
    socket.ponged(session.pushed_count(), at(20));
    assert_eq!(socket.receipt().arrived, at(5));
    let written = session.pushed_count();
    socket.deliver_replayed(at(7), &text("42[]")).unwrap();
    socket.ponged(written, at(20));
    assert_eq!(socket.receipt().arrived, at(5));
    socket.ponged(session.pushed_count(), at(20));
    assert_eq!(socket.receipt().arrived, at(7));
    assert_eq!(socket.advance(at(12)), Ok(Advanced::Live));
    socket.ponged(session.pushed_count(), at(20));
    assert_eq!(socket.receipt().arrived, at(20));
}

#[test]
fn a_moved_socket_has_no_confirmed_position_before_its_first_pong() {
    let (socket, session) = catching_up();
    socket.forget_receipt();
    let receipt = socket.receipt();
    assert_eq!(
        (receipt.arrived, receipt.attached),
        (Position::ZERO, at(10))
    );
    assert_eq!(mention(&receipt, at(9), true), Mention::Absent);
    assert_eq!(mention(&receipt, at(20), true), Mention::Exception);
    socket.ponged(session.pushed_count(), at(20));
    assert_eq!(socket.receipt().arrived, at(5));
}
