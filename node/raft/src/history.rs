//! Fetches commands that this node's log lacks from other members, either for a waiting reader or
//! as a background backfill.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use roomcast_platform::files::DirectoryWrites;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};

use crate::api::ReadError;
use crate::consensus::{Consensus, Role};
use crate::convert::entry_from_wire;
use crate::peers::{Class, QUERY_TIMEOUT};
use crate::settings::{
    BACKFILL_ENTRY_COUNT_MAX, BACKFILL_STORE_BYTES, BACKFILL_TIMEOUT, PAGE_ENTRY_COUNT_MAX,
};
use crate::storage::log_store::to_record;
use crate::types::{Content, LogEntry};
use crate::wal::{Record, Space, Wal};

/// How many remote entries a reader requests at once. Each may have the maximum size.
const REMOTE_ENTRY_COUNT: usize = 16;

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
    waiting_bytes: usize,
    stored: Backfilled,
}

impl Backfill {
    async fn take(&mut self, entries: Vec<LogEntry>) -> io::Result<()> {
        for entry in entries {
            let record = to_record(entry);
            self.waiting_bytes += record.payload.len();
            self.waiting.push(record);
        }
        match self.waiting_bytes >= BACKFILL_STORE_BYTES {
            true => self.store().await,
            false => Ok(()),
        }
    }

    async fn store(&mut self) -> io::Result<()> {
        let mut records = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        if records.is_empty() {
            return Ok(());
        }
        records.sort_unstable_by_key(|record| record.id.index);
        let (wal, group) = (self.wal.clone(), self.group);
        let stored = self.writes.run(move || wal.backfill(group, &records));
        let (entries, bytes) = stored.await?;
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
        let mut found: BTreeMap<u64, Bytes> = self.read_local(group, indexes).await?;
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
            let entries = self.fetch_all(member, &request).await.into_iter();
            let entries: Vec<_> = entries.filter_map(command).collect();
            if let Role::Gateway(gateway) = &*self.role {
                gateway.group(group).remember(&entries);
            }
            found.extend(entries);
        }
        let all = indexes.iter().map(|index| found.get_key_value(index));
        let all: Option<Vec<_>> = all.map(|one| one.map(|(i, c)| (*i, c.clone()))).collect();
        all.ok_or(hole)
    }

    /// Returns the other members in the order in which to ask them for a group's data.
    ///
    /// A member asks the leader first, because it has applied the most. A gateway starts with the
    /// replica that it follows, and otherwise asks the leader last, to spare it the work.
    #[doc(hidden)]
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

    /// Reads those of the commands that this node has.
    async fn read_local(
        &self,
        group: GroupId,
        indexes: &[u64],
    ) -> io::Result<BTreeMap<u64, Bytes>> {
        let here = match &*self.role {
            Role::Gateway(gateway) => gateway.group(group).read_some(indexes),
            Role::Member(state) => {
                let group = state.group(group);
                let (here, _) = group.read_some(indexes.to_vec(), usize::MAX).await?;
                here.into_iter().filter_map(command).collect()
            }
        };
        Ok(here.into_iter().collect())
    }

    /// Reads a prefix of these applied commands, locally or from other members: about `bytes_max`
    /// in total, and at least one command. `indexes` must be ascending.
    ///
    /// # Errors
    /// [`ReadError::Hole`] if the reachable members lack one of the entries.
    pub async fn read_first(
        &self,
        group: GroupId,
        indexes: &[u64],
        bytes_max: usize,
    ) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let requested = &indexes[..indexes.len().min(PAGE_ENTRY_COUNT_MAX as usize)];
        let Some(here) = self.group(group) else {
            // A gateway keeps no history.
            return self
                .read_anywhere(group, &requested[..requested.len().min(REMOTE_ENTRY_COUNT)])
                .await;
        };
        let (here, looked_at) = here.read_some(requested.to_vec(), bytes_max).await?;
        let mut found: BTreeMap<u64, Bytes> = here.into_iter().filter_map(command).collect();
        let mut holes = requested[..looked_at].to_vec();
        holes.retain(|index| !found.contains_key(index));
        if let Some(later) = holes.get(REMOTE_ENTRY_COUNT) {
            // This entry and all later ones are left for the next call.
            found.split_off(later);
            holes.truncate(REMOTE_ENTRY_COUNT);
        }
        if !holes.is_empty() {
            found.extend(self.read_anywhere(group, &holes).await?);
        }
        Ok(found.into_iter().collect())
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
        let mut backfill = Backfill {
            wal: state.wal.clone(),
            writes: state.local.writes.clone(),
            group,
            waiting: Vec::new(),
            waiting_bytes: 0,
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
        }
        backfill.store().await?;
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
            false => (Class::Traffic, QUERY_TIMEOUT),
        };
        let mut client = self.peers().client(member, class)?;
        let message = pb::ReadEntriesRequest {
            header: Some(self.peers().header(member)),
            group: request.group,
            indexes: request.indexes.to_vec(),
            background: request.background,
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
        Content::Blank | Content::Membership(_) | Content::Queued => None,
    }
}
