//! Validates and tokenizes JSON without building values.
//!
//! `serde_json` checks well-formedness by skipping values. Skipping has no depth limit, and accepts
//! the escaped lone surrogates that `JSON.stringify` writes.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserializer, Error, IgnoredAny, Visitor};

use crate::error::DecodeError;

/// The whitespace characters of JSON.
pub(crate) const SPACES: [char; 4] = [' ', '\t', '\n', '\r'];

/// A token of well-formed JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    /// `{` or `[`.
    Open(Bracket),
    /// `}` or `]`.
    Close,
    /// `:`. The preceding string was a key.
    Colon,
    /// A string, with its quotes and escapes.
    String(&'a str),
    /// A number, `true`, `false` or `null`.
    Scalar(&'a str),
}

/// What a bracket opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bracket {
    /// `[`.
    Array,
    /// `{`.
    Object,
}

/// Tokenizes JSON that [`check`] has accepted. Other text yields meaningless tokens.
#[derive(Debug, Clone)]
pub(crate) struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { rest: text }
    }

    /// Returns the unread text.
    pub(crate) fn rest(&self) -> &'a str {
        self.rest
    }

    fn take(&mut self, length: usize) -> &'a str {
        let (token, rest) = self
            .rest
            .split_at_checked(length)
            .unwrap_or((self.rest, ""));
        self.rest = rest;
        token
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r', ',']);
        let token = match self.rest.bytes().next()? {
            b'{' => {
                self.take(1);
                Token::Open(Bracket::Object)
            }
            b'[' => {
                self.take(1);
                Token::Open(Bracket::Array)
            }
            b'}' | b']' => {
                self.take(1);
                Token::Close
            }
            b':' => {
                self.take(1);
                Token::Colon
            }
            b'"' => Token::String(self.take(string_length(self.rest))),
            _ => Token::Scalar(self.take(scalar_length(self.rest))),
        };
        Some(token)
    }
}

/// Checks that `text` is one JSON value nested at most `depth_max` deep, and trims trailing
/// whitespace.
pub(crate) fn check(text: &str, depth_max: usize) -> Result<&str, DecodeError> {
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| malformed(&error))?;
    let end = text.trim_end_matches(SPACES);
    // Fast path: most events have too few brackets to exceed the depth.
    let brackets = text.bytes().filter(|byte| matches!(byte, b'[' | b'{'));
    if brackets.count() <= depth_max {
        return Ok(end);
    }
    let mut depth = 0_usize;
    for token in Tokens::new(text) {
        match token {
            Token::Open(_) => depth += 1,
            Token::Close => depth = depth.saturating_sub(1),
            Token::Colon | Token::String(_) | Token::Scalar(_) => {}
        }
        if depth > depth_max {
            return Err(DecodeError::TooDeep { max: depth_max });
        }
    }
    Ok(end)
}

/// Unescapes a string token. A lone surrogate becomes U+FFFD.
pub(crate) fn string_text(token: &str) -> Cow<'_, str> {
    if !token.contains('\\') {
        let inner = token.strip_prefix('"').and_then(|t| t.strip_suffix('"'));
        return inner.unwrap_or_default().into();
    }
    let mut deserializer = serde_json::Deserializer::from_str(token);
    let bytes = deserializer.deserialize_bytes(Surrogates);
    String::from_utf8_lossy(&bytes.unwrap_or_default())
        .into_owned()
        .into()
}

/// Whether a string token contains a lone surrogate.
pub(crate) fn has_lone_surrogate(token: &str) -> bool {
    token.contains("\\u") && serde_json::from_str::<String>(token).is_err()
}

/// Reads a string as bytes and replaces lone surrogates, which serde_json encodes as three bytes in
/// the style of UTF-8.
struct Surrogates;

impl Visitor<'_> for Surrogates {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        let mut text = bytes.to_vec();
        for index in 0..text.len() {
            if let Some([first @ 0xed, second @ 0xa0..=0xbf, third]) =
                text.get_mut(index..index + 3)
            {
                (*first, *second, *third) = (0xef, 0xbf, 0xbd);
            }
        }
        Ok(text)
    }
}

/// Converts an error to its position only, so that no input is quoted.
pub(crate) fn malformed(error: &serde_json::Error) -> DecodeError {
    DecodeError::Json {
        line: error.line(),
        column: error.column(),
    }
}

/// Returns the length of a string token, including its closing quote.
fn string_length(text: &str) -> usize {
    let mut escaped = false;
    for (index, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return index + 1,
            _ => {}
        }
    }
    text.len()
}

/// Returns the length of a scalar token. It is at least one byte, so that any scan terminates, and
/// it ends at a character boundary.
fn scalar_length(text: &str) -> usize {
    text.bytes()
        .position(|byte| {
            matches!(
                byte,
                b',' | b':' | b'"' | b'{' | b'}' | b'[' | b']' | b' ' | b'\t' | b'\n' | b'\r'
            )
        })
        .unwrap_or(text.len())
}
