//! Compares a configuration with that of a running node, without sending any value.

use std::collections::BTreeMap;
use std::path::Path;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::key::{Key, Section};
use super::{KEYS, Origin, ServeConfig};

/// Two different values have the same digest once in 2^48 comparisons.
const DIGEST_BYTES: usize = 6;

/// The digests of a node's local settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(crate) struct SettingDigests {
    /// A digest of each setting's text or default, by key.
    digests: BTreeMap<String, String>,
    /// The keys that a flag, a variable or the application sets, and not the configuration file.
    overridden: Vec<String>,
}

impl ServeConfig {
    /// The configuration file, if there is one.
    pub(crate) fn source_file(&self) -> Option<&Path> {
        self.sources.file()
    }

    pub(crate) fn digests(&self) -> SettingDigests {
        let mut all = SettingDigests::default();
        let is_local = |key: &&Key| !matches!(key.section, Section::Dev | Section::Document);
        for key in KEYS.iter().filter(is_local) {
            let given = self.sources.get(key.flag);
            let text = given.map(|it| it.text.as_str()).or(key.default.as_deref());
            all.digests.insert(key.path(), of_text(key, text));
            if given.is_some_and(|it| !matches!(it.origin, Origin::File(_))) {
                all.overridden.push(key.path());
            }
        }
        all
    }
}

impl SettingDigests {
    /// The keys that would change if the `running` node restarted with these settings. That node
    /// keeps the flags and variables that these settings do not replace.
    pub(crate) fn differing_from(&self, running: &Self) -> Vec<&str> {
        let is_kept = |key| running.overridden.contains(key) && !self.overridden.contains(key);
        let all = self.digests.iter().filter(|(key, _)| !is_kept(key));
        all.filter(|(key, own)| running.digests.get(*key).is_some_and(|it| it != *own))
            .map(|(key, _)| key.as_str())
            .collect()
    }
}

/// A path is made absolute, because the two processes can have different working directories. Its
/// links stay, because Kubernetes updates a mounted file by replacing a link.
fn of_text(key: &Key, text: Option<&str>) -> String {
    let text = text.unwrap_or_default();
    let text = match std::path::absolute(text) {
        Ok(path) if key.is_path() => path.display().to_string(),
        _ => text.trim().to_owned(),
    };
    let hash = digest(&SHA256, format!("roomcast {}={text}", key.flag).as_bytes());
    BASE64_URL_SAFE_NO_PAD.encode(&hash.as_ref()[..DIGEST_BYTES])
}

#[cfg(test)]
mod tests {
    use super::super::Sources;
    use super::*;

    fn digests(file: &str, flags: &[(&'static str, &str)]) -> SettingDigests {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.toml");
        let gateway = "role = 'gateway'\nseeds = ['127.0.0.1:5000']\n";
        std::fs::write(&path, format!("{gateway}{file}")).unwrap();
        let mut flags = Vec::from_iter(flags.iter().map(|(flag, text)| (*flag, text.to_string())));
        flags.push(("config", path.display().to_string()));
        let sources = Sources::collect(&flags, &|_| None);
        ServeConfig::check(sources).unwrap().digests()
    }

    #[test]
    fn only_the_settings_that_a_restart_would_change_differ() {
        let running = digests("zone = 'a'", &[("api-addr", "127.0.0.1:9")]);
        let secret = format!("zone = 'a'\nsecret = ['{}']", "01234567".repeat(4));
        for (file, flags, expected) in [
            ("zone = 'a'\ngroups = 4", &[][..], &[][..]),
            ("", &[], &["zone"]),
            ("", &[("zone", "a")], &[]),
            ("zone = 'a'", &[("api-addr", "127.0.0.1:8")], &["api_addr"]),
            (&secret, &[], &["secret"]),
        ] {
            assert_eq!(digests(file, flags).differing_from(&running), expected);
        }
    }
}
