//! Signs client tokens.

use std::io;
use std::path::Path;

use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use roomcast_proto::engineio::base64;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// The content of a node's `--jwt-secret-file`.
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

/// An `exp` that outlasts every test, and is within a node's default `jwt_lifetime_max`.
#[must_use]
pub fn tomorrow() -> u64 {
    now_s() + 86_400
}

/// The value of a node's `--jwt-audience`.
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
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    token("HS256", claims, |signed| {
        hmac::sign(&key, signed).as_ref().to_vec()
    })
}

/// Signs RS256 tokens with the key of the node's unit tests, because ring cannot generate RSA keys.
#[derive(Debug)]
pub(crate) struct RsaSigner {
    /// The content of a node's `--jwt-key-file`.
    pub(crate) public_pem: String,
    pair: RsaKeyPair,
}

impl RsaSigner {
    pub(crate) fn load() -> io::Result<Self> {
        let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/testdata/jwt");
        let private = std::fs::read(keys.join("for-tests-only.rsa.pem"))?;
        let private = PrivatePkcs8KeyDer::from_pem_slice(&private).map_err(io::Error::other)?;
        let pair = RsaKeyPair::from_pkcs8(private.secret_pkcs8_der());
        Ok(Self {
            public_pem: std::fs::read_to_string(keys.join("rsa.public.pem"))?,
            pair: pair.map_err(|error| io::Error::other(error.to_string()))?,
        })
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        token("RS256", claims, |signed| {
            let mut signature = vec![0; self.pair.public().modulus_len()];
            self.pair
                .sign(
                    &RSA_PKCS1_SHA256,
                    &SystemRandom::new(),
                    signed,
                    &mut signature,
                )
                .expect("the signature has the length of the modulus");
            signature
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
