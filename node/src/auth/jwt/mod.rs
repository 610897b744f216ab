//! Parses, validates and signs JSON Web Tokens (RFC 7519).
//!
//! - `keys`: the keys that verify tokens, and the algorithms that each allows.
//! - `jwks`: parses JSON Web Key Sets.
//! - `der`: parses DER-encoded public keys.
//! - `crypto`: the signature algorithms.
//!
//! This module does no I/O and reads no clock. Callers supply the keys and the time. A token starts
//! as an `UnverifiedToken`, and becomes a `VerifiedToken` with trusted [`Claims`] after its
//! signature has been verified.

mod crypto;
mod der;
mod jwks;
mod keys;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, EncodingKey, Header, Validation, dangerous, decode, decode_header,
    encode,
};
pub(crate) use keys::{Keys, secret_lines};
use roomcast_core::limits;
use serde_json::{Map, Value};

/// The maximum token size. A larger token is rejected before parsing. Tokens with very many roles
/// have about 10,000 bytes.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

const NOT_A_JWT: &str = "the token is not a JWT; request it with an audience, because providers \
    otherwise issue opaque tokens that only they can read";
const UNSUPPORTED_ALGORITHM: &str = "its `alg` is not supported; expected: HS, RS or PS with \
    256, 384 or 512, ES256, ES384 or EdDSA";

/// A parsed token whose signature has not been verified.
///
/// Its claims may be used to select keys or to reject it. Only
/// [`UnverifiedToken::verify_signature`] returns claims that can be trusted.
pub(crate) struct UnverifiedToken<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: Claims,
}

/// The contents of a token whose signature is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VerifiedToken {
    pub(crate) claims: Arc<Claims>,
    /// The `exp` claim, in Unix seconds, without the leeway.
    pub(crate) expires_s: u64,
    /// The `iat` claim, in Unix seconds.
    pub(crate) issued_s: Option<u64>,
    /// The `jti` claim, by which the token can be revoked.
    pub(crate) id: Option<String>,
}

/// The result of verifying a token's signature against a set of keys.
#[derive(Debug)]
pub(crate) enum SignatureCheck {
    /// One of the keys signed the token.
    Valid(VerifiedToken),
    /// The token names one of the keys, but the signature is wrong. Newer keys would not help.
    Invalid,
    /// None of the keys signed the token, but a key outside the set may have.
    UnknownKey,
}

impl<'a> UnverifiedToken<'a> {
    /// Parses a token. The error never quotes it.
    pub(crate) fn read(text: &'a str) -> Result<Self, InvalidToken> {
        if text.len() > TOKEN_BYTES_MAX {
            let max = TOKEN_BYTES_MAX / 1024;
            return Err(InvalidToken::invalid(format!("it has more than {max} KiB")));
        }
        let is_token_byte = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        if text.split('.').count() != 3 || !text.bytes().all(is_token_byte) {
            return Err(InvalidToken::with_message(NOT_A_JWT));
        }
        let header = decode_header(text).map_err(|error| match error.kind() {
            ErrorKind::Json(error) if error.is_data() => {
                InvalidToken::invalid(UNSUPPORTED_ALGORITHM)
            }
            _ => InvalidToken::with_message(NOT_A_JWT),
        })?;
        let claims = dangerous::insecure_decode_claims::<Map<String, Value>>(text);
        let claims = claims.map_err(|_| InvalidToken::with_message(NOT_A_JWT))?;
        Ok(Self {
            text,
            algorithm: header.alg,
            key_id: header.kid,
            claims: Claims::new(claims),
        })
    }

    /// Returns the unverified claims. They may be displayed but must never be trusted.
    pub(crate) fn unverified_claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns the `iss` claim, to select one of the configured issuers. It must never be used as a
    /// URL to fetch.
    pub(crate) fn issuer(&self) -> Option<&str> {
        self.unverified_claims().all().get("iss")?.as_str()
    }

    /// Whether the header names an HMAC algorithm.
    pub(crate) fn uses_secret(&self) -> bool {
        self.algorithm.family() == AlgorithmFamily::Hmac
    }

    /// Validates the times and the audience.
    ///
    /// This runs before the signature is verified, because it is cheaper, and so that an expired
    /// token is reported as expired even after its key has been removed.
    pub(crate) fn check(&self, expected: &[Expected], now_s: u64) -> Result<(), InvalidToken> {
        Times::read(&self.claims)?.check(now_s)?;
        Expected::check(expected, &self.claims)
    }

