//! Decodes text to a [`Packet`], following the Node.js decoder (socket.io-parser 4.2.6).
//!
//! It is stricter only for input that no client sends: a connect error without a payload, and an
//! empty attachment count. The Node.js decoder ignores an event or ack without a payload, and an
//! ack without an id; so does [`crate::socketio::Decoder`].

use bytes::Bytes;

use crate::error::DecodeError;
use crate::socketio::packet::{Namespace, Packet};
use crate::socketio::{args, json, plain};

/// Limits on the packets that a peer may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Attachments per packet. The Node.js default is 10 (CVE-2026-33151).
    pub attachments_max: usize,
    /// Nesting depth of arrays and objects, including the payload itself.
    pub json_depth_max: usize,
    /// Length of a namespace, in bytes.
    pub namespace_bytes_max: usize,
}

impl Limits {
    /// The limits of a server. The depth is below that of [`Limits::CLIENT`], because a response
    /// may wrap a client's payload in further arrays and objects. The namespace limit exceeds any
    /// valid name, so that the client can be sent an error.
    pub const SERVER: Self = Self {
        attachments_max: 10,
        json_depth_max: 100,
        namespace_bytes_max: 4096,
    };
    /// The limits of Roomcast's own client. `serde_json` itself rejects deeper values.
    pub const CLIENT: Self = Self {
        attachments_max: 256,
        json_depth_max: 127,
        namespace_bytes_max: 4096,
    };
}

/// The type digit of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Connect,
    Disconnect,
    Event,
    Ack,
    ConnectError,
    BinaryEvent,
    BinaryAck,
}

/// Decodes the content of an Engine.IO message. The payload shares the memory of `text`. It is
/// well-formed JSON of the right type, within `limits` and without surrounding whitespace.
///
/// # Errors
/// Any Socket.IO variant of [`DecodeError`]. The Node.js server closes the connection on all of
/// them.
pub fn decode(text: Bytes, limits: &Limits) -> Result<Packet, DecodeError> {
    let whole = std::str::from_utf8(&text).map_err(|_| DecodeError::NotUtf8)?;
    let (kind, rest) = take_kind(whole)?;
    let (attachments, rest) = match kind {
        Kind::BinaryEvent | Kind::BinaryAck => take_attachments(rest, limits)?,
        _ => (0, rest),
    };
    let (namespace, rest) = take_namespace(rest, limits)?;
    // An id on a CONNECT is ignored, and so is whitespace before a payload.
    let (id, payload) = take_id(rest)?;
    if id.is_some() && matches!(kind, Kind::Disconnect | Kind::ConnectError) {
        return Err(DecodeError::IdUnexpected);
    }
    let keep = |payload: &str| text.slice_ref(payload.as_bytes());
    match kind {
        Kind::Connect if payload.is_empty() => Ok(Packet::Connect {
            namespace,
            auth: None,
        }),
        Kind::Connect => {
            let auth = checked(payload, &["{"], "an object", limits)?;
            Ok(Packet::Connect {
                namespace,
                auth: Some(keep(auth)),
            })
        }
        Kind::Disconnect if payload.is_empty() => Ok(Packet::Disconnect { namespace }),
        Kind::Disconnect => Err(DecodeError::PayloadUnexpected),
        Kind::ConnectError if payload.is_empty() => Err(DecodeError::PayloadKind {
            expected: "an object or a string",
        }),
        Kind::ConnectError => {
            let data = checked(payload, &["{", "\""], "an object or a string", limits)?;
            Ok(Packet::ConnectError {
                namespace,
                data: keep(data),
            })
        }
        Kind::Event | Kind::BinaryEvent => {
            let data = checked(payload, &["["], "an array", limits)?;
            args::check_name(data)?;
            Ok(Packet::Event {
                namespace,
                id,
                data: keep(data),
                attachments,
            })
        }
        Kind::Ack | Kind::BinaryAck => {
            let id = id.ok_or(DecodeError::IdMissing)?;
            let data = checked(payload, &["["], "an array", limits)?;
            Ok(Packet::Ack {
                namespace,
                id,
                data: keep(data),
                attachments,
            })
        }
    }
}

/// Like [`decode`], but reads `NaN` and `Infinity`, which Python writes in JSON, as `null`. Also
/// returns whether there were any.
pub(super) fn decode_lenient(text: Bytes, limits: &Limits) -> Result<(Packet, bool), DecodeError> {
    let decoded = decode(text.clone(), limits);
    if let Err(DecodeError::Json { .. }) = decoded
        && let Some(text) = replace_non_finite(&text)
    {
        return Ok((decode(text, limits)?, true));
    }
    Ok((decoded?, false))
}

