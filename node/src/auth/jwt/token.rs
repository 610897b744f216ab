//! A token on its way from a text that anybody may have written to what it proves.

use std::sync::Arc;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation, dangerous, decode, decode_header};
use serde_json::{Map, Value};

use super::rules::{Refused, Times};
use super::{Claims, Expected, Keys, crypto};

/// Longest token, in bytes; a larger one is refused unread. Those with the most roles have 10,000.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

const OPAQUE: &str = "this is no JWT; ask your provider for an audience: without one it gives \
    tokens that only itself can read";
const ALGORITHM: &str = "its `alg` is none that is taken here: HS, RS or PS with 256, 384 or 512, \
    ES256, ES384 or EdDSA";

/// A text that says that it is a token. What it claims may be looked at to find the keys, and to
/// refuse it; only [`Unproven::prove`] hands its claims out.
pub(crate) struct Unproven<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: Claims,
}

/// What a genuine token says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verified {
    /// All of it.
    pub(crate) claims: Arc<Claims>,
    /// `exp`: when it ends, in Unix seconds, without the leeway.
    pub(crate) expires_s: u64,
    /// `iat`: when it was issued, in Unix seconds.
    pub(crate) issued_s: Option<u64>,
    /// `jti`: its own name, by which it can be revoked.
    pub(crate) id: Option<String>,
}

/// What keys say of a token.
#[derive(Debug)]
pub(crate) enum Proof {
    /// One of them signed it.
    Genuine(Verified),
    /// None of them did, and newer keys would not either: it names one of these.
    Forged,
    /// None of them did; a key that is not among them may have.
    UnknownKey,
}

impl<'a> Unproven<'a> {
    /// Reads a text. Nothing in the error comes from it.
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

    /// What it says of its bearer, whoever wrote it: to be shown, never to be believed.
    pub(crate) fn claimed(&self) -> &Claims {
        &self.claims
    }

    /// `iss`, to choose among issuers that are known. Never an address to ask.
    pub(crate) fn issuer(&self) -> Option<&str> {
        self.claimed().all().get("iss")?.as_str()
    }

    /// Whether it says that it was signed with a secret.
    pub(crate) fn is_by_secret(&self) -> bool {
        self.algorithm.family() == AlgorithmFamily::Hmac
    }

    /// Whether what it claims would be enough, if it is genuine. Comes first: it costs less than a
    /// signature, and an old token is called old even when its key is gone.
    pub(crate) fn check(&self, expected: &[Expected], now_s: u64) -> Result<(), Refused> {
        Times::read(&self.claims)?.check(now_s)?;
        Expected::check(expected, &self.claims)
    }

    /// What it says, if one of these keys signed it.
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

    /// Whether its time is not over.
    pub(crate) fn check(&self, now_s: u64) -> Result<(), Refused> {
        Times {
            expires_s: self.expires_s,
            issued_s: None,
            begins_s: None,
        }
        .check(now_s)
    }
}