    /// Verifies the signature against `keys`.
    pub(crate) fn verify_signature(&self, keys: &Keys) -> SignatureCheck {
        crypto::install();
        let mut only_signature = Validation::new(self.algorithm);
        only_signature.required_spec_claims.clear();
        only_signature.validate_exp = false;
        only_signature.validate_aud = false;
        let id = self.key_id.as_deref();
        for key in keys.candidates(id, self.algorithm) {
            let decoded = decode::<Map<String, Value>>(self.text, &key.key, &only_signature);
            let claims = decoded.map(|token| Claims::new(token.claims));
            if let Some(verified) = claims.ok().and_then(VerifiedToken::read) {
                return SignatureCheck::Valid(verified);
            }
        }
        match id.is_some_and(|id| keys.has_id(id)) {
            true => SignatureCheck::Invalid,
            false => SignatureCheck::UnknownKey,
        }
    }
}

impl VerifiedToken {
    fn read(claims: Claims) -> Option<Self> {
        let times = Times::read(&claims).ok()?;
        let id = claims.all().get("jti").and_then(Value::as_str);
        Some(Self {
            expires_s: times.expires_s,
            issued_s: times.issued_s,
            id: id.map(str::to_owned),
            claims: Arc::new(claims),
        })
    }

    /// Checks that the token has not expired.
    pub(crate) fn check(&self, now_s: u64) -> Result<(), InvalidToken> {
        Times {
            expires_s: self.expires_s,
            issued_s: None,
            not_before_s: None,
        }
        .check(now_s)
    }
}

/// The claims of a verified token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Claims(Map<String, Value>);

impl Claims {
    /// Wraps the payload of a token.
    #[must_use]
    pub fn new(all: Map<String, Value>) -> Self {
        Self(all)
    }

    /// Returns all claims.
    #[must_use]
    pub fn all(&self) -> &Map<String, Value> {
        &self.0
    }

    /// Returns the `sub` claim, which identifies the token's user.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.0.get("sub")?.as_str()
    }

    /// Returns a claim by name.
    ///
    /// An exact match takes precedence, because providers use dots and slashes in claim names.
    /// Otherwise dots select nested fields, as in `realm_access.roles`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        find_claim(&self.0, name)
    }

    /// Returns a claim as strings: one for a string or a number, and one per item for a list. Other
    /// values are skipped.
    #[must_use]
    pub fn texts(&self, name: &str) -> Vec<String> {
        match self.get(name) {
            Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
            Some(value) => text(value).into_iter().collect(),
            None => Vec::new(),
        }
    }
}

fn find_claim<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    if let Some(value) = object.get(name) {
        return Some(value);
    }
    let dots = name.match_indices('.');
    let mut nested = dots.filter_map(|(at, _)| {
        let inner = object.get(name.get(..at)?)?.as_object()?;
        find_claim(inner, name.get(at + 1..)?)
    });
    nested.next()
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// The allowed clock skew between the issuer and this server, in seconds.
pub(crate) const LEEWAY_S: u64 = 30;
/// The error code for an expired token.
pub(crate) const EXPIRED: &str = "token_expired";
/// The error code for a token that is rejected for any other reason.
const INVALID: &str = "token_invalid";

/// Why a token was rejected. It is sent to the client and never quotes the token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InvalidToken {
    /// The machine-readable error code.
    pub(crate) code: &'static str,
    /// What is wrong, and how to fix it.
    pub(crate) message: String,
}

impl InvalidToken {
    /// Creates an error whose message is "the token was rejected: " followed by `why`.
    pub(crate) fn invalid(why: impl AsRef<str>) -> Self {
        Self::with_message(format!("the token was rejected: {}", why.as_ref()))
    }

    /// Creates an error with a complete message.
    fn with_message(message: impl Into<String>) -> Self {
        Self {
            code: INVALID,
            message: message.into(),
        }
    }

    fn expired(ago_s: u64) -> Self {
        let message = format!(
            "the token expired {ago_s} s ago: pass `auth` as a function, so that every connect \
             sends a fresh token: auth: cb => getToken().then(token => cb({{ token }}))"
        );
        Self {
            code: EXPIRED,
            message,
        }
    }
}

