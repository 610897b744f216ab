//! Tests the delivery of ack requests and their ack ids.

use futures_util::FutureExt;

use super::*;

#[test]
fn a_moved_socket_gets_the_ack_requests_sent_during_its_move() {
    let mut fanout = fanout();
    let question = |index: u64, expected: u8| {
        let mut event = event(Position::new(index, 0), &["r"], &[]);
        event.request = Some(AckRequest {
            number: 100 + index,
            incarnation: THEIRS,
            recipients: Some([id(expected)].into_iter().collect()),
        });
        Effect::Published(Arc::new(event))
    };
    entry(&mut fanout, 3, vec![question(3, 9)]);
    entry(&mut fanout, 4, vec![question(4, 9), question(5, 8)]);
    let (session, mut attached) = connecting_as(&fanout, 1, |attach| {
        let (id, request) = (7, 90);
        attach.opening = Opening::Moved {
            channel: None,
            pending_acks: vec![PendingAck { id, request }],
        };
    });
    let verdict = Verdict::Recovered {
        pid: None,
        socket: id(9),
        generation: 2,
        start: Position::new(3, 0),
        rooms: vec!["r".into()],
        loss: None,
    };
    entry(&mut fanout, 6, vec![op(1, 6, OpResult::Resume(verdict))]);
    let Ok(Attached::Socket { socket, .. }) = attached.try_recv() else {
        panic!("not attached");
    };
    assert_eq!(socket.advance(Position::new(6, 0)), Ok(Advanced::Live));
    let id = 6_u64 << 8;
    assert_eq!(texts(&session), [format!(r#"42{id}["e"]"#)], "4 alone");
    assert_eq!(socket.take_ack_request(id), Some(104));
    assert_eq!(
        socket.take_ack_request(7),
        Some(90),
        "asked at its old node"
    );
}

/// A client's ack IDs may have up to 64 bits. The node's ack IDs count from 0 for each socket and
/// fit in 31 bits, because the Java, C++, .NET and Rust clients read them as signed 32-bit
/// integers. A resumed socket starts with different IDs, and so does a new socket while a
/// disconnected client's acknowledgement is outstanding. A late acknowledgement therefore cannot
/// match another request.
#[test]
fn ack_ids_begin_at_zero_for_each_socket_and_fit_32_bits() {
    let mut fanout = fanout();
    let (one, socket) = attached(&mut fanout, 1);
    let question = |index: u64| {
        let mut event = event(Position::new(index, 0), &["r"], &[]);
        event.request = Some(AckRequest {
            number: (roomcast_types::limits::NODE_ID_MAX << 40) | index,
            incarnation: THEIRS,
            recipients: Some([id(1)].into_iter().collect()),
        });
        Effect::Published(Arc::new(event))
    };
    let (two, _socket) = attached(&mut fanout, 2);
    entry(&mut fanout, 5, vec![question(5)]);
    entry(&mut fanout, 7, vec![question(7)]);
    assert_eq!(texts(&one), [r#"420["e"]"#, r#"421["e"]"#]);
    assert_eq!(texts(&two), [r#"420["e"]"#, r#"421["e"]"#]);
    let request = (roomcast_types::limits::NODE_ID_MAX << 40) | 7;
    assert_eq!(socket.take_ack_request(1), Some(request));
    assert_eq!(socket.take_ack_request(1), None, "once");
}

/// The Python and Java clients reconnect as new sockets, and use the new connection to acknowledge
/// requests from the old one.
#[test]
fn a_late_ack_does_not_match_a_request_on_a_newer_connection() {
    let mut fanout = fanout();
    let question = |index: u64| {
        let mut event = event(Position::new(index, 0), &["r"], &[]);
        event.request = Some(AckRequest {
            number: index,
            incarnation: THEIRS,
            recipients: Some([id(1)].into_iter().collect()),
        });
        Effect::Published(Arc::new(event))
    };
    let (before, _socket) = attached(&mut fanout, 1);
    entry(&mut fanout, 5, vec![question(5)]);
    assert_eq!(texts(&before), [r#"420["e"]"#]);
    let (_session, socket) = attached(&mut fanout, 6);
    entry(&mut fanout, 7, vec![question(7)]);
    assert_eq!(
        socket.take_ack_request(0),
        None,
        "that was another question"
    );
    assert_eq!(socket.take_ack_request(6 << 8), Some(7));
}

#[test]
fn expected_responders_are_recorded_only_for_requests_of_this_incarnation() {
    let mut fanout = fanout();
    let requests = Arc::clone(&fanout.requests);
    let mut request = requests.open();
    let number = request.number;
    let asked = |incarnation| {
        let mut event = event(Position::new(5, 0), &["r"], &[]);
        event.request = Some(AckRequest {
            number,
            incarnation,
            recipients: Some([id(1), id(9)].into_iter().collect()),
        });
        Effect::Published(Arc::new(event))
    };
    entry(&mut fanout, 5, vec![asked(THEIRS)]);
    requests.record_ack(number, id(1), answer());
    assert!(request.answered().now_or_never().is_none());
    entry(&mut fanout, 6, vec![asked(OURS)]);
    // Socket 9 is on another node, which dies. It is still reported as missing.
    entry(&mut fanout, 7, vec![detached(THEIRS)]);
    assert!(request.answered().now_or_never().is_none());
    let (answers, missing) = request.close().unwrap();
    assert_eq!((answers.len(), missing), (1, vec![id(9)]));
}
