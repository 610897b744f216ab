//! Outgoing data: the Engine.IO packets of one Socket.IO packet, encoded once and shared by all
//! recipients.
//!
//! - `spliced`: frames that differ between recipients, and share a large payload.

mod spliced;

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use roomcast_platform::memory::Reservation;
use roomcast_proto::engineio::{Messages, v3};
use roomcast_types::limits;
pub use spliced::SharedPayload;
use spliced::Spliced;

use super::wire::{Deflate, Framing};

/// WebSocket opcodes with the FIN bit set; server frames are single and unmasked (RFC 6455, 5.1).
const TEXT: u8 = 0x81;
const BINARY: u8 = 0x82;
const CLOSE: u8 = 0x88;
const PONG: u8 = 0x8a;
/// RSV1, which marks a compressed message (RFC 7692, 6).
const COMPRESSED: u8 = 0x40;
/// Maximum payload of a control frame (RFC 6455, 5.5).
const CONTROL_PAYLOAD_MAX: usize = 125;

/// An Engine.IO text packet and its binary attachments, ready to send.
#[derive(Debug)]
pub struct Frames {
    content: Content,
    /// The size of the uncompressed WebSocket frames.
    len: usize,
    /// Set for heartbeats and WebSocket control frames, which bypass outbox limits and counters.
    control: bool,
    /// Set by the first queue that holds the frames beyond its allowance. It is `None` if a shared
    /// payload keeps the reservation.
    memory: OnceLock<AssertUnwindSafe<Option<Reservation>>>,
}

#[derive(Debug)]
enum Content {
    Whole(Whole),
    Spliced(Box<Spliced>),
}

/// WebSocket frames in one buffer. The packets are slices of those frames, so the bytes are stored
/// once for both transports.
#[derive(Debug)]
struct Whole {
    /// Complete frames, back to back.
    websocket: Bytes,
    /// The Engine.IO text packet, starting with its type digit. Empty for a standalone binary
    /// message and for a WebSocket control frame.
    text: Bytes,
    /// Binary message payloads that follow the text packet.
    attachments: Box<[Bytes]>,
    derived: OnceLock<Box<Derived>>,
}

/// Other forms of the frames. The first connection that needs one builds it for all.
#[derive(Debug, Default)]
struct Derived {
    /// Indexed by whether binary messages have a type byte, and then by compression: none, the full
    /// window or the small window.
    framings: [[OnceLock<Bytes>; 3]; 2],
    /// See [`Frames::overflow`].
    overflow: OnceLock<Arc<Frames>>,
}

/// Bytes that are sent back to back. The parts after the first are empty, unless the frames share a
/// payload.
pub(crate) type Parts<'a> = [&'a [u8]; 4];

/// One Engine.IO packet of a [`Frames`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct PacketParts<'a> {
    pub(crate) is_text: bool,
    pub(crate) parts: [&'a [u8]; 3],
}

impl PacketParts<'_> {
    pub(crate) fn len(&self) -> usize {
        self.parts.iter().map(|part| part.len()).sum()
    }
}

impl Frames {
    /// Builds the frames for an encoded Socket.IO packet.
    #[must_use]
    pub fn of(messages: Messages) -> Arc<Self> {
        Self::with_attachments(messages.text, messages.binary)
    }

    /// One Engine.IO text packet, type digit first (`4…` for a message).
    #[must_use]
    pub fn text(packet: Bytes) -> Arc<Self> {
        Self::with_attachments(packet, Vec::new())
    }