/// The time claims, in Unix seconds.
struct Times {
    expires_s: u64,
    not_before_s: Option<u64>,
    issued_s: Option<u64>,
}

impl Times {
    /// Reads the time claims. Also rejects a token that lacks a required claim or has a registered
    /// claim of the wrong type.
    fn read(claims: &Claims) -> Result<Self, InvalidToken> {
        for name in ["sub", "iss", "jti"] {
            if claims
                .all()
                .get(name)
                .is_some_and(|claim| !claim.is_string())
            {
                return Err(InvalidToken::invalid(format!(
                    "its `{name}` is not a string"
                )));
            }
        }
        if claims.subject().is_none_or(str::is_empty) {
            let why = "it has no `sub` claim to identify its user";
            return Err(InvalidToken::invalid(why));
        }
        let bytes_max = limits::IDENTITY_BYTES_MAX;
        if claims.subject().is_some_and(|sub| sub.len() > bytes_max) {
            let why = format!("its `sub` has more than {bytes_max} bytes");
            return Err(InvalidToken::invalid(why));
        }
        let expires_s = time_claim(claims, "exp")?.ok_or_else(|| {
            InvalidToken::invalid("it has no `exp` claim, and tokens must expire")
        })?;
        Ok(Self {
            expires_s,
            not_before_s: time_claim(claims, "nbf")?,
            issued_s: time_claim(claims, "iat")?,
        })
    }

    fn check(&self, now_s: u64) -> Result<(), InvalidToken> {
        if now_s >= self.expires_s.saturating_add(LEEWAY_S) {
            return Err(InvalidToken::expired(now_s - self.expires_s));
        }
        for (name, time) in [("nbf", self.not_before_s), ("iat", self.issued_s)] {
            let ahead_s = time.unwrap_or_default().saturating_sub(now_s);
            if ahead_s > LEEWAY_S {
                let why = format!(
                    "it becomes valid in {ahead_s} s (`{name}`): the clock of the issuer or of \
                     this server is wrong"
                );
                return Err(InvalidToken::invalid(why));
            }
        }
        Ok(())
    }
}

/// Reads a time claim in Unix seconds. The value may have a fraction (RFC 7519, 2).
fn time_claim(claims: &Claims, name: &str) -> Result<Option<u64>, InvalidToken> {
    let Some(value) = claims.all().get(name) else {
        return Ok(None);
    };
    let seconds = match value.as_f64() {
        Some(seconds) if seconds >= 0.0 => value.as_u64().unwrap_or(seconds as u64),
        _ => {
            let why = format!("its `{name}` is not a time in seconds since 1970");
            return Err(InvalidToken::invalid(why));
        }
    };
    Ok(Some(seconds))
}

/// A claim and value that show that a token is intended for this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expected {
    /// The claim's name: `aud`, or the claim that a provider uses instead.
    pub claim: String,
    /// The value that the claim must equal or, if it is a list, contain.
    pub value: String,
}

impl Expected {
    /// Checks that the claims match at least one of `all`. An empty list accepts every token.
    fn check(all: &[Self], claims: &Claims) -> Result<(), InvalidToken> {
        let has_value = |expected: &Self| match claims.get(&expected.claim) {
            Some(Value::String(text)) => *text == expected.value,
            Some(Value::Array(items)) => items.iter().any(|item| *item == *expected.value),
            _ => false,
        };
        if all.is_empty() || all.iter().any(has_value) {
            return Ok(());
        }
        let mut names: Vec<_> = all.iter().map(|one| format!("`{}`", one.claim)).collect();
        names.dedup();
        let why = format!(
            "it is not meant for this server: its {} does not match the server's jwt-audience; \
             request a token with that audience from your provider",
            names.join(" or ")
        );
        Err(InvalidToken::invalid(why))
    }
}

/// Creates a token with these claims and signs it with a secret (HS256), as an application's server
/// would.
///
/// # Panics
/// If the secret is empty.
pub(crate) fn sign(claims: &Map<String, Value>, secret: &str) -> String {
    crypto::install();
    let key = EncodingKey::from_secret(secret.as_bytes()).expect("the secret is not empty");
    encode(&Header::new(Algorithm::HS256), claims, &key).expect("claims are JSON")
}
