//! Reads the data directory of a stopped node. Nothing is modified, so the surviving disks of a
//! cluster can be compared.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_wal::Wal;

use super::{OfflineError, log_options};
use crate::api::StartError;
use crate::peers::PeerAddress;
use crate::safety::generation;
use crate::storage::identity::{self, Identity, Stage, log_dir, snapshot_dir};
use crate::storage::log_store::{LogStore, missing};
use crate::storage::snapshot;
use crate::types::Content;

/// A read-only view of a stopped node's data directory.
#[allow(missing_debug_implementations, reason = "it holds open files")]
pub struct StoppedNode {
    dir: PathBuf,
    identity: Identity,
    wal: Wal,
    /// The first damaged entry after each group's snapshot. The usable log ends before it.
    holes: Vec<Option<u64>>,
    /// Keeps the node from starting while the directory is read.
    lock: Arc<File>,
}

/// Where a group's log ends on a disk. The disk with the greater end is more up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

/// The last entry and the encoded state of a snapshot.
type Snapshot = (LogEnd, Bytes);

impl StoppedNode {
    /// Reads the log of a node that was a member of a cluster. Blocks.
    pub fn open(dir: &Path) -> Result<Self, OfflineError> {
        let identity = Identity::load(dir)?.filter(|found| found.stage == Stage::Member);
        let identity = identity.ok_or_else(|| OfflineError::NoData(dir.to_owned()))?;
        let lock = Arc::new(identity::lock(dir)?);
        let log_dir = log_dir(dir);
        if roomcast_wal::is_empty(&log_dir) {
            return Err(StartError::LogMissing(log_dir).into());
        }
        let options = log_options(&identity);
        let wal = Wal::open_read_only(&log_dir, options).map_err(|error| StartError::Log {
            dir: log_dir,
            reason: error.to_string(),
        })?;
        let holes = (0..identity.groups).map(|group| first_hole(dir, &wal, group));
        Ok(Self {
            holes: holes.collect(),
            dir: dir.to_owned(),
            identity,
            wal,
            lock,
        })
    }

    pub fn node_id(&self) -> NodeId {
        self.identity.node_id
    }

    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    pub fn groups(&self) -> u32 {
        self.identity.groups
    }

    /// The founding members of the node's cluster.
    pub fn founders(&self) -> Vec<PeerAddress> {
        self.identity.initial_members()
    }

    /// Whether the disk may be out of date: the log has lost durable data, or the directory is a
    /// copy.
    pub fn may_be_old(&self) -> bool {
        self.has_lost_entries() || generation::is_in_doubt(&self.dir)
    }

    /// Whether the log has lost durable data.
    pub fn has_lost_entries(&self) -> bool {
        self.wal.has_loss() || self.holes.iter().any(Option::is_some)
    }

    /// Whether the end of the log is unknown, as in an interrupted copy.
    pub fn has_unknown_end(&self) -> bool {
        !roomcast_wal::has_sync_marker(&log_dir(&self.dir))
    }

    /// The directory's lock, for a caller that replaces its content.
    pub fn lock(&self) -> Arc<File> {
        Arc::clone(&self.lock)
    }

    /// Where a group's log ends, or `None` if it was never written.
    pub fn end(&self, group: GroupId) -> Option<LogEnd> {
        let index = self.next(group).checked_sub(1)?;
        let last = self.wal.group(group).next_known(index);
        let last = last.filter(|last| last.index == index)?;
        Some(LogEnd {
            term: last.term,
            index: last.index,
        })
    }

    /// The last entry of a group that the log records as committed. After a crash, the record may
    /// lack the commits of the last second.
    pub fn committed(&self, group: GroupId) -> Option<u64> {
        let committed = self.wal.group(group).marks().committed?.index;
        Some(committed.min(self.next(group).checked_sub(1)?))
    }

    /// The index after the usable entries of a group.
    fn next(&self, group: GroupId) -> u64 {
        self.holes[group as usize].unwrap_or_else(|| self.wal.group(group).marks().next())
    }

    /// A group's newest snapshot. Blocks.
    pub fn snapshot(&self, group: GroupId) -> Result<Option<Snapshot>, OfflineError> {
        let dir = snapshot_dir(&self.dir, group);
        let read = || {
            let Some(file) = snapshot::newest(&dir)? else {
                return Ok(None);
            };
            let Some(last) = file.meta.last_log_id else {
                return Ok(None);
            };
            let end = LogEnd {
                term: last.leader_id.term,
                index: last.index,
            };
            Ok(Some((end, file.state()?)))
        };
        let found: io::Result<_> = read();
        found.map_err(|source| OfflineError::Disk {
            dir: dir.clone(),
            source,
        })
    }

    /// Returns the indexes of the entries after a snapshot. This includes entries that the node did
    /// not know to be committed, because a majority may have had them.
    pub fn behind(
        &self,
        group: GroupId,
        snapshot: Option<LogEnd>,
    ) -> Result<std::ops::Range<u64>, OfflineError> {
        let log = self.wal.group(group);
        let (first, next) = (log.marks().first(), self.next(group));
        let Some(snapshot) = snapshot else {
            return self.whole(group, first, 0, next);
        };
        let from = snapshot.index + 1;
        // After a snapshot from another node, the log may still have a former leader's tail.
        let is_other = log
            .next_known(snapshot.index)
            .is_some_and(|id| id.index == snapshot.index && id.term != snapshot.term);
        if next <= from || is_other {
            return Ok(from..from);
        }
        self.whole(group, first, from, next)
    }

    fn whole(
        &self,
        group: GroupId,
        first: u64,
        from: u64,
        next: u64,
    ) -> Result<std::ops::Range<u64>, OfflineError> {
        if first <= from {
            return Ok(from..next);
        }
        let reason = format!(
            "entries {from} to {} of group {group} are neither in the log nor in a snapshot",
            first - 1
        );
        let dir = log_dir(&self.dir);
        Err(StartError::Log { dir, reason }.into())
    }

    /// Returns the indexes whose entries the log lacks.
    pub fn lacking(&self, group: GroupId, indexes: &[u64]) -> Vec<u64> {
        self.wal.group(group).lacking(indexes)
    }

    /// Reads a command, either whole or as trimmed in an archive. Returns `None` if the entry is
    /// missing or is not a command. Blocks.
    pub fn command(&self, group: GroupId, index: u64) -> Result<Option<Bytes>, OfflineError> {
        let log = LogStore::new(self.wal.group(group), Arc::default());
        // Skipping an entry that was intact at the start would produce a wrong state.
        let entry = log.entry(index).and_then(|entry| match entry {
            None if self.lacking(group, &[index]).is_empty() => Err(missing(index)),
            entry => Ok(entry),
        });
        let entry = entry.map_err(|source| OfflineError::Disk {
            dir: log_dir(&self.dir),
            source,
        })?;
        Ok(entry.and_then(|entry| match entry.content {
            Content::Command(command) => Some(command),
            Content::Blank | Content::Membership(_) | Content::Unread => None,
        }))
    }
}

/// Returns the first damaged entry that a group's snapshot does not cover.
fn first_hole(dir: &Path, wal: &Wal, group: GroupId) -> Option<u64> {
    let log = wal.group(group);
    log.first_hole(0)?;
    let snapshot = snapshot::newest(&snapshot_dir(dir, group));
    let end = snapshot.ok().flatten().and_then(|it| it.meta.last_log_id);
    log.first_hole(end.map_or(0, |end| end.index + 1))
}
