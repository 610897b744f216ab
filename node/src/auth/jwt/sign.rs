//! Makes tokens, as an application's server would.

use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Map, Value};

use super::crypto;

/// A token with these claims, signed with a secret (HS256).
///
/// # Panics
/// When the secret is empty.
pub(crate) fn sign(claims: &Map<String, Value>, secret: &str) -> String {
    crypto::install();
    let key = EncodingKey::from_secret(secret.as_bytes()).expect("a secret is not empty");
    encode(&Header::new(Algorithm::HS256), claims, &key).expect("claims are JSON")
}
