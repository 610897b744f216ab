//! Keys that verify tokens.
//!
//! Each key has a fixed list of algorithms, and a token's header can only choose from that list.
//! This prevents algorithm confusion, in which a public key is used as an HMAC secret.

use std::fmt;

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use roomcast_base::files::credential_lines;
use rustls::pki_types::pem::{PemObject, SectionKind};

use super::{der, jwks};

/// The minimum length of a secret. Any token lets an attacker test guesses offline (RFC 7518, 3.2).
const SECRET_BYTES_MIN: usize = 32;
const SECRET_BYTES_MAX: usize = 1024;
/// The maximum number of secrets. A token may have to be tried against all of them.
const SECRETS_MAX: usize = 16;
/// The minimum length of an RSA modulus: 2048 bits (RFC 7518, 3.3).
const RSA_BYTES_MIN: usize = 256;
/// The maximum number of public keys. Providers publish two to ten.
const PUBLIC_KEYS_MAX: usize = 64;

const HAS_PRIVATE_KEY: &str = "has a private key, which only the token issuer should have; \
    extract the public key with: openssl pkey -in private.pem -pubout";

/// A key and the algorithms that it may be used with.
pub(super) struct Key {
    /// The `kid` by which tokens refer to the key.
    pub(super) id: Option<String>,
    pub(super) algorithms: Vec<Algorithm>,
    pub(super) key: DecodingKey,
}

impl Key {
    fn secret(secret: &str) -> Option<Self> {
        let key = DecodingKey::from_secret(secret.as_bytes()).ok()?;
        let algorithms = AlgorithmFamily::Hmac.algorithms().to_vec();
        let id = None;
        Some(Self {
            id,
            algorithms,
            key,
        })
    }

    /// Returns `None` if the key is too short or its curve is not supported.
    pub(super) fn public(id: Option<String>, key: DecodingKey) -> Option<Self> {
        let algorithms = match (key.family(), key.kind()) {
            (AlgorithmFamily::Rsa, DecodingKeyKind::RsaModulusExponent { n, .. }) => {
                let zeros = n.iter().take_while(|byte| **byte == 0).count();
                let is_long = n.len() - zeros >= RSA_BYTES_MIN;
                is_long.then(|| AlgorithmFamily::Rsa.algorithms().to_vec())
            }
            (AlgorithmFamily::Ec, DecodingKeyKind::SecretOrDer(point)) => match point.len() {
                65 => Some(vec![Algorithm::ES256]),
                97 => Some(vec![Algorithm::ES384]),
                _ => None,
            },
            (AlgorithmFamily::Ed, DecodingKeyKind::SecretOrDer(point)) => {
                (point.len() == 32).then(|| vec![Algorithm::EdDSA])
            }
            _ => None,
        };
        let algorithms = algorithms?;
        Some(Self {
            id,
            algorithms,
            key,
        })
    }

    /// Restricts the key to one algorithm. Returns `None` if the key does not support it.
    pub(super) fn only_for(mut self, algorithm: Algorithm) -> Option<Self> {
        self.algorithms.retain(|own| *own == algorithm);
        (!self.algorithms.is_empty()).then_some(self)
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        use DecodingKeyKind::{RsaModulusExponent, SecretOrDer};
        let is_same = match (self.key.kind(), other.key.kind()) {
            (SecretOrDer(own), SecretOrDer(other)) => own == other,
            (RsaModulusExponent { n, e }, RsaModulusExponent { n: n2, e: e2 }) => {
                (n, e) == (n2, e2)
            }
            _ => false,
        };
        is_same && self.id == other.id && self.algorithms == other.algorithms
    }
}

/// The keys from one source: either secrets or public keys.
pub(crate) struct Keys(Vec<Key>);

/// Shows only the number of keys.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keys({})", self.0.len())
    }
}

/// Ignores the order of the keys.
impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        self.0.len() == other.0.len() && self.0.iter().all(|key| other.0.contains(key))
    }
}

