//! The cluster secret, and the keys that are derived from it.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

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
/// Separates these keys from others that are derived from the secret. Nodes with different values
/// would reject each other.
const PURPOSE: &[u8] = b"roomcast peer TLS key";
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

    /// The private key of each secret, in order. There is at least one.
    pub(super) fn keys(&self) -> impl Iterator<Item = PrivateKeyDer<'static>> {
        self.0.iter().map(|secret| {
            let mut seed = [0; 32];
            let extracted = Salt::new(HKDF_SHA256, &[]).extract(secret.as_bytes());
            let expanded = extracted.expand(&[PURPOSE], HKDF_SHA256);
            let filled = expanded.and_then(|key| key.fill(&mut seed));
            filled.expect("a seed is as long as a SHA-256 hash");
            PrivateKeyDer::Pkcs8([&PKCS8_PREFIX[..], &seed].concat().into())
        })
    }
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
