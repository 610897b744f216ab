//! Engine.IO 3 and Socket.IO 2.

use bytes::Bytes;
use roomcast_proto::engineio::{Packet, v3};
use roomcast_proto::socketio::v2;
use serde_json::{Map, Value};

/// The bytes as a polling payload.
pub(crate) fn payload(bytes: &[u8]) {
    round_trip(&valid_packets(Bytes::copy_from_slice(bytes)));
}

/// Both forms of a payload decode to its packets.
pub(crate) fn round_trip(packets: &[Packet]) {
    for accepts_binary in [false, true] {
        assert_eq!(
            valid_packets(v3::encode_payload(packets, accepts_binary)),
            packets
        );
    }
}

/// The packets before the first error.
fn valid_packets(mut payload: Bytes) -> Vec<Packet> {
    let mut packets = Vec::new();
    while let Ok((packet, rest)) = v3::decode_first(&payload) {
        let rest = rest.unwrap_or_default();
        assert!(rest.len() < payload.len() && payload.ends_with(&rest));
        packets.push(packet);
        payload = rest;
    }
    packets
}

/// Translation changes only a CONNECT. It keeps the namespace and yields a JSON object.
pub(crate) fn packet(bytes: &[u8]) {
    if let Ok(translated) = v2::request(Bytes::copy_from_slice(bytes))
        && translated != bytes
    {
        let text = std::str::from_utf8(&translated).expect("a CONNECT is text");
        let (head, auth) = text.split_once(',').expect("a comma ends the namespace");
        assert!(head.starts_with("0/") && bytes.starts_with(format!("{head}?").as_bytes()));
        assert!(serde_json::from_str::<Map<String, Value>>(auth).is_ok());
    }
}
