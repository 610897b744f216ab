//! Measures the cost of reading and writing messages.

use std::hint::black_box;

use bytes::Bytes;
use roomcast_proto::engineio::Packet;
use roomcast_proto::socketio::{self, Outgoing, Parser};
use roomcast_proto::websocket::{self, Event};
use roomcast_types::costs::{OPERATIONS, counted};
use roomcast_types::limits;

use super::super::Frames;
use super::masked;

/// The arguments of a typical chat event of about 150 bytes.
const MESSAGE: &str = concat!(
    r#"["message","lobby",{"from":"ada","text":"It\u2019s not that late \ud83d\ude00, is it?","#,
    r#""tags":["a","b"],"at":1700000000123,"urgent":false}]"#
);

/// Decodes WebSocket frames one by one into Socket.IO packets.
fn read(text: &str) {
    let received = masked(0x81, text.as_bytes()).repeat(OPERATIONS);
    let limits = websocket::Limits {
        message_bytes_max: 1 << 20,
        fragments_max: limits::FRAGMENTS_MAX,
        reserve_bytes_max: limits::UPLOAD_ALLOWANCE_BYTES,
    };
    let packets = counted(|| {
        let mut frames = websocket::Decoder::new(limits, &[]);
        let mut packets = socketio::Decoder::new(Parser::Json, socketio::Limits::SERVER, 1 << 20);
        let mut count = 0;
        for chunk in received.chunks(limits::READ_CHUNK_BYTES) {
            frames.feed(chunk);
            while let Some(Event::Text(text)) = frames.next().unwrap() {
                let Ok(Packet::Message(text)) = Packet::decode_text(text) else {
                    panic!("no message");
                };
                count += usize::from(packets.text(text).unwrap().is_some());
            }
        }
        count
    });
    assert_eq!(packets, OPERATIONS);
}

#[test]
fn an_event_is_read() {
    read(&format!("42/chat,17{MESSAGE}"));
}

#[test]
fn an_ack_is_read() {
    read(r#"43/chat,17[{"status":"ok","offset":"z.10.1"}]"#);
}

#[test]
fn an_event_is_written() {
    let event = Outgoing {
        namespace: "/chat",
        data: MESSAGE.as_bytes(),
        offset: Some("z.10.1"),
        id: None,
        attachments: &[],
    };
    counted(|| {
        for _ in 0..OPERATIONS {
            black_box(Frames::of(Parser::Json.event(black_box(&event))));
        }
    });
}

#[test]
fn an_event_with_an_attachment_is_written() {
    let event = Outgoing {
        namespace: "/chat",
        data: br#"["picture",{"_placeholder":true,"num":0}]"#,
        offset: Some("z.10.1"),
        id: None,
        attachments: &[Bytes::from(vec![7; 1000])],
    };
    counted(|| {
        for _ in 0..OPERATIONS {
            black_box(Frames::of(Parser::Json.event(black_box(&event))));
        }
    });
}

#[test]
fn an_ack_is_written() {
    let data = br#"[{"status":"ok","offset":"z.10.1"}]"#;
    counted(|| {
        for _ in 0..OPERATIONS {
            black_box(Frames::of(Parser::Json.ack(
                "/chat",
                17,
                black_box(data),
                &[],
            )));
        }
    });
}
