//! A server's negative response. It travels in an [`io::Error`], like a connection's failure.

use std::{fmt, io};

use crate::packet::field;

/// A response without a code is named by this many of its first characters.
const NAME_CHARS_MAX: usize = 40;

/// What the server has rejected, with its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// The WebSocket handshake, with the status line.
    Handshake(String),
    /// A connect, with the payload of the error.
    Connect(String),
    /// An event or an API request.
    Request(String),
}

impl Rejection {
    /// The rejection that an error holds.
    #[must_use]
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// The server's error code. A handshake has its status, such as `429 Too Many Requests`.
    #[must_use]
    pub fn code(&self) -> String {
        let name = match self {
            Self::Handshake(line) => line.trim_start_matches("HTTP/1.1 "),
            Self::Connect(text) | Self::Request(text) => match field(text, "code") {
                Some(code) => return code.to_owned(),
                None => field(text, "message").unwrap_or(text),
            },
        };
        name.chars().take(NAME_CHARS_MAX).collect()
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Handshake(line) => write!(f, "the WebSocket handshake got {line:?}"),
            Self::Connect(text) | Self::Request(text) => f.write_str(text),
        }
    }
}

impl std::error::Error for Rejection {}

impl From<Rejection> for io::Error {
    fn from(rejection: Rejection) -> Self {
        Self::other(rejection)
    }
}
