//! Settings that adapt a node to its identity providers.

use std::fmt;
use std::path::{Path, PathBuf};

use http::Uri;
use roomcast_platform::https::{is_loopback, redacted, uses_tls};

use super::pairs;
use super::reader::{Invalid, Reader};
use crate::auth::jwt::SUBJECT;

const ISSUERS_FORM: &str = "URLs separated by commas, each exactly equal to the `iss` claim of \
    its tokens (a trailing slash matters), for example https://acme.eu.auth0.com/; an issuer that \
    is not an HTTPS URL needs jwt-jwks-urls";
const JWKS_FORM: &str = "the URL of the key set if jwt-issuers has one issuer, or ISSUER=URL \
    pairs separated by commas";

/// The settings for which the released `JwtConfig` has no fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProviderConfig {
    jwks_urls: Vec<JwksUrl>,
    /// The identity claim, unless it is `sub`.
    pub(crate) identity_claim: Option<String>,
    /// Additional CAs for providers, webhooks and the trace collector.
    pub(crate) ca_file: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq)]
struct JwksUrl {
    issuer: String,
    url: Uri,
}

impl fmt::Debug for JwksUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.issuer, redacted(&self.url))
    }
}

impl ProviderConfig {
    /// The URL that replaces OpenID discovery for an issuer.
    pub(crate) fn jwks_url(&self, issuer: &str) -> Option<&Uri> {
        let found = self.jwks_urls.iter().find(|it| it.issuer == issuer);
        found.map(|it| &it.url)
    }

    /// Reads these settings and the issuers, which are validated together.
    pub(super) fn read(reader: &mut Reader) -> (Self, Vec<String>) {
        let listed = reader
            .explicit_text("jwt-issuers")
            .unwrap_or_default()
            .to_owned();
        let listed: Vec<&str> = pairs::items(&listed).collect();
        let jwks_urls = reader.optional("jwt-jwks-urls", |text| jwks_urls(text, &listed));
        let claim = reader.value("jwt-identity-claim", identity_claim);
        let config = Self {
            jwks_urls: jwks_urls.unwrap_or_default(),
            identity_claim: Some(claim).filter(|claim| claim != SUBJECT),
            ca_file: reader.optional("outgoing-ca-file", ca_file),
        };
        let issuers = reader.optional("jwt-issuers", |text| config.issuers(text));
        (config, issuers.unwrap_or_default())
    }

    pub(super) fn issuers(&self, text: &str) -> Result<Vec<String>, Invalid> {
        let mut issuers: Vec<String> = Vec::new();
        for issuer in pairs::items(text) {
            let reject = |problem: String| Err((problem, ISSUERS_FORM.to_owned()));
            match issuer.parse::<Uri>() {
                // Without discovery, the issuer is only a name.
                _ if self.jwks_url(issuer).is_some() => {}
                Ok(url) if !issuer.contains(['?', '#', '@']) && is_safe_source(&url) => {}
                Ok(url) if url.scheme_str() == Some("http") => {
                    return reject(format!("has `{issuer}`, which does not use HTTPS"));
                }
                _ => return reject(format!("has `{issuer}`, which is not a valid issuer URL")),
            }
            if issuers.iter().any(|known| known == issuer) {
                return reject(format!("lists `{issuer}` twice"));
            }
            issuers.push(issuer.to_owned());
        }
        match issuers.is_empty() {
            true => Err(("is empty".to_owned(), ISSUERS_FORM.to_owned())),
            false => Ok(issuers),
        }
    }
}

/// Whether keys can be fetched from `url` without risk of tampering: over TLS or from loopback.
pub(crate) fn is_safe_source(url: &Uri) -> bool {
    is_http(url) && (uses_tls(url) || is_loopback(url))
}

/// Whether `url` is an HTTP or HTTPS URL with a host.
pub(super) fn is_http(url: &Uri) -> bool {
    matches!(url.scheme_str(), Some("http" | "https"))
        && url.host().is_some_and(|it| !it.is_empty())
}

fn jwks_urls(text: &str, issuers: &[&str]) -> Result<Vec<JwksUrl>, Invalid> {
    let reject = |problem: String| Err((problem, JWKS_FORM.to_owned()));
    let mut all: Vec<JwksUrl> = Vec::new();
    for item in pairs::items(text) {
        // A URL's query may contain `=` too.
        let pair = item
            .split_once('=')
            .filter(|(name, _)| !name.contains('?') && !name.contains('@'));
        let pair = pair.filter(|(name, url)| url.contains("://") || issuers.contains(&name.trim()));
        let (issuer, url) = match (pair, issuers) {
            (Some((issuer, url)), _) => (issuer.trim(), url.trim()),
            (None, [only]) => (*only, item),
            (None, _) => return reject(format!("has `{item}` without an issuer")),
        };
        if !issuers.contains(&issuer) {
            return reject(format!("has `{issuer}`, which is not in jwt-issuers"));
        }
        if all.iter().any(|known| known.issuer == issuer) {
            return reject(format!("has two URLs for `{issuer}`"));
        }
        let Some(url) = url.parse().ok().filter(is_http) else {
            return reject(format!("has `{url}`, which is not an HTTP or HTTPS URL"));
        };
        let issuer = issuer.to_owned();
        all.push(JwksUrl { issuer, url });
    }
    Ok(all)
}

/// Validates the name of the identity claim. The claims that describe the token itself would give
/// all users one identity, or a new identity with each token.
pub(crate) fn identity_claim(text: &str) -> Result<String, Invalid> {
    let is_separator = |c: char| c.is_whitespace() || ",{}".contains(c);
    if ["", "iss", "aud", "exp", "nbf", "iat", "jti"].contains(&text) || text.contains(is_separator)
    {
        let expected = "the name of one claim, for example user_id".to_owned();
        return Err((
            format!("`{text}` is not a claim that identifies a user"),
            expected,
        ));
    }
    Ok(text.to_owned())
}

fn ca_file(path: &str) -> Result<PathBuf, Invalid> {
    let expected = "a PEM file with CA certificates";
    match roomcast_platform::tls::roots(Path::new(path)) {
        Ok(_) => Ok(path.into()),
        Err(problem) => Err((format!("`{path}` {problem}"), expected.to_owned())),
    }
}
