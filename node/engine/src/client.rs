//! Which kind of client opens a session, as far as its handshake tells. Some make nothing of what
//! others need: an event's offset is one argument too many for Python's handlers and turns values
//! into lists in Flutter, and only JavaScript's client resumes with it. Judged once, at the door;
//! `docs/clients.md` has the table, and what each library does.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use http::header::{
    CACHE_CONTROL, HOST, HeaderName, ORIGIN, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_VERSION, USER_AGENT,
};
use roomcast_proto::engineio::Transport;
use roomcast_proto::socketio::Limits;

use super::handler::Handshake;

/// How far the clock of a client that stamps its requests with it may be off.
const CLOCK_SLACK: Duration = Duration::from_secs(3600);
/// The parameter with which a client says that it knows this server: offsets, and codes of closes.
const KNOWS: (&str, &str) = ("roomcast", "1");
/// The order in which `tungstenite` writes them; from .NET 7 on the last two change places.
static BARE_ORDER: [HeaderName; 3] = [HOST, SEC_WEBSOCKET_VERSION, SEC_WEBSOCKET_KEY];

/// A row of the table. Its number travels between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(u8)]
pub enum ClientKind {
    /// A client that nobody judges: its session was not opened at a client port, or by an older
    /// node, or offsets are for all.
    #[default]
    Unjudged = 0,
    /// A client that says `roomcast=1`, as our own does.
    Roomcast = 1,
    /// A client whose `User-Agent` names a library that does not resume: those of Python, Dart,
    /// C++, Go, PHP and Arduino, and k6.
    Library = 2,
    /// JavaScript on polling: `EIO`, `transport` and a random `t`, in that order
    /// (engine.io-client, `transports/polling.ts`, `uri`).
    ScriptPolling = 3,
    /// JavaScript on polling whose random `t` has digits only: one handshake in thirty thousand.
    ScriptPollingDigits = 4,
    /// Any other handshake on polling.
    OtherPolling = 5,
    /// JavaScript in a browser that begins with a WebSocket: `EIO` before `transport`, no `t` or a
    /// random one (`transports/websocket.ts`, `uri`), `Origin`, and `Mozilla/…` or, in a web view
    /// with a name of its own, the extension that browsers offer.
    Browser = 6,
    /// JavaScript in React Native that begins with a WebSocket: as in a browser, but with
    /// `okhttp/…` or no `User-Agent`.
    ReactNative = 7,
    /// JavaScript in Node: no `Origin`, but the extension that the package `ws` offers. Dart offers
    /// the same, and sends `Cache-Control` (`websocket_impl.dart`, `connect`).
    Node = 8,
    /// Any other client.
    Other = 9,
    /// Dart's client, which gives itself away by a CONNECT with `"offset":null`
    /// (socket.io-client-dart, `socket.dart`, `onopen`); in a browser it looks like JavaScript's.
    Dart = 10,
    /// A WebSocket that says nothing of its client: `roomcast-client` of the first release, which
    /// resumes. Clients of Unity and .NET 5 and 6 look the same, and pass over one argument more.
    Bare = 11,
}

impl ClientKind {
    /// All of them, by their numbers.
    pub const ALL: [Self; 12] = [
        Self::Unjudged,
        Self::Roomcast,
        Self::Library,
        Self::ScriptPolling,
        Self::ScriptPollingDigits,
        Self::OtherPolling,
        Self::Browser,
        Self::ReactNative,
        Self::Node,
        Self::Other,
        Self::Dart,
        Self::Bare,
    ];

    /// The kind of this number; what a newer node made of it is nobody's here.
    #[must_use]
    pub fn numbered(number: u32) -> Self {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        Self::ALL.get(number).copied().unwrap_or_default()
    }

    /// Whether its client resumes with offsets, and its handlers do not mind them.
    #[must_use]
    pub const fn uses_offsets(self) -> bool {
        match self {
            Self::Unjudged
            | Self::Roomcast
            | Self::ScriptPolling
            | Self::ScriptPollingDigits
            | Self::Browser
            | Self::ReactNative
            | Self::Node
            | Self::Bare => true,
            Self::Library | Self::OtherPolling | Self::Other | Self::Dart => false,
        }
    }

    /// Whether its client wants to hear why a connection ends that it should open again. For others
    /// a polite close is worse than none: see [`super::CloseReason::passes`].
    #[must_use]
    pub const fn takes_codes(self) -> bool {
        matches!(self, Self::Roomcast)
    }

    /// How many attachments its client can be expected to take in one packet.
    pub const fn attachments_max(self) -> usize {
        match self {
            Self::Roomcast | Self::Bare => Limits::CLIENT.attachments_max,
            // The libraries of JavaScript and Python have one parser for both ends.
            _ => Limits::SERVER.attachments_max,
        }
    }

