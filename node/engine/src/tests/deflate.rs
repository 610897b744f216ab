//! Tests permessage-deflate.

use futures_util::FutureExt;
use roomcast_proto::engineio::Packet;
use roomcast_types::fuzz;

use super::*;
use crate::deflate::inflate;
use crate::error::TransportError;
use crate::outbox::{Batch, Outbox};
use crate::transport::{FrameSink, PacketSource};
use crate::websocket::{WebSocketSink, WebSocketSource};
use crate::wire::{Deflate, Framing};

const DEFLATE: Deflate = Deflate {
    bytes_min: 50,
    small_window: false,
};
const FRAMING: Framing = Framing {
    is_eio3: false,
    deflate: Some(DEFLATE),
};

/// Returns the response's parameters after the fixed ones, or `None` if the offers are declined.
fn negotiate(offers: &str) -> Option<String> {
    let header = (http::header::SEC_WEBSOCKET_EXTENSIONS, offers.parse().ok()?);
    let (_, response) = Deflate::negotiate(&[header].into_iter().collect(), 0)?;
    let fixed = "permessage-deflate; server_no_context_takeover; client_no_context_takeover";
    Some(
        response
            .to_str()
            .unwrap()
            .strip_prefix(fixed)
            .unwrap()
            .to_owned(),
    )
}

fn read(bytes: &[u8]) -> Result<Packet, CloseReason> {
    let mut source = WebSocketSource::new(bytes, 1000, &[], FRAMING);
    let outbox = Outbox::new(small().outbox, Memory::unlimited());
    let packet = source.next(&outbox).now_or_never().unwrap();
    packet.map_err(|error| error.close_reason())
}

/// The node disables context takeover in both directions. It uses a window of 9 bits if the client
/// limits it to between 9 and 14 bits, and declines a limit of 8.
#[test]
fn the_first_valid_offer_is_accepted() {
    for (parameters, expected) in [
        ("", Some("")),
        (
            "; client_max_window_bits;server_no_context_takeover",
            Some(""),
        ),
        (
            "; server_max_window_bits=15",
            Some("; server_max_window_bits=15"),
        ),
        (
            "; server_max_window_bits=\"12\"",
            Some("; server_max_window_bits=9"),
        ),
        (
            "; server_max_window_bits=8, other, permessage-deflate",
            Some(""),
        ),
        ("; server_max_window_bits", None),
        ("; client_max_window_bits=16", None),
        ("; client_max_window_bits; client_max_window_bits", None),
        ("; server_no_context_takeover=1", None),
        ("; server_max_window_bits=010", None),
        ("; client_max_window_bits=+10", None),
        ("; server_max_window_bits=\"10", None),
        ("; unknown", None),
        ("-frame", None),
    ] {
        let response = negotiate(&format!("permessage-deflate{parameters}"));
        assert_eq!(response.as_deref(), expected, "{parameters}");
    }
}

#[test]
fn the_examples_of_the_rfc_inflate_and_no_context_is_shared() {
    for hello in [
        &b"\xf2\x48\xcd\xc9\xc9\x07\x00"[..],
        b"\x00\x05\x00\xfa\xffHello\x00",
        b"\xf3\x48\xcd\xc9\xc9\x07\x00\x00",
        b"\xf2\x48\x05\x00\x00\x00\xff\xff\xca\xc9\xc9\x07\x00",
    ] {
        assert_eq!(inflate(hello, 5).unwrap(), "Hello");
        // This refers to the previous message, which may be another client's.
        assert!(inflate(b"\xf2\x00\x11\x00\x00", 5).is_err());
    }
    assert_eq!(inflate(b"\x00", 0).unwrap(), "");
}

/// A compressed message may continue after a final block, up to 63 times.
#[test]
fn a_bounded_number_of_final_blocks_may_precede_more_data() {
    let hello = b"\xf3\x48\xcd\xc9\xc9\x07\x00";
    // The second block refers to the content of the first.
    let twice = [&hello[..], b"\xf2\x00\x11\x00\x00"].concat();
    assert_eq!(inflate(&twice, 10).unwrap(), "HelloHello");
    assert!(matches!(inflate(&twice, 9), Err(TransportError::TooLarge)));
    assert_eq!(
        inflate(&hello.repeat(64), 1000).unwrap(),
        "Hello".repeat(64)
    );
    assert!(inflate(&hello.repeat(65), 1000).is_err());
}

