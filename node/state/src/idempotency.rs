//! The idempotency keys of one namespace. A publish that is retried within the key window takes
//! effect once (P12).

use std::sync::Arc;

use imbl::OrdMap;
use roomcast_core::ids::{Position, SocketId};
use roomcast_proto::command::Publish;
use xxhash_rust::xxh3::Xxh3;

/// The publisher that a key belongs to (docs/internals/design.md, "P12: once in the log").
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyScope {
    /// The server itself.
    Server,
    /// All sessions of one identity.
    Identity(Arc<str>),
    /// A session without an identity.
    Session(SocketId),
}

/// A key within its scope.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyName {
    pub(super) scope: KeyScope,
    pub(super) key: Arc<str>,
}

/// The publish that first used a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyRecord {
    /// The digest of the publish.
    pub(super) body: u128,
    /// Its position in the log.
    pub(super) first: Position,
    /// Its log time, in microseconds.
    pub(super) at_us: u64,
}

/// The keys of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Keys {
    by_name: OrdMap<KeyName, KeyRecord>,
    /// Keys by the position of their first publish, for evicting the oldest.
    order: OrdMap<Position, KeyName>,
}

impl Keys {
    pub(super) fn get(&self, name: &KeyName) -> Option<&KeyRecord> {
        self.by_name.get(name)
    }

    /// Inserts a new key, and evicts the oldest keys beyond `keys_max`.
    pub(super) fn insert(&mut self, name: KeyName, record: KeyRecord, keys_max: u32) {
        self.order.insert(record.first, name.clone());
        self.by_name.insert(name, record);
        self.shrink(keys_max);
    }

    /// Evicts the oldest keys beyond `keys_max`.
    pub(super) fn shrink(&mut self, keys_max: u32) {
        while self.order.len() > keys_max as usize {
            self.drop_oldest();
        }
    }

    /// Removes the keys that were first used at or before `at_us`.
    pub(super) fn drop_until(&mut self, at_us: u64) {
        while self.oldest_us().is_some_and(|oldest| oldest <= at_us) {
            self.drop_oldest();
        }
    }

    /// Returns the log time of the oldest key, in microseconds.
    pub(super) fn oldest_us(&self) -> Option<u64> {
        let (_, name) = self.order.get_min()?;
        self.by_name.get(name).map(|record| record.at_us)
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// Iterates over the keys, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&KeyName, &KeyRecord)> {
        self.order
            .values()
            .filter_map(|name| self.by_name.get_key_value(name))
    }

    fn drop_oldest(&mut self) {
        let Some((first, name)) = self.order.get_min().cloned() else {
            return;
        };
        self.order.remove(&first);
        self.by_name.remove(&name);
    }
}

/// Computes the digest of a publish. Every part is length-prefixed, so that the boundaries between
/// parts are unambiguous.
pub(super) fn body_digest(publish: &Publish) -> u128 {
    if let Some(omitted) = &publish.omitted {
        let digest = <[u8; 16]>::try_from(omitted.digest.as_ref());
        return digest.map_or(0, u128::from_be_bytes);
    }
    let mut hash = Xxh3::new();
    let mut part = |bytes: &[u8]| {
        hash.update(&(bytes.len() as u64).to_le_bytes());
        hash.update(bytes);
    };
    part(publish.namespace.as_bytes());
    for list in [&publish.rooms, &publish.except] {
        part(&(list.len() as u64).to_le_bytes());
        list.iter().for_each(|room| part(room.as_bytes()));
    }
    part(&publish.event);
    publish
        .attachments
        .iter()
        .for_each(|attachment| part(attachment));
    hash.digest128()
}
