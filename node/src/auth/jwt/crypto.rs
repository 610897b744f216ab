//! A crypto provider for `jsonwebtoken` that uses `ring`, which TLS already depends on.

use std::sync::Once;

use jsonwebtoken::crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{ErrorKind, Result, new_error};
use jsonwebtoken::signature::{Error, Signer, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, EncodingKey};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use ring::{hmac, signature::RsaParameters};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: signer,
    verifier_factory: verifier,
    // Only needed to create JWKs, which this crate never does.
    key_utils: KeyUtils::new_unimplemented(),
};

/// Installs the provider. Must be called before any signing or verification.
///
/// A process has a single provider, and this one cannot sign with private keys. So if the
/// application has installed its own, that one stays.
pub(super) fn install() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        if CryptoProvider::try_get_default().is_none() && PROVIDER.install_default().is_err() {
            tracing::debug!("another JWT crypto provider was installed first");
        }
    });
}

/// Signs and verifies with a shared secret. The server never signs with a private key.
struct Hmac {
    algorithm: Algorithm,
    key: hmac::Key,
}

impl Hmac {
    fn new(algorithm: Algorithm, family: AlgorithmFamily, secret: &[u8]) -> Result<Self> {
        let hash = match algorithm {
            Algorithm::HS256 => hmac::HMAC_SHA256,
            Algorithm::HS384 => hmac::HMAC_SHA384,
            Algorithm::HS512 => hmac::HMAC_SHA512,
            _ => return Err(new_error(ErrorKind::UnsupportedAlgorithm)),
        };
        if family != AlgorithmFamily::Hmac {
            return Err(new_error(ErrorKind::InvalidKeyFormat));
        }
        let key = hmac::Key::new(hash, secret);
        Ok(Self { algorithm, key })
    }
}

impl Signer<Vec<u8>> for Hmac {
    fn try_sign(&self, message: &[u8]) -> std::result::Result<Vec<u8>, Error> {
        Ok(hmac::sign(&self.key, message).as_ref().to_vec())
    }
}

impl Verifier<Vec<u8>> for Hmac {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), Error> {
        hmac::verify(&self.key, message, signature).map_err(|_| Error::new())
    }
}

impl JwtSigner for Hmac {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl JwtVerifier for Hmac {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

/// Verifies with a public key.
struct Public {
    algorithm: Algorithm,
    key: PublicKey,
}

enum PublicKey {
    Curve(UnparsedPublicKey<Vec<u8>>),
    Rsa(&'static RsaParameters, RsaPublicKeyComponents<Vec<u8>>),
}

impl Verifier<Vec<u8>> for Public {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), Error> {
        let verified = match &self.key {
            PublicKey::Curve(key) => key.verify(message, signature),
            PublicKey::Rsa(parameters, key) => key.verify(parameters, message, signature),
        };
        verified.map_err(|_| Error::new())
    }
}

impl JwtVerifier for Public {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

fn signer(algorithm: &Algorithm, key: &EncodingKey) -> Result<Box<dyn JwtSigner>> {
    Ok(Box::new(Hmac::new(
        *algorithm,
        key.family(),
        key.as_bytes(),
    )?))
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    let algorithm = *algorithm;
    if algorithm.family() != key.family() {
        return Err(new_error(ErrorKind::InvalidAlgorithm));
    }
    let curve: &'static dyn VerificationAlgorithm = match algorithm {
        Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
        Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
        Algorithm::EdDSA => &signature::ED25519,
        Algorithm::RS256 => return rsa(algorithm, key, &signature::RSA_PKCS1_2048_8192_SHA256),
        Algorithm::RS384 => return rsa(algorithm, key, &signature::RSA_PKCS1_2048_8192_SHA384),
        Algorithm::RS512 => return rsa(algorithm, key, &signature::RSA_PKCS1_2048_8192_SHA512),
        Algorithm::PS256 => return rsa(algorithm, key, &signature::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => return rsa(algorithm, key, &signature::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => return rsa(algorithm, key, &signature::RSA_PSS_2048_8192_SHA512),
        _ => {
            let secret = key.try_get_as_bytes()?;
            return Ok(Box::new(Hmac::new(algorithm, key.family(), secret)?));
        }
    };
    let key = UnparsedPublicKey::new(curve, key.try_get_as_bytes()?.to_vec());
    let key = PublicKey::Curve(key);
    Ok(Box::new(Public { algorithm, key }))
}

fn rsa(
    algorithm: Algorithm,
    key: &DecodingKey,
    parameters: &'static RsaParameters,
) -> Result<Box<dyn JwtVerifier>> {
    let DecodingKeyKind::RsaModulusExponent { n, e } = key.kind() else {
        return Err(new_error(ErrorKind::InvalidKeyFormat));
    };
    // Some encoders add a leading zero as a sign byte, which `ring` rejects.
    let unsigned = |number: &[u8]| {
        let zeros = number.iter().take_while(|byte| **byte == 0).count();
        number[zeros..].to_vec()
    };
    let (n, e) = (unsigned(n), unsigned(e));
    let key = PublicKey::Rsa(parameters, RsaPublicKeyComponents { n, e });
    Ok(Box::new(Public { algorithm, key }))
}
