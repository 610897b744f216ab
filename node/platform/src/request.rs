//! Sends one request with JSON and a bearer token to an API, directly and with a timeout.
//!
//! The command line, readiness probes and the Kubernetes client use it.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use rustls::RootCertStore;
use serde_json::Value;

use crate::https::{Client, Proxies, SendError};
use crate::tls::Trust;

/// The maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Why a request got no complete response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The connection could not be established, or the name could not be resolved.
    #[error("cannot connect to {address}")]
    Connect {
        /// The address that was called.
        address: String,
        /// The cause.
        source: SendError,
    },
    /// The connection failed during the request.
    #[error("the request to {address} was interrupted")]
    Broken {
        /// The address that was called.
        address: String,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The response did not arrive in time.
    #[error("{address} did not respond within {:.1} s", .after.as_secs_f32())]
    Timeout {
        /// The address that was called.
        address: String,
        /// The timeout.
        after: Duration,
    },
}

/// An HTTP request.
#[derive(Debug, Clone, Copy, Default)]
pub struct ApiRequest<'a> {
    /// Path and query.
    pub path: &'a str,
    /// The JSON body of a POST. Without it, the request is a GET.
    pub body: Option<&'a Value>,
    /// The bearer token.
    pub token: Option<&'a str>,
}

impl<'a> ApiRequest<'a> {
    /// A GET without a token.
    #[must_use]
    pub fn get(path: &'a str) -> Self {
        Self {
            path,
            ..Self::default()
        }
    }

    fn into_http(self, scheme: &str, address: &str) -> Result<Request<Bytes>, http::Error> {
        let ApiRequest { path, body, token } = self;
        let mut request = Request::builder().uri(format!("{scheme}://{address}{path}"));
        if body.is_some() {
            request = request
                .method(Method::POST)
                .header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let bytes = body.map_or_else(Bytes::new, |json| Bytes::from(json.to_string()));
        request.body(bytes)
    }
}

/// Sends one request without TLS.
///
/// # Errors
/// No complete response arrived within `timeout`. An error status is not an error here.
pub async fn request(
    address: &str,
    api_request: ApiRequest<'_>,
    timeout: Duration,
) -> Result<(StatusCode, Bytes), RequestError> {
    request_trusting(address, None, api_request, timeout).await
}

/// Sends one request, over TLS if `trust` is given.
///
/// # Errors
/// As for [`request`]. An untrusted certificate is a connection error.
pub async fn request_trusting(
    address: &str,
    trust: Option<&Trust>,
    api_request: ApiRequest<'_>,
    timeout: Duration,
) -> Result<(StatusCode, Bytes), RequestError> {
    let exchange = async {
        let (head, body) = start(address, trust, api_request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| broken(address, error))?;
        Ok((head.status, body.to_bytes()))
    };
    let outcome = tokio::time::timeout(timeout, exchange).await;
    outcome.map_err(|_| RequestError::Timeout {
        address: address.to_owned(),
        after: timeout,
    })?
}

/// Sends a request, over TLS if `trust` is given, and waits for the head of its response. The
/// caller applies a timeout.
///
/// # Errors
/// The request is invalid, or no response arrived.
pub async fn start(
    address: &str,
    trust: Option<&Trust>,
    api_request: ApiRequest<'_>,
) -> Result<Response<Incoming>, RequestError> {
    let (scheme, trust) = match trust {
        Some(trust) => ("https", Ok(trust.clone())),
        None => ("http", Trust::of(RootCertStore::empty())),
    };
    let trust = trust.map_err(|error| broken(address, error))?;
    let request = api_request.into_http(scheme, address);
    let request = request.map_err(|error| broken(address, error))?;
    let client = Client::trusting(trust, Proxies::none(), None);
    let response = client.send(request).await;
    response.map_err(|source| match source.is_unreachable {
        true => RequestError::Connect {
            address: address.to_owned(),
            source,
        },
        false => broken(address, source),
    })
}

/// The error for a connection that failed during a request.
pub fn broken(
    address: &str,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> RequestError {
    RequestError::Broken {
        address: address.to_owned(),
        source: source.into(),
    }
}
