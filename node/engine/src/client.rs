//! Detects the client library from the Engine.IO handshake.
//!
//! The library decides whether events may carry an offset. Only the JavaScript client and
//! `roomcast-client` use the offset to recover. It is an unexpected argument for Python handlers,
//! and it turns values into lists in Flutter. Detection runs once, during the handshake.
//! `docs/guides/clients.md` lists the rules.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use http::header::{
    CACHE_CONTROL, HOST, HeaderName, ORIGIN, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_VERSION, USER_AGENT,
};
use roomcast_proto::engineio::Transport;
use roomcast_proto::socketio::Limits;
use roomcast_types::limits;

use crate::handshake::Handshake;

/// Allowed clock skew for a client that uses its clock as the `t` parameter.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);
/// The query parameter with which a client opts in to offsets and Roomcast's close codes.
const OPT_IN: (&str, &str) = ("roomcast", "1");
/// The order in which `tungstenite` writes these headers. .NET 7 and later swap the last two.
static BARE_ORDER: [HeaderName; 3] = [HOST, SEC_WEBSOCKET_VERSION, SEC_WEBSOCKET_KEY];

/// The client library detected from a handshake. The discriminant is sent between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(u8)]
pub enum ClientKind {
    /// Not detected: the session was not opened on a client port, or offsets are enabled for all
    /// clients and it is not the JavaScript library.
    #[default]
    Unjudged,
    /// A client that sends `roomcast=1`, as `roomcast-client` does.
    Roomcast,
    /// JavaScript on polling: `EIO`, `transport` and a random `t`, in that order
    /// (engine.io-client, `transports/polling.ts`, `uri`).
    ScriptPolling,
    /// JavaScript in a browser, starting on WebSocket. `EIO` precedes `transport`, `t` is absent or
    /// random (`transports/websocket.ts`, `uri`), and `Origin` is set. The `User-Agent` starts with
    /// `Mozilla/`, or a web view with a custom name offers the browsers' compression extension.
    Browser,
    /// JavaScript in React Native, starting on WebSocket. Like a browser, but the `User-Agent` is
    /// `okhttp/…` or absent.
    ReactNative,
    /// JavaScript in Node.js: no `Origin`, and the extension that the `ws` package offers. Dart
    /// offers the same extension but also sends `Cache-Control` (`websocket_impl.dart`, `connect`).
    Node,
    /// Any other client.
    Other,
    /// A WebSocket handshake without identifying headers: Unity, .NET 5 and 6, or a hand-written
    /// client. Those libraries ignore the extra argument with the offset.
    Bare,
}

impl ClientKind {
    /// All kinds, indexed by discriminant.
    pub const ALL: [Self; 8] = [
        Self::Unjudged,
        Self::Roomcast,
        Self::ScriptPolling,
        Self::Browser,
        Self::ReactNative,
        Self::Node,
        Self::Other,
        Self::Bare,
    ];

    /// Returns the kind with this discriminant, or `Unjudged` if there is none.
    #[must_use]
    pub fn numbered(number: u32) -> Self {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        Self::ALL.get(number).copied().unwrap_or_default()
    }

    /// Whether the client is the JavaScript library.
    pub const fn is_javascript(self) -> bool {
        matches!(
            self,
            Self::ScriptPolling | Self::Browser | Self::ReactNative | Self::Node
        )
    }

    /// Whether events for this client carry offsets.
    #[must_use]
    pub const fn uses_offsets(self) -> bool {
        match self {
            Self::Unjudged
            | Self::Roomcast
            | Self::ScriptPolling
            | Self::Browser
            | Self::ReactNative
            | Self::Node
            | Self::Bare => true,
            Self::Other => false,
        }
    }

    /// Whether the client wants a close code for temporary failures. For other clients a clean
    /// close is worse than a broken connection: see [`super::CloseReason::passes`].
    #[must_use]
    pub const fn takes_codes(self) -> bool {
        matches!(self, Self::Roomcast)
    }

    /// Maximum number of attachments that the client is expected to accept in one packet.
    pub const fn attachments_max(self) -> usize {
        match self {
            Self::Roomcast | Self::Bare => Limits::CLIENT.attachments_max,
            // The JavaScript and Python libraries use the same parser in client and server.
            _ => Limits::SERVER.attachments_max,
        }
    }

    /// Maximum number of packets that the client is known to accept in one polling response.
    pub(crate) const fn payload_packets_max(self) -> usize {
        match self {
            Self::ScriptPolling => limits::PAYLOAD_PACKETS_LARGE_MAX,
            _ => limits::PAYLOAD_PACKETS_MAX,
        }
    }

    /// Refines the kind of a client whose first packet is a PONG. rust_socketio does this. It looks
    /// like [`ClientKind::Bare`] but loses binary events that carry an offset.
    pub(super) const fn after_initial_pong(self) -> Self {
        match self {
            Self::Bare => Self::Other,
            kind => kind,
        }
    }

