//! Verifies tokens with `jsonwebtoken`. It gets its signature algorithms from `ring`, because its
//! own providers would compile a second cryptography library.

use jsonwebtoken::crypto::{CryptoProvider, JwkUtils, JwtVerifier};
use jsonwebtoken::signature::{Error, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation};
use ring::hmac;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::{Map, Value};

pub(super) const ISSUER: &str = "https://a.example";
pub(super) const AUDIENCE: &str = "chat";

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| unreachable!("the reference only verifies"),
    verifier_factory: |algorithm, key| Ok(Box::new(Ring(*algorithm, key.clone()))),
    jwk_utils: JwkUtils::new_unimplemented(),
};

/// Returns the claims of a valid token.
pub(super) fn verify(token: &str, key: &DecodingKey) -> Result<Map<String, Value>, String> {
    PROVIDER.install_default().ok();
    let mut validation = Validation::default();
    validation.algorithms = key.family().algorithms().to_vec();
    validation.leeway = 30;
    validation.validate_nbf = true;
    validation.set_required_spec_claims(&["sub", "exp", "iss", "aud"]);
    validation.set_issuer(&[ISSUER]);
    validation.set_audience(&[AUDIENCE]);
    let decoded = jsonwebtoken::decode(token, key, &validation);
    Ok(decoded.map_err(|error| error.to_string())?.claims)
}

struct Ring(Algorithm, DecodingKey);

impl JwtVerifier for Ring {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for Ring {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), Error> {
        let Self(algorithm, key) = self;
        let mac = |hash| hmac::verify(&hmac::Key::new(hash, key.as_bytes()), message, signature);
        let rsa = |scheme| match key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                RsaPublicKeyComponents { n, e }.verify(scheme, message, signature)
            }
            DecodingKeyKind::SecretOrDer(_) => unreachable!("RSA keys come from a key set"),
        };
        let curve = |curve: &'static dyn VerificationAlgorithm| {
            UnparsedPublicKey::new(curve, key.as_bytes()).verify(message, signature)
        };
        let verified = match algorithm {
            Algorithm::HS256 => mac(hmac::HMAC_SHA256),
            Algorithm::HS384 => mac(hmac::HMAC_SHA384),
            Algorithm::HS512 => mac(hmac::HMAC_SHA512),
            Algorithm::RS256 => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::RS384 => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::RS512 => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::PS256 => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => rsa(&signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => rsa(&signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => curve(&signature::ECDSA_P256_SHA256_FIXED),
            Algorithm::ES384 => curve(&signature::ECDSA_P384_SHA384_FIXED),
            Algorithm::EdDSA => curve(&signature::ED25519),
        };
        verified.map_err(|_| Error::new())
    }
}