    /// A text packet followed by its binary messages. No other message is sent between them.
    #[must_use]
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the caller hands over its bytes, which are copied"
    )]
    pub fn with_attachments(packet: Bytes, attachments: Vec<Bytes>) -> Arc<Self> {
        Self::whole(Whole::new(&packet, &attachments), Class::Message)
    }

    /// A binary message on its own.
    #[must_use]
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the caller hands over its bytes, which are copied"
    )]
    pub fn binary(message: Bytes) -> Arc<Self> {
        Self::whole(Whole::new(&[], &[message]), Class::Message)
    }

    /// An Engine.IO PING or PONG packet.
    pub(crate) fn heartbeat(packet: &'static [u8]) -> Arc<Self> {
        Self::whole(Whole::new(packet, &[]), Class::Control)
    }

    /// A WebSocket PONG that answers a client's PING frame (RFC 6455, 5.5.3).
    pub(crate) fn websocket_pong(payload: &[u8]) -> Arc<Self> {
        debug_assert!(
            payload.len() <= CONTROL_PAYLOAD_MAX,
            "the decoder rejects longer ping payloads"
        );
        let payload = &payload[..payload.len().min(CONTROL_PAYLOAD_MAX)];
        Self::whole(Whole::raw(&[], PONG, payload), Class::Control)
    }

    /// A WebSocket close frame with a code and a reason (RFC 6455, 5.5.1).
    pub(crate) fn websocket_close(code: u16, reason: &str) -> Arc<Self> {
        Self::whole(
            Whole::raw(&code.to_be_bytes(), CLOSE, reason.as_bytes()),
            Class::Control,
        )
    }

    /// The frames of one recipient of a shared payload. `head` and `tail` enclose the payload's
    /// first message.
    #[must_use]
    pub fn around(head: &[u8], payload: &Arc<SharedPayload>, tail: &[u8]) -> Arc<Self> {
        let spliced = Spliced::new(head, Arc::clone(payload), tail);
        Arc::new(Self {
            len: spliced.own_len() + payload.len(),
            content: Content::Spliced(Box::new(spliced)),
            control: false,
            memory: OnceLock::new(),
        })
    }

    fn whole(whole: Whole, class: Class) -> Arc<Self> {
        Arc::new(Self {
            len: whole.websocket.len(),
            content: Content::Whole(whole),
            control: matches!(class, Class::Control),
            memory: OnceLock::new(),
        })
    }

    /// The complete WebSocket frames. A shared payload is copied.
    #[must_use]
    pub fn websocket(&self) -> &Bytes {
        &self.joined().websocket
    }

    /// The Engine.IO text packet and its binary messages, without WebSocket framing. A shared
    /// payload is copied.
    #[must_use]
    pub fn packets(&self) -> (&Bytes, &[Bytes]) {
        let whole = self.joined();
        (&whole.text, &whole.attachments)
    }

    fn joined(&self) -> &Whole {
        match &self.content {
            Content::Whole(whole) => whole,
            Content::Spliced(spliced) => spliced.joined(),
        }
    }

    /// The complete WebSocket frames for a connection with this framing.
    #[inline]
    pub(crate) fn framed(&self, framing: Framing) -> Parts<'_> {
        match &self.content {
            Content::Whole(whole) if self.control => [&whole.websocket, &[], &[], &[]],
            Content::Whole(whole) => [whole.framed(framing), &[], &[], &[]],
            Content::Spliced(spliced) => spliced.framed(framing),
        }
    }

    /// The Engine.IO packets that fit into one polling response, without a copy.
    pub(crate) fn first_packets(&self) -> impl Iterator<Item = PacketParts<'_>> {
        let (first, attachments) = self.first_and_attachments();
        let attachments = attachments.attachments.iter().map(|bytes| PacketParts {
            is_text: false,
            parts: [bytes, &[], &[]],
        });
        let packets = first.into_iter().chain(attachments);
        packets.take(limits::PAYLOAD_PACKETS_MAX)
    }

    /// The packets after [`Self::first_packets`], if there are any. All recipients share them.
    pub(crate) fn overflow(&self) -> Option<Arc<Self>> {
        let (first, whole) = self.first_and_attachments();
        let sent = limits::PAYLOAD_PACKETS_MAX - usize::from(first.is_some());
        let rest = whole
            .attachments
            .get(sent..)
            .filter(|rest| !rest.is_empty())?;
        let build = || Self::whole(Whole::new(&[], rest), Class::Message);
        Some(Arc::clone(whole.derived().overflow.get_or_init(build)))
    }

    /// The packet before the attachments, if there is one, and the holder of the attachments.
    fn first_and_attachments(&self) -> (Option<PacketParts<'_>>, &Whole) {
        match &self.content {
            Content::Whole(whole) => {
                let text = PacketParts {
                    is_text: true,
                    parts: [&whole.text, &[], &[]],
                };
                ((!whole.text.is_empty()).then_some(text), whole)
            }
            Content::Spliced(spliced) => (Some(spliced.first_packet()), spliced.attachments()),
        }
    }

    /// Size of the uncompressed frames in bytes, which counts against the outbox limit.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Never true: even an empty packet has a frame header.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The memory of the frames, without a shared payload.
    #[must_use]
    pub fn own_bytes(&self) -> usize {
        limits::QUEUE_ITEM_BYTES
            + match &self.content {
                Content::Whole(_) => self.len,
                Content::Spliced(spliced) => spliced.own_len() + size_of::<Spliced>(),
            }
    }

    /// Keeps a reservation for [`Self::len`] bytes, unless the frames have one. A shared payload
    /// takes the first of its recipients' reservations, and the others shrink to their own bytes.
    pub(crate) fn reserve_once(&self, reserve: impl FnOnce() -> Reservation) {
        self.memory.get_or_init(|| {
            AssertUnwindSafe(match &self.content {
                Content::Whole(_) => Some(reserve()),
                Content::Spliced(spliced) => {
                    let mut memory = spliced.payload.keep(reserve()).err();
                    if let Some(memory) = &mut memory {
                        memory.resize(self.own_bytes());
                    }
                    memory
                }
            })
        });
    }

    pub(crate) fn is_reserved(&self) -> bool {
        self.memory.get().is_some()
    }

    /// Whether a reservation would add no more to the pool than a queue's allowance.
    pub(crate) fn is_nearly_reserved(&self) -> bool {
        let Content::Spliced(spliced) = &self.content else {
            return self.is_reserved();
        };
        let is_small = self.own_bytes() <= limits::QUEUE_ALLOWANCE_BYTES;
        self.is_reserved() || is_small && spliced.payload.is_reserved()
    }

    /// Whether this is a heartbeat or a WebSocket control frame.
    pub(crate) fn is_control(&self) -> bool {
        self.control
    }
}

