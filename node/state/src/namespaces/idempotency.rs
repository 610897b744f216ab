//! The idempotency keys of one namespace. A publish that is retried within the key window takes
//! effect once (P12).

use std::sync::Arc;

use roomcast_proto::command::Publish;
use roomcast_types::ids::{Position, SocketId};
use xxhash_rust::xxh3::Xxh3;

use crate::collections::SortedMap;
use crate::eviction::{Capacity, FairQueue, Item, Publisher, in_log_order};
use crate::footprint;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter};
use crate::invariant::{Checked, ensure};
use crate::work::Allowance;

/// The publisher that a key belongs to (docs/internals/design.md, "P12: once in the log").
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyScope {
    /// The server itself.
    Server,
    /// All sessions of one identity.
    Identity(Arc<str>),
    /// A session without an identity.
    Session(SocketId),
}

impl KeyScope {
    /// Returns the account that the publisher's keys and events are charged to.
    pub(crate) fn owner(&self) -> Publisher {
        match self {
            Self::Server => None,
            Self::Identity(identity) => Some(Arc::clone(identity)),
            Self::Session(_) => Some(Arc::default()),
        }
    }
}

/// A key within its scope.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyName {
    pub(crate) scope: KeyScope,
    pub(crate) key: Arc<str>,
}

/// The publish that first used a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRecord {
    /// The digest of the publish.
    pub(crate) body: u128,
    /// Its position in the log.
    pub(crate) first: Position,
    /// Its log time, in microseconds.
    pub(crate) at_us: u64,
}

/// A key and the position of its first publish.
type QueuedKey = (Position, KeyName);

impl Item for QueuedKey {
    fn bytes(&self) -> u64 {
        1
    }

    fn owner(&self) -> Publisher {
        self.1.scope.owner()
    }

    fn room(&self) -> Option<&Arc<str>> {
        None
    }
}

/// The keys of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct IdempotencyKeys {
    by_name: SortedMap<KeyName, KeyRecord>,
    of_server: FairQueue<QueuedKey>,
    of_clients: FairQueue<QueuedKey>,
    footprint: u64,
}

impl IdempotencyKeys {
    pub(crate) fn get(&self, name: &KeyName) -> Option<&KeyRecord> {
        self.by_name.get(name)
    }

    /// Inserts a new key, whose position must be the highest.
    pub(crate) fn insert(&mut self, name: KeyName, record: KeyRecord) {
        self.queue_of(&name).push_back((record.first, name.clone()));
        self.footprint += footprint::key(&name.key);
        self.by_name.insert((name, record));
    }

    /// Evicts the server's keys beyond `keys_max`, and the clients' keys beyond `keys_max`. Returns
    /// the number of evicted keys.
    pub(crate) fn shrink(&mut self, keys_max: u32, allowance: &mut Allowance) -> usize {
        let before = self.len();
        self.charge_overflow(keys_max, usize::MAX, allowance);
        self.evict_excess(keys_max, allowance);
        before - self.len()
    }

    /// Charges up to `count` of the clients' oldest keys to their publishers.
    pub(crate) fn charge_overflow(
        &mut self,
        keys_max: u32,
        count: usize,
        allowance: &mut Allowance,
    ) {
        let capacity = capacity_of(keys_max);
        for _ in 0..count {
            if !allowance.is_available() || self.of_clients.overflow(capacity).is_none() {
                break;
            }
            self.of_clients.charge(1);
            allowance.spend(1);
        }
    }

    pub(crate) fn evict_excess(&mut self, keys_max: u32, allowance: &mut Allowance) {
        for queue in [&mut self.of_server, &mut self.of_clients] {
            while allowance.is_available()
                && let Some((_, name)) = queue.evict(capacity_of(keys_max), false)
            {
                allowance.spend(1);
                self.by_name.remove(&name);
                self.footprint -= footprint::key(&name.key);
            }
        }
    }

    /// Whether [`Self::shrink`] has nothing to do.
    pub(crate) fn fits(&self, keys_max: u32) -> bool {
        let capacity = capacity_of(keys_max);
        self.of_clients.fits(capacity) && !self.of_server.exceeds(capacity)
    }

    /// Removes the keys that were first used at or before `at_us`, within an allowance.
    pub(crate) fn drop_until(&mut self, at_us: u64, allowance: &mut Allowance) {
        while allowance.is_available() && self.oldest_us().is_some_and(|oldest| oldest <= at_us) {
            allowance.spend(1);
            self.drop_oldest();
        }
    }

    /// Returns the log time of the oldest key, in microseconds.
    pub(super) fn oldest_us(&self) -> Option<u64> {
        self.by_name.get(self.oldest()?).map(|record| record.at_us)
    }

