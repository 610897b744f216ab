//! The client for all outgoing HTTP and HTTPS requests: `hyper_util`'s pool, with `hyper_rustls`.
//!
//! `reqwest` wraps the same crates, but cannot bound a connection's read buffer. With that bound,
//! large responses of webhooks stay within the memory limit (see `BUFFER_BYTES_MAX`).
//!
//! - `proxies`: selects the proxy for a URL from the environment.
//! - `connector`: opens connections, directly or through a proxy.
//! - `url`: sends and hides the credentials in a URL.

mod connector;
mod proxies;
#[cfg(test)]
mod tests;
mod url;

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use connector::Connector;
use http::header::{AUTHORIZATION, PROXY_AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
pub use proxies::Proxies;
use roomcast_types::limits;
use rustls::RootCertStore;
pub use url::{is_http, is_loopback, redacted, uses_tls};

use crate::logging::with_causes;
use crate::tls::Trust;

const AGENT: &str = concat!("roomcast/", env!("CARGO_PKG_VERSION"));

/// The read buffer of a connection, which also bounds a response's headers. With hyper's 400 KiB,
/// the connections that wait for a pool took over 100 MiB.
const BUFFER_BYTES_MAX: usize = 32 * 1024;

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct SendError {
    /// Names the causes, and contains no credentials.
    pub message: String,
    /// Whether no connection was opened, so that the request's content cannot be the cause.
    pub is_unreachable: bool,
    /// Whether TLS rejected the server, for example its certificate. A retry does not help then.
    pub is_tls_mismatch: bool,
}

impl From<String> for SendError {
    fn from(message: String) -> Self {
        Self {
            message,
            is_unreachable: false,
            is_tls_mismatch: false,
        }
    }
}

/// An HTTP/1.1 client with a connection pool. It follows no redirects.
#[derive(Debug)]
pub struct Client {
    http: legacy::Client<HttpsConnector<Connector>, Full<Bytes>>,
    proxies: Arc<Proxies>,
}

impl Client {
    /// Creates a client that trusts this machine's CAs and those in `ca_file`. Blocks.
    ///
    /// # Errors
    /// `ca_file` is invalid, or `needs_tls` is set and there are no root certificates.
    pub fn new(
        needs_tls: bool,
        ca_file: Option<&Path>,
        proxies: Proxies,
        connect_timeout: Duration,
    ) -> io::Result<Self> {
        let roots = match ca_file {
            Some(path) => crate::tls::roots(path)
                .map_err(|problem| io::Error::other(format!("`{}` {problem}", path.display())))?,
            None => RootCertStore::empty(),
        };
        let trust = Trust::system_and(roots, needs_tls).map_err(io::Error::other)?;
        Ok(Self::trusting(trust, proxies, Some(connect_timeout)))
    }

    pub(crate) fn trusting(
        Trust(tls): Trust,
        proxies: Proxies,
        connect_timeout: Option<Duration>,
    ) -> Self {
        let proxies = Arc::new(proxies);
        let connector = Connector::new(Arc::clone(&tls), Arc::clone(&proxies), connect_timeout);
        let http = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(limits::WEBHOOK_IDLE_TIMEOUT)
            .http1_max_buf_size(BUFFER_BYTES_MAX)
            .build(HttpsConnector::from((connector, tls)));
        Self { http, proxies }
    }

    /// Sends a request. A user and password in its URL are sent as Basic authentication.
    ///
    /// # Errors
    /// No response arrived.
    pub async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Incoming>, SendError> {
        if let Some((url, credentials)) = url::split_credentials(request.uri()) {
            *request.uri_mut() = url;
            request.headers_mut().insert(AUTHORIZATION, credentials);
        }
        let agent = HeaderValue::from_static(AGENT);
        request.headers_mut().insert(USER_AGENT, agent);
        // Inside a tunnel, this header would reach the server instead of the proxy.
        if !uses_tls(request.uri())
            && let Some(proxy) = self.proxies.select(request.uri())
            && let Some(credentials) = proxy.basic_auth()
        {
            let headers = request.headers_mut();
            headers.insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        let response = self.http.request(request.map(Full::new)).await;
        response.map_err(|error| {
            // The client's own message only says at which step it failed.
            let mut message = with_causes(error.source().unwrap_or(&error));
            if message.contains("UnknownIssuer") {
                message += " (the certificate is not from a trusted CA)";
            }
            SendError {
                message,
                is_unreachable: error.is_connect(),
                is_tls_mismatch: is_of_tls(&error),
            }
        })
    }

    /// Describes a destination for a log line: the URL without credentials, and its proxy.
    pub fn describe(&self, url: &Uri) -> String {
        match self.proxies.select(url) {
            Some(proxy) => format!("{} (through the proxy {})", redacted(url), proxy.uri()),
            None => redacted(url),
        }
    }
}

fn is_of_tls(error: &(dyn Error + 'static)) -> bool {
    // The `source` of an I/O error skips the error that it wraps.
    match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().is_some_and(|inner| is_of_tls(inner)),
        None => error.is::<rustls::Error>() || error.source().is_some_and(is_of_tls),
    }
}

/// Parses `Retry-After` as seconds or as a date (RFC 9110, 10.2.3). Other values are ignored.
pub fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let delay = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = delay.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(delay).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}
