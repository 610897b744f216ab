//! A token on its way from a text that anybody may have written to what it proves.

use std::sync::Arc;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation, dangerous, decode, decode_header};
use serde_json::{Map, Value};

use super::rules::{Refused, Times};
use super::{Claims, Expected, Keys, crypto};

/// The maximum token size. A larger token is rejected before parsing. Tokens with very many roles
/// have about 10,000 bytes.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

const OPAQUE: &str = "the token is not a JWT; request it with an audience, because providers otherwise issue \
     opaque tokens that only they can read";
const ALGORITHM: &str = "its `alg` is not supported; expected: HS, RS or PS with 256, 384 or 512, ES256, ES384 or \
     EdDSA";

/// A parsed token whose signature has not been verified.
///
/// Its claims may be used to select keys or to reject it. Only [`Unproven::prove`] returns claims
/// that can be trusted.
pub(crate) struct Unproven<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: Claims,
}

/// The contents of a token whose signature is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verified {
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
pub(crate) enum Proof {
    /// One of the keys signed the token.
    Genuine(Verified),
    /// The token names one of the keys, but the signature is wrong. Newer keys would not help.
    Forged,
    /// None of the keys signed the token, but a key outside the set may have.
    UnknownKey,
}

impl<'a> Unproven<'a> {
    /// Parses a token. The error never quotes it.
    pub(crate) fn read(text: &'a str) -> Result<Self, Refused> {
        if text.len() > TOKEN_BYTES_MAX {
            let max = TOKEN_BYTES_MAX / 1024;
            return Err(Refused::invalid(format!("it has more than {max} KiB")));
        }
        let is_letter = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        if text.split('.').count() != 3 || !text.bytes().all(is_letter) {
            return Err(Refused::opaque(OPAQUE));
        }
        let header = decode_header(text).map_err(|error| match error.kind() {
            ErrorKind::Json(error) if error.is_data() => Refused::invalid(ALGORITHM),
            _ => Refused::opaque(OPAQUE),
        })?;
        let claims = dangerous::insecure_decode_claims::<Map<String, Value>>(text);
        let claims = claims.map_err(|_| Refused::opaque(OPAQUE))?;
        Ok(Self {
            text,
            algorithm: header.alg,
            key_id: header.kid,
            claims: Claims::new(claims),
        })
    }

    /// Returns the unverified claims. They may be displayed but must never be trusted.
    pub(crate) fn claimed(&self) -> &Claims {
        &self.claims
    }

    /// Returns the `iss` claim, to select one of the configured issuers. It must never be used as a
    /// URL to fetch.
    pub(crate) fn issuer(&self) -> Option<&str> {
        self.claimed().all().get("iss")?.as_str()
    }

    /// Whether the header names an HMAC algorithm.
    pub(crate) fn is_by_secret(&self) -> bool {
        self.algorithm.family() == AlgorithmFamily::Hmac
    }

    /// Validates the times and the audience.
    ///
    /// This runs before the signature is verified, because it is cheaper, and so that an expired
    /// token is reported as expired even after its key has been removed.
    pub(crate) fn check(&self, expected: &[Expected], now_s: u64) -> Result<(), Refused> {
        Times::read(&self.claims)?.check(now_s)?;
        Expected::check(expected, &self.claims)
    }

    /// Verifies the signature against `keys`.
    pub(crate) fn prove(&self, keys: &Keys) -> Proof {
        crypto::install();
        let mut only_signature = Validation::new(self.algorithm);
        only_signature.required_spec_claims.clear();
        only_signature.validate_exp = false;
        only_signature.validate_aud = false;
        let id = self.key_id.as_deref();
        for key in keys.fitting(id, self.algorithm) {
            let decoded = decode::<Map<String, Value>>(self.text, &key.key, &only_signature);
            let claims = decoded.map(|token| Claims::new(token.claims));
            if let Some(verified) = claims.ok().and_then(Verified::read) {
                return Proof::Genuine(verified);
            }
        }
        match id.is_some_and(|id| keys.knows(id)) {
            true => Proof::Forged,
            false => Proof::UnknownKey,
        }
    }
}

impl Verified {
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
    pub(crate) fn check(&self, now_s: u64) -> Result<(), Refused> {
        Times {
            expires_s: self.expires_s,
            issued_s: None,
            begins_s: None,
        }
        .check(now_s)
    }
}
