//! The client port's plain-text and error responses.

use axum::body::Body;
use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use http::{Response, StatusCode};
use roomcast_engine::Refused;
use roomcast_proto::engineio::HandshakeError;
use roomcast_types::limits;

/// The response sent to a connection over the limit, before its request is read.
pub(super) const OVER_LIMIT: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\n\
    Content-Length: 0\r\nConnection: close\r\n\r\n";

/// Like [`OVER_LIMIT`], for the limit of the connection's address or for a flood of handshakes.
pub(super) const TOO_MANY_REQUESTS: &[u8] = b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\n\
    Content-Length: 0\r\nConnection: close\r\n\r\n";

/// Why a request to the Engine.IO path is rejected.
pub(super) enum RequestRejection {
    /// A permanent error, with the Node.js server's error code.
    Permanent(HandshakeError),
    /// A temporary failure of the node: 503.
    Temporary(Refused),
    /// A temporary failure that one client can cause: 429, so that no proxy blames the node.
    ClientLimit(Refused),
    /// Too many clients are connecting: 429 too. After a 503, a proxy would try every node, mark
    /// them all as failed, and so end the connected polling sessions.
    Overloaded,
}

impl From<HandshakeError> for RequestRejection {
    fn from(error: HandshakeError) -> Self {
        Self::Permanent(error)
    }
}

/// A temporary rejection with the usual retry time.
pub(super) fn refused(reason: &str) -> Refused {
    Refused {
        retry_after_s: limits::RETRY_AFTER_S,
        reason: reason.to_owned(),
    }
}

/// A plain-text response.
pub(super) fn text(status: StatusCode, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

pub(super) fn not_found() -> Response<Body> {
    text(StatusCode::NOT_FOUND, "not found\n")
}

/// The response to a request with too many headers or too many header bytes.
pub(super) fn head_too_large() -> Response<Body> {
    let mut response = text(
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        "headers too large\n",
    );
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// A permanent rejection, with the Node.js server's status and body.
pub(super) fn bad_handshake(error: &HandshakeError) -> Response<Body> {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_REQUEST);
    let mut response = text(status, error.body());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// A temporary rejection. The client retries, possibly on another node.
pub(super) fn retry_later(status: StatusCode, rejection: &Refused) -> Response<Body> {
    let mut response = text(status, format!("{}\n", rejection.reason));
    let headers = response.headers_mut();
    headers.insert(RETRY_AFTER, HeaderValue::from(rejection.retry_after_s));
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
