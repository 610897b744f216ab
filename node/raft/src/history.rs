//! Fetches commands that this node's log lacks from other members, either for a waiting reader or
//! as a background backfill.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use roomcast_platform::edge::is_planted;
use roomcast_platform::files::DirectoryWrites;
use roomcast_platform::memory::Reservation;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_wal::{Record, Space, Wal};

use crate::api::ReadError;
use crate::consensus::{Consensus, Role};
use crate::convert::entry_from_wire;
use crate::peers::{Class, QUERY_TIMEOUT};
use crate::settings::{
    BACKFILL_ENTRY_COUNT_MAX, BACKFILL_STORE_BYTES, BACKFILL_TIMEOUT, PAGE_ENTRY_COUNT_MAX,
    READ_TIMEOUT,
};
use crate::storage::log_store::to_record;
use crate::types::{Content, LogEntry};

/// The result of a backfill.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Backfilled {
    /// The number of entries that were added to this node's log.
    pub entries: usize,
    /// Their size in the log, in bytes.
    pub bytes: u64,
}

/// Buffers fetched entries and writes them to this node's log.
struct Backfill {
    wal: Wal,
    writes: DirectoryWrites,
    group: GroupId,
    /// Entries that are not stored yet.
    waiting: Vec<Record>,
    /// Their memory.
    reserved: Reservation,
    /// The size from which they are stored.
    bytes_max: usize,
    stored: Backfilled,
}

impl Backfill {
    async fn take(&mut self, entries: Vec<LogEntry>) -> io::Result<()> {
        for entry in entries {
            let record = to_record(entry);
            self.reserved
                .resize(self.reserved.amount() + record.payload.len());
            self.waiting.push(record);
        }
        match self.reserved.amount() >= self.bytes_max {
            true => self.store().await,
            false => Ok(()),
        }
    }

    async fn store(&mut self) -> io::Result<()> {
        let mut records = std::mem::take(&mut self.waiting);
        if records.is_empty() {
            return Ok(());
        }
        records.sort_unstable_by_key(|record| record.id.index);
        let (wal, group) = (self.wal.clone(), self.group);
        let stored = self.writes.run(move || wal.backfill(group, &records));
        let (entries, bytes) = stored.await?;
        self.reserved.resize(0);
        self.stored.entries += entries;
        self.stored.bytes += bytes;
        Ok(())
    }
}

/// A request for entries to one member.
struct EntryRequest<'a> {
    group: GroupId,
    indexes: &'a [u64],
    background: bool,
}

