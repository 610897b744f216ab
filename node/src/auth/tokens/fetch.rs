//! Fetches a provider's keys (OpenID Connect Discovery 1.0, 4).
//!
//! The issuer's URL comes only from the configuration, never from a token.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use roomcast_base::https;
use roomcast_base::logging::with_causes;
use serde::Deserialize;

use crate::auth::jwt::Keys;
use crate::config::is_safe_source;

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// The maximum size of a response. Providers send 1 to 10 KB.
const RESPONSE_BYTES_MAX: usize = 512 * 1024;
/// The maximum number of characters from a provider that an error quotes.
const QUOTED_CHARS_MAX: usize = 200;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const AGENT: &str = concat!("roomcast/", env!("CARGO_PKG_VERSION"));

/// The HTTP client for all providers.
#[derive(Debug)]
pub(super) struct Client {
    http: legacy::Client<HttpsConnector<HttpConnector>, Empty<Bytes>>,
}

/// The relevant fields of a provider's discovery document.
#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    jwks_uri: String,
}

impl Client {
    /// Creates the client. Fails if an issuer uses TLS and this machine has no root certificates.
    pub(super) fn new(issuers: &[String]) -> io::Result<Self> {
        let is_secured = issuers.iter().any(|issuer| issuer.starts_with("https:"));
        let http = legacy::Client::builder(TokioExecutor::new())
            // The next request is five minutes away, so idle connections are not kept.
            .pool_max_idle_per_host(0)
            .build(https::connector(is_secured, CONNECT_TIMEOUT)?);
        Ok(Self { http })
    }

    /// Fetches the keys of an issuer.
    pub(super) async fn keys(&self, issuer: &str) -> Result<Keys, String> {
        let base = issuer.strip_suffix('/').unwrap_or(issuer);
        let text = self.get(&format!("{base}{DISCOVERY_PATH}"), issuer).await?;
        let address = find_jwks_uri(&text, issuer)?;
        let text = self.get(&address, issuer).await?;
        Keys::set(&text).map_err(|problem| format!("{} {problem}", quoted(&address)))
    }

    async fn get(&self, address: &str, issuer: &str) -> Result<String, String> {
        let problem = |why: &str| format!("{} {why}", quoted(address));
        let url: Uri = address.parse().map_err(|_| problem("is not a valid URL"))?;
        if !may_fetch(&url, issuer) {
            return Err(problem("does not use TLS, so keys are not fetched from it"));
        }
        let request = Request::get(url)
            .header(ACCEPT, "application/json")
            .header(USER_AGENT, AGENT)
            .body(Empty::new())
            .map_err(|error| error.to_string())?;
        let response = self.http.request(request).await;
        let response = response.map_err(|error| problem(&with_causes(&error)))?;
        match response.status() {
            StatusCode::OK => {}
            status if status.is_redirection() => {
                return Err(problem("responded with a redirect, which is not followed"));
            }
            status => return Err(problem(&format!("responded with status {status}"))),
        }
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        let body = body.collect().await;
        let body = body.map_err(|error| problem(&format!("cannot be read: {error}")))?;
        String::from_utf8(body.to_bytes().into()).map_err(|_| problem("is not valid UTF-8"))
    }
}

/// Whether an issuer's keys may be fetched from `url`. A remote issuer must not be able to make
/// this node send requests to its own machine.
fn may_fetch(url: &Uri, issuer: &str) -> bool {
    let is_secured = url.scheme_str() == Some("https");
    is_safe_source(url) && (is_secured || issuer.starts_with("http:"))
}

/// Returns the `jwks_uri` of a discovery document, after checking the document's issuer.
pub(super) fn find_jwks_uri(configuration: &str, issuer: &str) -> Result<String, String> {
    let document: DiscoveryDocument = serde_json::from_str(configuration)
        .map_err(|_| format!("its {DISCOVERY_PATH} is not a valid OpenID configuration"))?;
    if document.issuer != issuer {
        let name = quoted(&document.issuer);
        return Err(format!(
            "the provider's issuer is {name}: use exactly that value in jwt-issuers"
        ));
    }
    Ok(document.jwks_uri)
}

/// Truncates and escapes untrusted text for a log line.
fn quoted(text: &str) -> String {
    let start: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    start.escape_debug().to_string()
}

#[cfg(test)]
mod tests;
