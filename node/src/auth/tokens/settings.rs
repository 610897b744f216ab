//! The settings for verifying client tokens. They are part of the document.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use roomcast_platform::https::{is_http, is_loopback, redacted, uses_tls};
use roomcast_types::limits;

use super::IdentityPrefixes;
use crate::auth::jwt::{Expected, Keys, SUBJECT};

/// The sources of verification keys for client tokens, and the claims that tokens must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JwtSettings {
    /// The identity providers, each written as the `iss` claim of its tokens.
    pub(crate) issuers: Vec<String>,
    /// The key sets that replace OpenID discovery.
    pub(crate) jwks_urls: Vec<JwksUrl>,
    /// The claim that identifies the user.
    pub(crate) identity_claim: String,
    /// What precedes the identities of each provider.
    pub(crate) identity_prefixes: IdentityPrefixes,
    /// The accepted audiences. A token must match one of them, unless the list is empty.
    pub(crate) audience: Vec<Expected>,
    /// The secrets that the application's server signs tokens with.
    pub(crate) secrets: Option<Arc<Keys>>,
    /// The public keys that verify tokens.
    pub(crate) public: Option<Arc<Keys>>,
    /// The cookie that may carry a token.
    pub(crate) cookie: Option<TokenCookie>,
    /// The longest lifetime of a token, and thus the duration of a revocation.
    pub(crate) lifetime_max: Duration,
}

/// The settings of an empty document, which disable tokens.
impl Default for JwtSettings {
    fn default() -> Self {
        Self {
            issuers: Vec::new(),
            jwks_urls: Vec::new(),
            identity_claim: SUBJECT.to_owned(),
            identity_prefixes: IdentityPrefixes::default(),
            audience: Vec::new(),
            secrets: None,
            public: None,
            cookie: None,
            lifetime_max: limits::REVOCATION_KEPT,
        }
    }
}

impl JwtSettings {
    /// Whether any source of keys is configured. Without one, tokens are disabled.
    pub(crate) fn is_given(&self) -> bool {
        !self.issuers.is_empty() || self.secrets.is_some() || self.public.is_some()
    }

    /// The URL that replaces OpenID discovery for an issuer.
    pub(crate) fn jwks_url(&self, issuer: &str) -> Option<&Uri> {
        let found = self.jwks_urls.iter().find(|it| it.issuer == issuer);
        found.map(|it| &it.url)
    }
}

/// A cookie that carries a token. The client port removes it from the requests of foreign pages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TokenCookie {
    /// The cookie's name.
    pub(crate) name: String,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct JwksUrl {
    pub(crate) issuer: String,
    pub(crate) url: Uri,
}

impl fmt::Debug for JwksUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.issuer, redacted(&self.url))
    }
}

/// Whether keys can be fetched from `url` without risk of tampering: over TLS or from loopback.
pub(crate) fn is_safe_source(url: &Uri) -> bool {
    is_http(url) && (uses_tls(url) || is_loopback(url))
}
