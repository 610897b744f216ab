//! Sets of keys as providers publish them (RFC 7517).

use std::str::FromStr;

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

use super::keys::Key;

#[derive(Deserialize)]
struct Set {
    keys: Vec<Value>,
}

/// What is said of a key beside the key itself.
#[derive(Deserialize)]
struct About {
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
}

/// The public keys of a set that verify tokens. Others are passed over: sets have keys for
/// encryption, and of kinds that nobody here knows.
pub(super) fn read(text: &str) -> Result<Vec<Key>, String> {
    let set: Set = serde_json::from_str(text).map_err(|_| "is no set of keys (JWKS)".to_owned())?;
    Ok(set.keys.into_iter().filter_map(key).collect())
}

fn key(value: Value) -> Option<Key> {
    let About { kid, alg, purpose } = About::deserialize(&value).ok()?;
    // A secret has no place among public keys: everybody may have read it.
    let is_public = value.get("kty")? != "oct";
    if !is_public || purpose.is_some_and(|purpose| purpose != "sig") {
        return None;
    }
    let jwk: Jwk = serde_json::from_value(value).ok()?;
    let key = Key::public(kid, DecodingKey::from_jwk(&jwk).ok()?)?;
    match alg {
        Some(alg) => key.only_for(Algorithm::from_str(&alg).ok()?),
        None => Some(key),
    }
}