impl Keys {
    /// Parses secrets, one per line. The error never quotes the text.
    pub(crate) fn secrets(text: &str) -> Result<Self, String> {
        let keys = secret_lines(text)?.into_iter().filter_map(Key::secret);
        Ok(Self(keys.collect()))
    }

    /// Parses public keys from a key file: concatenated PEM blocks, or a JWKS.
    pub(crate) fn public(text: &str) -> Result<Self, String> {
        if text.trim_start().starts_with('{') {
            return Self::set(text);
        }
        let mut keys = Vec::new();
        for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(text.as_bytes()) {
            let (kind, der) = section.map_err(|_| "has malformed PEM".to_owned())?;
            match kind {
                SectionKind::PublicKey => {}
                SectionKind::PrivateKey
                | SectionKind::RsaPrivateKey
                | SectionKind::EcPrivateKey => return Err(HAS_PRIVATE_KEY.to_owned()),
                SectionKind::Certificate => {
                    let command = "openssl x509 -pubkey -noout -in certificate.pem";
                    return Err(format!(
                        "has a certificate; extract its public key with: {command}"
                    ));
                }
                _ => return Err("has a PEM block that is not a public key".to_owned()),
            }
            let key = der::public_key(&der).and_then(|key| Key::public(None, key));
            let number = keys.len() + 1;
            keys.push(key.ok_or_else(|| {
                format!(
                    "has an unsupported key (number {number}); expected: RSA of at least 2048 \
                     bits, P-256, P-384 or Ed25519"
                )
            })?);
        }
        Self::checked(keys)
    }

    /// Parses a JWKS and keeps the keys that can verify tokens.
    pub(crate) fn set(text: &str) -> Result<Self, String> {
        Self::checked(jwks::read(text)?)
    }

    fn checked(keys: Vec<Key>) -> Result<Self, String> {
        match keys.len() {
            0 => Err("has no public key that verifies tokens".to_owned()),
            1..=PUBLIC_KEYS_MAX => Ok(Self(keys)),
            count => Err(format!("has {count} keys, more than {PUBLIC_KEYS_MAX}")),
        }
    }

    /// Whether a key has this `kid`.
    pub(super) fn has_id(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Returns the keys that may have signed a token.
    ///
    /// If the token's `kid` is known, these are the keys with that `kid`. If it is unknown, they
    /// are the keys without a `kid`. A token without a `kid` is tried against all keys.
    pub(super) fn candidates<'a>(
        &'a self,
        id: Option<&'a str>,
        algorithm: Algorithm,
    ) -> impl Iterator<Item = &'a Key> {
        let named = id.filter(|id| self.has_id(id));
        let keys = self.0.iter().filter(move |key| match (named, id) {
            (Some(name), _) => key.id.as_deref() == Some(name),
            (None, Some(_)) => key.id.is_none(),
            (None, None) => true,
        });
        keys.filter(move |key| key.algorithms.contains(&algorithm))
    }
}

/// Returns the secrets in a text. The first one is used for signing. The list is empty if all lines
/// are commented out.
pub(crate) fn secret_lines(text: &str) -> Result<Vec<&str>, String> {
    if text.contains("-----BEGIN") {
        return Err("has a PEM key, not a secret; give public keys in jwt-key-file".to_owned());
    }
    if text.trim().is_empty() {
        return Err("is empty".to_owned());
    }
    let lines = credential_lines(text)?;
    let count = lines.len();
    if count > SECRETS_MAX {
        return Err(format!("has {count} secrets, more than {SECRETS_MAX}"));
    }
    for (line, number) in &lines {
        if line.len() < SECRET_BYTES_MIN {
            let problem = format!("has a secret of fewer than {SECRET_BYTES_MIN} bytes");
            return Err(format!("{problem} in line {number}"));
        }
        if line.len() > SECRET_BYTES_MAX {
            let problem = format!("has more than {SECRET_BYTES_MAX} bytes");
            return Err(format!("{problem} in line {number}"));
        }
    }
    Ok(lines.into_iter().map(|(line, _)| line).collect())
}
