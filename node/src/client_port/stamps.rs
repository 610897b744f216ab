//! Gives every poll a stamp, by which the engine recognizes a repeated one.
//!
//! HTTP libraries and proxies repeat a GET whose response was lost. That response may have had
//! events, so the connection must end and the client must resume. A stamp is a parameter `t` that
//! differs between two polls. A poll without one is redirected to a URL with a fresh stamp. The
//! redirect has no events, so its loss is harmless, and a library repeats the stamped request.

use axum::body::Body;
use http::header::{CACHE_CONTROL, HeaderValue, LOCATION, ORIGIN, USER_AGENT};
use http::{Method, Request, Response, StatusCode};
use roomcast_engine::Sid;
use roomcast_proto::engineio::Query;
use roomcast_types::limits;

/// The most bytes of a poll's query and origin that its redirect repeats. nginx marks a node as
/// failed if a response's head exceeds 4 KiB.
const REPEATED_BYTES_MAX: usize = 3 * 1024;

/// Returns the request's stamp, or an empty text. A numeric `t` is not a stamp: python-socketio and
/// the .NET client send a clock reading, and rust_socketio a checksum of one, which all can repeat.
pub(super) fn stamp(query: &Query) -> String {
    let is_stamp = |text: &&str| {
        let is_numeric = text.bytes().all(|it| it.is_ascii_digit() || it == b'.');
        !is_numeric && text.len() <= limits::STAMP_BYTES_MAX
    };
    query.get("t").filter(is_stamp).unwrap_or_default().into()
}

/// Whether a request without a stamp is redirected. The JavaScript client in Node.js would send a
/// relative redirect to `localhost`. It stamps its own polls, and never repeats one.
pub(super) fn is_redirected<B>(request: &Request<B>) -> bool {
    let agent = request.headers().get(USER_AGENT);
    request.method() == Method::GET && agent.is_none_or(|agent| agent != "node-XMLHttpRequest")
}

/// Redirects a poll to its own URL with a fresh stamp. The location is only a query, so it keeps
/// the scheme, host and path that a proxy shows to the client. It also keeps the other parameters,
/// because a proxy may route by them.
pub(super) fn redirect<B>(request: &Request<B>, sid: &Sid) -> Response<Body> {
    let stamp = format!("?t=r{:x}", rand::random::<u64>());
    let query = request.uri().query().unwrap_or_default();
    let origin_bytes = request.headers().get(ORIGIN).map_or(0, HeaderValue::len);
    let location = if query.len() + origin_bytes <= REPEATED_BYTES_MAX {
        let kept = query.split('&').filter(|pair| !pair.starts_with("t="));
        kept.fold(stamp, |location, pair| location + "&" + pair)
    } else {
        format!("{stamp}&transport=polling&sid={}", sid.reveal())
    };
    let mut location = HeaderValue::try_from(location).expect("a query has no control characters");
    location.set_sensitive(true);
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    let headers = response.headers_mut();
    headers.insert(LOCATION, location);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
