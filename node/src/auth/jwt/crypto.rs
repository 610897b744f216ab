//! Maps the signature algorithms of JWS (RFC 7518, 8037 and 9864) to `ring` and `p521`.

use p521::ecdsa::signature::Verifier;
use ring::agreement::{self, EphemeralPrivateKey, agree_ephemeral};
use ring::digest::{SHA256, digest};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};

/// The length of an RSA modulus: from 2048 bits (RFC 7518, 3.3) to `ring`'s limit of 8192.
const RSA_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

pub(super) const UNSUPPORTED_KEY: &str = "is not an RSA, P-256, P-384, P-521 or Ed25519 key";

/// The value of `alg`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Hmac(hmac::Algorithm),
    Rsa(RsaScheme),
    Curve(Curve),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RsaScheme {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
}

/// An elliptic curve. Each has exactly one algorithm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Curve {
    P256,
    P384,
    P521,
    Ed25519,
}

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(RsaScheme::Rs256),
            "RS384" => Self::Rsa(RsaScheme::Rs384),
            "RS512" => Self::Rsa(RsaScheme::Rs512),
            "PS256" => Self::Rsa(RsaScheme::Ps256),
            "PS384" => Self::Rsa(RsaScheme::Ps384),
            "PS512" => Self::Rsa(RsaScheme::Ps512),
            "ES256" => Self::Curve(Curve::P256),
            "ES384" => Self::Curve(Curve::P384),
            "ES512" => Self::Curve(Curve::P521),
            "EdDSA" | "Ed25519" => Self::Curve(Curve::Ed25519),
            _ => return None,
        })
    }
}

impl RsaScheme {
    fn parameters(self) -> &'static RsaParameters {
        match self {
            Self::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Self::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Self::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Self::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
            Self::Ps384 => &signature::RSA_PSS_2048_8192_SHA384,
            Self::Ps512 => &signature::RSA_PSS_2048_8192_SHA512,
        }
    }
}

impl Curve {
    fn has_point(self, point: &[u8]) -> bool {
        let curve = match self {
            Self::P256 => &agreement::ECDH_P256,
            Self::P384 => &agreement::ECDH_P384,
            Self::P521 => return p521::ecdsa::VerifyingKey::from_sec1_bytes(point).is_ok(),
            Self::Ed25519 => return point.len() == 32,
        };
        // `ring` validates a point only when it uses the point.
        let point = agreement::UnparsedPublicKey::new(curve, point);
        EphemeralPrivateKey::generate(curve, &SystemRandom::new())
            .and_then(|own| agree_ephemeral(own, &point, |_| ()))
            .is_ok()
    }

    fn verifies(self, point: &[u8], message: &[u8], signature: &[u8]) -> bool {
        let key = match self {
            Self::P256 => UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point),
            Self::P384 => UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point),
            Self::Ed25519 => UnparsedPublicKey::new(&signature::ED25519, point),
            Self::P521 => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(point);
                let signature = p521::ecdsa::Signature::from_slice(signature);
                return key.and_then(|key| key.verify(message, &signature?)).is_ok();
            }
        };
        key.verify(message, signature).is_ok()
    }
}

/// A secret or a public key. The constructors' errors continue a sentence about the key.
#[derive(PartialEq, Eq)]
pub(super) enum Material {
    Secret(Vec<u8>),
    Rsa { n: Vec<u8>, e: Vec<u8> },
    Point(Curve, Vec<u8>),
}

impl Material {
    fn fingerprint(&self) -> u64 {
        let (Self::Secret(bytes) | Self::Rsa { n: bytes, .. } | Self::Point(_, bytes)) = self;
        let hash = digest(&SHA256, bytes);
        u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    pub(super) fn rsa(modulus: &[u8], exponent: &[u8]) -> Result<Self, &'static str> {
        // Some encoders add a leading zero as a sign byte, which `ring` rejects.
        let [n, e] = [modulus, exponent]
            .map(|number| Vec::from_iter(number.iter().copied().skip_while(|byte| *byte == 0)));
        let is_odd = |number: &[u8]| number.last().is_some_and(|byte| byte % 2 == 1);
        if !RSA_BYTES.contains(&n.len()) {
            return Err("is an RSA key of fewer than 2048 or more than 8192 bits");
        }
        match is_odd(&n) && is_odd(&e) {
            true => Ok(Self::Rsa { n, e }),
            false => Err("has an invalid RSA modulus or exponent"),
        }
    }

    pub(super) fn point(curve: Curve, point: &[u8]) -> Result<Self, &'static str> {
        match curve.has_point(point) {
            true => Ok(Self::Point(curve, point.to_vec())),
            false => Err("is not an uncompressed point on its curve"),
        }
    }

    /// Whether this key can verify signatures of `algorithm`.
    pub(super) fn supports(&self, algorithm: Algorithm) -> bool {
        match self {
            Self::Secret(_) => matches!(algorithm, Algorithm::Hmac(_)),
            Self::Rsa { .. } => matches!(algorithm, Algorithm::Rsa(_)),
            Self::Point(curve, _) => algorithm == Algorithm::Curve(*curve),
        }
    }

    /// Whether this key signed `message`. An algorithm for another type of key never verifies, so
    /// a token cannot make a public key serve as an HMAC secret.
    pub(super) fn verifies(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match (self, algorithm) {
            (Self::Secret(secret), Algorithm::Hmac(hash)) => {
                hmac::verify(&hmac::Key::new(hash, secret), message, signature).is_ok()
            }
            (Self::Rsa { n, e }, Algorithm::Rsa(scheme)) => {
                let key = RsaPublicKeyComponents { n, e };
                key.verify(scheme.parameters(), message, signature).is_ok()
            }
            (Self::Point(own, point), Algorithm::Curve(curve)) if *own == curve => {
                curve.verifies(point, message, signature)
            }
            _ => false,
        }
    }
}

/// A key and the restrictions on its use.
#[derive(PartialEq, Eq)]
pub(super) struct Key {
    /// The `kid` by which tokens refer to the key.
    pub(super) id: Option<String>,
    /// The only algorithm that the key may be used with, if its owner named one.
    pub(super) algorithm: Option<Algorithm>,
    /// Identifies the key on every node, whatever its `kid` and its file format.
    pub(super) fingerprint: u64,
    pub(super) material: Material,
}

impl From<Material> for Key {
    fn from(material: Material) -> Self {
        Self {
            id: None,
            algorithm: None,
            fingerprint: material.fingerprint(),
            material,
        }
    }
}
