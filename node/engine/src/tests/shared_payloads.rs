//! Tests that recipients with different frames share one payload on every transport.

use roomcast_proto::engineio::{Messages, base64};
use roomcast_types::{fuzz, limits};

use super::*;
use crate::deflate::{Deflate, inflate};
use crate::frames::SharedPayload;
use crate::outbox::{Batch, Outbox, Urgency};
use crate::transport::FrameSink;
use crate::websocket::WebSocketSink;
use crate::wire::Framing;

fn payload(bytes: usize, binary: Vec<Bytes>) -> Arc<SharedPayload> {
    let text = vec![b'x'; bytes].into();
    SharedPayload::new(Messages { text, binary })
}

fn framings() -> impl Iterator<Item = Framing> {
    let deflate = |small_window| Deflate {
        bytes_min: 100,
        small_window,
    };
    let compressions = [None, Some(deflate(false)), Some(deflate(true))].into_iter();
    compressions.flat_map(|deflate| [false, true].map(|is_eio3| Framing { is_eio3, deflate }))
}

/// Splits the server's frames into the opcodes and the inflated messages.
fn messages(mut bytes: &[u8]) -> Vec<(u8, Bytes)> {
    use bytes::Buf;
    let mut messages = Vec::new();
    while !bytes.is_empty() {
        let first = bytes.get_u8();
        let len = match bytes.get_u8() {
            126 => bytes.get_u16().into(),
            127 => bytes.get_u64() as usize,
            len => len.into(),
        };
        let message = bytes.copy_to_bytes(len);
        messages.push(match first & 0x40 {
            0 => (first, message),
            _ => (first & !0x40, inflate(&message, 1 << 20).unwrap()),
        });
    }
    messages
}

async fn written(frames: &Arc<Frames>, count: usize, framing: Framing) -> Vec<(u8, Bytes)> {
    let (mut client, server) = tokio::io::duplex(997);
    let writing = async {
        let mut sink = WebSocketSink::new(server, framing);
        let (mut batch, mut bytes) = (Batch::from(vec![Arc::clone(frames); count]), 0);
        while !batch.is_empty() {
            bytes += sink.write(&mut batch).await.unwrap().bytes;
        }
        assert_eq!(bytes, count * frames.len());
    };
    let mut received = Vec::new();
    let ((), read) = tokio::join!(writing, client.read_to_end(&mut received));
    read.unwrap();
    messages(&received)
}

#[test]
fn fuzz_a_websocket_receives_a_shared_payload_like_whole_frames() {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.unwrap();
    fuzz::run(40, |mutator| {
        let is_text = mutator.one_in(2);
        let count = if mutator.one_in(8) { 20 } else { 1 };
        let attachment_count = mutator.below(3);
        let mut part = || {
            let len = [1, 90, 3_000, 66_000][mutator.below(4)] + mutator.below(40);
            let alphabet = [2, 256][mutator.below(2)];
            Bytes::from_iter((0..len / count + 1).map(|_| mutator.below(alphabet) as u8))
        };
        let [head, middle, tail] = [part(), part(), part()];
        let attachments: Vec<_> = (0..attachment_count).map(|_| part()).collect();
        let with_first = |first: Bytes| match is_text {
            true => Messages {
                text: first,
                binary: attachments.clone(),
            },
            false => Messages {
                text: Bytes::new(),
                binary: [&[first][..], &attachments].concat(),
            },
        };
        let whole = Frames::of(with_first([&head[..], &middle, &tail].concat().into()));
        let spliced = Frames::around(&head, &SharedPayload::new(with_first(middle)), &tail);
        for framing in framings() {
            let [spliced, whole] =
                [&spliced, &whole].map(|frames| runtime.block_on(written(frames, count, framing)));
            assert!(spliced == whole, "{framing:?}");
        }
        assert_eq!(spliced.len(), whole.len());
        assert!(spliced.packets() == whole.packets());
        true
    });
}

#[test]
fn every_framing_shares_the_payload_among_its_recipients() {
    let payload = payload(50_000, vec![vec![7; 50_000].into()]);
    let [one, other] = [b"41", b"42"].map(|head| Frames::around(head, &payload, b"]"));
    for framing in framings() {
        let ([before, middle, after, attachments], other) =
            (one.framed(framing), other.framed(framing));
        assert!(before.len() + after.len() < 40, "{framing:?}");
        assert!(std::ptr::eq(middle, other[1]) && std::ptr::eq(attachments, other[3]));
        assert_eq!(middle.len() < 5_000, framing.deflate.is_some());
    }
}

#[test]
fn a_shared_payload_counts_once_and_until_its_last_recipient_has_it() {
    let memory = Memory::new(128 << 20, true);
    let (pool, payload) = (&memory.deliveries, payload(1_000_000, Vec::new()));
    let queue = |tail: &[u8]| {
        let outbox = Outbox::new(small().outbox, Arc::clone(&memory));
        let pushed = outbox.try_push(&Frames::around(b"42", &payload, tail), Urgency::Immediate);
        pushed.map(|_| outbox)
    };
    let mut outboxes: Vec<_> = (0..1000).map(|_| queue(b"]").unwrap()).collect();
    assert!((1_100_000..1_500_000).contains(&pool.used()), "{pool:?}");
    let others = pool.charge("others", pool.capacity());
    outboxes.push(queue(b"]").unwrap());
    assert!(queue(&[b' '; 10_000]).is_err(), "a large tail needs space");
    drop((others, payload));
    let last = outboxes.pop();
    drop(outboxes);
    assert!(pool.used() > 1_000_000);
    drop(last);
    assert_eq!(pool.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn polling_recipients_share_the_attachments_that_exceed_one_response() {
    let rig = rig().await;
    let attachment = Bytes::from(vec![7; 3_000]);
    let attachments = vec![attachment.clone(); limits::PAYLOAD_PACKETS_MAX + 4];
    let payload = payload(3, attachments);
    let packet = format!("b{}", base64::encode(&attachment));
    let mut sessions = Vec::new();
    for number in 0..50 {
        let remote = SocketAddr::from(([127, 0, 0, 1], 1));
        let handshake = Handshake::new(Vec::new(), &http::HeaderMap::new(), remote);
        let (polling, task) = rig.engine.open_polling(handshake);
        tokio::spawn(task);
        polling.get(String::new()).await.unwrap();
        let frames = Frames::around(b"4", &payload, number.to_string().as_bytes());
        polling.session().try_push(&frames).unwrap();
        let first = format!("\x1e{packet}").repeat(limits::PAYLOAD_PACKETS_MAX - 1);
        let response = polling.get(String::new()).await.unwrap();
        assert!(response == format!("4xxx{number}{first}"));
        sessions.push(polling);
    }
    let used = rig.engine.memory().deliveries.used();
    assert!((75_000..80_000).contains(&used), "{used}");
    for polling in sessions {
        assert!(polling.get(String::new()).await.unwrap() == [&*packet; 5].join("\x1e"));
    }
}
