//! The WebSocket extension permessage-deflate (RFC 7692).
//!
//! Neither side takes its context over to the next message. All recipients can therefore share one
//! compressed message, and zlib's state belongs to a thread and not to a connection.

use std::cell::RefCell;

use bytes::Bytes;
use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};
use http::header::{SEC_WEBSOCKET_EXTENSIONS, USER_AGENT};
use http::{HeaderMap, HeaderValue};
use roomcast_platform::metrics;

use crate::error::TransportError;

const NAME: &str = "permessage-deflate";
/// Level 1 of zlib-rs builds no Huffman tables, on which JSON depends for much of its gain.
const LEVEL: u32 = 3;
const FULL_WINDOW_BITS: u8 = 15;
/// zlib's smallest window. All clients that limit the window get this one, and share its frames.
const SMALL_WINDOW_BITS: u8 = 9;
/// The end of a sync flush, which the sender removes (RFC 7692, 7.2.1).
const FLUSH_MARKER: [u8; 4] = [0, 0, 0xff, 0xff];
/// The first byte of an uncompressed block that is not the final one.
const STORED_BLOCK: u8 = 0;
/// The flush marker and an empty final block. With these, a complete message ends its stream.
const STREAM_END: [u8; 9] = [0, 0, 0xff, 0xff, 1, 0, 0, 0xff, 0xff];
/// The least by which the buffer of an inflated message grows.
const GROWTH_BYTES_MIN: usize = 1024;
/// How far a compressed message may exceed twice its content. Rate limits count only the content.
const OVERHEAD_BYTES_MAX: usize = 256;
/// Final blocks per message. Continuing after one costs a copy of the window.
const FINAL_BLOCKS_MAX: usize = 64;
const MALFORMED: TransportError = TransportError::Protocol("compressed message is malformed");

thread_local! {
    /// Indexed by [`Deflate::small_window`].
    static COMPRESSORS: RefCell<[Option<Compress>; 2]> = const { RefCell::new([None, None]) };
    static DECOMPRESSOR: RefCell<Decompress> = RefCell::new(Decompress::new(false));
}

/// The compression that was negotiated for a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deflate {
    /// The size from which a message to the client is compressed.
    pub bytes_min: u32,
    /// Whether the client has limited the server's window.
    pub small_window: bool,
}

impl Deflate {
    /// Accepts the first usable offer of a handshake. Also returns the response's
    /// `Sec-WebSocket-Extensions`.
    #[must_use]
    pub fn negotiate(request: &HeaderMap, bytes_min: u32) -> Option<(Self, HeaderValue)> {
        if keeps_its_context(request) {
            return None;
        }
        let headers = request.get_all(SEC_WEBSOCKET_EXTENSIONS).iter();
        let offers = headers.filter_map(|header| header.to_str().ok());
        let offer = offers
            .flat_map(|text| text.split(','))
            .find_map(Offer::parse)?;
        let small_window = offer
            .window_bits
            .is_some_and(|bits| bits < FULL_WINDOW_BITS);
        let deflate = Self {
            bytes_min,
            small_window,
        };
        let mut response =
            format!("{NAME}; server_no_context_takeover; client_no_context_takeover");
        if offer.window_bits.is_some() {
            response += &format!("; server_max_window_bits={}", deflate.window_bits());
        }
        Some((deflate, response.try_into().ok()?))
    }

    const fn window_bits(self) -> u8 {
        match self.small_window {
            true => SMALL_WINDOW_BITS,
            false => FULL_WINDOW_BITS,
        }
    }

    /// Compresses a message, unless it is below the threshold or does not shrink.
    pub(crate) fn compress(self, message: &[u8]) -> Option<Vec<u8>> {
        if message.len() < self.bytes_min as usize {
            return None;
        }
        let compressed = COMPRESSORS.with_borrow_mut(|compressors| {
            let slot = &mut compressors[usize::from(self.small_window)];
            let mut compressor = slot.take().unwrap_or_else(|| {
                Compress::new_with_window_bits(Compression::new(LEVEL), false, self.window_bits())
            });
            // Above zlib's bound for any input, so that one call completes the flush.
            let mut output = Vec::with_capacity(message.len() + message.len() / 4 + 64);
            compressor
                .compress_vec(message, &mut output, FlushCompress::Sync)
                .ok()?;
            slot.insert(compressor).reset();
            output.truncate(output.strip_suffix(&FLUSH_MARKER)?.len());
            (output.len() < message.len()).then_some(output)
        });
        let result = compressed
            .as_ref()
            .map_or("incompressible", |_| "compressed");
        metrics::websocket_compressions(result).increment(1);
        compressed
    }
}

/// Returns the bytes that extend a result of [`Deflate::compress`] by a head and a tail. A
/// compressed message refers only to its own content, so it is valid after any other blocks.
pub(crate) fn enclose(head: &[u8], tail: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let (mut before, mut after) = (Vec::new(), FLUSH_MARKER.to_vec());
    put_stored_blocks(&mut before, head);
    put_stored_blocks(&mut after, tail);
    // The message ends with an empty block, without the marker.
    after.push(STORED_BLOCK);
    (before, after)
}

