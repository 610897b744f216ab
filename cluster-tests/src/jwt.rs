//! Signs client tokens.

use std::io;

use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use roomcast_proto::engineio::base64;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// The content of a document's `jwt_secret_file`.
pub const SECRET: &str = "a secret of the tests, of thirty-two bytes or more";

fn now_s() -> u64 {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed();
    now.unwrap_or_default().as_secs()
}

/// An `iat` that precedes every revocation of a test.
#[must_use]
pub fn yesterday() -> u64 {
    now_s() - 86_400
}

/// An `exp` that outlasts every test, and is within the default `jwt_lifetime_max`.
#[must_use]
pub fn tomorrow() -> u64 {
    now_s() + 86_400
}

/// The value of a document's `jwt_audience`.
pub const AUDIENCE: &str = "tests";

/// A token for [`AUDIENCE`] with these claims, signed with [`SECRET`]. By default, it was issued
/// [`yesterday`].
#[must_use]
pub fn sign(claims: &Value) -> String {
    let mut claims = claims.clone();
    claims["aud"] = json!(AUDIENCE);
    if claims["iat"].is_null() {
        claims["iat"] = json!(yesterday());
    }
    sign_exactly(&claims)
}

/// Like [`sign`], but adds no claim.
#[must_use]
pub fn sign_exactly(claims: &Value) -> String {
    sign_with(SECRET, claims)
}

/// Like [`sign_exactly`], with another secret.
#[must_use]
pub fn sign_with(secret: &str, claims: &Value) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    token("HS256", claims, |signed| {
        hmac::sign(&key, signed).as_ref().to_vec()
    })
}

/// Signs ES256 tokens with the key that `roomcast init` writes.
#[derive(Debug)]
pub(crate) struct Es256Signer(EcdsaKeyPair);

impl Es256Signer {
    pub(crate) fn new(pem: &str) -> io::Result<Self> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).map_err(io::Error::other)?;
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, key.secret_pkcs8_der(), &random);
        pair.map(Self)
            .map_err(|error| io::Error::other(error.to_string()))
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        token("ES256", claims, |signed| {
            let signature = self.0.sign(&SystemRandom::new(), signed);
            let signature = signature.expect("the system has random numbers");
            signature.as_ref().to_vec()
        })
    }
}

fn token(algorithm: &str, claims: &Value, signature_of: impl FnOnce(&[u8]) -> Vec<u8>) -> String {
    let url_safe = |bytes: &[u8]| {
        let text = base64::encode(bytes).replace('+', "-").replace('/', "_");
        text.trim_end_matches('=').to_owned()
    };
    let head = json!({ "alg": algorithm, "typ": "JWT" });
    let [head, claims] = [&head, claims].map(|part| url_safe(part.to_string().as_bytes()));
    let signed = format!("{head}.{claims}");
    let signature = url_safe(&signature_of(signed.as_bytes()));
    format!("{signed}.{signature}")
}