    /// The name used in logs and metric labels.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Unjudged => "unjudged",
            Self::Roomcast => "roomcast",
            Self::ScriptPolling => "script_polling",
            Self::Browser => "browser",
            Self::ReactNative => "react_native",
            Self::Node => "node",
            Self::Other => "other",
            Self::Bare => "bare",
        }
    }

    /// Detects the kind from a handshake request. `query` is the raw query string.
    pub fn detect(query: &str, headers: &HeaderMap, transport: Transport, now: SystemTime) -> Self {
        let agent = text(headers, USER_AGENT).unwrap_or_default();
        if query
            .split('&')
            .any(|pair| pair.split_once('=') == Some(OPT_IN))
        {
            return Self::Roomcast;
        }
        if is_library(agent) {
            return Self::Other;
        }
        match transport {
            Transport::Polling => polling(query, agent, now),
            Transport::WebSocket => websocket(query, agent, headers, now),
        }
    }
}

/// A client that is opening a session: its [`Handshake`] and its detected kind.
#[derive(Debug)]
pub struct Newcomer {
    pub handshake: Handshake,
    pub kind: ClientKind,
}

/// Skips detection and only honours `roomcast=1`.
impl From<Handshake> for Newcomer {
    fn from(handshake: Handshake) -> Self {
        let kind = match handshake.query(OPT_IN.0) {
            Some(value) if value == OPT_IN.1 => ClientKind::Roomcast,
            _ => ClientKind::Unjudged,
        };
        Self { handshake, kind }
    }
}

fn text(headers: &HeaderMap, name: http::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Whether the `User-Agent` starts with the name of a known library. Case is ignored: aiohttp sends
/// `Python/`, and requests sends `python-requests/`.
fn is_library(agent: &str) -> bool {
    const PREFIXES: [&str; 8] = [
        "python",
        "dart/",
        "websocket++",
        "go-http-client",
        "engine.io-go",
        "arduino-",
        "elephant.io",
        "k6/",
    ];
    let has_prefix = |prefix: &&str| {
        let start = agent.get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    PREFIXES.iter().any(has_prefix)
}

fn polling(query: &str, agent: &str, now: SystemTime) -> ClientKind {
    let Some(stamp) = value_after(query, "EIO=4&transport=polling&t=") else {
        return ClientKind::Other;
    };
    let is_javascript = ["Mozilla/", "okhttp/", "node-XMLHttpRequest"]
        .iter()
        .any(|name| agent.starts_with(name));
    // One random `t` in thirty thousand has no letter.
    let has_digits_only = stamp.bytes().all(|byte| byte.is_ascii_digit());
    if is_random(stamp, now) || has_digits_only && is_javascript && !stamp.is_empty() {
        ClientKind::ScriptPolling
    } else {
        ClientKind::Other
    }
}

fn websocket(query: &str, agent: &str, headers: &HeaderMap, now: SystemTime) -> ClientKind {
    let in_order = value_after(query, "EIO=4&transport=websocket").is_some();
    // With `timestampRequests`, JavaScript adds `t` to this request as it does when polling.
    let stamp = value_after(query, "EIO=4&transport=websocket&t=");
    if !in_order || stamp.is_some_and(|stamp| !is_random(stamp, now)) {
        return ClientKind::Other;
    }
    let has_origin = headers.contains_key(ORIGIN);
    let offers_compression = offers_compression(headers);
    let is_named = !agent.is_empty();
    if has_origin && (agent.starts_with("Mozilla/") || is_named && offers_compression) {
        ClientKind::Browser
    } else if has_origin && stamp.is_none() && (!is_named || agent.starts_with("okhttp/")) {
        ClientKind::ReactNative
    } else if !has_origin && offers_compression && !headers.contains_key(CACHE_CONTROL) {
        ClientKind::Node
    } else if !has_origin && agent.is_empty() && is_bare(headers) {
        ClientKind::Bare
    } else {
        ClientKind::Other
    }
}

/// Returns the text between `parameters` and the next `&`.
fn value_after<'a>(query: &'a str, parameters: &str) -> Option<&'a str> {
    let starts = query.match_indices(parameters).map(|(at, _)| at);
    let mut starts = starts.filter(|&at| at == 0 || query.as_bytes()[at - 1] == b'&');
    let rest = &query[starts.next()? + parameters.len()..];
    let value = rest.split('&').next().unwrap_or_default();
    // Match whole parameters only: `transport=websocketX` does not count.
    (parameters.ends_with('=') || value.is_empty()).then_some(value)
}

/// Whether `stamp` is neither a decimal number nor a timestamp.
fn is_random(stamp: &str, now: SystemTime) -> bool {
    stamp.bytes().any(|byte| !byte.is_ascii_digit()) && !is_clock(stamp, now)
}

/// Whether `stamp` is the current time in base 36, as older Dart clients send it.
fn is_clock(stamp: &str, now: SystemTime) -> bool {
    let Ok(millis) = u64::from_str_radix(stamp, 36) else {
        return false;
    };
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    now.abs_diff(Duration::from_millis(millis)) <= CLOCK_SKEW_MAX
}

/// Whether the request has the default offer of the `ws` package. OkHttp omits the window bits.
fn offers_compression(headers: &HeaderMap) -> bool {
    let offer = text(headers, SEC_WEBSOCKET_EXTENSIONS);
    offer == Some("permessage-deflate; client_max_window_bits")
}

fn is_bare(headers: &HeaderMap) -> bool {
    let written = headers.keys().filter(|name| BARE_ORDER.contains(name));
    written.eq(&BARE_ORDER) && !headers.contains_key(SEC_WEBSOCKET_EXTENSIONS)
}

#[cfg(test)]
mod tests;
