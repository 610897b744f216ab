//! The intended differences between our verifier and `jsonwebtoken`.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::Value;

use super::reference::AUDIENCE;
use crate::auth::jwt::LOGOUT_EVENT;

/// A token that only one of the verifiers accepts.
pub(super) struct Disputed {
    bytes: usize,
    header: Value,
    claims: Value,
    claims_text: String,
    now_s: u64,
}

impl Disputed {
    pub(super) fn new(token: &str, now_s: u64) -> Self {
        let [header, claims] = [0, 1].map(|at| {
            let part = token.split('.').nth(at).unwrap();
            String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap()
        });
        Self {
            bytes: token.len(),
            header: serde_json::from_str(&header).unwrap(),
            claims: serde_json::from_str(&claims).unwrap(),
            claims_text: claims,
            now_s,
        }
    }

    /// Returns a time claim, rounded down.
    fn seconds(&self, name: &str) -> Option<u64> {
        let seconds = self.claims[name].as_f64()?;
        (seconds >= 0.0).then_some(seconds as u64)
    }
}

/// The name of a difference, and whether a token shows it.
type Difference = (&'static str, fn(&Disputed) -> bool);

pub(super) const ONLY_WE_ACCEPT: &[Difference] = &[
    ("the name `Ed25519` for `EdDSA` (RFC 9864)", |it| {
        it.header["alg"] == "Ed25519"
    }),
    ("an integer `kid`", |it| is_integer(&it.header["kid"])),
    ("an integer `sub`", |it| is_integer(&it.claims["sub"])),
    ("an unused header field that is not a string", |it| {
        let is_used = |name: &str| ["alg", "typ", "kid", "crit"].contains(&name);
        let mut fields = it.header.as_object().unwrap().iter();
        fields.any(|(name, value)| !is_used(name) && !value.is_string())
    }),
    ("a matching `aud` list with items of other types", |it| {
        let items = it.claims["aud"].as_array();
        items.is_some_and(|all| all.contains(&AUDIENCE.into()) && !all.iter().all(Value::is_string))
    }),
    ("a null `nbf`", |it| {
        it.claims.get("nbf") == Some(&Value::Null)
    }),
    ("an `nbf` that is valid only if it is rounded down", |it| {
        it.claims["nbf"].is_f64() && it.seconds("nbf") == Some(it.now_s + 30)
    }),
    ("an `exp` above 64 bits", |it| {
        it.claims["exp"].is_f64() && it.seconds("exp") == Some(u64::MAX)
    }),
    ("a repeated claim; the last counts (RFC 7519, 4)", |it| {
        let is_repeated = |name| it.claims_text.matches(&format!("\"{name}\"")).count() > 1;
        ["sub", "exp", "nbf", "iss", "aud"].iter().any(is_repeated)
    }),
];

pub(super) const ONLY_WE_REJECT: &[Difference] = &[
    ("more than 16 KiB", |it| it.bytes > 16 * 1024),
    ("a critical extension", |it| {
        it.header["crit"][0].is_string()
    }),
    ("the `typ` of another purpose", |it| {
        it.header["typ"] == "logout+jwt"
    }),
    ("a logout event", |it| {
        it.claims["events"].get(LOGOUT_EVENT).is_some()
    }),
    ("an empty or very long `sub`", |it| {
        let bytes = it.claims["sub"].as_str().unwrap().len();
        !(1..=roomcast_types::limits::IDENTITY_BYTES_MAX).contains(&bytes)
    }),
    ("a list of issuers", |it| it.claims["iss"].is_array()),
    ("a `jti` that cannot be revoked", |it| {
        let id = &it.claims["jti"];
        let is_short = |id: &str| id.len() <= roomcast_types::limits::NAME_BYTES_MAX;
        !(id.is_null() || id.as_str().is_some_and(is_short) || is_integer(id))
    }),
    ("an invalid or future `iat`", |it| {
        !it.claims["iat"].is_null() && it.seconds("iat").is_none_or(|s| s > it.now_s + 30)
    }),
    ("an `exp` in milliseconds", |it| {
        matches!(
            it.seconds("exp"),
            Some(1_000_000_000_000..5_000_000_000_000)
        )
    }),
    ("an `exp` at the leeway's end (RFC 7519, 4.1.4)", |it| {
        it.seconds("exp") == Some(it.now_s - 30)
    }),
];

fn is_integer(value: &Value) -> bool {
    value.is_i64() || value.is_u64()
}
