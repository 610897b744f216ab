//! Signs client tokens.

use ring::hmac;
use roomcast_proto::engineio::base64;
use serde_json::Value;

/// The content of a node's `--jwt-secret-file`.
pub const SECRET: &str = "a secret of the tests, of thirty-two bytes or more";

/// A token with these claims, signed with [`SECRET`].
#[must_use]
pub fn sign(claims: &Value) -> String {
    let url_safe = |bytes: &[u8]| {
        let text = base64::encode(bytes).replace('+', "-").replace('/', "_");
        text.trim_end_matches('=').to_owned()
    };
    let head = url_safe(br#"{"alg":"HS256","typ":"JWT"}"#);
    let signed = format!("{head}.{}", url_safe(claims.to_string().as_bytes()));
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    let signature = url_safe(hmac::sign(&key, signed.as_bytes()).as_ref());
    format!("{signed}.{signature}")
}
