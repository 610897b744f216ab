//! CORS for the Engine.IO path (Fetch standard, "CORS protocol"). Browsers enforce it only for
//! polling, so `credentials` protects a WebSocket.

use axum::body::Body;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_HEADERS, CONTENT_LENGTH, HeaderValue,
    ORIGIN, VARY,
};
use http::{HeaderMap, Method, Request, Response, StatusCode};

use crate::config::CorsOrigins;

/// The methods that the Node.js server allows.
const METHODS: &str = "GET,HEAD,PUT,PATCH,POST,DELETE";

/// The CORS policy of the client port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cors {
    /// No CORS headers. Browsers block cross-origin requests unless a proxy adds the headers.
    Off,
    /// Any origin, with credentials. For development.
    AnyOrigin,
    /// Any origin, without credentials. Browsers reject `*` for requests that carry credentials.
    Anonymous,
    /// The listed origins, with credentials.
    Listed(Vec<HeaderValue>),
}

impl From<&CorsOrigins> for Cors {
    fn from(origins: &CorsOrigins) -> Self {
        let origin = |text: &String| {
            HeaderValue::try_from(text.as_str())
                .expect("origins are validated when the document is loaded")
        };
        match origins {
            CorsOrigins::Off => Self::Off,
            CorsOrigins::Any => Self::Anonymous,
            CorsOrigins::Listed(origins) => Self::Listed(origins.iter().map(origin).collect()),
        }
    }
}

impl Cors {
    /// Returns the response to a preflight request, or `None` if CORS is off or this is not one.
    pub(super) fn preflight<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        if *self == Self::Off || request.method() != Method::OPTIONS {
            return None;
        }
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        headers.insert(
            ACCESS_CONTROL_ALLOW_METHODS,
            HeaderValue::from_static(METHODS),
        );
        self.allow(request.headers().get(ORIGIN).cloned(), headers);
        headers.append(VARY, HeaderValue::from_name(ACCESS_CONTROL_REQUEST_HEADERS));
        if let Some(requested) = request.headers().get(ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, requested.clone());
        }
        Some(response)
    }

    /// Adds the headers that let a page from `origin` read the response.
    pub(super) fn allow(&self, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        let allowed = match self {
            Self::Off => return,
            Self::Anonymous => {
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
                return;
            }
            Self::AnyOrigin => origin,
            Self::Listed(origins) => origin.filter(|origin| origins.contains(origin)),
        };
        // Echo the origin, because browsers reject `*` for requests with credentials.
        headers.append(VARY, HeaderValue::from_name(ORIGIN));
        headers.insert(
            ACCESS_CONTROL_ALLOW_CREDENTIALS,
            HeaderValue::from_static("true"),
        );
        if let Some(origin) = allowed {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
    }
}
