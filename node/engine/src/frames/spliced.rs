//! Frames that differ between recipients, and share a large payload.
//!
//! A recipient's first message is its own head, the shared middle and its own tail. The attachments
//! are shared too. With compression, the middle is compressed once, and each recipient's head and
//! tail are uncompressed blocks of the same DEFLATE stream.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use roomcast_platform::memory::Reservation;
use roomcast_proto::engineio::{Messages, v3};

use super::{BINARY, COMPRESSED, PacketParts, Parts, TEXT, Whole, header_len, put_header};
use crate::deflate::{Deflate, enclose};
use crate::wire::Framing;

/// The part of an event that all recipients share. It counts once in the pool.
#[derive(Debug)]
pub struct SharedPayload {
    /// The middle of the first message.
    middle: Bytes,
    is_text: bool,
    /// The compressed middle, unless it does not shrink. Indexed by [`Deflate::small_window`].
    compressed: [OnceLock<Option<Box<[u8]>>>; 2],
    attachments: Whole,
    memory: OnceLock<AssertUnwindSafe<Reservation>>,
}

impl SharedPayload {
    /// Takes the middle of the first message, and the further messages.
    #[must_use]
    pub fn new(messages: Messages) -> Arc<Self> {
        let Messages { text, binary } = messages;
        let is_text = !text.is_empty();
        let (middle, attachments) = match binary.split_first() {
            Some((first, rest)) if !is_text => (first.clone(), rest),
            _ => (text, &binary[..]),
        };
        Arc::new(Self {
            middle,
            is_text,
            compressed: Default::default(),
            attachments: Whole::new(&[], attachments),
            memory: OnceLock::new(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.middle.len() + self.attachments.websocket.len()
    }

    /// Keeps the first reservation, and returns any later one.
    pub(super) fn keep(&self, memory: Reservation) -> Result<(), Reservation> {
        let kept = self.memory.set(AssertUnwindSafe(memory));
        kept.map_err(|AssertUnwindSafe(memory)| memory)
    }

    pub(super) fn is_reserved(&self) -> bool {
        self.memory.get().is_some()
    }

    fn compressed(&self, deflate: Deflate) -> Option<&[u8]> {
        let compress = || deflate.compress(&self.middle).map(Vec::into_boxed_slice);
        let compressed = &self.compressed[usize::from(deflate.small_window)];
        compressed.get_or_init(compress).as_deref()
    }
}

/// The frames of the recipients that have the same head and tail.
#[derive(Debug)]
pub(super) struct Spliced {
    pub(super) payload: Arc<SharedPayload>,
    plain: Ends,
    /// The length of the WebSocket header at the start of `plain`.
    header_len: usize,
    /// Indexed by whether the message has a type byte, and then by compression: none, the full
    /// window or the small window.
    framings: OnceLock<Box<[[OnceLock<Ends>; 3]; 2]>>,
    joined: OnceLock<Box<Whole>>,
}

/// The bytes of a WebSocket frame before and after the shared middle.
#[derive(Debug)]
struct Ends {
    bytes: Box<[u8]>,
    middle_at: usize,
}

impl Ends {
    fn new(opcode: u8, head: &[u8], middle_len: usize, tail: &[u8]) -> Self {
        let payload_len = head.len() + middle_len + tail.len();
        let mut bytes = Vec::with_capacity(header_len(payload_len) + head.len() + tail.len());
        put_header(&mut bytes, opcode, payload_len);
        bytes.extend_from_slice(head);
        let middle_at = bytes.len();
        bytes.extend_from_slice(tail);
        let bytes = bytes.into_boxed_slice();
        Self { bytes, middle_at }
    }

    fn split(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at(self.middle_at)
    }
}

impl Spliced {
    pub(super) fn new(head: &[u8], payload: Arc<SharedPayload>, tail: &[u8]) -> Self {
        let opcode = if payload.is_text { TEXT } else { BINARY };
        let plain = Ends::new(opcode, head, payload.middle.len(), tail);
        Self {
            payload,
            header_len: plain.middle_at - head.len(),
            plain,
            framings: OnceLock::new(),
            joined: OnceLock::new(),
        }
    }

    /// The bytes of the uncompressed frames that are not shared.
    pub(super) fn own_len(&self) -> usize {
        self.plain.bytes.len()
    }

    pub(super) fn first_packet(&self) -> PacketParts<'_> {
        let (before, tail) = self.plain.split();
        PacketParts {
            is_text: self.payload.is_text,
            parts: [&before[self.header_len..], &self.payload.middle, tail],
        }
    }

    pub(super) fn attachments(&self) -> &Whole {
        &self.payload.attachments
    }

    pub(super) fn framed(&self, framing: Framing) -> Parts<'_> {
        let payload = &*self.payload;
        let has_type_byte = framing.is_eio3 && !payload.is_text;
        let compressed = framing
            .deflate
            .and_then(|deflate| Some((payload.compressed(deflate)?, deflate.small_window)));
        let middle = compressed.map_or(&payload.middle[..], |(middle, _)| middle);
        let compression = compressed.map_or(0, |(_, small_window)| 1 + usize::from(small_window));
        let ends = match (has_type_byte, compression) {
            (false, 0) => &self.plain,
            _ => {
                let framings = self.framings.get_or_init(Box::default);
                let build = || self.ends(has_type_byte, compressed.is_some(), middle.len());
                framings[usize::from(has_type_byte)][compression].get_or_init(build)
            }
        };
        let (before, after) = ends.split();
        [before, middle, after, payload.attachments.framed(framing)]
    }

    fn ends(&self, has_type_byte: bool, is_compressed: bool, middle_len: usize) -> Ends {
        let (opcode, [head, _, tail]) = (self.plain.bytes[0], self.first_packet().parts);
        let head = [&[v3::MESSAGE][..usize::from(has_type_byte)], head].concat();
        if !is_compressed {
            return Ends::new(opcode, &head, middle_len, tail);
        }
        let (head, tail) = enclose(&head, tail);
        Ends::new(opcode | COMPRESSED, &head, middle_len, &tail)
    }

    /// A copy of the frames in one buffer.
    pub(super) fn joined(&self) -> &Whole {
        self.joined.get_or_init(|| {
            let first = self.first_packet().parts.concat();
            let attachments = &self.attachments().attachments[..];
            Box::new(match self.payload.is_text {
                true => Whole::new(&first, attachments),
                false => Whole::new(&[], &[&[Bytes::from(first)][..], attachments].concat()),
            })
        })
    }
}
