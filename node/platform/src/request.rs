//! Sends one HTTP/1 request on a connection of its own.
//!
//! The command line, readiness probes and the Kubernetes client use it. Unlike `https`, it never
//! uses a proxy, and it connects through `edge`.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::Value;

use crate::edge::TcpStream;
use crate::tls::{MaybeTlsStream, Trust};

/// The maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

type Connection = http1::Connection<TokioIo<MaybeTlsStream>, Full<Bytes>>;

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

    /// Builds the request for a server at this address.
    fn into_http(self, address: &str) -> Result<Request<Full<Bytes>>, http::Error> {
        let ApiRequest { path, body, token } = self;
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
    match tokio::time::timeout(timeout, exchange(address, trust, api_request)).await {
        Ok(outcome) => outcome,
        Err(_) => Err(RequestError::Timeout {
            address: address.to_owned(),
            after: timeout,
        }),
    }
}

/// Connects to the address, over TLS if `trust` is given. Returns the connection and the response,
/// which makes progress only while the caller polls the connection.
///
/// # Errors
/// The connection or the TLS handshake failed, or the request is invalid.
pub async fn start(
    address: &str,
    trust: Option<&Trust>,
    api_request: ApiRequest<'_>,
) -> Result<
    (
        Connection,
        impl Future<Output = hyper::Result<Response<Incoming>>> + use<>,
    ),
    RequestError,
> {
    let connected = async {
        let stream = TcpStream::connect(address).await?;
        match trust {
            None => Ok(MaybeTlsStream::Plain(stream)),
            Some(trust) => trust.secure(address, stream).await,
        }
    };
    let stream = connected.await.map_err(|source| RequestError::Connect {
        address: address.to_owned(),
        source,
    })?;
    let handshake = http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| broken(address, error))?;
    let request = api_request.into_http(address);
    let request = request.map_err(|error| broken(address, error))?;
    let response = async move { sender.send_request(request).await };
    Ok((connection, response))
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

async fn exchange(
    address: &str,
    trust: Option<&Trust>,
    api_request: ApiRequest<'_>,
) -> Result<(StatusCode, Bytes), RequestError> {
    let broken = |source: Box<dyn std::error::Error + Send + Sync>| broken(address, source);
    let (connection, response) = start(address, trust, api_request).await?;
    let receiving = async {
        let response = response.await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
            .collect()
            .await?;
        Ok((status, body.to_bytes()))
    };
    // The connection is polled here instead of in its own task, so it ends with this request.
    tokio::pin!(connection, receiving);
    let mut driving = true;
    loop {
        tokio::select! {
            biased;
            outcome = &mut receiving => return outcome.map_err(broken),
            ended = &mut connection, if driving => {
                driving = false;
                if let Err(error) = ended {
                    return Err(broken(error.into()));
                }
            }
        }
    }
}
