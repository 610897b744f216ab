//! Parses, validates and signs JSON Web Tokens (RFC 7519).
//!
//! - `claims`: the payload of a token.
//! - `keys`: the sets of keys that verify tokens.
//! - `jwks`: parses JSON Web Key Sets.
//! - `pem`: parses PEM-encoded public keys.
//! - `id`: reads names and IDs, which may be strings or numbers.
//! - `crypto`: the signature algorithms and their keys.
//!
//! This module does no I/O and reads no clock. Callers supply the keys and the time. A token starts
//! as an `UnverifiedToken`, and becomes a `VerifiedToken` with trusted [`Claims`] after its
//! signature has been verified.
//!
//! A signature is verified by one call of `ring`, or of `p521` for ES512. The crate `jsonwebtoken`
//! (version 12) would not replace that: it lacks ES512, rejects an integer `sub` or `kid`, and
//! needs either a second cryptography library or the same table as `crypto`, installed for the
//! whole process of an embedding application. It is the reference of `tests::differential`.

mod claims;
mod crypto;
pub(crate) mod id;
mod jwks;
mod keys;
mod pem;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
pub use claims::Claims;
pub(crate) use claims::items;
use crypto::Algorithm;
pub(crate) use keys::{Keys, key_name, secret_lines};
use ring::hmac;
use roomcast_proto::socketio::tree::Literal;
use roomcast_types::limits;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::parse_limits::check_name;

/// The maximum token size. A larger token is rejected before parsing. Tokens with very many roles
/// have about 10,000 bytes.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

const NOT_A_JWT: &str = "the token is not a JWT; request it with an audience, because providers \
    otherwise issue opaque tokens that only they can read";
/// Such a text is not repaired, because two identities or organizations could become one.
const CUT_TEXT: &str = "it has a text with an unpaired surrogate, such as a name that was cut \
    inside an emoji; in JavaScript, call toWellFormed() on the text before signing";
const UNSUPPORTED_ALGORITHM: &str = "its `alg` is not supported; expected: HS, RS, PS or ES with \
    256, 384 or 512, EdDSA or Ed25519";

/// The default identity claim.
pub(crate) const SUBJECT: &str = "sub";
/// The `typ` of tokens that a provider signs for purposes other than login (RFC 8725, 3.11).
const OTHER_TYPES: [&str; 3] = ["logout+jwt", "secevent+jwt", "token-introspection+jwt"];
/// The member of `events` that marks a logout token, whose `typ` is optional.
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";
/// The years 2001 to 2128 in milliseconds. The values that issuers use for "never", such as the
/// year 9999 or the largest integer, are outside this range.
const MILLISECONDS: std::ops::Range<u64> = 1_000_000_000_000..5_000_000_000_000;

/// The relevant fields of a token's header (RFC 7515, 4.1).
#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default, deserialize_with = "id::optional")]
    kid: Option<String>,
    typ: Option<String>,
    crit: Option<Vec<String>>,
}

impl Header {
    /// Rejects a token that this server must not use for a login, whichever key signed it.
    fn check_purpose(&self, claims: &Claims) -> Result<(), InvalidToken> {
        if self.crit.as_ref().is_some_and(|names| !names.is_empty()) {
            return Err(InvalidToken::invalid(
                "it requires an unsupported extension (`crit`)",
            ));
        }
        let kind = self.typ.as_deref().unwrap_or_default().to_ascii_lowercase();
        let logout = claims
            .get("events")
            .and_then(|events| events.get(LOGOUT_EVENT));
        if logout.is_some() || OTHER_TYPES.contains(&kind.trim_start_matches("application/")) {
            let why = "it is a logout token or another message of its issuer; expected: an access \
                token or an ID token";
            return Err(InvalidToken::invalid(why));
        }
        Ok(())
    }
}

/// Decodes the header or the payload of a token.
fn decode_part<T: DeserializeOwned>(part: &str) -> Result<T, InvalidToken> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(part).unwrap_or_default();
    // serde would also fill a struct from an array.
    let is_object = json.trim_ascii_start().starts_with(b"{");
    match serde_json::from_slice(&json) {
        Ok(decoded) if is_object => Ok(decoded),
        Err(error) if error.to_string().contains("hex escape") => {
            Err(InvalidToken::invalid(CUT_TEXT))
        }
        _ => Err(InvalidToken::with_message(NOT_A_JWT)),
    }
}

