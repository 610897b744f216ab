//! The Engine.IO handshake: the request's query, the errors that reject it and the open packet that
//! accepts it (Engine.IO v4, "Handshake"). The caller checks whether a `sid` exists.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::error::DecodeError;

/// The protocol version in `EIO`.
pub const VERSION: &str = "4";
/// The most parameters in a query. More are rejected as a bad request.
pub const QUERY_PARAMETERS_MAX: usize = 256;

/// The server's first packet. Its fields and their order match the Node.js server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPacket {
    /// The session's id.
    pub sid: String,
    /// The transports that the session may upgrade to.
    pub upgrades: Vec<String>,
    /// Milliseconds from a pong to the next ping.
    #[serde(rename = "pingInterval")]
    pub ping_interval_ms: u64,
    /// Milliseconds that a pong may take.
    #[serde(rename = "pingTimeout")]
    pub ping_timeout_ms: u64,
    /// The largest message that the server accepts, in bytes.
    #[serde(rename = "maxPayload")]
    pub max_payload: u64,
}

impl OpenPacket {
    /// Encodes the whole text packet, `0{…}`.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut text = BytesMut::with_capacity(128).writer();
        text.get_mut().put_u8(b'0');
        serde_json::to_writer(&mut text, self).expect("strings and integers always serialize");
        text.into_inner().freeze()
    }

    /// Reads the content of [`crate::engineio::Packet::Open`].
    ///
    /// # Errors
    /// [`DecodeError::OpenPacket`].
    pub fn decode(data: &[u8]) -> Result<Self, DecodeError> {
        serde_json::from_slice(data).map_err(|_| DecodeError::OpenPacket)
    }
}

/// A transport, as `transport` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Transport {
    /// HTTP long-polling.
    Polling,
    /// WebSocket.
    WebSocket,
}

impl Transport {
    /// Returns the transport's name on the wire.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Polling => "polling",
            Self::WebSocket => "websocket",
        }
    }
}

/// What kind of HTTP request carries a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// A plain GET.
    Get,
    /// A GET that asks for a WebSocket.
    Upgrade,
    /// Any other method.
    Other,
}

/// The session that a request is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A new session.
    New {
        /// The initial transport.
        transport: Transport,
    },
    /// An existing session. The caller responds with [`HandshakeError::UnknownSid`] if it does not
    /// exist.
    Existing {
        /// The session's id.
        sid: String,
        /// The transport of this request.
        transport: Transport,
    },
}

/// The query of a request to the Engine.IO path.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Query {
    /// `EIO`, the version that the client speaks.
    pub eio: Option<String>,
    /// `transport`, by name.
    pub transport: Option<String>,
    /// `sid`. An empty value counts as absent, as in the Node.js server.
    pub sid: Option<String>,
    /// All other parameters in order, including `t` and `b64`, for the application.
    pub rest: Vec<(String, String)>,
}

impl Query {
    /// Parses the part of a URL after `?`. As in the Node.js server, invalid escapes are kept and
    /// invalid UTF-8 is replaced.
    ///
    /// # Errors
    /// [`HandshakeError::BadRequest`] for a repeated `EIO`, `transport` or `sid`, or for more than
    /// [`QUERY_PARAMETERS_MAX`] parameters.
    pub fn parse(text: &str) -> Result<Self, HandshakeError> {
        let mut query = Self::default();
        for (index, pair) in text.split('&').filter(|pair| !pair.is_empty()).enumerate() {
            if index >= QUERY_PARAMETERS_MAX {
                return Err(HandshakeError::BadRequest);
            }
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (key, value) = (unescape(key), unescape(value));
            let known = match key.as_str() {
                "EIO" => &mut query.eio,
                "transport" => &mut query.transport,
                "sid" => &mut query.sid,
                _ => {
                    query.rest.push((key, value));
                    continue;
                }
            };
            if known.replace(value).is_some() {
                return Err(HandshakeError::BadRequest);
            }
        }
        query.sid = query.sid.filter(|sid| !sid.is_empty());
        Ok(query)
    }

    /// Returns the first parameter in `rest` with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.rest
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }

    /// Validates the request in the same order as the Node.js server: transport, sid, method,
    /// version. The version is not checked for an existing session.
    ///
    /// # Errors
    /// Any [`HandshakeError`] except `UnknownSid` and `Forbidden`.
    pub fn verify(
        &self,
        kind: RequestKind,
        enabled: &[Transport],
    ) -> Result<Target, HandshakeError> {
        let name = self.transport.as_deref();
        let Some(&transport) = enabled.iter().find(|known| Some(known.name()) == name) else {
            return Err(HandshakeError::UnknownTransport);
        };
        if let Some(sid) = &self.sid {
            return Ok(Target::Existing {
                sid: sid.clone(),
                transport,
            });
        }
        match (kind, transport) {
            (RequestKind::Other, _) => return Err(HandshakeError::BadMethod),
            (RequestKind::Get, Transport::WebSocket)
            | (RequestKind::Upgrade, Transport::Polling) => {
                return Err(HandshakeError::BadRequest);
            }
            (RequestKind::Get, Transport::Polling)
            | (RequestKind::Upgrade, Transport::WebSocket) => {}
        }
        if self.eio.as_deref() != Some(VERSION) {
            return Err(HandshakeError::UnsupportedVersion);
        }
        Ok(Target::New { transport })
    }
}

/// A handshake error, with the same code and message on the wire as in the Node.js server.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// Code 0.
    #[error("Transport unknown")]
    UnknownTransport,
    /// Code 1.
    #[error("Session ID unknown")]
    UnknownSid,
    /// Code 2.
    #[error("Bad handshake method")]
    BadMethod,
    /// Code 3.
    #[error("Bad request")]
    BadRequest,
    /// Code 4, with the application's message or `Forbidden`.
    #[error("{0}")]
    Forbidden(Cow<'static, str>),
    /// Code 5.
    #[error("Unsupported protocol version")]
    UnsupportedVersion,
}

impl HandshakeError {
    /// Code 4 with the default message.
    pub const FORBIDDEN: Self = Self::Forbidden(Cow::Borrowed("Forbidden"));

    /// Returns the code in the response body.
    #[must_use]
    pub fn code(&self) -> u8 {
        match self {
            Self::UnknownTransport => 0,
            Self::UnknownSid => 1,
            Self::BadMethod => 2,
            Self::BadRequest => 3,
            Self::Forbidden(_) => 4,
            Self::UnsupportedVersion => 5,
        }
    }

    /// Returns the HTTP status of the response.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            Self::Forbidden(_) => 403,
            _ => 400,
        }
    }

    /// Returns the response body, such as `{"code":0,"message":"Transport unknown"}`.
    #[must_use]
    pub fn body(&self) -> String {
        let message = serde_json::Value::from(self.to_string());
        format!(r#"{{"code":{},"message":{message}}}"#, self.code())
    }
}

/// Form decoding: `+` is a space, `%41` an `A`.
pub(crate) fn unescape(text: &str) -> String {
    if !text.contains(['%', '+']) {
        return text.to_owned();
    }
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        let (byte, next) = match (first, after) {
            (b'%', [high, low, next @ ..]) => match (hex(*high), hex(*low)) {
                (Some(high), Some(low)) => (high << 4 | low, next),
                _ => (first, after),
            },
            (b'+', _) => (b' ', after),
            _ => (first, after),
        };
        bytes.push(byte);
        rest = next;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn hex(digit: u8) -> Option<u8> {
    char::from(digit)
        .to_digit(16)
        .and_then(|value| u8::try_from(value).ok())
}