    /// What it is when it sends a PONG before anything else: rust_socketio does, which looks like
    /// [`ClientKind::Bare`] and loses binary events that carry an offset.
    pub(super) const fn beginning_with_pong(self) -> Self {
        match self {
            Self::Bare => Self::Other,
            kind => kind,
        }
    }

    /// A word for logs and metric labels.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Unjudged => "unjudged",
            Self::Roomcast => "roomcast",
            Self::Library => "library",
            Self::ScriptPolling => "script_polling",
            Self::ScriptPollingDigits => "script_polling_digits",
            Self::OtherPolling => "other_polling",
            Self::Browser => "browser",
            Self::ReactNative => "react_native",
            Self::Node => "node",
            Self::Other => "other",
            Self::Dart => "dart",
            Self::Bare => "bare",
        }
    }

    /// Judges a handshake; `query` is the part of its URL behind `?`, as it came.
    pub fn judge(query: &str, headers: &HeaderMap, transport: Transport, now: SystemTime) -> Self {
        let agent = text(headers, USER_AGENT).unwrap_or_default();
        if query
            .split('&')
            .any(|pair| pair.split_once('=') == Some(KNOWS))
        {
            return Self::Roomcast;
        }
        if is_library(agent) {
            return Self::Library;
        }
        match transport {
            Transport::Polling => polling(query, agent, now),
            Transport::WebSocket => websocket(query, agent, headers, now),
        }
    }
}

/// A client that opens a session: a [`Handshake`], or one that was judged.
#[derive(Debug)]
pub struct Newcomer {
    pub(crate) handshake: Handshake,
    pub(crate) kind: ClientKind,
}

/// Of a client that is judged by nothing but what it says itself.
impl From<Handshake> for Newcomer {
    fn from(handshake: Handshake) -> Self {
        let kind = match handshake.query(KNOWS.0) {
            Some(value) if value == KNOWS.1 => ClientKind::Roomcast,
            _ => ClientKind::Unjudged,
        };
        Self { handshake, kind }
    }
}

fn text(headers: &HeaderMap, name: http::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// What the `User-Agent` of libraries begins with, whatever the case: aiohttp writes `Python/`,
/// requests `python-requests/`.
fn is_library(agent: &str) -> bool {
    const BEGINNINGS: [&str; 8] = [
        "python",
        "dart/",
        "websocket++",
        "go-http-client",
        "engine.io-go",
        "arduino-",
        "elephant.io",
        "k6/",
    ];
    let begins = |with: &&str| {
        let start = agent.get(..with.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(with))
    };
    BEGINNINGS.iter().any(begins)
}

fn polling(query: &str, agent: &str, now: SystemTime) -> ClientKind {
    let Some(stamp) = behind(query, "EIO=4&transport=polling&t=") else {
        return ClientKind::OtherPolling;
    };
    let is_script = ["Mozilla/", "okhttp/", "node-XMLHttpRequest"]
        .iter()
        .any(|name| agent.starts_with(name));
    let has_digits_only = stamp.bytes().all(|byte| byte.is_ascii_digit());
    if is_random(stamp, now) {
        ClientKind::ScriptPolling
    } else if has_digits_only && is_script && !stamp.is_empty() {
        ClientKind::ScriptPollingDigits
    } else {
        ClientKind::OtherPolling
    }
}

fn websocket(query: &str, agent: &str, headers: &HeaderMap, now: SystemTime) -> ClientKind {
    let in_order = behind(query, "EIO=4&transport=websocket").is_some();
    // With `timestampRequests`, JavaScript stamps this request as it does its polling.
    let stamp = behind(query, "EIO=4&transport=websocket&t=");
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

/// What stands behind these parameters, up to the next one.
fn behind<'a>(query: &'a str, parameters: &str) -> Option<&'a str> {
    let starts = query.match_indices(parameters).map(|(at, _)| at);
    let mut starts = starts.filter(|&at| at == 0 || query.as_bytes()[at - 1] == b'&');
    let rest = &query[starts.next()? + parameters.len()..];
    let value = rest.split('&').next().unwrap_or_default();
    // A whole parameter: `transport=websocketX` is none.
    (parameters.ends_with('=') || value.is_empty()).then_some(value)
}

/// Neither a number nor a clock.
fn is_random(stamp: &str, now: SystemTime) -> bool {
    stamp.bytes().any(|byte| !byte.is_ascii_digit()) && !is_clock(stamp, now)
}

/// The clock in base 36, as Dart's older client stamps its requests.
fn is_clock(stamp: &str, now: SystemTime) -> bool {
    let Ok(millis) = u64::from_str_radix(stamp, 36) else {
        return false;
    };
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    now.abs_diff(Duration::from_millis(millis)) <= CLOCK_SLACK
}

/// As the package `ws` does when it is not told otherwise; OkHttp leaves the window out.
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
