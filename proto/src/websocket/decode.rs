//! An incremental decoder of a client's WebSocket frames into messages. It detects violations of
//! RFC 6455 and performs no I/O.

use bytes::{Bytes, BytesMut};

/// RSV1, which marks the first frame of a compressed message (RFC 7692, 6).
const COMPRESSED: u8 = 0x40;

/// A complete message or control frame from the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A text message, not yet checked to be UTF-8.
    Text(Bytes),
    /// A binary message.
    Binary(Bytes),
    /// A ping, whose payload must be echoed in a pong.
    Ping(Bytes),
    /// A pong. The server sends no WebSocket pings, so it can be ignored.
    Pong,
    /// The client's close frame, with its status code.
    Close(Option<u16>),
}

/// A fatal error in a connection's frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The client broke a rule of RFC 6455; the text says which.
    #[error("protocol violation: {0}")]
    Violation(&'static str),
    /// A message with too many bytes or fragments.
    #[error("message larger than allowed")]
    TooLarge,
}

/// Limits on a client's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Largest message, all fragments together, in bytes.
    pub message_bytes_max: usize,
    /// Frames of one message.
    pub fragments_max: u32,
    /// The most bytes reserved for a message based on its header alone.
    pub reserve_bytes_max: usize,
}

/// Kind of a data message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    Binary,
}

/// What a frame's opcode asks for (RFC 6455, 5.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Opcode {
    Continuation,
    Data(Kind),
    Close,
    Ping,
    Pong,
}

/// A frame's header.
#[derive(Debug, Clone, Copy)]
struct Header {
    /// Last fragment of its message.
    fin: bool,
    opcode: Opcode,
    is_compressed: bool,
    mask: [u8; 4],
    /// Bytes of the header itself.
    len: usize,
    payload_len: usize,
}

/// A data frame whose payload is being received.
#[derive(Debug, Clone, Copy)]
struct Body {
    /// Last fragment of its message.
    fin: bool,
    /// The mask, rotated so that its first byte applies to the next payload byte.
    mask: [u8; 4],
    /// Bytes still to come.
    remaining: usize,
}

/// Decoder of one connection.
#[derive(Debug)]
pub struct Decoder {
    limits: Limits,
    /// Received bytes; those before `at` are decoded. It holds no allocation while idle.
    input: Vec<u8>,
    /// How much of `input` is decoded.
    at: usize,
    /// The data frame in progress.
    body: Option<Body>,
    /// The kind of the message in progress.
    kind: Option<Kind>,
    /// The number of frames of the message in progress.
    fragments: u32,
    /// The unmasked payload of the message in progress.
    message: BytesMut,
    /// Whether permessage-deflate was negotiated.
    allows_compression: bool,
    /// Whether the latest message is compressed.
    is_compressed: bool,
}

impl Decoder {
    /// Creates a decoder. `received` holds the bytes that arrived together with the handshake.
    #[must_use]
    pub fn new(limits: Limits, received: &[u8]) -> Self {
        Self {
            limits,
            input: received.to_vec(),
            at: 0,
            body: None,
            kind: None,
            fragments: 0,
            message: BytesMut::new(),
            allows_compression: false,
            is_compressed: false,
        }
    }

    /// Sets whether messages may be compressed. The caller inflates them.
    #[must_use]
    pub fn with_compression(self, allows_compression: bool) -> Self {
        Self {
            allows_compression,
            ..self
        }
    }

    /// Whether the message that [`Decoder::next`] has just returned is compressed.
    #[must_use]
    pub fn is_compressed(&self) -> bool {
        self.is_compressed
    }

    /// The limits of this decoder.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Returns the received bytes of the message in progress, and the size that it can reach.
    #[must_use]
    pub fn progress(&self) -> (usize, usize) {
        let received = self.message.len();
        match self.body {
            Some(body) if body.fin && !self.is_compressed => (received, received + body.remaining),
            _ => (received, self.limits.message_bytes_max),
        }
    }

