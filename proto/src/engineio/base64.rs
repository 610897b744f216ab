//! Base64 (RFC 4648), used for binary messages in polling and for attachments in the HTTP API.
//!
//! Output is padded and uses the standard alphabet. [`decode`] is strict, so that an API client
//! learns of its mistake. [`decode_loose`] accepts what Socket.IO client libraries produce.

use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, STANDARD};
use base64::{Engine, alphabet};
use bytes::Bytes;

use crate::error::DecodeError;

static LOOSE: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    NO_PAD.with_decode_allow_trailing_bits(true),
);

/// Encodes `bytes` as padded standard base64.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes padded standard base64.
///
/// # Errors
/// [`DecodeError::Base64`] for anything that [`encode`] does not write.
pub fn decode(text: &[u8]) -> Result<Bytes, DecodeError> {
    let bytes = STANDARD.decode(text).map_err(|_| DecodeError::Base64)?;
    Ok(Bytes::from(bytes))
}

/// Decodes base64 as Node.js does (`Buffer.from(text, "base64")`): in either alphabet, with or
/// without padding, up to the first `=`.
///
/// Other characters are skipped, because the Java client inserts line breaks. Leftover bits at the
/// end are ignored.
#[must_use]
pub fn decode_loose(text: &[u8]) -> Bytes {
    let mut letters = Vec::with_capacity(text.len());
    for &letter in text {
        match letter {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/' => letters.push(letter),
            b'-' => letters.push(b'+'),
            b'_' => letters.push(b'/'),
            b'=' => break,
            _ => {}
        }
    }
    // A group with one letter has no whole byte. Without that group, decoding cannot fail.
    if letters.len() % 4 == 1 {
        letters.pop();
    }
    LOOSE.decode(letters).unwrap_or_default().into()
}
