//! Base64 (RFC 4648), used for binary messages in polling and for attachments in the HTTP API.
//!
//! Output is padded and uses the standard alphabet. [`decode`] is strict, so that an API client
//! learns of its mistake. [`decode_loose`] accepts what Socket.IO client libraries produce.

use bytes::Bytes;

use crate::error::DecodeError;

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Encodes `bytes` as padded standard base64.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let mut group = [0_u8; 3];
        group
            .iter_mut()
            .zip(chunk)
            .for_each(|(to, from)| *to = *from);
        let [a, b, c] = group;
        let sextets = [
            a >> 2,
            (a << 4 | b >> 4) & 63,
            (b << 2 | c >> 6) & 63,
            c & 63,
        ];
        for (index, sextet) in sextets.into_iter().enumerate() {
            let letter = ALPHABET.get(usize::from(sextet)).copied().unwrap_or(b'=');
            text.push(char::from(if index > chunk.len() { b'=' } else { letter }));
        }
    }
    text
}

/// Decodes padded standard base64.
///
/// # Errors
/// [`DecodeError::Base64`] for anything that [`encode`] does not write.
pub fn decode(text: &[u8]) -> Result<Bytes, DecodeError> {
    let padding = text.iter().rev().take_while(|&&b| b == b'=').count();
    if !text.len().is_multiple_of(4) || padding > 2 {
        return Err(DecodeError::Base64);
    }
    let letters = text.get(..text.len() - padding).unwrap_or_default();
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let (mut bits, mut bit_count) = (0_u32, 0_u32);
    for &letter in letters {
        bits = bits << 6 | u32::from(sextet(letter).ok_or(DecodeError::Base64)?);
        bit_count += 6;
        if bit_count >= 8 {
            bit_count -= 8;
            bytes.push((bits >> bit_count & 0xff) as u8);
            bits &= (1 << bit_count) - 1;
        }
    }
    if bits != 0 {
        return Err(DecodeError::Base64);
    }
    Ok(Bytes::from(bytes))
}

/// Decodes base64 as Node.js does (`Buffer.from(text, "base64")`): in either alphabet, with or
/// without padding, up to the first `=`.
///
/// Other characters are skipped, because the Java client inserts line breaks. Leftover bits at the
/// end are ignored.
#[must_use]
pub fn decode_loose(text: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(text.len().div_ceil(4) * 3);
    let (mut bits, mut bit_count) = (0_u32, 0_u32);
    let letters = text.iter().take_while(|&&letter| letter != b'=');
    let letters = letters.filter_map(|&letter| match letter {
        b'-' => Some(62),
        b'_' => Some(63),
        letter => sextet(letter),
    });
    for value in letters {
        bits = bits << 6 | u32::from(value);
        bit_count += 6;
        if bit_count >= 8 {
            bit_count -= 8;
            bytes.push((bits >> bit_count & 0xff) as u8);
        }
    }
    Bytes::from(bytes)
}

fn sextet(letter: u8) -> Option<u8> {
    match letter {
        b'A'..=b'Z' => Some(letter - b'A'),
        b'a'..=b'z' => Some(letter - b'a' + 26),
        b'0'..=b'9' => Some(letter - b'0' + 52),
        b'+' => Some(62),
        b'/' => Some(63),
        _ => None,
    }
}
