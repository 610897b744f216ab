//! A small HTTP/1 client for the operator commands, readiness probes and the Kubernetes API.
//!
//! - `own_set`: reads the size of this pod's StatefulSet.

pub(crate) mod own_set;

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use roomcast_base::tls::{Link, Trust};

/// The maximum size of a response body.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// Why a request got no complete response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The connection could not be established, or the name could not be resolved.
    #[error("cannot connect to {address}")]
    Connect {
        /// The address that was called.
        address: String,
        /// The I/O error.
        source: std::io::Error,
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
pub struct Asked<'a> {
    /// Path and query.
    pub path: &'a str,
    /// The JSON body of a POST. Without it, the request is a GET.
    pub body: Option<&'a serde_json::Value>,
    /// The bearer token.
    pub token: Option<&'a str>,
}

impl<'a> Asked<'a> {
    /// A GET without a token.
    #[must_use]
    pub fn get(path: &'a str) -> Self {
        Self {
            path,
            ..Self::default()
        }
    }
}

/// Sends one request without TLS.
///
/// # Errors
/// No complete response arrived within `timeout`. An error status is not an error here.
pub async fn request(
    address: &str,
    asked: Asked<'_>,
    timeout: Duration,
) -> Result<(StatusCode, Bytes), RequestError> {
    request_trusting(address, None, asked, timeout).await
}

/// Sends one request, over TLS if `trust` is given.
///
/// # Errors
/// As for [`request`]. An untrusted certificate is a connection error.
pub async fn request_trusting(
    address: &str,
    trust: Option<&Trust>,
    asked: Asked<'_>,
    timeout: Duration,
) -> Result<(StatusCode, Bytes), RequestError> {
    match tokio::time::timeout(timeout, exchange(address, trust, asked)).await {
        Ok(outcome) => outcome,
        Err(_) => Err(RequestError::Timeout {
            address: address.to_owned(),
            after: timeout,
        }),
    }
}

pub(super) async fn connect(address: &str, trust: Option<&Trust>) -> Result<Link, RequestError> {
    let connected = async {
        let stream = TcpStream::connect(address).await?;
        match trust {
            None => Ok(Link::Plain(stream)),
            Some(trust) => trust.secure(address, stream).await,
        }
    };
    connected.await.map_err(|source| RequestError::Connect {
        address: address.to_owned(),
        source,
    })
}

impl Asked<'_> {
    pub(super) fn request(self, address: &str) -> Result<Request<Full<Bytes>>, http::Error> {
        let Asked { path, body, token } = self;
        let mut request = Request::builder().uri(path).header(header::HOST, address);
        if body.is_some() {
            request = request
                .method(Method::POST)
                .header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let bytes = body.map_or_else(Bytes::new, |json| Bytes::from(json.to_string()));
        request.body(Full::new(bytes))
    }
}

pub(super) fn broken(
    address: &str,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> RequestError {
    RequestError::Broken {
        address: address.to_owned(),
        source: source.into(),
    }
}

async fn exchange(
    address: &str,
    trust: Option<&Trust>,
    asked: Asked<'_>,
) -> Result<(StatusCode, Bytes), RequestError> {
    let broken = |source: Box<dyn std::error::Error + Send + Sync>| broken(address, source);
    let stream = connect(address, trust).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| broken(error.into()))?;
    let request = asked
        .request(address)
        .map_err(|error| broken(error.into()))?;
    let answer = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
            .collect()
            .await?;
        Ok((status, body.to_bytes()))
    };
    // The connection is polled here instead of in its own task, so it ends with this request.
    tokio::pin!(connection, answer);
    let mut driving = true;
    loop {
        tokio::select! {
            biased;
            outcome = &mut answer => return outcome.map_err(broken),
            ended = &mut connection, if driving => {
                driving = false;
                if let Err(error) = ended {
                    return Err(broken(error.into()));
                }
            }
        }
    }
}