impl Whole {
    fn new(packet: &[u8], attachments: &[Bytes]) -> Self {
        let payload: usize = attachments.iter().map(Bytes::len).sum();
        let headers = header_len(packet.len())
            + attachments
                .iter()
                .map(|a| header_len(a.len()))
                .sum::<usize>();
        let mut buffer = BytesMut::with_capacity(headers + packet.len() + payload);
        if !packet.is_empty() {
            put_frame(&mut buffer, TEXT, packet);
        }
        for attachment in attachments {
            put_frame(&mut buffer, BINARY, attachment);
        }
        let websocket = buffer.freeze();
        let mut at = 0;
        let mut payload_of = |len: usize| {
            let start = at + header_len(len);
            at = start + len;
            websocket.slice(start..at)
        };
        let text = if packet.is_empty() {
            Bytes::new()
        } else {
            payload_of(packet.len())
        };
        let attachments = attachments.iter().map(|a| payload_of(a.len())).collect();
        Self {
            websocket,
            text,
            attachments,
            derived: OnceLock::new(),
        }
    }

    fn raw(prefix: &[u8], opcode: u8, payload: &[u8]) -> Self {
        let mut buffer = BytesMut::with_capacity(2 + prefix.len() + payload.len());
        buffer.put_u8(opcode);
        buffer.put_u8((prefix.len() + payload.len()) as u8);
        buffer.put_slice(prefix);
        buffer.put_slice(payload);
        Self {
            websocket: buffer.freeze(),
            text: Bytes::new(),
            attachments: Box::default(),
            derived: OnceLock::new(),
        }
    }

    fn derived(&self) -> &Derived {
        self.derived.get_or_init(Box::default)
    }

    #[inline]
    fn framed(&self, framing: Framing) -> &Bytes {
        let has_type_bytes = framing.is_eio3 && !self.attachments.is_empty();
        match framing.deflate {
            Some(deflate) if self.websocket.len() > deflate.bytes_min as usize => {
                self.variant(has_type_bytes, Some(deflate))
            }
            _ if has_type_bytes => self.variant(true, None),
            _ => &self.websocket,
        }
    }

