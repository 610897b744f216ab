//! Copies of a provider's keys, which a node uses while it cannot reach the provider.
//!
//! A provider's keys are not in the Raft log, so sharing them needs no feature level. Each member
//! saves the provider's last response in `provider-keys-*.json`. After a failed fetch, a node
//! adopts the newest copy from its disk or from a member. A node without keys is unready only while
//! another member may have them. Otherwise one provider's outage would also lock out guests and the
//! clients of other issuers.

use std::time::Duration;

use async_trait::async_trait;
use roomcast_platform::clock::unix_ms;
use serde::{Deserialize, Serialize};

use crate::auth::jwt::LEEWAY_S;

/// A provider's response, as it is stored on disk and sent between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyCopy {
    pub(crate) issuer: String,
    /// When a node requested the keys from the provider, in Unix milliseconds. Copying never
    /// changes this time, so nodes cannot keep a withdrawn key alive among themselves.
    pub(crate) fetched_ms: u64,
    /// The key set's JSON.
    pub(crate) jwks: String,
}

impl KeyCopy {
    /// Returns `None` if the time is further in the future than clock skew explains.
    pub(super) fn age(&self) -> Option<Duration> {
        let now_ms = unix_ms();
        let age = Duration::from_millis(now_ms.saturating_sub(self.fetched_ms));
        (self.fetched_ms <= now_ms + LEEWAY_S * 1000).then_some(age)
    }
}

/// The copies that other nodes have.
#[derive(Debug, Clone, Default)]
pub(crate) struct FoundCopies {
    pub(crate) copies: Vec<KeyCopy>,
    /// A running node may have keys that it could not send.
    pub(crate) is_partial: bool,
}

/// The places that hold copies. Implemented by a higher layer. Each call takes a bounded time.
#[async_trait]
pub(crate) trait KeyStore: Send + Sync {
    /// Saves a copy for this node's next start.
    async fn save(&self, copy: KeyCopy);

    /// Returns the copy that this node saved last.
    async fn load(&self, issuer: &str) -> Option<KeyCopy>;

    /// Returns the other nodes' copies, for all issuers.
    async fn ask_peers(&self) -> FoundCopies;
}

/// A store in memory, which returns its copies as those of peers.
#[cfg(test)]
pub(super) type MemoryStore = parking_lot::Mutex<FoundCopies>;

#[cfg(test)]
#[async_trait]
impl KeyStore for MemoryStore {
    async fn save(&self, copy: KeyCopy) {
        self.lock().copies.push(copy);
    }

    async fn load(&self, _: &str) -> Option<KeyCopy> {
        None
    }

    async fn ask_peers(&self) -> FoundCopies {
        self.lock().clone()
    }
}
