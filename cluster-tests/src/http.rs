//! Sends single HTTP requests, each on a new connection: probes, status, metrics and long-polling.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, AUTHORIZATION, CONNECTION, HOST, HeaderValue, RETRY_AFTER,
};
use hyper_util::rt::TokioIo;
use roomcast_testkit::wire::WireError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::credentials::Endpoint;

/// The request timeout. A paused node accepts connections but never responds. A publish may wait
/// for an election, but the server responds within 5 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The connection failed or broke.
    #[error("cannot connect")]
    Connect(#[from] std::io::Error),
    /// The response was not valid HTTP.
    #[error("http failed")]
    Protocol(#[from] hyper::Error),
    /// The request could not be built.
    #[error("bad request")]
    Request(#[from] hyper::http::Error),
    /// The request timed out.
    #[error("no answer in time")]
    Timeout,
}

impl From<HttpError> for WireError {
    fn from(error: HttpError) -> Self {
        Self::Http(Box::new(error))
    }
}

/// An HTTP response.
#[derive(Debug)]
pub struct Answer {
    /// HTTP status code.
    pub status: u16,
    /// The whole body, lossily as text.
    pub body: String,
    /// The `Retry-After` header.
    pub retry_after: Option<String>,
    /// The `Access-Control-Allow-Origin` header.
    pub allowed_origin: Option<String>,
}

/// GET.
///
/// # Errors
/// When there is no response.
pub async fn get(to: impl Into<Endpoint>, path: &str) -> Result<Answer, HttpError> {
    get_within(to, path, REQUEST_TIMEOUT).await
}

/// GET with a custom timeout, for long-polling.
///
/// # Errors
/// When there is no response in time.
pub async fn get_within(
    to: impl Into<Endpoint>,
    path: &str,
    within: Duration,
) -> Result<Answer, HttpError> {
    let request = Request::get(path).body(Full::default())?;
    send(to, request, within).await
}

/// GET with a header's name and value.
///
/// # Errors
/// When there is no response.
pub async fn get_with_header(
    to: impl Into<Endpoint>,
    path: &str,
    (name, value): (&str, &str),
) -> Result<Answer, HttpError> {
    let request = Request::get(path).header(name, value);
    send(to, request.body(Full::default())?, REQUEST_TIMEOUT).await
}

/// POST with a JSON body.
///
/// # Errors
/// When there is no response.
pub async fn post(to: impl Into<Endpoint>, path: &str, body: &str) -> Result<Answer, HttpError> {
    post_as(to, path, "application/json", body).await
}

/// Like [`post`], for a request that may take longer.
///
/// # Errors
/// As [`post`].
pub async fn post_within(
    to: impl Into<Endpoint>,
    path: &str,
    body: &str,
    within: Duration,
) -> Result<Answer, HttpError> {
    let request = Request::post(path)
        .header("content-type", "application/json")
        .body(Full::new(Bytes::copy_from_slice(body.as_bytes())))?;
    send(to, request, within).await
}

/// POST with a body of the given content type.
///
/// # Errors
/// When there is no response.
pub async fn post_as(
    to: impl Into<Endpoint>,
    path: &str,
    content_type: &str,
    body: &str,
) -> Result<Answer, HttpError> {
    let body = Full::new(Bytes::copy_from_slice(body.as_bytes()));
    let request = Request::post(path)
        .header("content-type", content_type)
        .body(body)?;
    send(to, request, REQUEST_TIMEOUT).await
}

async fn send(
    to: impl Into<Endpoint>,
    request: Request<Full<Bytes>>,
    within: Duration,
) -> Result<Answer, HttpError> {
    timeout(within, connect(to.into(), request))
        .await
        .map_err(|_| HttpError::Timeout)?
}

async fn connect(to: Endpoint, mut request: Request<Full<Bytes>>) -> Result<Answer, HttpError> {
    let value = |text: String| HeaderValue::try_from(text).map_err(hyper::http::Error::from);
    request
        .headers_mut()
        .insert(HOST, value(to.addr.to_string())?);
    let Some(credentials) = to.credentials else {
        return exchange(TcpStream::connect(to.addr).await?, request).await;
    };
    // The client port would take the header for a client's token.
    if !request.uri().path().starts_with("/socket.io/") {
        let token = value(format!("Bearer {}", credentials.api_token))?;
        request.headers_mut().entry(AUTHORIZATION).or_insert(token);
    }
    exchange(credentials.connect(to.addr).await?, request).await
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    mut request: Request<Full<Bytes>>,
) -> Result<Answer, HttpError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let close = HeaderValue::from_static("close");
    request.headers_mut().insert(CONNECTION, close);
    let exchange = async {
        let response = sender.send_request(request).await?;
        let status = response.status().as_u16();
        let [retry_after, allowed_origin] = [RETRY_AFTER, ACCESS_CONTROL_ALLOW_ORIGIN]
            .map(|name| Some(response.headers().get(name)?.to_str().ok()?.to_owned()));
        let body = response.into_body().collect().await?.to_bytes();
        Ok(Answer {
            status,
            body: String::from_utf8_lossy(&body).into_owned(),
            retry_after,
            allowed_origin,
        })
    };
    tokio::pin!(connection);
    tokio::pin!(exchange);
    tokio::select! {
        biased;
        answer = &mut exchange => answer,
        ended = &mut connection => {
            ended?;
            exchange.await
        }
    }
}

/// Sum of all samples of a metric whose labels contain every one of `labels` (`name="value"`).
#[must_use]
pub fn metric(text: &str, name: &str, labels: &[&str]) -> f64 {
    let sample = |line: &str| {
        let (series, value) = line.rsplit_once(' ')?;
        let (series_name, series_labels) = series.split_once('{').unwrap_or((series, ""));
        let matches =
            series_name == name && labels.iter().all(|label| series_labels.contains(label));
        matches.then(|| value.parse::<f64>().ok()).flatten()
    };
    text.lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(sample)
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_summed_over_the_series_that_match() {
        let text = "# HELP a_total x\na_total{r=\"x\",n=\"1\"} 2\na_total{r=\"x\"} 3\n\
                    a_total{r=\"y\"} 5\na_totals 7\nb 1.5\n";
        assert_eq!(metric(text, "a_total", &["r=\"x\""]), 5.0);
        assert_eq!(metric(text, "a_total", &[]), 10.0);
        assert_eq!(metric(text, "b", &[]), 1.5);
        assert_eq!(metric(text, "c", &[]), 0.0);
    }
}