/// A parsed token whose signature has not been verified.
///
/// Its claims may be used to select keys or to reject it. Only
/// [`UnverifiedToken::verify_signature`] returns claims that can be trusted.
pub(crate) struct UnverifiedToken<'a> {
    /// The encoded header and payload, which the signature covers.
    message: &'a str,
    signature: &'a str,
    identity_claim: &'a str,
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
    /// How far the issuer's clock may have been ahead, in seconds.
    pub(crate) lead_s: u64,
    /// The `jti` claim, by which the token can be revoked.
    pub(crate) id: Option<String>,
    /// The fingerprint of the signing key.
    pub(crate) signer: u64,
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
        let not_a_jwt = || InvalidToken::with_message(NOT_A_JWT);
        let parts = text
            .rsplit_once('.')
            .filter(|_| text.bytes().all(is_token_byte));
        let (message, signature) = parts.ok_or_else(not_a_jwt)?;
        let (header, payload) = message.split_once('.').ok_or_else(not_a_jwt)?;
        let header: Header = decode_part(header)?;
        let Literal(Value::Object(claims)) = decode_part(payload)? else {
            return Err(not_a_jwt());
        };
        let claims = Claims::new(claims);
        let algorithm = Algorithm::named(&header.alg);
        let algorithm = algorithm.ok_or_else(|| InvalidToken::invalid(UNSUPPORTED_ALGORITHM))?;
        header.check_purpose(&claims)?;
        Ok(Self {
            message,
            signature,
            identity_claim: SUBJECT,
            algorithm,
            key_id: header.kid,
            claims,
        })
    }

    /// Takes the user's identity from this claim instead of `sub`.
    pub(crate) fn identified_by(self, identity_claim: &'a str) -> Self {
        let claims = self.claims.with_identity(identity_claim);
        Self {
            identity_claim,
            claims,
            ..self
        }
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
        matches!(self.algorithm, Algorithm::Hmac(_))
    }

    /// Validates the identity, the ID, the times and the audience.
    ///
    /// This runs before the signature is verified, because it is cheaper, and so that an expired
    /// token is reported as expired even after its key has been removed.
    pub(crate) fn check(&self, expected: &[Expected], now_s: u64) -> Result<(), InvalidToken> {
        self.check_identity()?;
        let token_id = self.claims.all().get("jti").and_then(Value::as_str);
        check_name(
            "its `jti`",
            token_id.unwrap_or_default(),
            limits::NAME_BYTES_MAX,
        )
        .map_err(InvalidToken::invalid)?;
        Times::read(&self.claims)?.check(now_s)?;
        Expected::check(expected, &self.claims)
    }

    fn check_identity(&self) -> Result<(), InvalidToken> {
        let (name, bytes_max) = (self.identity_claim, limits::IDENTITY_BYTES_MAX);
        let why = match self.claims.subject() {
            None if self.claims.given(name).is_some() => {
                format!("its `{name}` is not a string or a 64-bit integer")
            }
            None | Some("") => {
                format!("it has no `{name}` claim to identify its user (see jwt_identity_claim)")
            }
            Some(identity) if identity.len() > bytes_max => {
                format!("its `{name}` has more than {bytes_max} bytes")
            }
            Some(_) => return Ok(()),
        };
        Err(InvalidToken::invalid(why))
    }

    /// Turns the error for [`SignatureCheck::UnknownKey`] into a temporary one if the token names
    /// its key, which this server may not have received yet. Otherwise, a wrong secret is the usual
    /// cause, and the client must be told.
    pub(crate) fn without_key(&self, error: InvalidToken) -> InvalidToken {
        error.premature_if(self.key_id.is_some())
    }

    /// Verifies the signature against `keys`.
    pub(crate) fn verify_signature(&self, keys: &Keys) -> SignatureCheck {
        let (id, message) = (self.key_id.as_deref(), self.message.as_bytes());
        let mut candidates = keys.candidates(id, self.algorithm);
        if let Ok(signature) = BASE64_URL_SAFE_NO_PAD.decode(self.signature)
            && let Some(key) =
                candidates.find(|key| key.material.verifies(self.algorithm, message, &signature))
            && let Some(verified) = VerifiedToken::read(&self.claims, key.fingerprint)
        {
            return SignatureCheck::Valid(verified);
        }
        match id.is_some_and(|id| keys.has_id(id)) {
            true => SignatureCheck::Invalid,
            false => SignatureCheck::UnknownKey,
        }
    }
}

