//! Parses JSON Web Key Sets (RFC 7517), in which providers publish their keys.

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

/// The metadata of a key.
#[derive(Deserialize)]
struct KeyMetadata {
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
}

/// Returns the public keys of a set that can verify tokens. Skips encryption keys and keys of
/// unknown types.
pub(super) fn read(text: &str) -> Result<Vec<Key>, String> {
    let set: Set =
        serde_json::from_str(text).map_err(|_| "is not a valid key set (JWKS)".to_owned())?;
    Ok(set.keys.into_iter().filter_map(key).collect())
}

fn key(value: Value) -> Option<Key> {
    let KeyMetadata { kid, alg, purpose } = KeyMetadata::deserialize(&value).ok()?;
    // A symmetric key in a public set is not secret: anyone may have read it.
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
