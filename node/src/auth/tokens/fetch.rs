//! Asks a provider for its keys (OpenID Connect Discovery 1.0, 4). Where to ask comes from the
//! configuration alone, never from a token.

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
use serde::Deserialize;

use crate::auth::jwt::Keys;
use crate::config::is_safe_source;
use roomcast_base::https;
use roomcast_base::logging::with_causes;

const CONFIGURATION: &str = "/.well-known/openid-configuration";
/// Bytes of an answer; providers' have 1 to 10 KB.
const ANSWER_BYTES_MAX: usize = 512 * 1024;
/// Characters of what a provider says that are shown.
const SHOWN_MAX: usize = 200;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const AGENT: &str = concat!("roomcast/", env!("CARGO_PKG_VERSION"));

/// Makes the requests to all providers.
#[derive(Debug)]
pub(super) struct Client {
    http: legacy::Client<HttpsConnector<HttpConnector>, Empty<Bytes>>,
}

/// What of a provider's configuration matters here.
#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
}

impl Client {
    /// # Errors
    /// When an issuer is reached over TLS and this machine has no root certificates.
    pub(super) fn new(issuers: &[String]) -> io::Result<Self> {
        let is_secured = issuers.iter().any(|issuer| issuer.starts_with("https:"));
        let http = legacy::Client::builder(TokioExecutor::new())
            // The next request comes in five minutes.
            .pool_max_idle_per_host(0)
            .build(https::connector(is_secured, CONNECT_TIMEOUT)?);
        Ok(Self { http })
    }

    /// The keys of an issuer. The error says what it did wrong.
    pub(super) async fn keys(&self, issuer: &str) -> Result<Keys, String> {
        let base = issuer.strip_suffix('/').unwrap_or(issuer);
        let text = self.get(&format!("{base}{CONFIGURATION}"), issuer).await?;
        let address = keys_address(&text, issuer)?;
        let text = self.get(&address, issuer).await?;
        Keys::set(&text).map_err(|wrong| format!("{} {wrong}", shown(&address)))
    }

    async fn get(&self, address: &str, issuer: &str) -> Result<String, String> {
        let wrong = |why: &str| format!("{} {why}", shown(address));
        let url: Uri = address.parse().map_err(|_| wrong("is no URL"))?;
        if !may_ask(&url, issuer) {
            return Err(wrong("is no address to fetch keys from: it has no TLS"));
        }
        let request = Request::get(url)
            .header(ACCEPT, "application/json")
            .header(USER_AGENT, AGENT)
            .body(Empty::new())
            .map_err(|error| error.to_string())?;
        let answer = self.http.request(request).await;
        let answer = answer.map_err(|error| wrong(&with_causes(&error)))?;
        match answer.status() {
            StatusCode::OK => {}
            status if status.is_redirection() => {
                return Err(wrong("answers with a redirect, which is not followed"));
            }
            status => return Err(wrong(&format!("answers with status {status}"))),
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX);
        let body = body.collect().await;
        let body = body.map_err(|error| wrong(&format!("cannot be read: {error}")))?;
        String::from_utf8(body.to_bytes().into()).map_err(|_| wrong("is no text"))
    }
}

/// Whether an issuer's keys may be fetched from there. One that is elsewhere must not make this
/// node ask its own machine.
fn may_ask(url: &Uri, issuer: &str) -> bool {
    let is_secured = url.scheme_str() == Some("https");
    is_safe_source(url) && (is_secured || issuer.starts_with("http:"))
}

/// Where an issuer's keys are, as its configuration says.
pub(super) fn keys_address(configuration: &str, issuer: &str) -> Result<String, String> {
    let told: Configuration = serde_json::from_str(configuration)
        .map_err(|_| format!("its {CONFIGURATION} is no OpenID configuration"))?;
    if told.issuer != issuer {
        let name = shown(&told.issuer);
        return Err(format!(
            "it calls itself {name}: write it so in jwt-issuers"
        ));
    }
    Ok(told.jwks_uri)
}

/// What others wrote, as far as it fits a line of the log.
fn shown(text: &str) -> String {
    let start: String = text.chars().take(SHOWN_MAX).collect();
    start.escape_debug().to_string()
}

#[cfg(test)]
mod tests;