/// Appends data without compression (RFC 1951, 3.2.4).
fn put_stored_blocks(stream: &mut Vec<u8>, data: &[u8]) {
    for block in data.chunks(u16::MAX.into()) {
        let len = block.len() as u16;
        stream.push(STORED_BLOCK);
        stream.extend_from_slice(&len.to_le_bytes());
        stream.extend_from_slice(&(!len).to_le_bytes());
        stream.extend_from_slice(block);
    }
}

/// Whether the client ignores `client_no_context_takeover`, as Safari 15.0 to 15.3 does. On those
/// versions of iOS, all browsers and web views have Safari's engine.
fn keeps_its_context(request: &HeaderMap) -> bool {
    let agent = request.get(USER_AGENT).map(HeaderValue::as_bytes);
    let agent = String::from_utf8_lossy(agent.unwrap_or_default());
    [" Version/15.", " OS 15_"].into_iter().any(|major| {
        let (_, rest) = agent.split_once(major).unwrap_or_default();
        let minor = rest.split(|c: char| !c.is_ascii_digit()).next();
        matches!(minor, Some("0" | "1" | "2" | "3"))
    })
}

/// Parses a decimal number without a sign or leading zeros, which may be quoted (RFC 7692, 7.1.2).
fn parse_bits(value: &str) -> Option<u8> {
    let quoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
    let digits = quoted.unwrap_or(value);
    digits
        .parse()
        .ok()
        .filter(|_| !digits.starts_with(['+', '0']))
}

/// A client's offer that the server can accept.
struct Offer {
    /// `server_max_window_bits`.
    window_bits: Option<u8>,
}

impl Offer {
    /// Declines an offer with an unknown, repeated or invalid parameter (RFC 7692, 7).
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        parts.next().filter(|name| *name == NAME)?;
        let (mut seen, mut window_bits) = (Vec::new(), None);
        for part in parts {
            let (name, bits) = match part.split_once('=') {
                Some((name, value)) => (name.trim(), Some(parse_bits(value.trim())?)),
                None => (part, None),
            };
            match (name, bits) {
                _ if seen.contains(&name) => return None,
                ("server_no_context_takeover" | "client_no_context_takeover", None)
                | ("client_max_window_bits", None | Some(8..=FULL_WINDOW_BITS)) => {}
                ("server_max_window_bits", Some(SMALL_WINDOW_BITS..=FULL_WINDOW_BITS)) => {
                    window_bits = bits
                }
                _ => return None,
            }
            seen.push(name);
        }
        Some(Self { window_bits })
    }
}

/// Inflates a client's message. It stops one byte after `bytes_max`.
pub(crate) fn inflate(message: &[u8], bytes_max: usize) -> Result<Bytes, TransportError> {
    if message.is_empty() {
        return Ok(Bytes::new());
    }
    let input = [message, &STREAM_END].concat();
    let mut output = Vec::new();
    DECOMPRESSOR.with_borrow_mut(|decompressor| {
        decompressor.reset(false);
        let (mut start, mut streams) = (0, 1);
        loop {
            if output.len() == output.capacity() {
                let growth = output.len().max(4 * message.len()).max(GROWTH_BYTES_MIN);
                output.reserve_exact(growth.min((bytes_max - output.len()).saturating_add(1)));
            }
            let rest = &input[start + decompressor.total_in() as usize..];
            let status = decompressor.decompress_vec(rest, &mut output, FlushDecompress::None);
            let position = start + decompressor.total_in() as usize;
            // One byte of padding follows a client's own final block (RFC 7692, 7.2.3.4).
            let is_consumed = position + 1 >= message.len();
            match status {
                _ if output.len() > bytes_max => return Err(TransportError::TooLarge),
                Ok(Status::StreamEnd) if is_consumed => return Ok(()),
                // More blocks may follow a final one, and refer to its content (RFC 7692, 7.2.1).
                Ok(Status::StreamEnd) if streams < FINAL_BLOCKS_MAX => {
                    (start, streams) = (position, streams + 1);
                    let window = &output[output.len().saturating_sub(1 << FULL_WINDOW_BITS)..];
                    decompressor.reset(false);
                    decompressor.set_dictionary(window).or(Err(MALFORMED))?;
                }
                Ok(Status::Ok | Status::BufError) if output.len() == output.capacity() => {}
                _ => return Err(MALFORMED),
            }
        }
    })?;
    if message.len() > 2 * output.len() + OVERHEAD_BYTES_MAX {
        return Err(TransportError::Protocol("compressed message is padded"));
    }
    Ok(output.into_boxed_slice().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_blocks_cannot_pad_a_message() {
        let (empty, noop) = ([0, 0, 0, 0xff, 0xff], [0, 1, 0, 0xfe, 0xff, b'6', 0]);
        let padded = |blocks| inflate(&[&empty.repeat(blocks), &noop[..]].concat(), 1 << 20).ok();
        assert_eq!((padded(3), padded(100)), (Some("6".into()), None));
    }
}
