//! Fetches a provider's keys (OpenID Connect Discovery 1.0, 4).
//!
//! The issuer's URL comes only from the configuration, never from a token.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::header::ACCEPT;
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Limited};
use roomcast_platform::https::{self, Proxies, redacted, uses_tls};
use serde::Deserialize;

use super::settings::{JwtSettings, is_safe_source};
use crate::auth::jwt::Keys;

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// The maximum size of a response. Providers send 1 to 10 KB.
const RESPONSE_BYTES_MAX: usize = 512 * 1024;
/// The maximum number of characters from a provider that an error quotes.
const QUOTED_CHARS_MAX: usize = 200;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The HTTP client for all providers.
#[derive(Debug)]
pub(super) struct Client {
    http: https::Client,
}

/// The relevant fields of a provider's discovery document.
#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    jwks_uri: String,
}

impl Client {
    /// Creates the client. Fails if an issuer uses TLS and this machine has no root certificates.
    pub(super) fn new(config: &JwtSettings, ca_file: Option<&Path>) -> io::Result<Self> {
        let mut needs_tls = false;
        for issuer in &config.issuers {
            let url = config.jwks_url(issuer);
            needs_tls |= url.map_or(issuer.starts_with("https:"), uses_tls);
        }
        let http = https::Client::new(needs_tls, ca_file, Proxies::from_env(), CONNECT_TIMEOUT)?;
        Ok(Self { http })
    }

    /// Fetches the keys of an issuer, by discovery unless their URL is given. Also returns the key
    /// set's JSON.
    pub(super) async fn keys(
        &self,
        issuer: &str,
        url: Option<Uri>,
    ) -> Result<(Keys, String), String> {
        let url = match url {
            Some(url) => url,
            None => {
                let base = issuer.strip_suffix('/').unwrap_or(issuer);
                let url = checked_url(&format!("{base}{DISCOVERY_PATH}"), issuer)?;
                checked_url(&find_jwks_uri(&self.get(&url).await?, issuer)?, issuer)?
            }
        };
        let text = self.get(&url).await?;
        let keys = Keys::set(&text).map_err(|why| self.problem(&url, &why))?;
        Ok((keys, text))
    }

    fn problem(&self, url: &Uri, why: &str) -> String {
        format!("{} {why}", quoted(&self.http.describe(url)))
    }

    async fn get(&self, url: &Uri) -> Result<String, String> {
        let problem = |why: &str| self.problem(url, why);
        let request = Request::get(url)
            .header(ACCEPT, "application/json, application/jwk-set+json")
            .body(Bytes::new())
            .map_err(|error| error.to_string())?;
        let response = self.http.send(request).await;
        let response = response.map_err(|error| problem(&error.message))?;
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

/// Parses a URL of the discovery process, and checks that it may be fetched.
fn checked_url(address: &str, issuer: &str) -> Result<Uri, String> {
    let why = match address.parse() {
        Ok(url) if may_fetch(&url, issuer) => return Ok(url),
        Ok(_) => "does not use TLS, so keys are not fetched from it",
        Err(_) => "is not a valid URL",
    };
    Err(format!("{} {why}", quoted(&redacted(address))))
}

/// Whether an issuer's keys may be fetched from `url`. A remote issuer must not be able to make
/// this node send requests to its own machine.
fn may_fetch(url: &Uri, issuer: &str) -> bool {
    is_safe_source(url) && (uses_tls(url) || issuer.starts_with("http:"))
}

/// Returns the `jwks_uri` of a discovery document, after checking the document's issuer.
pub(super) fn find_jwks_uri(configuration: &str, issuer: &str) -> Result<String, String> {
    let document: DiscoveryDocument = serde_json::from_str(configuration)
        .map_err(|_| format!("its {DISCOVERY_PATH} is not a valid OpenID configuration"))?;
    if document.issuer != issuer {
        let name = quoted(&document.issuer);
        return Err(format!(
            "the provider's issuer is {name}: use exactly that value in jwt_issuers, and set \
             jwt_jwks_urls if discovery does not work at that address"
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
