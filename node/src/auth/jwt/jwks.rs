//! Parses JSON Web Keys (RFC 7517), in which providers publish their keys.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::Deserialize;
use serde_json::Value;

use super::crypto::{Algorithm, Curve, Key, Material, UNSUPPORTED_KEY};

const DAMAGED: &str = "has a missing or invalid member";

/// The members that describe a key.
#[derive(Deserialize)]
struct Metadata {
    kty: String,
    crv: Option<String>,
    #[serde(default, deserialize_with = "super::id::optional")]
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    key_ops: Option<Vec<String>>,
}

/// Returns the entries of a key set. A single key counts as a set.
pub(super) fn entries(text: &str) -> Result<Vec<Value>, String> {
    let invalid = |why: &str| format!("is not a valid key set (JWKS): {why}");
    let set: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| invalid(&error.to_string()))?;
    match &set["keys"] {
        Value::Array(keys) => Ok(keys.clone()),
        _ if set["kty"].is_string() => Ok(vec![set]),
        _ if set["jwks_uri"].is_string() => Err(invalid(
            "it is an OpenID configuration, whose `jwks_uri` is the URL of the keys",
        )),
        _ => Err(invalid("it has no list named `keys`")),
    }
}

/// Parses one entry. The error says why the key cannot verify tokens.
pub(super) fn key(entry: &Value) -> Result<Key, &'static str> {
    let metadata = Metadata::deserialize(entry).map_err(|_| DAMAGED)?;
    if metadata.purpose.is_some_and(|purpose| purpose != "sig") {
        return Err("has a `use` other than `sig`");
    }
    if metadata
        .key_ops
        .is_some_and(|all| all.iter().all(|operation| operation != "verify"))
    {
        return Err("lacks `verify` in its `key_ops`");
    }
    let material = match (metadata.kty.as_str(), metadata.crv.as_deref()) {
        ("RSA", _) => Material::rsa(&bytes(&entry["n"])?, &bytes(&entry["e"])?),
        ("EC", Some("P-256")) => point(entry, Curve::P256, 32),
        ("EC", Some("P-384")) => point(entry, Curve::P384, 48),
        ("EC", Some("P-521")) => point(entry, Curve::P521, 66),
        ("OKP", Some("Ed25519")) => Material::point(Curve::Ed25519, &bytes(&entry["x"])?),
        // This includes symmetric keys, because anyone may have read a published set.
        _ => Err(UNSUPPORTED_KEY),
    }?;
    let algorithm = metadata.alg.map(|name| {
        let algorithm = Algorithm::named(&name).filter(|it| material.supports(*it));
        algorithm.ok_or("has an `alg` that is not a signature algorithm for its type")
    });
    Ok(Key {
        id: metadata.kid,
        algorithm: algorithm.transpose()?,
        ..material.into()
    })
}

/// Decodes base64url. Some providers add padding, or use the standard alphabet.
fn bytes(member: &Value) -> Result<Vec<u8>, &'static str> {
    let text = member.as_str().ok_or(DAMAGED)?.trim_end_matches('=');
    let text = text.replace('+', "-").replace('/', "_");
    BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| DAMAGED)
}

/// Builds an uncompressed point (SEC 1, 2.3.3). Some encoders omit a coordinate's leading zeros.
fn point(entry: &Value, curve: Curve, coordinate_bytes: usize) -> Result<Material, &'static str> {
    let mut point = vec![4];
    for coordinate in [bytes(&entry["x"])?, bytes(&entry["y"])?] {
        point.extend(vec![0; coordinate_bytes.saturating_sub(coordinate.len())]);
        point.extend(coordinate);
    }
    Material::point(curve, &point)
}