/// A client that is known to keep its compression context between messages gets no compression.
#[test]
fn browsers_with_the_engine_of_safari_15_0_to_15_3_get_no_compression() {
    for (system, browser, is_accepted) in [
        ("Macintosh; Intel Mac OS X 10_15_7", "Version/15.0", false),
        ("Macintosh; Intel Mac OS X 10_15_7", "Version/15.2.1", false),
        ("Macintosh; Intel Mac OS X 10_15_7", "Version/15.4", true),
        ("Macintosh; Intel Mac OS X 15_2", "Chrome/131.0", true),
        (
            "iPhone; CPU iPhone OS 15_3_1 like Mac OS X",
            "CriOS/98.0",
            false,
        ),
        ("iPad; CPU OS 15_1 like Mac OS X", "Mobile/15E148", false),
        ("iPad; CPU OS 15_10 like Mac OS X", "Mobile/15E148", true),
    ] {
        let agent = format!("Mozilla/5.0 ({system}) AppleWebKit/605.1.15 {browser}");
        let headers = [
            (http::header::USER_AGENT, agent.as_str()),
            (http::header::SEC_WEBSOCKET_EXTENSIONS, "permessage-deflate"),
        ];
        let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
        let agreed = Deflate::negotiate(&headers.into_iter().collect(), 0);
        assert_eq!(agreed.is_some(), is_accepted, "{agent}");
    }
}

/// A message that inflates beyond `max_payload` closes the connection with 1009. Malformed data
/// closes it with 1002, and so does a packet above 128 bytes that is mostly padding.
#[test]
fn compressed_frames_obey_the_rules_of_plain_ones() {
    let compressed = |byte, len| DEFLATE.compress(&vec![byte; len]).unwrap();
    let largest = compressed(b'4', 1000);
    let (head, tail) = largest.split_at(3);
    let fragments = |last| [masked(0x41, head), masked(0x89, b""), masked(last, tail)].concat();
    assert_eq!(
        read(&fragments(0x80)),
        Ok(Packet::Message(vec![b'4'; 999].into()))
    );
    for (bytes, reason) in [
        (fragments(0xc0), CloseReason::ParseError),
        (masked(0xc9, b""), CloseReason::ParseError),
        (masked(0xe1, &largest), CloseReason::ParseError),
        (masked(0xc1, b"\xff\xff"), CloseReason::ParseError),
        (
            masked(0xc1, &compressed(b'3', 1000)),
            CloseReason::ParseError,
        ),
        (masked(0xc1, &compressed(b'4', 1001)), CloseReason::TooLarge),
        (masked(0xc1, &compressed(0xff, 100)), CloseReason::NotUtf8),
    ] {
        assert_eq!(read(&bytes), Err(reason), "{bytes:?}");
    }
}

#[tokio::test]
async fn partial_writes_account_for_the_uncompressed_size() {
    let large = Bytes::from(vec![b'4'; 500]);
    let frames = Frames::with_attachments(large.clone(), vec!["small".into(), large]);
    let framing = Framing {
        is_eio3: true,
        ..FRAMING
    };
    let (mut client, server) = tokio::io::duplex(7);
    let writing = async {
        let mut sink = WebSocketSink::new(server, framing);
        let (mut batch, mut bytes) = (Batch::from(vec![Arc::clone(&frames); 3]), 0);
        while !batch.is_empty() {
            bytes += sink.write(&mut batch).await.unwrap().bytes;
        }
        bytes
    };
    let mut received = Vec::new();
    let (accounted, read) = tokio::join!(writing, client.read_to_end(&mut received));
    assert!(read.unwrap() < frames.len());
    assert_eq!(accounted, 3 * frames.len());
    assert_eq!(received, frames.framed(framing).concat().repeat(3));
}

#[test]
fn fuzz_extension_offers() {
    let valid = "permessage-deflate; server_max_window_bits=10, permessage-deflate";
    fuzz::run(2000, |mutator| negotiate(&mutator.text(valid)).is_some());
}

#[test]
fn fuzz_compressed_messages() {
    fuzz::run(1000, |mutator| {
        let piece: Vec<_> = (0..mutator.below(700))
            .map(|_| mutator.below(256) as u8)
            .collect();
        let message = piece.repeat(mutator.below(100));
        let small_window = mutator.one_in(2);
        let Some(compressed) = (Deflate {
            small_window,
            ..DEFLATE
        })
        .compress(&message) else {
            return false;
        };
        assert_eq!(inflate(&compressed, message.len()).unwrap(), message);
        let too_large = inflate(&compressed, mutator.below(message.len()));
        assert!(matches!(too_large, Err(TransportError::TooLarge)));
        let damaged = inflate(&mutator.bytes(&compressed), message.len());
        assert!(damaged.unwrap_or_default().len() <= message.len());
        true
    });
}

#[tokio::test]
async fn a_small_message_that_inflates_to_a_large_one_waits_for_memory() {
    let memory = Memory::unlimited();
    let (pool, data) = (Arc::clone(&memory.requests), [7; 50_000]);
    let frame = masked(0xc2, &DEFLATE.compress(&data).unwrap());
    let mut source = WebSocketSource::new(&frame[..], 100_000, &[], FRAMING);
    let outbox = Outbox::new(small().outbox, memory);
    let others = pool.charge("others", pool.capacity());
    assert!(source.next(&outbox).now_or_never().is_none());
    drop(others);
    assert_eq!(
        source.next(&outbox).await.unwrap(),
        Packet::Binary(data.to_vec().into())
    );
}
