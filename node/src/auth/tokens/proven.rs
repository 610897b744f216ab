//! Tokens that were verified before: after a restart of a balancer, all clients come at once, and
//! each has had its token checked already.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use crate::auth::jwt::{Keys, LEEWAY_S, Verified};

/// The maximum total size of the cached tokens: 20,000 tokens of 1.6 KB. Above it, expired entries
/// are evicted. If that frees too little, the cache is cleared.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The SHA-256 of a token. The token itself is not stored.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Digest([u8; SHA256_OUTPUT_LEN]);

impl Digest {
    pub(super) fn of(token: &str) -> Self {
        let digest = digest(&SHA256, token.as_bytes());
        Self(
            digest
                .as_ref()
                .try_into()
                .expect("a SHA-256 digest has this length"),
        )
    }
}

/// A verified token and the keys that verified it. After those keys have been replaced, the token
/// must be verified again.
type Proof = (Arc<Verified>, Weak<Keys>);

#[derive(Default)]
pub(super) struct Proven(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    proofs: HashMap<Digest, (usize, Proof)>,
    bytes: usize,
}

impl fmt::Debug for Proven {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proven({})", self.0.lock().proofs.len())
    }
}

impl Proven {
    pub(super) fn get(&self, digest: &Digest) -> Option<Arc<Verified>> {
        let remembered = self.0.lock();
        let (_, (verified, keys)) = remembered.proofs.get(digest)?;
        (keys.strong_count() > 0).then(|| Arc::clone(verified))
    }

    /// Caches a token. `bytes` is the token's length.
    pub(super) fn insert(&self, digest: Digest, bytes: usize, proof: Proof, now_s: u64) {
        let mut remembered = self.0.lock();
        if remembered.bytes + bytes > BYTES_MAX {
            remembered.forget(now_s);
        }
        let before = remembered.proofs.insert(digest, (bytes, proof));
        remembered.bytes += bytes;
        remembered.bytes -= before.map_or(0, |(bytes, _)| bytes);
    }
}

impl Remembered {
    /// Scans the whole cache, and therefore frees at least half of it.
    fn forget(&mut self, now_s: u64) {
        self.proofs.retain(|_, (_, (verified, keys))| {
            keys.strong_count() > 0 && now_s < verified.expires_s.saturating_add(LEEWAY_S)
        });
        self.bytes = self.proofs.values().map(|(bytes, _)| bytes).sum();
        if self.bytes > BYTES_MAX / 2 {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::auth::jwt::testing::{NOW_S, SECRET, claims, token_by_secret};
    use crate::auth::jwt::{Proof, Unproven};

    fn proof(keys: &Arc<Keys>, expires_s: u64) -> super::Proof {
        let text = token_by_secret(&claims(json!({ "exp": expires_s })));
        let Proof::Genuine(verified) = Unproven::read(&text).unwrap().prove(keys) else {
            panic!("it is genuine");
        };
        (Arc::new(verified), Arc::downgrade(keys))
    }

    #[test]
    fn what_was_verified_goes_with_its_keys() {
        let (proven, digest) = (Proven::default(), Digest::of("a"));
        let keys = Arc::new(Keys::secrets(SECRET).unwrap());
        proven.insert(digest.clone(), 1, proof(&keys, NOW_S + 9), NOW_S);
        assert!(proven.get(&digest).is_some() && proven.get(&Digest::of("b")).is_none());
        drop(keys);
        assert!(proven.get(&digest).is_none());
    }

    #[test]
    fn memory_is_bounded_and_what_is_over_goes_first() {
        let proven = Proven::default();
        let keys = Arc::new(Keys::secrets(SECRET).unwrap());
        let (old, new) = (proof(&keys, NOW_S + 1), proof(&keys, NOW_S + 999));
        let part = BYTES_MAX / 4;
        for (name, proof) in [
            ("a", &old),
            ("b", &old),
            ("b", &old),
            ("c", &old),
            ("d", &new),
        ] {
            proven.insert(Digest::of(name), part, proof.clone(), NOW_S);
        }
        assert_eq!(proven.0.lock().bytes, BYTES_MAX);
        proven.insert(Digest::of("e"), part, new.clone(), NOW_S + 100);
        assert_eq!(proven.0.lock().bytes, 2 * part);
        assert!(proven.get(&Digest::of("a")).is_none() && proven.get(&Digest::of("d")).is_some());
        for name in ["f", "g", "h"] {
            proven.insert(Digest::of(name), part, new.clone(), NOW_S + 100);
        }
        assert_eq!(
            proven.0.lock().proofs.len(),
            1,
            "all were good, and all went"
        );
    }
}