/// Replaces non-finite numbers in the payload, which starts at the first bracket.
fn replace_non_finite(text: &Bytes) -> Option<Bytes> {
    let text = std::str::from_utf8(text).ok()?;
    let (head, payload) = text.split_at_checked(text.find(['[', '{'])?)?;
    let payload = plain::without_nan(payload)?;
    Some(format!("{head}{payload}").into())
}

fn take_kind(text: &str) -> Result<(Kind, &str), DecodeError> {
    let first = text.bytes().next().ok_or(DecodeError::Empty)?;
    let kind = match first {
        b'0' => Kind::Connect,
        b'1' => Kind::Disconnect,
        b'2' => Kind::Event,
        b'3' => Kind::Ack,
        b'4' => Kind::ConnectError,
        b'5' => Kind::BinaryEvent,
        b'6' => Kind::BinaryAck,
        unknown => return Err(DecodeError::UnknownPacketType(unknown)),
    };
    Ok((kind, text.get(1..).unwrap_or_default()))
}

fn take_attachments<'a>(text: &'a str, limits: &Limits) -> Result<(usize, &'a str), DecodeError> {
    let (digits, rest) = take_digits(text);
    let rest = rest.strip_prefix('-').ok_or(DecodeError::AttachmentCount)?;
    if digits.is_empty() {
        return Err(DecodeError::AttachmentCount);
    }
    // A count that overflows `usize` also exceeds the limit.
    match digits.parse::<usize>() {
        Ok(count) if count <= limits.attachments_max => Ok((count, rest)),
        _ => Err(DecodeError::TooManyAttachments {
            max: limits.attachments_max,
        }),
    }
}

/// A namespace ends at a comma or with the text: `40/random` is legal.
fn take_namespace<'a>(text: &'a str, limits: &Limits) -> Result<(Namespace, &'a str), DecodeError> {
    if !text.starts_with('/') {
        return Ok((Namespace::ROOT, text));
    }
    let (name, rest) = text.split_once(',').unwrap_or((text, ""));
    if name.len() > limits.namespace_bytes_max {
        return Err(DecodeError::NamespaceTooLong {
            max: limits.namespace_bytes_max,
        });
    }
    Ok((Namespace::new(name)?, rest))
}

fn take_id(text: &str) -> Result<(Option<u64>, &str), DecodeError> {
    let (digits, rest) = take_digits(text);
    let rest = rest.trim_start_matches([' ', '\t', '\n', '\r']);
    if digits.is_empty() {
        return Ok((None, rest));
    }
    let id = digits.parse().map_err(|_| DecodeError::IdOverflow)?;
    Ok((Some(id), rest))
}

/// Decodes an event or ack whose payload was rejected, with an empty payload. That is enough to
/// notify its sender and to consume its attachments.
pub(crate) fn without_payload(text: &Bytes, limits: &Limits) -> Result<Packet, DecodeError> {
    let whole = std::str::from_utf8(text).map_err(|_| DecodeError::NotUtf8)?;
    let (kind, rest) = take_kind(whole)?;
    let (attachments, rest) = match kind {
        Kind::BinaryEvent | Kind::BinaryAck => take_attachments(rest, limits)?,
        _ => (0, rest),
    };
    let (namespace, rest) = take_namespace(rest, limits)?;
    let (id, _) = take_id(rest)?;
    let data = Bytes::from_static(b"[]");
    match (kind, id) {
        (Kind::Event | Kind::BinaryEvent, id) => Ok(Packet::Event {
            namespace,
            id,
            data,
            attachments,
        }),
        (Kind::Ack | Kind::BinaryAck, Some(id)) => Ok(Packet::Ack {
            namespace,
            id,
            data,
            attachments,
        }),
        _ => Err(DecodeError::PayloadUnexpected),
    }
}

fn take_digits(text: &str) -> (&str, &str) {
    let end = text.bytes().take_while(u8::is_ascii_digit).count();
    text.split_at_checked(end).unwrap_or((text, ""))
}

/// Checks that the payload is JSON that begins with one of `starts`, and trims trailing whitespace.
fn checked<'a>(
    payload: &'a str,
    starts: &[&str],
    expected: &'static str,
    limits: &Limits,
) -> Result<&'a str, DecodeError> {
    if payload.is_empty() {
        return Err(DecodeError::PayloadMissing);
    }
    if !starts.iter().any(|start| payload.starts_with(start)) {
        return Err(DecodeError::PayloadKind { expected });
    }
    json::check(payload, limits.json_depth_max)
}
