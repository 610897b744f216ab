//! The cluster secret, and the keys that are derived from it.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::pki_types::PrivateKeyDer;

/// What the setting must have, and how to create it. It continues "expected:".
pub const SECRET_FORM: &str = "at least 32 random characters, the same on all nodes, in \
    ROOMCAST_SECRET or as secret = [\"…\"] in the configuration file; `openssl rand -hex 32` \
    creates them";
/// Anyone who reaches a peer port sees a public key, and can test guesses against it. This many
/// hexadecimal digits hold 128 bits.
const CHARACTERS_MIN: usize = 32;
/// Fewer distinct characters are a placeholder. Of random secrets with 32 hexadecimal digits, one
/// in 25 million has so few.
const DISTINCT_MIN: usize = 8;
/// These separate the keys that are derived from the secret. Nodes with different values would
/// reject each other, and could not read a stored document.
const PEER_PURPOSE: &[u8] = b"roomcast peer TLS key";
const TOKEN_PURPOSE: &[u8] = b"roomcast operator token";
const SEAL_PURPOSE: &[u8] = b"roomcast document key";
/// The first byte of a sealed text. The salt and the ChaCha20-Poly1305 ciphertext follow.
const SEAL_FORMAT: u8 = 1;
const SALT_BYTES: usize = 16;
/// The start of an Ed25519 private key in PKCS #8 (RFC 8410). The 32 bytes of the seed follow.
const PKCS8_PREFIX: &[u8; 16] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The secrets with which the nodes of a cluster authenticate each other.
///
/// A node proves that it has the first secret, and accepts a node that has any of them. The text
/// form separates secrets with commas. `Debug` does not show them.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret(Vec<String>);

impl ClusterSecret {
    /// Generates a secret, for example for the nodes of a test.
    #[must_use]
    pub fn random() -> Self {
        Self(vec![random_secret()])
    }

    /// Derives 256 bits from each secret, in order. There is at least one secret.
    pub(super) fn derive(&self, purpose: &[u8]) -> impl Iterator<Item = [u8; 32]> {
        self.0.iter().map(move |secret| {
            let mut bytes = [0; 32];
            let extracted = Salt::new(HKDF_SHA256, &[]).extract(secret.as_bytes());
            let info = [purpose];
            let expanded = extracted.expand(&info, HKDF_SHA256);
            let filled = expanded.and_then(|key| key.fill(&mut bytes));
            filled.expect("the output is as long as a SHA-256 hash");
            bytes
        })
    }

    /// The private key of each secret, in order.
    pub(super) fn keys(&self) -> impl Iterator<Item = PrivateKeyDer<'static>> {
        let pkcs8 = |seed: [u8; 32]| [&PKCS8_PREFIX[..], &seed].concat();
        let seeds = self.derive(PEER_PURPOSE);
        seeds.map(move |seed| PrivateKeyDer::Pkcs8(pkcs8(seed).into()))
    }

    /// The API token that a holder of the first secret presents. It does not reveal the secret.
    #[must_use]
    pub fn operator_token(&self) -> String {
        self.operator_tokens().swap_remove(0)
    }

    /// The API token of each secret, in order.
    #[must_use]
    pub fn operator_tokens(&self) -> Vec<String> {
        let text = |bytes: [u8; 32]| bytes.map(|byte| format!("{byte:02x}")).concat();
        self.derive(TOKEN_PURPOSE).map(text).collect()
    }

    /// Encrypts a text with the secret at `index`. `salt` must be random.
    ///
    /// # Panics
    /// If there are not that many secrets.
    #[must_use]
    pub fn seal(&self, mut text: Vec<u8>, index: usize, salt: [u8; SALT_BYTES]) -> Vec<u8> {
        let key = self.seal_keys(&salt).swap_remove(index);
        let sealed = key.seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut text);
        sealed.expect("the text is shorter than 256 GiB");
        [&[SEAL_FORMAT][..], &salt, &text].concat()
    }

    /// Decrypts a text, and returns it with the index of the secret that has sealed it. Returns
    /// `None` if no secret fits.
    #[must_use]
    pub fn open(&self, sealed: &[u8]) -> Option<(Vec<u8>, usize)> {
        let rest = sealed.strip_prefix(&[SEAL_FORMAT])?;
        let (salt, ciphertext) = rest.split_first_chunk()?;
        let mut keys = self.seal_keys(salt).into_iter().enumerate();
        keys.find_map(|(index, key)| {
            let mut buffer = ciphertext.to_vec();
            let text = key.open_in_place(only_nonce(), Aad::empty(), &mut buffer);
            Some((text.ok()?.to_vec(), index))
        })
    }

    fn seal_keys(&self, salt: &[u8; SALT_BYTES]) -> Vec<LessSafeKey> {
        let key = |bytes: [u8; 32]| {
            let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes);
            LessSafeKey::new(key.expect("the key has 256 bits"))
        };
        let purpose = [SEAL_PURPOSE, salt].concat();
        self.derive(&purpose).map(key).collect()
    }
}

/// The salt gives each text its own key, so one nonce is enough.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Returns 256 random bits as hexadecimal digits.
#[must_use]
pub fn random_secret() -> String {
    let [high, low]: [u128; 2] = rand::random();
    format!("{high:032x}{low:032x}")
}

/// Base64 has slashes too, but then it has capital letters and none of a path's other punctuation.
fn is_path(text: &str) -> bool {
    let is_base64 = text.contains(char::is_uppercase) && !text.contains(['-', '_', '.', '~']);
    text.starts_with('/') || text.contains('\\') || (text.contains('/') && !is_base64)
}

impl FromStr for ClusterSecret {
    /// The problem, as the end of a sentence that starts with the setting. It quotes no secret.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let check = |(secret, number): (&str, usize)| {
            let length = secret.chars().count();
            // A command or a variable that a shell did not expand would be a known secret.
            let is_foreign = |c: char| c.is_whitespace() || "$`<>{}\"'".contains(c);
            match secret {
                _ if secret.contains(is_foreign) => Err(format!(
                    "has whitespace, a quote, `$` or a bracket in entry {number}"
                )),
                _ if is_path(secret) => Err(format!(
                    "looks like a path in entry {number}, but takes the secret itself"
                )),
                _ if length < CHARACTERS_MIN => {
                    Err(format!("has only {length} characters in entry {number}"))
                }
                _ if BTreeSet::from_iter(secret.chars()).len() < DISTINCT_MIN => Err(format!(
                    "has fewer than {DISTINCT_MIN} distinct characters in entry {number}"
                )),
                _ => Ok(secret.to_owned()),
            }
        };
        let secrets = text.split(',').map(str::trim).zip(1..).map(check);
        secrets.collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_text_opens_only_unchanged_and_with_its_secret() {
        let [old, new] = [random_secret(), random_secret()];
        let secret = |text: &str| text.parse::<ClusterSecret>().unwrap();
        let sealed = secret(&old).seal(b"plain text".to_vec(), 0, [7; SALT_BYTES]);
        assert!(!sealed.windows(5).any(|it| it == b"plain"));
        let rotated = secret(&format!("{new},{old}"));
        assert_eq!(rotated.open(&sealed), Some((b"plain text".to_vec(), 1)));
        assert_eq!(secret(&new).open(&sealed), None);
        for index in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[index] ^= 1;
            assert_eq!(rotated.open(&damaged), None);
            assert_eq!(rotated.open(&sealed[..index]), None);
        }
    }
}