impl VerifiedToken {
    fn read(claims: &Claims, signer: u64) -> Option<Self> {
        let times = Times::read(claims).ok()?;
        let id = claims.all().get("jti").and_then(id::read);
        Some(Self {
            expires_s: times.expires_s,
            issued_s: times.issued_s,
            lead_s: 0,
            id,
            signer,
            claims: Arc::new(claims.compact()),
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

/// The allowed clock skew between the issuer and this server, in seconds.
pub(crate) const LEEWAY_S: u64 = 30;
/// The error code for an expired token.
pub(crate) const EXPIRED: &str = "token_expired";
/// Marks a token that may soon be accepted. Its client retries, and never sees this code.
pub(crate) const PREMATURE: &str = "token_premature";
/// The most seconds until a token becomes valid for which its client retries. A clock drifts by
/// less. A wrong time zone causes at least 15 minutes, and waiting does not correct it.
const EARLY_MAX_S: u64 = 10 * 60;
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

    fn premature_if(self, is_premature: bool) -> Self {
        let code = if is_premature { PREMATURE } else { self.code };
        Self { code, ..self }
    }

    fn expired(ago_s: u64) -> Self {
        let message = format!(
            "the token expired {ago_s} s ago: every connect must send a fresh token; in \
             JavaScript, pass `auth` as a function: \
             auth: cb => getToken().then(token => cb({{ token }}))"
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
        for name in ["iss", "jti"] {
            if claims
                .given(name)
                .is_some_and(|claim| id::read(&claim).is_none())
            {
                return Err(InvalidToken::invalid(format!(
                    "its `{name}` is not a string or a 64-bit integer"
                )));
            }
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
                return Err(InvalidToken::invalid(why).premature_if(ahead_s <= EARLY_MAX_S));
            }
        }
        Ok(())
    }
}

/// Reads a time claim in Unix seconds. The value may have a fraction (RFC 7519, 2).
fn time_claim(claims: &Claims, name: &str) -> Result<Option<u64>, InvalidToken> {
    let Some(value) = claims.given(name) else {
        return Ok(None);
    };
    let seconds = match value.as_f64() {
        Some(seconds) if seconds >= 0.0 => value.as_u64().unwrap_or(seconds as u64),
        _ => {
            let why = format!("its `{name}` is not a time in seconds since 1970");
            return Err(InvalidToken::invalid(why));
        }
    };
    if MILLISECONDS.contains(&seconds) {
        let why = format!("its `{name}` is in milliseconds; expected: seconds since 1970");
        return Err(InvalidToken::invalid(why));
    }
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
    pub(crate) fn check(all: &[Self], claims: &Claims) -> Result<(), InvalidToken> {
        let has_value = |expected: &Self| claims.texts(&expected.claim).contains(&expected.value);
        if all.is_empty() || all.iter().any(has_value) {
            return Ok(());
        }
        let mut names: Vec<_> = all.iter().map(|one| format!("`{}`", one.claim)).collect();
        names.dedup();
        let why = format!(
            "it is not meant for this server: its {} does not match the server's jwt_audience; \
             request a token with that audience from your provider",
            names.join(" or ")
        );
        Err(InvalidToken::invalid(why))
    }
}

/// Creates a token with these claims and signs it with a secret (HS256), as an application's server
/// would.
pub(crate) fn sign(claims: &Map<String, Value>, secret: &str) -> String {
    let header = BASE64_URL_SAFE_NO_PAD.encode(r#"{"typ":"JWT","alg":"HS256"}"#);
    let payload = serde_json::to_vec(claims).expect("claims are JSON");
    let message = format!("{header}.{}", BASE64_URL_SAFE_NO_PAD.encode(payload));
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = hmac::sign(&key, message.as_bytes());
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}
