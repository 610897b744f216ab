//! Finds a client's token, and verifies it with the keys of the right source.
//!
//! - `provider`: keeps an OpenID provider's keys up to date.
//! - `settings`: the sources of keys, and the required claims.
//! - `fetch`: fetches a provider's keys over HTTP.
//! - `copies`: copies of those keys, for use while the provider is unreachable.
//! - `identities`: keeps the users of different providers apart.
//! - `times`: keeps tokens from escaping a revocation through their times.
//! - `outdated`: whether a later document still accepts a verified token.
//! - `key_uses`: counts the accepted tokens of each key.
//! - `secret_file`: reads a file of secrets, for the commands that sign tokens.
//!
//! [`TokenVerifier`] only establishes that a token is authentic. The policy decides what it allows.

mod copies;
mod fetch;
mod identities;
mod key_uses;
mod outdated;
mod provider;
mod secret_file;
mod settings;
mod times;

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Weak};

pub(crate) use copies::{FoundCopies, KeyCopy, KeyStore};
use fetch::Client;
use http::header::{AUTHORIZATION, COOKIE};
pub(crate) use identities::IdentityPrefixes;
use key_uses::KeyUses;
pub(crate) use outdated::Outdated;
use parking_lot::Mutex;
use provider::Provider;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use roomcast_engine::Handshake;
use roomcast_platform::clock::unix_time;
use roomcast_platform::metrics;
use roomcast_platform::shutdown::Tasks;
pub(crate) use secret_file::{jwt_secrets, jwt_signing_secret};
use serde_json::Value;
pub(crate) use settings::TokenCookie;
pub(crate) use settings::{JwksUrl, JwtSettings, is_safe_source};
use times::TokenTimes;

use crate::auth::jwt::{
    InvalidToken, Keys, LEEWAY_S, SignatureCheck, UnverifiedToken, VerifiedToken,
};

const NO_SECRET: &str =
    "it is signed with a secret (HS256), but this server has no jwt_secret_file";
const NO_ISSUER: &str = "its issuer (`iss`) is not in this server's jwt_issuers";
const ROOT_CERTIFICATES_HINT: &str =
    "install ca-certificates, or set outgoing-ca-file to a file of root certificates";
const BAD_SIGNATURE: &str = "its signature matches no key of this server";

/// Verifies clients' tokens under one set of settings. Other settings get another verifier, so its
/// cache never accepts a token that they reject.
#[derive(Debug)]
pub(crate) struct TokenVerifier {
    settings: Arc<JwtSettings>,
    providers: Vec<Arc<Provider>>,
    times: Arc<TokenTimes>,
    key_uses: Arc<KeyUses>,
    cache: TokenCache,
}

/// Why a token was not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VerifyError {
    /// The token is permanently invalid, and the client is rejected.
    Rejected {
        /// The machine-readable error code.
        code: &'static str,
        /// What is wrong, and how to fix it. Never quotes the token.
        message: String,
    },
    /// A temporary failure, such as an unreachable provider. The client should reconnect.
    Unavailable,
}

impl From<InvalidToken> for VerifyError {
    fn from(InvalidToken { code, message }: InvalidToken) -> Self {
        Self::Rejected { code, message }
    }
}

impl TokenVerifier {
    /// Shrinks the cache for a node with little memory.
    pub(crate) fn fit_cache_to(&self, memory_limit: u64) {
        let bytes = (memory_limit / 128).min(CACHE_BYTES_MAX as u64);
        self.cache.0.lock().bytes_max = bytes as usize;
    }

