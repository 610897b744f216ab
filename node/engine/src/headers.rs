//! Selects the handshake headers that applications can read.

use std::borrow::Cow;

use bytes::Bytes;
use http::HeaderMap;
use http::header::{
    ACCEPT_LANGUAGE, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, COOKIE, HOST, HeaderName,
    HeaderValue, ORIGIN, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, REFERER,
    SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, TE, TRAILER,
    TRANSFER_ENCODING, UPGRADE, USER_AGENT,
};
use roomcast_platform::metrics;
use roomcast_types::limits;

/// Headers that have priority when a handshake's headers exceed the size limit.
pub const HEADERS_KEPT: [HeaderName; 10] = [
    HOST,
    USER_AGENT,
    ORIGIN,
    REFERER,
    ACCEPT_LANGUAGE,
    AUTHORIZATION,
    COOKIE,
    HeaderName::from_static("x-forwarded-for"),
    HeaderName::from_static("x-forwarded-proto"),
    HeaderName::from_static("x-real-ip"),
];

static PRIORITY: [HeaderName; 10] = HEADERS_KEPT;

/// Connection-level and proxy headers, which are dropped. Headers listed in `Connection` are kept:
/// otherwise a client could remove a header that a proxy added.
static CONNECTION_LEVEL: [HeaderName; 13] = [
    CONNECTION,
    UPGRADE,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    CONTENT_LENGTH,
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_VERSION,
    SEC_WEBSOCKET_EXTENSIONS,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// Per-header overhead, as HTTP/2 counts it (RFC 9113, 6.5.2).
const HEADER_OVERHEAD_BYTES: usize = 32;

/// Returns the headers that a handshake keeps. The values are copied into one new allocation,
/// because any original value would pin the request's whole buffer.
pub(super) fn select_headers(headers: &HeaderMap) -> HeaderMap {
    let has_priority = |name: &HeaderName| PRIORITY.contains(name);
    let first = PRIORITY.iter().flat_map(|name| {
        let values = headers.get_all(name).into_iter();
        values.map(move |value| (name, value))
    });
    let others = headers
        .iter()
        .filter(|(name, _)| !has_priority(name) && !CONNECTION_LEVEL.contains(name));
    let (mut budget, mut left_out) = (limits::HANDSHAKE_HEADER_BYTES_MAX, 0);
    let mut chosen = Vec::with_capacity(headers.len());
    for (name, value) in first.chain(others) {
        let bytes = name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES;
        match budget.checked_sub(bytes) {
            Some(rest) => {
                budget = rest;
                chosen.push((name, value));
            }
            None => left_out += 1,
        }
    }
    if left_out > 0 {
        metrics::handshake_headers_left_out().increment(left_out);
    }
    let parts: Vec<&[u8]> = chosen.iter().map(|(_, value)| value.as_bytes()).collect();
    let mut values = Bytes::from(parts.concat());
    let mut selected = HeaderMap::with_capacity(chosen.len());
    for (name, value) in chosen {
        let own = values.split_to(value.len());
        let mut own = HeaderValue::from_maybe_shared(own)
            .expect("the bytes were copied from a valid header value");
        // An unknown header may hold a credential.
        let is_secret = !has_priority(name) || *name == AUTHORIZATION || *name == COOKIE;
        own.set_sensitive(is_secret);
        selected.append(name, own);
    }
    selected
}

/// Decodes a header value as UTF-8, falling back to Latin-1.
pub fn header_text(value: &HeaderValue) -> Cow<'_, str> {
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) => text.into(),
        Err(_) => value.as_bytes().iter().copied().map(char::from).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Handshake;

    fn handshake(headers: &[(&'static str, &[u8])]) -> Handshake {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_bytes(value).unwrap());
        }
        Handshake::new(Vec::new(), &map, ([127, 0, 0, 1], 7).into())
    }

    #[test]
    fn custom_headers_are_kept_and_hop_by_hop_headers_are_dropped() {
        let came = handshake(&[
            ("host", b"a"),
            ("connection", b"Upgrade, x-forwarded-user"),
            ("upgrade", b"websocket"),
            ("sec-websocket-key", b"k"),
            ("sec-websocket-protocol", b"token.x"),
            ("x-forwarded-user", "Céline".as_bytes()),
            ("x-old", b"C\xe9line"),
            ("x-api-key", b"k1"),
            ("x-tenant", b"1"),
            ("x-tenant", b"2"),
        ]);
        let names: Vec<&str> = came.headers.keys().map(HeaderName::as_str).collect();
        let selected = [
            "host",
            "sec-websocket-protocol",
            "x-forwarded-user",
            "x-old",
            "x-api-key",
            "x-tenant",
        ];
        assert_eq!(names, selected);
        assert_eq!(came.header("x-forwarded-user"), Some("Céline"));
        assert_eq!(header_text(&came.headers["x-old"]), "Céline");
        assert_eq!(came.headers.get_all("x-tenant").iter().count(), 2);
        assert!(came.headers["x-api-key"].is_sensitive());
        assert!(!came.headers["host"].is_sensitive());
    }

    #[test]
    fn the_most_useful_headers_are_kept_when_the_size_limit_is_exceeded() {
        let large = vec![b'x'; limits::HANDSHAKE_HEADER_BYTES_MAX - 100];
        let came = handshake(&[("x-large", &large), ("x-small", b"1"), ("cookie", b"a=b")]);
        assert_eq!(came.header("cookie"), Some("a=b"));
        assert_eq!(came.header("x-small"), None, "the others in their order");
        let came = handshake(&[("x-small", b"1"), ("x-large", &large), ("cookie", &large)]);
        assert_eq!((came.headers.len(), came.header("x-small")), (2, Some("1")));
    }
}
