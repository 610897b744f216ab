//! Tokens for tests, signed with the keys of `testdata/jwt/`.

use std::path::PathBuf;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
    EcdsaSigningAlgorithm, Ed25519KeyPair, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512,
    RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512, RsaEncoding, RsaKeyPair,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};

/// The current time in tests, in Unix seconds.
pub(crate) const NOW_S: u64 = 1_797_530_400;
pub(crate) const SECRET: &str = "a secret of tests, known to everybody";

/// Returns the path of a file in `testdata/jwt/`.
pub(crate) fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "testdata/jwt", name]
        .iter()
        .collect()
}

pub(crate) fn file(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Returns the claims of a token for `u42` that is valid for an hour. `more` adds or replaces
/// claims, and `null` removes one.
pub(crate) fn claims(more: Value) -> Value {
    claims_at(NOW_S, more)
}

pub(crate) fn claims_at(now_s: u64, more: Value) -> Value {
    let mut claims = json!({ "sub": "u42", "iat": now_s, "exp": now_s + 3600 });
    for (name, value) in more.as_object().unwrap() {
        claims[name] = value.clone();
    }
    claims
        .as_object_mut()
        .unwrap()
        .retain(|_, value| !value.is_null());
    claims
}

/// Creates a token with this header. The header's `alg` and the key file named `key` determine the
/// signature.
pub(crate) fn token(header: &Value, claims: &Value, key: &str) -> String {
    let message = format!("{}.{}", part(header), part(claims));
    let signature = signature(header["alg"].as_str().unwrap(), key, message.as_bytes());
    format!("{message}.{}", url_safe(&signature))
}

/// Creates a token that is signed with the test secret.
pub(crate) fn token_by_secret(claims: &Value) -> String {
    super::sign(claims.as_object().unwrap(), SECRET)
}

pub(super) fn signature(algorithm: &str, key: &str, message: &[u8]) -> Vec<u8> {
    let random = SystemRandom::new();
    let der = || {
        let pem = file(&format!("for-tests-only.{key}.pem"));
        let der = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).unwrap();
        der.secret_pkcs8_der().to_vec()
    };
    let rsa = |encoding: &'static dyn RsaEncoding| {
        let pair = RsaKeyPair::from_pkcs8(&der()).unwrap();
        let mut signature = vec![0; pair.public().modulus_len()];
        pair.sign(encoding, &random, message, &mut signature)
            .unwrap();
        signature
    };
    let curve = |algorithm: &'static EcdsaSigningAlgorithm| {
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, &der(), &random).unwrap();
        pair.sign(&random, message).unwrap().as_ref().to_vec()
    };
    // Use `key` itself as the secret, as an algorithm confusion attack would.
    let mac = |hash| hmac::sign(&hmac::Key::new(hash, key.as_bytes()), message);
    match algorithm {
        "RS256" => rsa(&RSA_PKCS1_SHA256),
        "RS384" => rsa(&RSA_PKCS1_SHA384),
        "RS512" => rsa(&RSA_PKCS1_SHA512),
        "PS256" => rsa(&RSA_PSS_SHA256),
        "PS384" => rsa(&RSA_PSS_SHA384),
        "PS512" => rsa(&RSA_PSS_SHA512),
        "ES256" => curve(&ECDSA_P256_SHA256_FIXED_SIGNING),
        "ES384" => curve(&ECDSA_P384_SHA384_FIXED_SIGNING),
        "EdDSA" => {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der()).unwrap();
            pair.sign(message).as_ref().to_vec()
        }
        "HS256" => mac(hmac::HMAC_SHA256).as_ref().to_vec(),
        "HS384" => mac(hmac::HMAC_SHA384).as_ref().to_vec(),
        "HS512" => mac(hmac::HMAC_SHA512).as_ref().to_vec(),
        _ => Vec::new(),
    }
}

fn part(value: &Value) -> String {
    url_safe(value.to_string().as_bytes())
}

pub(super) fn url_safe(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}