    /// If `keys_max` may have evicted keys of the server, returns the latest log time of their
    /// first use.
    pub(crate) fn server_evicted_until_us(&self, keys_max: u32) -> Option<u64> {
        let is_full = self.of_server.len() >= keys_max as usize;
        let (_, oldest) = self.of_server.front().filter(|_| is_full)?;
        self.by_name.get(oldest).map(|record| record.at_us)
    }

    pub(crate) fn footprint(&self) -> u64 {
        self.footprint
    }

    pub(crate) fn len(&self) -> usize {
        self.of_server.len() + self.of_clients.len()
    }

    /// Iterates over the keys, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&KeyName, &KeyRecord)> {
        in_log_order(self.of_server.iter(), self.of_clients.iter())
            .filter_map(|(_, name)| Some((name, self.by_name.get(name)?)))
    }

    fn oldest(&self) -> Option<&KeyName> {
        let (_, name) = match (self.of_server.front(), self.of_clients.front()) {
            (Some(server), Some(client)) => server.min(client),
            (server, client) => server.or(client)?,
        };
        Some(name)
    }

    fn queue_of(&mut self, name: &KeyName) -> &mut FairQueue<QueuedKey> {
        match name.scope {
            KeyScope::Server => &mut self.of_server,
            _ => &mut self.of_clients,
        }
    }

    pub(crate) fn drop_oldest(&mut self) {
        if let Some(name) = self.oldest().cloned() {
            self.queue_of(&name).remove_at(0);
            self.by_name.remove(&name);
            self.footprint -= footprint::key(&name.key);
        }
    }

    /// Returns the memory of the accounts of the clients' keys.
    pub(super) fn index_bytes(&self) -> u64 {
        footprint::POSITION * self.of_clients.charged_count() as u64
            + footprint::ACCOUNT * self.of_clients.account_count() as u64
    }

    /// Checks that the queues list each key once.
    pub(super) fn check(&self) -> Checked {
        ensure!(
            self.by_name.len() == self.len() && self.iter().count() == self.len(),
            "the idempotency keys differ from their queues"
        );
        let bytes: u64 = self.iter().map(|(name, _)| footprint::key(&name.key)).sum();
        ensure!(
            bytes == self.footprint,
            "the memory of the idempotency keys is miscounted"
        );
        self.of_server.check()?;
        self.of_clients.check()
    }

    pub(super) fn write(&self, out: &mut ValueWriter) {
        out.count(self.len());
        self.iter()
            .for_each(|(name, record)| write_key(out, name, record));
    }

    pub(super) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        let mut last = None;
        for _ in 0..from.count()? {
            let (name, record) = read_key(from)?;
            // Each key has its own name and its own position.
            if self.get(&name).is_some() || last >= Some(record.first) {
                return Err(SnapshotError::Invalid("idempotency key"));
            }
            last = Some(record.first);
            self.insert(name, record);
        }
        Ok(())
    }

    /// Writes how many of the clients' keys are charged.
    pub(super) fn write_charged(&self, out: &mut ValueWriter) {
        out.count(self.of_clients.charged_count());
    }

    pub(super) fn read_charged(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.of_clients.charge(from.count()?);
        Ok(())
    }
}

fn capacity_of(keys_max: u32) -> Capacity {
    let (count, bytes) = (keys_max.into(), keys_max.into());
    Capacity { count, bytes }
}

/// Computes the digest of a publish. Every part is length-prefixed, so that the boundaries between
/// parts are unambiguous.
pub(crate) fn body_digest(publish: &Publish) -> u128 {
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
    // A client's sender changes with its session. The server's is the user that it has named.
    if publish.by_server && !publish.sender.is_empty() {
        part(&publish.sender);
    }
    hash.digest128()
}

fn write_key(out: &mut ValueWriter, name: &KeyName, record: &KeyRecord) {
    match &name.scope {
        KeyScope::Server => out.byte(0),
        KeyScope::Identity(identity) => {
            out.byte(1);
            out.text(identity);
        }
        KeyScope::Session(id) => {
            out.byte(2);
            out.raw(&id.0);
        }
    }
    out.text(&name.key);
    out.raw(&record.body.to_le_bytes());
    out.position(record.first);
    out.int(record.at_us);
}

fn read_key(from: &mut ValueReader<'_>) -> Result<(KeyName, KeyRecord), SnapshotError> {
    let scope = match from.byte()? {
        0 => KeyScope::Server,
        1 => KeyScope::Identity(from.text()?),
        2 => KeyScope::Session(SocketId(from.array()?)),
        _ => return Err(SnapshotError::Invalid("key scope")),
    };
    let name = KeyName {
        scope,
        key: from.text()?,
    };
    let record = KeyRecord {
        body: u128::from_le_bytes(from.array()?),
        first: from.position()?,
        at_us: from.past_time()?,
    };
    Ok((name, record))
}
