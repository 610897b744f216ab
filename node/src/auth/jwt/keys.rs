//! Keys that verify tokens.

use std::fmt;

use ring::digest::{SHA256, digest};
use roomcast_platform::files::credential_lines;

use super::crypto::{Algorithm, Key, Material};
use super::{jwks, pem};

/// The minimum length of a secret. Any token lets an attacker test guesses offline (RFC 7518, 3.2).
const SECRET_BYTES_MIN: usize = 32;
const SECRET_BYTES_MAX: usize = 1024;
/// The maximum number of secrets. A token may have to be tried against all of them.
const SECRETS_MAX: usize = 16;
/// The maximum number of public keys. Providers publish two to ten.
const PUBLIC_KEYS_MAX: usize = 64;
/// The maximum number of unusable keys of a set that are reported.
const WARNINGS_MAX: usize = 8;

const NO_KEY: &str = "has no public key that verifies tokens";

/// The keys from one source: either secrets or public keys.
pub(crate) struct Keys {
    all: Vec<Key>,
    /// Describes the keys of a set that cannot verify tokens.
    pub(crate) warnings: Vec<String>,
}

/// Shows only the number of keys.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keys({})", self.all.len())
    }
}

/// Ignores the order of the keys.
impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        let includes = |a: &Self, b: &Self| b.all.iter().all(|key| a.all.contains(key));
        includes(self, other) && includes(other, self)
    }
}

impl Eq for Keys {}

/// Names a key for operators, in six hexadecimal digits.
///
/// A fingerprint is hashed again, because HMAC uses the SHA-256 of a long secret as its key. A name
/// then only allows testing guesses, which any token allows too.
pub(crate) fn key_name(fingerprint: u64) -> String {
    let text = [b"roomcast key name".as_slice(), &fingerprint.to_be_bytes()].concat();
    let hash = digest(&SHA256, &text);
    let start = hash.as_ref().iter().take(3);
    start.map(|byte| format!("{byte:02x}")).collect()
}

impl Keys {
    /// Parses secrets, one per line. The error never quotes the text.
    pub(crate) fn secrets(text: &str) -> Result<Self, String> {
        let secrets = secret_lines(text)?.into_iter();
        Ok(Self {
            all: secrets
                .map(|secret| Material::Secret(secret.into()).into())
                .collect(),
            warnings: Vec::new(),
        })
    }

    /// Parses a key file with at least one public key: concatenated PEM blocks, or a JWKS.
    pub(crate) fn public(text: &str) -> Result<Self, String> {
        let is_json = text.trim_start().starts_with('{');
        let keys = match is_json {
            true => Self::set(text)?,
            false => Self::limited(
                pem::read(text)?.into_iter().map(Key::from).collect(),
                Vec::new(),
            )?,
        };
        match keys.count() {
            0 if !keys.warnings.is_empty() => {
                Err(format!("{NO_KEY}: {}", keys.warnings.join("; ")))
            }
            0 if is_json => Err(NO_KEY.to_owned()),
            0 => Err(format!(
                "{NO_KEY}: it does not begin with `{{`, and no line starts a PEM block"
            )),
            _ => Ok(keys),
        }
    }

    /// Parses a JWKS and keeps the keys that can verify tokens. There may be none.
    pub(crate) fn set(text: &str) -> Result<Self, String> {
        let (mut all, mut warnings) = (Vec::new(), Vec::new());
        for (entry, number) in jwks::entries(text)?.iter().zip(1..) {
            if entry["d"].is_string() {
                return Err(format!("has a private key as key {number}"));
            }
            match jwks::key(entry) {
                Ok(key) => all.push(key),
                Err(why) => warnings.push(format!("key {number} is skipped because it {why}")),
            }
            if all.len() > PUBLIC_KEYS_MAX {
                break;
            }
        }
        warnings.truncate(WARNINGS_MAX);
        Self::limited(all, warnings)
    }

    fn limited(all: Vec<Key>, warnings: Vec<String>) -> Result<Self, String> {
        match all.len() <= PUBLIC_KEYS_MAX {
            true => Ok(Self { all, warnings }),
            false => Err(format!("has more than {PUBLIC_KEYS_MAX} keys")),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the keys' names in their order. They are the labels of the metric `token_key_uses`.
    pub(crate) fn fingerprints(&self) -> Vec<String> {
        let all = self.all.iter();
        all.map(|key| key_name(key.fingerprint)).collect()
    }

    /// Whether a key has this fingerprint.
    pub(crate) fn contains(&self, fingerprint: u64) -> bool {
        self.all.iter().any(|key| key.fingerprint == fingerprint)
    }

    /// Whether a key has this `kid`.
    pub(super) fn has_id(&self, id: &str) -> bool {
        self.all.iter().any(|key| key.id.as_deref() == Some(id))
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
        let keys = self.all.iter().filter(move |key| match (named, id) {
            (Some(name), _) => key.id.as_deref() == Some(name),
            (None, Some(_)) => key.id.is_none(),
            (None, None) => true,
        });
        keys.filter(move |key| key.algorithm.is_none_or(|only| only == algorithm))
    }
}

/// Returns the secrets in a text. The first one is used for signing. The list is empty if all lines
/// are commented out.
pub(crate) fn secret_lines(text: &str) -> Result<Vec<&str>, String> {
    if text.contains("-----BEGIN") {
        return Err("has a PEM key, not a secret; give public keys in jwt_key_file".to_owned());
    }
    if text.trim().is_empty() {
        return Err("is empty".to_owned());
    }
    let lines = credential_lines(text)?;
    let is_public = |text: &str| pem::is_ssh_key(text) || pem::without_markers(text).is_some();
    let texts = lines.iter().map(|(line, _)| *line);
    if texts.clone().any(is_public) || is_public(&texts.collect::<String>()) {
        return Err("has a public key, not a secret; give public keys in jwt_key_file".to_owned());
    }
    let count = lines.len();
    if count > SECRETS_MAX {
        return Err(format!("has {count} secrets, more than {SECRETS_MAX}"));
    }
    for (line, number) in &lines {
        if line.len() < SECRET_BYTES_MIN {
            return Err(format!(
                "has a secret of fewer than {SECRET_BYTES_MIN} bytes in line {number}"
            ));
        }
        if line.len() > SECRET_BYTES_MAX {
            let problem = format!("has more than {SECRET_BYTES_MAX} bytes");
            return Err(format!("{problem} in line {number}"));
        }
    }
    Ok(lines.into_iter().map(|(line, _)| line).collect())
}
