//! Outgoing data: the Engine.IO packets of one Socket.IO packet, encoded once and shared by all
//! recipients.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use roomcast_platform::memory::Reservation;
use roomcast_proto::engineio::{Messages, v3};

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
///
/// The WebSocket frames are built on construction. The packets are slices of those frames, so the
/// bytes are stored once for both transports.
#[derive(Debug)]
pub struct Frames {
    /// Complete frames, back to back.
    websocket: Bytes,
    /// The Engine.IO text packet, starting with its type digit. Empty for a standalone binary
    /// message and for a WebSocket control frame.
    text: Bytes,
    /// Binary message payloads that follow the text packet.
    attachments: Box<[Bytes]>,
    /// Set for heartbeats and WebSocket control frames, which bypass outbox limits and counters.
    control: bool,
    /// The frames in other framings. The first connection that needs one builds it for all.
    variants: OnceLock<Box<Variants>>,
    /// Set by the first queue that holds the frames beyond its allowance.
    memory: OnceLock<AssertUnwindSafe<Reservation>>,
}

/// Indexed by whether binary messages have a type byte, and then by compression: none, the full
/// window or the small window.
type Variants = [[OnceLock<Bytes>; 3]; 2];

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
        Arc::new(Self::build(&packet, &attachments, Class::Message))
    }

    /// A binary message on its own.
    #[must_use]
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the caller hands over its bytes, which are copied"
    )]
    pub fn binary(message: Bytes) -> Arc<Self> {
        Arc::new(Self::build(&[], &[message], Class::Message))
    }

    /// An Engine.IO PING or PONG packet.
    pub(crate) fn heartbeat(packet: &'static [u8]) -> Arc<Self> {
        Arc::new(Self::build(packet, &[], Class::Control))
    }

    /// A WebSocket PONG that answers a client's PING frame (RFC 6455, 5.5.3).
    pub(crate) fn websocket_pong(payload: &[u8]) -> Arc<Self> {
        debug_assert!(
            payload.len() <= CONTROL_PAYLOAD_MAX,
            "the decoder rejects longer ping payloads"
        );
        let payload = &payload[..payload.len().min(CONTROL_PAYLOAD_MAX)];
        Arc::new(Self::raw(&[], PONG, payload))
    }

    /// A WebSocket close frame with a code and a reason (RFC 6455, 5.5.1).
    pub(crate) fn websocket_close(code: u16, reason: &str) -> Arc<Self> {
        Arc::new(Self::raw(&code.to_be_bytes(), CLOSE, reason.as_bytes()))
    }

    /// The complete WebSocket frames.
    #[must_use]
    pub fn websocket(&self) -> &Bytes {
        &self.websocket
    }

    /// The complete WebSocket frames for a connection with this framing.
    #[inline]
    pub(crate) fn framed(&self, framing: Framing) -> &Bytes {
        let has_type_bytes = framing.is_eio3 && !self.attachments.is_empty();
        match framing.deflate {
            Some(deflate) if !self.control && self.len() > deflate.bytes_min as usize => {
                self.variant(has_type_bytes, Some(deflate))
            }
            _ if has_type_bytes => self.variant(true, None),
            _ => &self.websocket,
        }
    }

    fn variant(&self, has_type_bytes: bool, deflate: Option<Deflate>) -> &Bytes {
        let variants = &self.variants.get_or_init(Box::default)[usize::from(has_type_bytes)];
        let compression = deflate.map_or(0, |deflate| 1 + usize::from(deflate.small_window));
        variants[compression].get_or_init(|| {
            let mut buffer = BytesMut::new();
            let mut put = |opcode, message: &[u8]| match deflate.and_then(|it| it.compress(message))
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

    /// The Engine.IO text packet and its binary messages, without WebSocket framing.
    #[must_use]
    pub fn packets(&self) -> (&Bytes, &[Bytes]) {
        (&self.text, &self.attachments)
    }

    /// The number of Engine.IO packets.
    pub(crate) fn packet_count(&self) -> usize {
        usize::from(!self.text.is_empty()) + self.attachments.len()
    }

    /// Splits into the first `packets_max` packets and the remainder, if any.
    pub(crate) fn split(self: &Arc<Self>, packets_max: usize) -> (Arc<Self>, Option<Arc<Self>>) {
        if self.packet_count() <= packets_max {
            return (Arc::clone(self), None);
        }
        let with_text = packets_max - usize::from(!self.text.is_empty());
        let (first, rest) = self.attachments.split_at(with_text);
        (
            Self::with_attachments(self.text.clone(), first.to_vec()),
            Some(Self::with_attachments(Bytes::new(), rest.to_vec())),
        )
    }

    /// Size of the uncompressed frames in bytes, which counts against the outbox limit.
    #[must_use]
    pub fn len(&self) -> usize {
        self.websocket.len()
    }

    /// Never true: even an empty packet has a frame header.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.websocket.is_empty()
    }

    /// Keeps a reservation, unless the frames have one.
    pub(crate) fn reserve_once(&self, reserve: impl FnOnce() -> Reservation) {
        self.memory.get_or_init(|| AssertUnwindSafe(reserve()));
    }

    pub(crate) fn is_reserved(&self) -> bool {
        self.memory.get().is_some()
    }

    /// Whether this is a heartbeat or a WebSocket control frame.
    pub(crate) fn is_control(&self) -> bool {
        self.control
    }

    fn build(packet: &[u8], attachments: &[Bytes], class: Class) -> Self {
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
            control: matches!(class, Class::Control),
            variants: OnceLock::new(),
            memory: OnceLock::new(),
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
            control: true,
            variants: OnceLock::new(),
            memory: OnceLock::new(),
        }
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
    buffer.put_u8(opcode);
    match header_len(payload.len()) {
        2 => buffer.put_u8(payload.len() as u8),
        4 => {
            buffer.put_u8(126);
            buffer.put_u16(payload.len() as u16);
        }
        _ => {
            buffer.put_u8(127);
            buffer.put_u64(payload.len() as u64);
        }
    }
    buffer.put_slice(payload);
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
