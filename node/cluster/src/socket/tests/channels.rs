//! Tests a channel's packets: their reassembly, their limits, and the disconnect after them.
//! `replay_to_live` tests their order.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use roomcast_engine::{CloseReason, SessionHandle};
use roomcast_proto::api::Packet;
use roomcast_proto::api::packet::Kind;
use roomcast_types::limits;

use super::{Interrupted, at, catching_up, live_from};
use crate::socket::local::LocalSocket;
use crate::testing::{Reader, numbering, text, texts};

const CHANNEL: u32 = 7;
const MIB: usize = 1024 * 1024;

pub(super) fn bind(socket: &LocalSocket) {
    socket.bind_channel("first", CHANNEL, &Arc::default());
}

/// A packet with the acknowledgement ID 1.
pub(super) fn packet(sequence: u64, kind: Kind, data: impl Into<Bytes>) -> Packet {
    Packet {
        channel: CHANNEL,
        sequence,
        kind: kind.into(),
        ack_id: Some(1),
        data: data.into(),
        ..Packet::default()
    }
}

fn close_reason(session: &SessionHandle) -> Option<CloseReason> {
    session.closing().now_or_never()
}

#[test]
fn repeated_fragments_are_joined_once() {
    let (socket, session) = live_from(at(5), 10);
    bind(&socket);
    let parts = [
        (Kind::Fragment, "[1"),
        (Kind::Fragment, "2"),
        (Kind::Ack, "3]"),
    ];
    for index in [0, 2, 0, 1, 1, 2, 2] {
        let (kind, data) = parts[index];
        socket.accept(packet(index as u64 + 1, kind, data), at(5), &numbering(0));
    }
    assert_eq!(texts(&session), ["431[123]"]);
}

#[test]
fn another_process_gets_a_new_channel() {
    let (socket, session) = live_from(at(5), 10);
    bind(&socket);
    socket.accept(packet(1, Kind::Fragment, "[1"), at(5), &numbering(0));
    assert_eq!(socket.bind_channel("first", 8, &Arc::default()), CHANNEL);
    let channel = socket.bind_channel("second", 9, &Arc::default());
    socket.accept(packet(1, Kind::Ack, "[2]"), at(5), &numbering(0));
    socket.accept(
        Packet {
            channel,
            ..packet(1, Kind::Ack, "[3]")
        },
        at(5),
        &numbering(0),
    );
    assert_eq!(texts(&session), ["431[3]"]);
}

#[test]
fn a_malformed_packet_closes_the_connection() {
    let valid = packet(1, Kind::Ack, "[]");
    for malformed in [
        packet(1, Kind::Event, "[]"),
        packet(1, Kind::Ack, "[1"),
        Packet {
            ack_id: None,
            ..valid.clone()
        },
        Packet {
            attachment_lengths: vec![3],
            ..valid
        },
    ] {
        let (socket, session) = live_from(at(5), 10);
        bind(&socket);
        socket.accept(malformed, at(5), &numbering(0));
        assert_eq!(close_reason(&session), Some(CloseReason::ServerClosed));
        assert_eq!(texts(&session), [""; 0]);
    }
}

#[test]
fn each_limit_closes_the_connection_of_a_client_that_does_not_read() {
    let large = Bytes::from(format!(r#"["{}"]"#, "x".repeat(MIB - 100)));
    let mebibytes = limits::CHANNEL_BYTES_HELD_MAX / MIB;
    // The outbox holds one more packet.
    for (kind, data, count) in [
        (Kind::Fragment, large.clone(), mebibytes),
        (Kind::Ack, large, mebibytes + 1),
        (Kind::Ack, "[]".into(), limits::CHANNEL_PACKETS_HELD_MAX + 1),
    ] {
        let (socket, session) = live_from(at(5), 1);
        bind(&socket);
        for sequence in 1..=count as u64 + 1 {
            assert!(!session.is_closed(), "{kind:?} {sequence}");
            socket.accept(packet(sequence, kind, data.clone()), at(5), &numbering(0));
        }
        assert_eq!(close_reason(&session), Some(CloseReason::SlowConsumer));
    }
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_follows_the_backlog_of_a_slow_client() {
    let (socket, session) = live_from(at(5), 1);
    bind(&socket);
    socket.accept(packet(1, Kind::Ack, "[1]"), at(5), &numbering(0));
    socket.deliver(at(6), None, |_| text("event"));
    socket.accept(packet(2, Kind::Ack, "[2]"), at(6), &numbering(0));
    socket.kick(true, "test", &numbering(0));
    let mut reader = Reader::new(session.clone());
    for expected in ["431[1]", "event", "431[2]", "41"] {
        assert_eq!(reader.read(1), [expected]);
        tokio::time::sleep(limits::CHANNEL_FLUSH_DEADLINE / 10).await;
    }
    assert_eq!(close_reason(&session), Some(CloseReason::ServerClosed));
}

#[tokio::test]
async fn a_close_during_a_replay_follows_the_earlier_events_and_precedes_the_later_ones() {
    for is_buffered in [true, false] {
        let (socket, session) = catching_up(3, 7);
        bind(&socket);
        if is_buffered {
            socket.hold_live();
        }
        socket.accept(packet(1, Kind::Ack, "[1]"), at(8), &numbering(0));
        socket.accept(packet(2, Kind::Close, ""), at(9), &numbering(0));
        socket.deliver(at(10), None, |_| text("later"));
        assert_eq!(socket.deliver_replayed(at(5), &text("missed")), Ok(()));
        let last_step = match is_buffered {
            true => socket.advance(at(7)).map(drop),
            false => socket.deliver_replayed(at(10), &text("later")),
        };
        assert_eq!(last_step, Err(Interrupted::Stopped));
        assert_eq!(texts(&session), ["missed", "431[1]"]);
        assert_eq!(close_reason(&session), Some(CloseReason::ServerClosed));
        assert!(socket.delivered() < at(10));
    }
}

#[test]
fn the_packets_of_a_client_that_does_not_read_stay_within_its_share_of_the_pool() {
    let large = Bytes::from(format!(r#"["{}"]"#, "x".repeat(MIB)));
    let (socket, session) = live_from(at(5), 1);
    bind(&socket);
    let pool = &session.account().memory().deliveries;
    let _others = pool.charge("others", pool.capacity() - 20 * MIB);
    for sequence in 1..=20 {
        socket.accept(
            packet(sequence, Kind::Ack, large.clone()),
            at(5),
            &numbering(0),
        );
    }
    assert_eq!(close_reason(&session), Some(CloseReason::SlowConsumer));
    assert!((2 * MIB..5 * MIB).contains(&pool.free()));
}
