//! Makes tokens, as an application's server would.

use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Map, Value};

use super::crypto;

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
