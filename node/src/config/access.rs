//! Digests of the settings that decide which clients a node admits. Nodes compare them.
//!
//! The names and digests must be equal in all versions. No secret may enter a digest, and neither
//! may `jwt-jwks-urls`, because a URL can contain a credential.

use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{SHA256, digest};
use serde_json::json;

use super::{Mode, Permissions, Role, ServeConfig};

impl ServeConfig {
    /// Returns the digest of each access setting. A core node admits no clients, but its
    /// revocations must last as long as the other nodes' tokens.
    pub(crate) fn access_digests(&self, policy: &Permissions) -> BTreeMap<String, String> {
        let lifetime_s = self.jwt.lifetime_max.as_secs().to_string();
        if self.role == Role::Core {
            return [("jwt-lifetime-max".to_owned(), lifetime_s)].into();
        }
        let prefixes = self.jwt.identity_prefixes.0.iter();
        let prefixes = prefixes.map(|(issuer, prefix)| format!("{issuer}={prefix}"));
        let audience = self.jwt.audience.iter();
        let audience = audience.map(|it| format!("{}={}", it.claim, it.value));
        let mode = match self.mode {
            Mode::Production => "production",
            Mode::Development => "development",
        };
        let key_files = match (&self.jwt.secret_file, &self.jwt.key_file) {
            (None, None) => "none",
            (Some(_), None) => "secret",
            (None, Some(_)) => "public",
            (Some(_), Some(_)) => "both",
        };
        let all = [
            ("policy", of_set(policy.statements())),
            ("jwt-issuers", of_set(self.jwt.issuers.clone())),
            ("jwt-identity-prefixes", of_set(prefixes)),
            ("jwt-lifetime-max", lifetime_s),
            ("jwt-audience", of_set(audience)),
            (
                "jwt-identity-claim",
                of_set([self.jwt.identity_claim.clone()]),
            ),
            ("mode", mode.to_owned()),
            ("jwt-key-sources", key_files.to_owned()),
        ];
        all.map(|(name, value)| (name.to_owned(), value)).into()
    }
}

/// The first six bytes of the SHA-256 of the sorted items as a JSON array.
fn of_set(items: impl IntoIterator<Item = String>) -> String {
    let items: BTreeSet<String> = items.into_iter().collect();
    if items.is_empty() {
        return "none".to_owned();
    }
    let hash = digest(&SHA256, json!(items).to_string().as_bytes());
    let bytes = hash.as_ref().iter().take(6);
    let number = bytes.fold(0_u64, |number, byte| (number << 8) | u64::from(*byte));
    format!("{number:012x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_equal_in_every_version() {
        let policy = "['/']\n'u:{sub}' = { allow = 'join publish', when.n = 1, events = ['e'] }";
        let policy = Permissions::parse(policy).unwrap();
        let mut config = ServeConfig::defaults();
        config.jwt.issuers = vec!["b".to_owned(), "a".to_owned()];
        config.jwt.secret_file = Some("any-name".into());
        let expected = json!({
            "policy": "69ddfc2d2c42",
            "jwt-issuers": "0473ef2dc0d3",
            "jwt-identity-prefixes": "none",
            "jwt-lifetime-max": "2592000",
            "jwt-audience": "none",
            "jwt-identity-claim": "2b1232fc0546",
            "mode": "production",
            "jwt-key-sources": "secret",
        });
        assert_eq!(json!(config.access_digests(&policy)), expected);
        config.role = Role::Core;
        assert_eq!(config.access_digests(&policy).len(), 1);
    }
}