impl Consensus {
    /// Like [`Self::read`], but fetches missing entries from other members. Returns all or none.
    ///
    /// # Errors
    /// [`ReadError::Hole`] if the reachable members do not have all of the entries.
    pub async fn read_anywhere(
        &self,
        group: GroupId,
        indexes: &[u64],
    ) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let hole = match self.read(group, indexes).await {
            Err(hole @ ReadError::Hole { .. }) => hole,
            here => return here,
        };
        tracing::debug!(group, %hole, "asking other members for entries");
        let (mut found, _) = self.read_local(group, indexes, usize::MAX).await?;
        for member in self.replicas_to_read(group) {
            let mut rest = indexes.to_vec();
            rest.retain(|index| !found.contains_key(index));
            if rest.is_empty() {
                break;
            }
            let request = EntryRequest {
                group,
                indexes: &rest,
                background: false,
            };
            found.extend(self.remember(group, self.fetch_all(member, &request).await));
        }
        let all = indexes.iter().map(|index| found.get_key_value(index));
        let all: Option<Vec<_>> = all.map(|one| one.map(|(i, c)| (*i, c.clone()))).collect();
        all.ok_or(hole)
    }

    /// Returns the other members in the order in which to ask them for a group's data.
    ///
    /// A member asks the leader first, because it has applied the most. A gateway starts with the
    /// replica that it follows, and otherwise asks the leader last, to spare it the work.
    #[must_use]
    pub fn replicas_to_read(&self, group: GroupId) -> Vec<NodeId> {
        let (leader, mut members) = (self.status(group).leader, self.other_members());
        members.sort_by_key(|&id| (Some(id) == leader) == self.is_gateway());
        if let Role::Gateway(gateway) = &*self.role
            && let Some(source) = gateway.group(group).source_node()
        {
            members.retain(|id| *id != source);
            members.insert(0, source);
        }
        members
    }

    /// Returns the commands of fetched entries, which a gateway also caches.
    fn remember(&self, group: GroupId, entries: Vec<LogEntry>) -> Vec<(u64, Bytes)> {
        let commands: Vec<_> = entries.into_iter().filter_map(command).collect();
        if let Role::Gateway(gateway) = &*self.role {
            gateway.group(group).remember(&commands);
        }
        commands
    }

    /// Returns an applied command if it is in this node's memory.
    #[must_use]
    pub fn read_cached(&self, group: GroupId, index: u64) -> Option<Bytes> {
        let (_, command) = match &*self.role {
            Role::Gateway(gateway) => gateway.group(group).read_some(&[index]).pop()?,
            Role::Member(state) => {
                let group = state.group(group);
                let is_settled = index <= group.log.settled(group.applied());
                if !is_settled || !group.log.are_cached(&[index]) {
                    return None;
                }
                command(group.log.entry(index).ok()??)?
            }
        };
        Some(command)
    }

    /// Reads those of the commands that this node has, up to about `bytes_max` from its disk. Also
    /// returns how many of the indexes were examined.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn read_local(
        &self,
        group: GroupId,
        indexes: &[u64],
        bytes_max: usize,
    ) -> io::Result<(BTreeMap<u64, Bytes>, usize)> {
        Ok(match &*self.role {
            Role::Gateway(gateway) => {
                let here = gateway.group(group).read_some(indexes);
                (here.into_iter().collect(), indexes.len())
            }
            Role::Member(state) => {
                let read = state.group(group).read_some(indexes.to_vec(), bytes_max);
                let (here, looked_at) = read.await?;
                (here.into_iter().filter_map(command).collect(), looked_at)
            }
        })
    }

    /// Reads a prefix of these applied commands, and at least one: about `bytes_max` locally, and
    /// one page from another member.
    ///
    /// # Errors
    /// [`ReadError::Hole`] if the reachable members lack the first entry.
    pub async fn read_first(
        &self,
        group: GroupId,
        indexes: &[u64],
        bytes_max: usize,
    ) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let requested = &indexes[..indexes.len().min(PAGE_ENTRY_COUNT_MAX as usize)];
        let (mut found, looked_at) = self.read_local(group, requested, bytes_max).await?;
        let mut holes = requested[..looked_at].to_vec();
        holes.retain(|index| !found.contains_key(index));
        found.extend(self.fetch_first(group, &holes).await);
        let prefix = Vec::from_iter(
            requested
                .iter()
                .map_while(|index| found.remove_entry(index)),
        );
        if prefix.is_empty() && !requested.is_empty() {
            let first = self.status(group).first;
            return Err(ReadError::Hole { first });
        }
        Ok(prefix)
    }

    /// Fetches one page with a prefix of these commands. It is empty if no member has the first.
    pub async fn fetch_first(&self, group: GroupId, indexes: &[u64]) -> Vec<(u64, Bytes)> {
        let Some(first) = indexes.first() else {
            return Vec::new();
        };
        let request = EntryRequest {
            group,
            indexes,
            background: false,
        };
        for member in self.replicas_to_read(group) {
            let (entries, _) = self.fetch_page(member, &request).await.unwrap_or_default();
            let mut found = BTreeMap::from_iter(self.remember(group, entries));
            if found.contains_key(first) {
                return Vec::from_iter(indexes.iter().map_while(|it| found.remove_entry(it)));
            }
        }
        Vec::new()
    }

    /// Returns the indexes of applied entries that this node's log lacks, in the requested order.
    ///
    /// # Errors
    /// The runtime is shutting down.
    pub async fn lacking(&self, group: GroupId, indexes: Vec<u64>) -> io::Result<Vec<u64>> {
        match self.group(group) {
            Some(group) => group.lacking(indexes).await,
            None => Ok(Vec::new()),
        }
    }

    /// Fetches entries from other members and stores them, so that this node can serve them itself.
    ///
    /// The members limit the rate. The backfill ends early if the disk is nearly full. `indexes`
    /// must be ascending; the entries need not fit in memory.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn backfill(&self, group: GroupId, indexes: &[u64]) -> io::Result<Backfilled> {
        let Some(state) = self.member_state() else {
            return Ok(Backfilled::default());
        };
        let leader = self.status(group).leader;
        let mut members = self.other_members();
        // Ask the leader last, because it is the busiest.
        members.sort_by_key(|&id| Some(id) == leader);
        let pool = &self.peers().memory.reads;
        let mut backfill = Backfill {
            wal: state.wal.clone(),
            writes: state.local.writes.clone(),
            group,
            waiting: Vec::new(),
            reserved: pool.charge("backfill", 0),
            bytes_max: BACKFILL_STORE_BYTES.min(pool.capacity() / 4),
            stored: Backfilled::default(),
        };
        let mut rest = indexes.to_vec();
        for member in members {
            let mut lacking = Vec::new();
            let mut requested = rest.as_slice();
            while !requested.is_empty() && state.wal.space() == Space::Enough {
                let request = EntryRequest {
                    group,
                    indexes: &requested[..requested.len().min(BACKFILL_ENTRY_COUNT_MAX)],
                    background: true,
                };
                let Some((entries, looked_at)) = self.fetch_page(member, &request).await else {
                    break;
                };
                let (answered, later) = requested.split_at(looked_at.clamp(1, requested.len()));
                let found: BTreeSet<u64> = entries.iter().map(|e| e.log_id.index).collect();
                lacking.extend(answered.iter().filter(|index| !found.contains(index)));
                backfill.take(entries).await?;
                requested = later;
            }
            lacking.extend_from_slice(requested);
            rest = lacking;
            // The next member may be slow, and a copy that is only in memory counts as absent.
            backfill.store().await?;
        }
        Ok(backfill.stored)
    }

    fn other_members(&self) -> Vec<NodeId> {
        let members = self.members().into_iter().map(|member| member.id);
        members.filter(|&id| id != self.node_id()).collect()
    }

    /// Fetches the requested entries that a member has. Stops early if the member stops responding.
    async fn fetch_all(&self, member: NodeId, request: &EntryRequest<'_>) -> Vec<LogEntry> {
        let mut found = Vec::new();
        let mut rest = request.indexes;
        while !rest.is_empty() {
            let page = EntryRequest {
                indexes: rest,
                ..*request
            };
            let Some((entries, looked_at)) = self.fetch_page(member, &page).await else {
                break;
            };
            found.extend(entries);
            rest = rest.get(looked_at.max(1)..).unwrap_or_default();
        }
        found
    }

    /// Fetches one page of entries. Also returns how many of the indexes the member has examined.
    async fn fetch_page(
        &self,
        member: NodeId,
        request: &EntryRequest<'_>,
    ) -> Option<(Vec<LogEntry>, usize)> {
        let (class, limit) = match request.background {
            true => (Class::Bulk, BACKFILL_TIMEOUT),
            false if is_planted("replay-reads-whole-batches") => (Class::Traffic, QUERY_TIMEOUT),
            false => (Class::Read, READ_TIMEOUT),
        };
        let mut client = self.peers().client(member, class)?;
        let message = pb::ReadEntriesRequest {
            header: Some(self.peers().header(member)),
            group: request.group,
            indexes: request.indexes.to_vec(),
            background: request.background,
            absence: None,
        };
        let group = request.group;
        let response = match tokio::time::timeout(limit, client.read_entries(message)).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => {
                tracing::debug!(member, group, error = %status,
                    "cannot read entries from a member");
                return None;
            }
            Err(_) => return None,
        };
        let requested: BTreeSet<u64> = request.indexes.iter().copied().collect();
        let wanted = |entry: &LogEntry| requested.contains(&entry.log_id.index);
        let entries = response.entries.into_iter();
        let entries = entries.map_while(|entry| entry_from_wire(entry).ok());
        Some((
            entries.filter(wanted).collect(),
            response.looked_at as usize,
        ))
    }
}

fn command(entry: LogEntry) -> Option<(u64, Bytes)> {
    match entry.content {
        Content::Command(command) => Some((entry.log_id.index, command)),
        Content::Blank | Content::Membership(_) | Content::Unread => None,
    }
}