    /// Appends received bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        if self.at > 0 {
            self.input.drain(..self.at);
            self.at = 0;
        }
        self.input.extend_from_slice(bytes);
    }

    /// Returns the undecoded bytes, so that another decoder can continue. Call it only between
    /// messages.
    #[must_use]
    pub fn rest(&self) -> Bytes {
        debug_assert!(self.kind.is_none(), "a message is in progress");
        Bytes::copy_from_slice(self.input.get(self.at..).unwrap_or_default())
    }

    /// If at least `least` bytes of a frame's payload are missing, returns the buffer to read them
    /// into directly, and the most bytes to read. Call [`Decoder::filled`] after the read.
    pub fn direct(&mut self, least: usize) -> Option<(&mut BytesMut, usize)> {
        let body = self.body.filter(|body| body.remaining >= least)?;
        debug_assert!(
            self.at == self.input.len(),
            "payload is taken from the input first"
        );
        self.reserve(body.remaining);
        Some((&mut self.message, body.remaining))
    }

    /// Records that `len` bytes were read into the buffer from [`Decoder::direct`].
    pub fn filled(&mut self, len: usize) {
        let body = self.body.as_mut().expect("direct() was called before");
        let start = self.message.len() - len;
        let filled = self.message.get_mut(start..).unwrap_or_default();
        unmask(filled, &mut body.mask);
        body.remaining -= len;
    }

    /// Decodes the next event. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// [`FrameError`]; the connection must not be read any further.
    #[allow(
        clippy::should_implement_trait,
        reason = "no iterator: `None` means that more bytes are needed"
    )]
    pub fn next(&mut self) -> Result<Option<Event>, FrameError> {
        loop {
            if self.body.is_some() {
                match self.take_payload() {
                    None => return Ok(None),
                    Some(false) => continue,
                    Some(true) => return Ok(Some(self.complete())),
                }
            }
            let input = self.input.get(self.at..).unwrap_or_default();
            let Some(header) = parse_header(input, self.allows_compression)? else {
                self.release();
                return Ok(None);
            };
            match header.opcode {
                Opcode::Continuation => self.begin_frame(header, None)?,
                Opcode::Data(kind) => self.begin_frame(header, Some(kind))?,
                Opcode::Close | Opcode::Ping | Opcode::Pong => {
                    let Some(payload) = self.control_payload(header) else {
                        return Ok(None);
                    };
                    return control_event(header.opcode, payload).map(Some);
                }
            }
        }
    }

    fn begin_frame(&mut self, header: Header, kind: Option<Kind>) -> Result<(), FrameError> {
        match (kind, self.kind) {
            (Some(kind), None) => {
                self.kind = Some(kind);
                self.fragments = 0;
                self.is_compressed = header.is_compressed;
            }
            (None, Some(_)) => {}
            (Some(_), Some(_)) => {
                return Err(FrameError::Violation("message inside a fragmented message"));
            }
            (None, None) => return Err(FrameError::Violation("continuation of no message")),
        }
        self.fragments += 1;
        if header.payload_len > self.limits.message_bytes_max - self.message.len()
            || self.fragments > self.limits.fragments_max
        {
            return Err(FrameError::TooLarge);
        }
        self.at += header.len;
        self.reserve(header.payload_len);
        self.body = Some(Body {
            fin: header.fin,
            mask: header.mask,
            remaining: header.payload_len,
        });
        Ok(())
    }

    /// Reserves space for `remaining` more bytes. The reservation is capped until the client has
    /// really sent `reserve_bytes_max`.
    fn reserve(&mut self, remaining: usize) {
        let trusted = self.limits.reserve_bytes_max;
        let more = if self.message.len() >= trusted {
            remaining
        } else {
            remaining.min(trusted)
        };
        self.message.reserve(more);
    }

    /// Moves payload from the input to the message. Returns `None` if more bytes are needed,
    /// otherwise whether the message is complete.
    fn take_payload(&mut self) -> Option<bool> {
        let body = self.body.as_mut().expect("checked by the caller");
        let available = self.input.get(self.at..).unwrap_or_default();
        let len = available.len().min(body.remaining);
        let start = self.message.len();
        self.message
            .extend_from_slice(available.get(..len).unwrap_or_default());
        let taken = self.message.get_mut(start..).unwrap_or_default();
        unmask(taken, &mut body.mask);
        self.at += len;
        body.remaining -= len;
        let fin = body.fin;
        if body.remaining > 0 {
            self.release();
            return None;
        }
        self.body = None;
        Some(fin)
    }

    fn complete(&mut self) -> Event {
        let payload = std::mem::take(&mut self.message).freeze();
        match self.kind.take().expect("a frame began the message") {
            Kind::Text => Event::Text(payload),
            Kind::Binary => Event::Binary(payload),
        }
    }

    /// The whole payload of a control frame; `None` when more bytes are needed.
    fn control_payload(&mut self, header: Header) -> Option<Bytes> {
        let start = self.at + header.len;
        let masked = self.input.get(start..start + header.payload_len)?;
        let mut payload = BytesMut::from(masked);
        unmask(&mut payload, &mut { header.mask });
        self.at = start + header.payload_len;
        Some(payload.freeze())
    }

    /// Frees the input buffer once all of it is decoded.
    fn release(&mut self) {
        if self.at == self.input.len() {
            self.input = Vec::new();
            self.at = 0;
        }
    }
}

