//! The encodings of Engine.IO 3, which Socket.IO 2 clients use.
//!
//! A binary message starts with its packet type. A polling payload has a length before each packet,
//! in one of two forms that its first byte tells apart:
//!
//! - Text: `<length>:<packet>`. The length counts UTF-16 code units.
//! - Binary: 0 for a text packet or 1 for a binary one, the length in bytes with one decimal digit
//!   per byte, 255, and the packet.

use bytes::{BufMut, Bytes, BytesMut};

use crate::engineio::{Packet, base64};
use crate::error::DecodeError;

/// The protocol version in `EIO`.
pub const VERSION: &str = "3";
/// The first byte of a binary message.
pub const MESSAGE: u8 = 4;

const TEXT_PACKET: u8 = 0;
const BINARY_PACKET: u8 = 1;
const LENGTH_END: u8 = 255;
const LENGTH_DIGITS_MAX: usize = 10;
const BAD_LENGTH: DecodeError = DecodeError::PacketField("length");

/// Decodes a text packet. A binary message has the text form `b4` followed by base64.
///
/// # Errors
/// Those of [`Packet::decode_text`].
pub fn decode_text(text: Bytes) -> Result<Packet, DecodeError> {
    match &*text {
        [b'b', b'4', data @ ..] => Ok(Packet::Binary(base64::decode_loose(data))),
        [b'b', kind, ..] => Err(DecodeError::UnknownEngineType(*kind)),
        [b'b'] => Err(DecodeError::Empty),
        _ => Packet::decode_text(text),
    }
}

/// Decodes a binary packet.
///
/// # Errors
/// The packet is empty or is not a message.
pub fn decode_binary(bytes: &Bytes) -> Result<Packet, DecodeError> {
    match bytes.first() {
        Some(&MESSAGE) => Ok(Packet::Binary(bytes.slice(1..))),
        Some(&kind) => Err(DecodeError::UnknownEngineType(kind)),
        None => Err(DecodeError::Empty),
    }
}

/// Whether a payload has the binary form.
#[must_use]
pub fn is_binary_payload(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(&(TEXT_PACKET | BINARY_PACKET)))
}

/// Decodes the first packet of a payload, and returns it with the rest, if any. The packet is
/// copied, so that keeping a small message does not pin a large payload.
///
/// # Errors
/// The length is malformed or exceeds the payload, or the packet is invalid.
pub fn decode_first(payload: &Bytes) -> Result<(Packet, Option<Bytes>), DecodeError> {
    let parts = match &**payload {
        [TEXT_PACKET | BINARY_PACKET, rest @ ..] => {
            take_length(rest, 0, LENGTH_END).and_then(|(len, rest)| rest.split_at_checked(len))
        }
        text => take_length(text, b'0', b':').and_then(|(units, rest)| split_utf16(rest, units)),
    };
    let (packet, rest) = parts.ok_or(BAD_LENGTH)?;
    let packet = Bytes::copy_from_slice(packet);
    let packet = match payload.first() {
        Some(&BINARY_PACKET) => decode_binary(&packet)?,
        // The empty payload, `0:`.
        _ if packet.is_empty() => Packet::Noop,
        _ => decode_text(packet)?,
    };
    Ok((packet, (!rest.is_empty()).then(|| payload.slice_ref(rest))))
}

/// Encodes a payload. As in the Node.js server, it has the binary form only if it contains a binary
/// message and the client accepts that form.
#[must_use]
pub fn encode_payload(packets: &[Packet], accepts_binary: bool) -> Bytes {
    let is_binary = accepts_binary && packets.iter().any(|it| matches!(it, Packet::Binary(_)));
    encode_form(packets, is_binary)
}

/// Encodes a payload in the binary form, whatever it contains.
#[must_use]
pub fn encode_binary_payload(packets: &[Packet]) -> Bytes {
    encode_form(packets, true)
}

fn encode_form(packets: &[Packet], is_binary: bool) -> Bytes {
    let mut payload = BytesMut::new();
    for packet in packets {
        let (kind, bytes): (u8, Bytes) = match packet {
            Packet::Binary(data) if is_binary => {
                (BINARY_PACKET, [&[MESSAGE], &**data].concat().into())
            }
            Packet::Binary(data) => (TEXT_PACKET, format!("b4{}", base64::encode(data)).into()),
            packet => (TEXT_PACKET, packet.encode_text()),
        };
        if is_binary {
            payload.put_u8(kind);
            payload.extend(bytes.len().to_string().bytes().map(|digit| digit - b'0'));
            payload.put_u8(LENGTH_END);
        } else {
            let units: usize = bytes.iter().copied().map(utf16_units).sum();
            payload.put_slice(format!("{units}:").as_bytes());
        }
        payload.put_slice(&bytes);
    }
    payload.freeze()
}

/// Reads decimal digits, which count from the byte `zero`, up to the byte `end`.
fn take_length(bytes: &[u8], zero: u8, end: u8) -> Option<(usize, &[u8])> {
    let mut head = bytes.iter().take(LENGTH_DIGITS_MAX + 1);
    let count = head.position(|&byte| byte == end).filter(|&at| at > 0)?;
    let length = bytes.iter().take(count).try_fold(0_usize, |length, byte| {
        let digit = byte.checked_sub(zero).filter(|&digit| digit < 10)?;
        length.checked_mul(10)?.checked_add(digit.into())
    })?;
    Some((length, bytes.get(count + 1..)?))
}

/// Splits UTF-8 after `units` UTF-16 code units, unless that is inside a character.
fn split_utf16(text: &[u8], mut units: usize) -> Option<(&[u8], &[u8])> {
    for (at, needed) in text.iter().copied().map(utf16_units).enumerate() {
        if units == 0 && needed > 0 {
            return text.split_at_checked(at);
        }
        units = units.checked_sub(needed)?;
    }
    (units == 0).then_some((text, &[]))
}

/// The UTF-16 code units of the character that a byte of UTF-8 starts, or 0 if it starts none.
const fn utf16_units(byte: u8) -> usize {
    match byte {
        0x80..=0xbf => 0,
        0xf0.. => 2,
        _ => 1,
    }
}