    /// Creates the successor of `previous`. A provider with the same issuer and URL keeps its keys
    /// and its task. Blocks only for another provider, to read the root certificates.
    ///
    /// # Errors
    /// If this machine has no root certificates to reach a provider.
    pub(crate) fn new(
        settings: &JwtSettings,
        ca_file: Option<&Path>,
        previous: Option<&Self>,
    ) -> Result<Self, String> {
        let (mut providers, mut client) = (Vec::new(), None);
        for issuer in &settings.issuers {
            let url = settings.jwks_url(issuer);
            let previous = previous.filter(|it| it.settings.jwks_url(issuer) == url);
            if let Some(kept) = previous.and_then(|it| it.provider(Some(issuer))) {
                providers.push(Arc::clone(kept));
                continue;
            }
            let shared = match client.take() {
                Some(shared) => shared,
                None => Client::new(settings, ca_file)
                    .map(Arc::new)
                    .map_err(|error| format!("jwt_issuers: {error}; {ROOT_CERTIFICATES_HINT}"))?,
            };
            providers.push(Provider::new(issuer, url.cloned(), Arc::clone(&shared)));
            client = Some(shared);
        }
        Ok(Self {
            settings: Arc::new(settings.clone()),
            providers,
            times: previous.map_or_else(Arc::default, |it| Arc::clone(&it.times)),
            key_uses: previous.map_or_else(Arc::default, |it| Arc::clone(&it.key_uses)),
            cache: TokenCache::default(),
        })
    }

    /// Starts fetching the keys of the new providers. Their tokens wait for this call.
    pub(crate) fn start(&self, store: &Arc<dyn KeyStore>, tasks: &Tasks) {
        KeyUses::announce(&self.settings);
        for provider in &self.providers {
            provider.start(store, tasks);
        }
    }

    /// Stops fetching the keys of the providers that `successor` has not taken over.
    pub(crate) fn retire(&self, successor: Option<&Self>) {
        let kept = successor.map_or(&[][..], |it| &it.providers);
        for provider in &self.providers {
            if !kept.iter().any(|it| Arc::ptr_eq(it, provider)) {
                provider.retire();
            }
        }
    }

    pub(crate) fn settings(&self) -> &Arc<JwtSettings> {
        &self.settings
    }

    /// The claim that identifies a token's user.
    pub(crate) fn identity_claim(&self) -> &str {
        &self.settings.identity_claim
    }

    /// Fails while this node is still searching for the first keys of a provider.
    pub(crate) fn ready(&self) -> Result<(), String> {
        match self.providers.iter().find(|it| !it.is_settled()) {
            Some(provider) => Err(format!(
                "this node is waiting for the keys of the token provider {}",
                provider.issuer()
            )),
            None => Ok(()),
        }
    }

    /// Returns the providers' latest known responses, for other nodes.
    pub(crate) fn key_copies(&self) -> Vec<KeyCopy> {
        self.providers.iter().filter_map(|it| it.copy()).collect()
    }

    /// Returns the token of a connect request, if it has one.
    pub(crate) fn find_token(
        &self,
        auth: &Value,
        handshake: &Handshake,
    ) -> Result<Option<String>, VerifyError> {
        find_in_request(auth, handshake, self.settings.cookie.as_ref())
    }

    /// Verifies a token's signature, times and audience. May wait for the provider's keys.
    pub(crate) async fn verify(&self, token: &str) -> Result<Arc<VerifiedToken>, VerifyError> {
        let checked = self.verify_at(token, unix_time().as_secs()).await;
        let outcome = match &checked {
            Ok(token) => {
                self.key_uses.count(token.signer, &self.settings);
                "verified"
            }
            Err(VerifyError::Rejected { code, .. }) => *code,
            Err(VerifyError::Unavailable) => "later",
        };
        metrics::token_checks(outcome).increment(1);
        checked
    }

    /// Whether the key that signed a token is known to have been removed from its source.
    pub(crate) fn is_key_removed(&self, token: &VerifiedToken) -> bool {
        self.lacks_key(token.signer, self.provider_of(token))
    }

    /// Returns a token's issuer, if it is one of the providers.
    pub(crate) fn provider_of(&self, token: &VerifiedToken) -> Option<&str> {
        if self.providers.is_empty() {
            return None;
        }
        let issuer = token.claims.find("iss")?;
        Some(self.provider(issuer.as_str())?.issuer())
    }