fn control_event(opcode: Opcode, payload: Bytes) -> Result<Event, FrameError> {
    match opcode {
        Opcode::Ping => Ok(Event::Ping(payload)),
        Opcode::Pong => Ok(Event::Pong),
        _ => close_event(&payload),
    }
}

/// A close frame carries nothing, or a code and a text (RFC 6455, 5.5.1).
fn close_event(payload: &[u8]) -> Result<Event, FrameError> {
    match payload {
        [] => Ok(Event::Close(None)),
        [_] => Err(FrameError::Violation("close frame with half a code")),
        [high, low, reason @ ..] => {
            let code = u16::from_be_bytes([*high, *low]);
            if !is_valid_close_code(code) {
                return Err(FrameError::Violation("close code that is not to be sent"));
            }
            if std::str::from_utf8(reason).is_err() {
                return Err(FrameError::Violation("close reason is not utf-8"));
            }
            Ok(Event::Close(Some(code)))
        }
    }
}

/// Whether a close code may appear in a frame: a registered code or an application's (RFC 6455,
/// 7.4).
fn is_valid_close_code(code: u16) -> bool {
    matches!(code, 1000..=1003 | 1007..=1014 | 3000..=4999)
}

/// Reads a header; `None` when more bytes are needed.
fn parse_header(input: &[u8], allows_compression: bool) -> Result<Option<Header>, FrameError> {
    let &[first, second, ..] = input else {
        return Ok(None);
    };
    let is_compressed = first & 0x70 == COMPRESSED && matches!(first & 0x0f, 0x1 | 0x2);
    if first & 0x70 != 0 && !(is_compressed && allows_compression) {
        return Err(FrameError::Violation("reserved bits without an extension"));
    }
    let fin = first & 0x80 != 0;
    let opcode = match first & 0x0f {
        0x0 => Opcode::Continuation,
        0x1 => Opcode::Data(Kind::Text),
        0x2 => Opcode::Data(Kind::Binary),
        0x8 => Opcode::Close,
        0x9 => Opcode::Ping,
        0xa => Opcode::Pong,
        _ => return Err(FrameError::Violation("unknown opcode")),
    };
    if second & 0x80 == 0 {
        return Err(FrameError::Violation("frame is not masked"));
    }
    let short = second & 0x7f;
    if first & 0x08 != 0 && (!fin || short > 125) {
        return Err(FrameError::Violation(
            "control frame is fragmented or too long",
        ));
    }
    let (length_end, payload_len) = match short {
        126 => match input.get(2..4) {
            Some(bytes) => (4, big_endian(bytes)),
            None => return Ok(None),
        },
        127 => match input.get(2..10) {
            Some(bytes) => (10, big_endian(bytes)),
            None => return Ok(None),
        },
        _ => (2, u64::from(short)),
    };
    let Some(&[a, b, c, d]) = input.get(length_end..length_end + 4) else {
        return Ok(None);
    };
    let payload_len = usize::try_from(payload_len).map_err(|_| FrameError::TooLarge)?;
    Ok(Some(Header {
        fin,
        opcode,
        is_compressed,
        mask: [a, b, c, d],
        len: length_end + 4,
        payload_len,
    }))
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |value, &byte| value << 8 | u64::from(byte))
}

/// Unmasks in place and rotates the mask for the following bytes. It works on eight bytes at a
/// time, because a byte loop costs several times as much on large messages.
fn unmask(bytes: &mut [u8], mask: &mut [u8; 4]) {
    let [a, b, c, d] = *mask;
    let wide = u64::from_ne_bytes([a, b, c, d, a, b, c, d]);
    let (chunks, rest) = bytes.as_chunks_mut::<8>();
    for chunk in chunks {
        *chunk = (u64::from_ne_bytes(*chunk) ^ wide).to_ne_bytes();
    }
    for (byte, key) in rest.iter_mut().zip([a, b, c, d].into_iter().cycle()) {
        *byte ^= key;
    }
    mask.rotate_left(rest.len() % 4);
}
