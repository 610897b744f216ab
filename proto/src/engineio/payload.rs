//! The polling payload: text packets joined by the record separator. (Engine.IO v4, "HTTP
//! long-polling".)

use bytes::{BufMut, Bytes, BytesMut};

use crate::engineio::Packet;
use crate::error::DecodeError;

/// The separator between packets. No packet contains it.
pub const SEPARATOR: u8 = 0x1e;

/// Splits the first packet off a payload. The rest, if any, shares the payload's memory. The packet
/// is then copied, so that keeping a small message does not pin a large payload.
#[must_use]
pub fn split_first(payload: &Bytes) -> (Bytes, Option<Bytes>) {
    let mut parts = payload.splitn(2, |&byte| byte == SEPARATOR);
    match (parts.next(), parts.next()) {
        (Some(first), Some(rest)) => (Bytes::copy_from_slice(first), Some(payload.slice_ref(rest))),
        _ => (payload.clone(), None),
    }
}

/// Splits and decodes a payload. One invalid packet fails the whole payload.
///
/// # Errors
/// Those of [`Packet::decode_text`], and [`DecodeError::TooManyPackets`].
pub fn decode(payload: &Bytes, packets_max: usize) -> Result<Vec<Packet>, DecodeError> {
    let mut packets = Vec::new();
    for text in payload.split(|&byte| byte == SEPARATOR) {
        if packets.len() == packets_max {
            return Err(DecodeError::TooManyPackets { max: packets_max });
        }
        packets.push(Packet::decode_text(payload.slice_ref(text))?);
    }
    Ok(packets)
}

/// Joins packets that are already text, see [`Packet::encode_text`]. None of them may contain the
/// separator; checked JSON and base64 cannot.
#[must_use]
pub fn encode(texts: &[Bytes]) -> Bytes {
    let length: usize = texts.iter().map(|text| text.len() + 1).sum();
    let mut payload = BytesMut::with_capacity(length);
    for (index, text) in texts.iter().enumerate() {
        debug_assert!(
            !text.contains(&SEPARATOR),
            "a packet must not contain the separator"
        );
        if index > 0 {
            payload.put_u8(SEPARATOR);
        }
        payload.put_slice(text);
    }
    payload.freeze()
}