    /// Whether the key with this fingerprint is known to be missing from its source.
    pub(crate) fn lacks_key(&self, signer: u64, provider: Option<&str>) -> bool {
        match self.provider(self.settings.provider_of(signer, provider)) {
            Some(provider) => !provider.may_have_key(signer),
            None => self.settings.lacks_source(signer, None),
        }
    }

    fn provider(&self, issuer: Option<&str>) -> Option<&Arc<Provider>> {
        self.providers
            .iter()
            .find(|provider| Some(provider.issuer()) == issuer)
    }

    async fn verify_at(&self, text: &str, now_s: u64) -> Result<Arc<VerifiedToken>, VerifyError> {
        let digest = Digest::of(text);
        if let Some(verified) = self.cache.get(&digest) {
            verified.check(now_s)?;
            return Ok(verified);
        }
        let token = UnverifiedToken::read(text)?.identified_by(self.identity_claim());
        token.check(&self.settings.audience, now_s)?;
        let (mut verified, keys) = self.verify_signature(text, token).await?;
        (self.times).admit(&mut verified, self.settings.lifetime_max, now_s)?;
        let verified = Arc::new(verified);
        let entry = (Arc::clone(&verified), Arc::downgrade(&keys));
        let bytes = CACHE_ENTRY_BYTES + verified.claims.bytes();
        self.cache.insert(digest, bytes, entry, now_s);
        Ok(verified)
    }

    /// Verifies the signature with the keys of the one source that may have signed the token. A
    /// secret never verifies a provider's token, and a provider's keys never verify another
    /// provider's token.
    async fn verify_signature(
        &self,
        text: &str,
        token: UnverifiedToken<'_>,
    ) -> Result<(VerifiedToken, Arc<Keys>), VerifyError> {
        let keys = if token.uses_secret() {
            let secrets = self.settings.secrets.as_ref();
            secrets.ok_or_else(|| InvalidToken::invalid(NO_SECRET))?
        } else {
            if let Some(provider) = self.provider(token.issuer()) {
                drop(token);
                let claim = self.identity_claim();
                let (mut verified, keys) = provider.verify_signature(text, claim).await?;
                let prefixes = &self.settings.identity_prefixes;
                prefixes.apply(provider.issuer(), claim, &mut verified)?;
                return Ok((verified, keys));
            }
            let public = self.settings.public.as_ref();
            public.ok_or_else(|| self.rejection(&token, NO_ISSUER))?
        };
        match token.verify_signature(keys) {
            SignatureCheck::Valid(verified) => Ok((verified, Arc::clone(keys))),
            SignatureCheck::Invalid => Err(self.rejection(&token, BAD_SIGNATURE).into()),
            SignatureCheck::UnknownKey => {
                let error = self.rejection(&token, BAD_SIGNATURE);
                Err(token.without_key(error).into())
            }
        }
    }

    /// Rejects a token for `why`, unless a trailing slash kept it from its provider's keys.
    fn rejection(&self, token: &UnverifiedToken<'_>, why: &str) -> InvalidToken {
        let issuer = token.issuer().filter(|_| !token.uses_secret());
        let remedy = self.providers.iter().find_map(|provider| {
            let (listed, issuer) = (provider.issuer(), issuer?);
            if listed.strip_suffix('/') == Some(issuer) {
                return Some("remove the trailing slash from");
            }
            (issuer.strip_suffix('/') == Some(listed)).then_some("add a trailing slash to")
        });
        match remedy {
            Some(remedy) => InvalidToken::invalid(format!(
                "{NO_ISSUER}; to accept it, {remedy} the listed issuer"
            )),
            None => InvalidToken::invalid(why),
        }
    }
}

/// The handshake header that names the cookies which the client port has removed.
pub(crate) const REMOVED_COOKIES: &str = "roomcast-removed-cookies";
/// The error code for a cookie that was sent by a page of another origin.
const ORIGIN_FORBIDDEN: &str = "origin_forbidden";
/// Query parameters in which clients commonly put a token.
pub(super) const TOKEN_QUERY_PARAMETERS: [&str; 3] = ["token", "access_token", "jwt"];