    fn variant(&self, has_type_bytes: bool, deflate: Option<Deflate>) -> &Bytes {
        let variants = &self.derived().framings[usize::from(has_type_bytes)];
        let compression = deflate.map_or(0, |deflate| 1 + usize::from(deflate.small_window));
        variants[compression].get_or_init(|| {
            let mut buffer = BytesMut::new();
            let mut put = |opcode, message: &[u8]| match deflate
                .and_then(|deflate| deflate.compress(message))
            {
                Some(compressed) => put_frame(&mut buffer, opcode | COMPRESSED, &compressed),
                None => put_frame(&mut buffer, opcode, message),
            };
            if !self.text.is_empty() {
                put(TEXT, &self.text);
            }
            for attachment in &self.attachments {
                match has_type_bytes {
                    true => put(BINARY, &[&[v3::MESSAGE], &attachment[..]].concat()),
                    false => put(BINARY, attachment),
                }
            }
            // Keep no second copy of incompressible data.
            match buffer == self.websocket {
                true => self.websocket.clone(),
                false => buffer.freeze(),
            }
        })
    }
}

/// Whether a packet counts against the outbox limits. Only messages do.
enum Class {
    Message,
    Control,
}

/// Length of the header before an unmasked payload (RFC 6455, 5.2).
const fn header_len(payload_len: usize) -> usize {
    match payload_len {
        0..=125 => 2,
        126..=65_535 => 4,
        _ => 10,
    }
}

fn put_frame(buffer: &mut BytesMut, opcode: u8, payload: &[u8]) {
    put_header(buffer, opcode, payload.len());
    buffer.put_slice(payload);
}

fn put_header(buffer: &mut impl BufMut, opcode: u8, payload_len: usize) {
    buffer.put_u8(opcode);
    match header_len(payload_len) {
        2 => buffer.put_u8(payload_len as u8),
        4 => {
            buffer.put_u8(126);
            buffer.put_u16(payload_len as u16);
        }
        _ => {
            buffer.put_u8(127);
            buffer.put_u64(payload_len as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_unmasked_with_the_shortest_length() {
        assert_eq!(
            &Frames::text(Bytes::from_static(b"42[]")).websocket()[..],
            b"\x81\x0442[]"
        );
        for (len, head) in [
            (125, &b"\x81\x7d"[..]),
            (126, b"\x81\x7e\x00\x7e"),
            (65_535, b"\x81\x7e\xff\xff"),
            (65_536, b"\x81\x7f\x00\x00\x00\x00\x00\x01\x00\x00"),
        ] {
            let frames = Frames::text(Bytes::from(vec![b'x'; len]));
            assert_eq!(&frames.websocket()[..head.len()], head, "length {len}");
            assert_eq!(frames.len(), head.len() + len);
        }
    }

    #[test]
    fn attachments_follow_their_text_and_share_its_allocation() {
        let parts = vec![Bytes::from_static(&[1, 2]), Bytes::from(vec![7; 200])];
        let frames = Frames::with_attachments(Bytes::from_static(b"452-[]"), parts);
        assert_eq!(&frames.websocket()[..12], b"\x81\x06452-[]\x82\x02\x01\x02");
        assert_eq!(&frames.websocket()[12..16], b"\x82\x7e\x00\xc8");
        let (text, attachments) = frames.packets();
        assert_eq!(&text[..], b"452-[]");
        assert_eq!(&attachments[0][..], &[1, 2]);
        assert_eq!(&attachments[1][..], &[7; 200]);
        assert_eq!(frames.len(), 16 + 200);
        let alone = Frames::binary(Bytes::from_static(&[1, 2]));
        assert_eq!(&alone.websocket()[..], b"\x82\x02\x01\x02");
        assert!(alone.packets().0.is_empty());
        assert_eq!(&alone.packets().1[0][..], &[1, 2]);
    }

    #[test]
    fn control_frames_are_literal() {
        assert_eq!(
            &Frames::websocket_close(4001, "draining").websocket()[..],
            b"\x88\x0a\x0f\xa1draining"
        );
        assert_eq!(
            &Frames::websocket_pong(b"hi").websocket()[..],
            b"\x8a\x02hi"
        );
        assert_eq!(&Frames::heartbeat(b"2").websocket()[..], b"\x81\x012");
        assert!(Frames::heartbeat(b"2").is_control());
    }
}