/// Returns the token of a connect request, if it has one.
///
/// The first of `auth.token`, the `Authorization` header and the cookie wins. A token in the URL is
/// rejected, because URLs end up in logs. Only Socket.IO 2 clients, which have no `auth`, may send
/// it there. A cookie that another user has left in the browser does not override that token.
pub(super) fn find_in_request(
    auth: &Value,
    handshake: &Handshake,
    cookie: Option<&TokenCookie>,
) -> Result<Option<String>, VerifyError> {
    let in_auth = match &auth["token"] {
        Value::Null => None,
        Value::String(text) => bare_token(text),
        _ => return Err(InvalidToken::invalid("`auth.token` is not a string").into()),
    };
    let header = handshake.header(AUTHORIZATION.as_str());
    if let Some(token) = in_auth.or_else(|| bare_token(bearer(header?)?)) {
        return Ok(Some(token.to_owned()));
    }
    let in_url = token_in_url(handshake);
    if let Some(cookie) = cookie
        && let Some(token) = cookie_value(handshake, &cookie.name).and_then(bare_token)
        && !in_url.is_some_and(|(_, own)| handshake.is_eio3() && overrides_cookie(own, token))
    {
        return Ok(Some(token.to_owned()));
    }
    if in_url.is_none() && cookie.is_some_and(|cookie| was_removed(handshake, &cookie.name)) {
        return Err(origin_forbidden());
    }
    match in_url {
        // A header without `Bearer` may hold other credentials, such as a proxy's password.
        None => Ok(header
            .and_then(bare_token)
            .filter(|token| UnverifiedToken::read(token).is_ok())
            .map(str::to_owned)),
        Some((_, token)) if handshake.is_eio3() => Ok(Some(token.to_owned())),
        Some((name, _)) => {
            let why = format!(
                "it was sent in the URL (`{name}`), which ends up in logs; pass it in `auth` \
                 instead: auth: cb => getToken().then(token => cb({{ token }}))"
            );
            Err(InvalidToken::invalid(why).into())
        }
    }
}

/// Returns the first token in the URL, after the name of its parameter.
pub(super) fn token_in_url(handshake: &Handshake) -> Option<(&'static str, &str)> {
    let mut names = TOKEN_QUERY_PARAMETERS.into_iter();
    names.find_map(|name| Some((name, bare_token(handshake.query(name)?)?)))
}

/// Whether the URL has a JWT, and the cookie is not known to belong to the same user.
fn overrides_cookie(in_url: &str, in_cookie: &str) -> bool {
    match [in_url, in_cookie].map(UnverifiedToken::read) {
        [Ok(in_url), Ok(in_cookie)] => {
            let user = in_url.unverified_claims().subject();
            user.is_none() || user != in_cookie.unverified_claims().subject()
        }
        [in_url, _] => in_url.is_ok(),
    }
}

/// Returns a token without surrounding space and without the optional scheme. Returns `None` for
/// the texts that programs send when no user is logged in.
pub(crate) fn bare_token(text: &str) -> Option<&str> {
    let token = bearer(text).unwrap_or(text).trim();
    (!matches!(token, "" | "null" | "undefined" | "None")).then_some(token)
}

/// Returns the text after the case-insensitive scheme `Bearer` (RFC 9110, 11.1). In a cookie, the
/// space is usually encoded.
fn bearer(text: &str) -> Option<&str> {
    let (scheme, rest) = text.trim().split_at_checked("bearer".len())?;
    let mut spaces = [" ", "%20", "+"].into_iter();
    let token = spaces.find_map(|space| rest.strip_prefix(space));
    let token = token.or(rest.is_empty().then_some(rest));
    token.filter(|_| scheme.eq_ignore_ascii_case("bearer"))
}

/// Returns the value of a cookie. HTTP/2 may send each cookie in a separate header (RFC 9113,
/// 8.2.3).
fn cookie_value<'a>(handshake: &'a Handshake, name: &str) -> Option<&'a str> {
    let headers = handshake.headers.get_all(COOKIE).into_iter();
    // Another cookie may have any encoding.
    let mut pairs = headers
        .flat_map(|header| header.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| std::str::from_utf8(pair).ok()?.trim().split_once('='));
    let (_, value) = pairs.find(|(own, _)| *own == name)?;
    Some(value.trim_matches('"'))
}

/// Whether the client port has removed a cookie, because a page of another origin has sent it.
fn was_removed(handshake: &Handshake, name: &str) -> bool {
    let names = handshake.header(REMOVED_COOKIES);
    names.is_some_and(|names| names.split("; ").any(|own| own == name))
}

fn origin_forbidden() -> VerifyError {
    VerifyError::Rejected {
        code: ORIGIN_FORBIDDEN,
        message: "a page of another origin may not use this cookie: list the origin in the \
            server's cors_origins, or give the token as `auth`; a page of the same origin needs a \
            proxy that preserves the Host header"
            .to_owned(),
    }
}

/// The maximum total size of the cached tokens: 20,000 tokens of 1.6 KB. Above it, expired entries
/// are evicted. If that frees too little, the cache is cleared.
const CACHE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The memory of a cached token without its claims: its other fields, and its slot in the map.
const CACHE_ENTRY_BYTES: usize = 256;

/// The SHA-256 of a token. The token itself is not stored.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Digest([u8; SHA256_OUTPUT_LEN]);

impl Digest {
    fn of(token: &str) -> Self {
        let digest = digest(&SHA256, token.as_bytes());
        Self(
            digest
                .as_ref()
                .try_into()
                .expect("a SHA-256 digest has this length"),
        )
    }
}

/// A verified token and the keys that verified it. After those keys have been replaced, the token
/// must be verified again.
type CacheEntry = (Arc<VerifiedToken>, Weak<Keys>);

/// Tokens that have already been verified. After a load balancer restarts, all clients reconnect at
/// once with tokens that this node has seen before.
#[derive(Default)]
struct TokenCache(Mutex<CacheEntries>);

struct CacheEntries {
    entries: HashMap<Digest, (usize, CacheEntry)>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for CacheEntries {
    fn default() -> Self {
        Self {
            entries: HashMap::new(),
            bytes: 0,
            bytes_max: CACHE_BYTES_MAX,
        }
    }
}

impl fmt::Debug for TokenCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenCache({})", self.0.lock().entries.len())
    }
}

impl TokenCache {
    fn get(&self, digest: &Digest) -> Option<Arc<VerifiedToken>> {
        let cached = self.0.lock();
        let (_, (verified, keys)) = cached.entries.get(digest)?;
        (keys.strong_count() > 0).then(|| Arc::clone(verified))
    }

    /// Caches a token. `bytes` is the entry's memory.
    fn insert(&self, digest: Digest, bytes: usize, entry: CacheEntry, now_s: u64) {
        let mut cached = self.0.lock();
        if cached.bytes + bytes > cached.bytes_max {
            cached.evict(now_s);
        }
        let before = cached.entries.insert(digest, (bytes, entry));
        cached.bytes += bytes;
        cached.bytes -= before.map_or(0, |(bytes, _)| bytes);
    }
}

impl CacheEntries {
    /// Scans the whole cache, and therefore frees at least half of it.
    fn evict(&mut self, now_s: u64) {
        self.entries.retain(|_, (_, (verified, keys))| {
            keys.strong_count() > 0 && now_s < verified.expires_s.saturating_add(LEEWAY_S)
        });
        self.bytes = self.entries.values().map(|(bytes, _)| bytes).sum();
        if self.bytes > self.bytes_max / 2 {
            (self.entries, self.bytes) = (HashMap::new(), 0);
        }
    }
}
