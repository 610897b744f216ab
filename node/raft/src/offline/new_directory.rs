//! Builds the data directory of a node whose cluster is bootstrapped from a state and its events.
//!
//! Raft finds a snapshot and a log that starts after it. Earlier events are stored as history, like
//! entries that a replica has backfilled.
//!
//! Everything is built in a subdirectory and moved into place at the end. `node.json` comes last,
//! so a node never starts on a partial directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use roomcast_platform::files::SmallFiles;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_wal::{EntryId, Record, SavedVote, Wal};

use super::{OfflineError, log_options};
use crate::api::StartError;
use crate::peers::PeerAddress;
use crate::settings::BACKFILL_STORE_BYTES;
use crate::storage::identity::{
    self, Identity, Stage, UNFINISHED, create_durably, log_dir, snapshot_dir,
};
use crate::storage::log_store::to_record;
use crate::storage::snapshot::SnapshotStore;
use crate::types::{
    Content, LogEntry, PeerNode, RaftMembership, SnapshotMeta, StoredMembership, log_id,
};

/// The term of all entries that the new cluster starts with.
const TERM: u64 = 1;
/// An id that no node has, because no node has led in that term.
const NO_NODE: NodeId = 0;
/// Directory entries that are not node data.
const IGNORED: [&str; 3] = ["LOCK", "lost+found", UNFINISHED];

/// A data directory that stays locked until this value is dropped.
#[allow(missing_debug_implementations, reason = "it holds open files")]
pub struct Reserved {
    dir: PathBuf,
    _lock: Arc<File>,
}

impl Reserved {
    /// Locks a directory that must have no data, and creates it if necessary. Blocks.
    pub fn empty(dir: &Path) -> Result<Self, OfflineError> {
        let lock = Arc::new(identity::lock(dir)?);
        let failed = |source| OfflineError::Disk {
            dir: dir.to_owned(),
            source,
        };
        match data(dir).map_err(failed)?.into_iter().next() {
            Some(name) => Err(OfflineError::HasData {
                dir: dir.to_owned(),
                name,
            }),
            None => Ok(Self::with(dir, lock)),
        }
    }

    /// Wraps a directory that the caller has locked. Its data may be replaced.
    pub fn with(dir: &Path, lock: Arc<File>) -> Self {
        Self {
            dir: dir.to_owned(),
            _lock: lock,
        }
    }
}

/// Lists the node data in a directory.
fn data(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !IGNORED.contains(&name.as_str()) && !name.starts_with(identity::KEPT_PREFIX) {
            names.push(name);
        }
    }
    names.sort_unstable();
    Ok(names)
}

/// The new cluster, and the node that the directory is for.
#[derive(Debug, Clone)]
pub struct InitialCluster {
    pub cluster_id: String,
    pub node_id: NodeId,
    pub members: Vec<PeerAddress>,
    pub groups: u32,
}

/// A data directory under construction. Dropping it unfinished deletes the new data.
#[allow(missing_debug_implementations, reason = "it holds open files")]
pub struct NewDirectory {
    directory: Reserved,
    identity: Identity,
    membership: RaftMembership,
    wal: Wal,
    /// History that is not stored yet. Batches exceed a page, to create fewer files.
    waiting: Vec<Record>,
    waiting_bytes: usize,
    is_finished: bool,
}

impl NewDirectory {
    /// Starts with an empty log. Blocks.
    pub fn begin(directory: Reserved, cluster: &InitialCluster) -> Result<Self, OfflineError> {
        let ready = Identity::ready(cluster.node_id, cluster.groups, &cluster.members);
        let identity = Identity {
            stage: Stage::Member,
            cluster_id: cluster.cluster_id.clone(),
            initialized: true,
            ..ready
        };
        let nodes = cluster.members.iter().map(|member| {
            let address = member.address.clone();
            (member.id, PeerNode { address })
        });
        let nodes: BTreeMap<NodeId, PeerNode> = nodes.collect();
        let voters = nodes.keys().copied().collect();
        let membership = RaftMembership::new(vec![voters], nodes);
        let membership = membership.map_err(|error| StartError::Config(error.to_string()))?;
        let unfinished = directory.dir.join(UNFINISHED);
        let log = log_dir(&unfinished);
        let made = remove_if_there(&unfinished).and_then(|()| create_durably(&directory.dir, &log));
        made.map_err(|source| OfflineError::Disk {
            dir: directory.dir.clone(),
            source,
        })?;
        let options = log_options(&identity);
        // No fatal hook is needed, because the caller of a failed write gets the error.
        let opened = Wal::open(&log, options, Arc::new(|_: &str| {}));
        let wal = opened.map_err(|error| StartError::Log {
            dir: log,
            reason: error.to_string(),
        })?;
        wal.give_up_waiting();
        Ok(Self {
            directory,
            identity,
            membership,
            wal,
            waiting: Vec::new(),
            waiting_bytes: 0,
            is_finished: false,
        })
    }

    /// The directory whose files [`Self::finish`] moves into place.
    fn unfinished(&self) -> PathBuf {
        self.directory.dir.join(UNFINISHED)
    }

    /// Starts a group's log after `last`, the last entry in its state. Call this first.
    pub fn begin_group(&self, group: GroupId, last: u64) -> Result<(), OfflineError> {
        let begin = || {
            let log = self.wal.group(group);
            let vote = SavedVote {
                term: TERM,
                voted_for: NO_NODE,
                committed: false,
            };
            log.save_vote(vote, Box::new(drop))?;
            let last = EntryId {
                term: TERM,
                index: last,
            };
            log.purge(last, Box::new(drop))?;
            self.wal.sync()
        };
        begin().map_err(|source| self.failed(source))
    }

    /// Adds commands whose events can be replayed, in ascending order of index.
    pub fn add_history(
        &mut self,
        group: GroupId,
        commands: Vec<(u64, Bytes)>,
    ) -> Result<(), OfflineError> {
        for (index, command) in commands {
            self.waiting_bytes += command.len();
            self.waiting.push(to_record(LogEntry {
                log_id: log_id(TERM, index),
                content: Content::Command(command),
            }));
        }
        match self.waiting_bytes >= BACKFILL_STORE_BYTES {
            true => self.store_history(group),
            false => Ok(()),
        }
    }

    fn store_history(&mut self, group: GroupId) -> Result<(), OfflineError> {
        let records = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        let stored = self.wal.backfill(group, &records);
        match stored.map_err(|source| self.failed(source))?.0 == records.len() {
            true => Ok(()),
            false => Err(self.failed(io::Error::other("history entries are out of order"))),
        }
    }

    /// Adds the group's state, which ends with entry `last`. Call this last.
    pub fn add_state(
        &mut self,
        group: GroupId,
        last: u64,
        state: &Bytes,
    ) -> Result<(), OfflineError> {
        self.store_history(group)?;
        let last = Some(log_id(TERM, last));
        let meta = SnapshotMeta {
            last_log_id: last,
            last_membership: StoredMembership::new(last, self.membership.clone()),
        };
        let write = || {
            let dir = snapshot_dir(&self.unfinished(), group);
            create_durably(&self.unfinished(), &dir)?;
            let snapshots = SnapshotStore::open(dir)?;
            let mut writer = snapshots.begin(meta)?;
            writer.write(state)?;
            snapshots.keep(&writer.finish()?)
        };
        write().map_err(|source| self.failed(source))
    }

    /// Moves the new data into place. Any previous data is moved to a subdirectory, whose path is
    /// returned.
    pub fn finish(mut self) -> Result<Option<PathBuf>, OfflineError> {
        let finished = self.wal.sync().and_then(|()| {
            self.wal.close();
            let aside = put_aside(&self.directory.dir)?;
            let unfinished = self.unfinished();
            for name in data(&unfinished)? {
                fs::rename(unfinished.join(&name), self.directory.dir.join(&name))?;
            }
            File::open(&self.directory.dir)?.sync_all()?;
            Ok(aside)
        });
        let aside = finished.map_err(|source| self.failed(source))?;
        self.is_finished = true;
        self.identity.store(&SmallFiles::new(&self.directory.dir))?;
        let removed = fs::remove_dir_all(self.unfinished());
        removed.map_err(|source| self.failed(source))?;
        Ok(aside)
    }

    fn failed(&self, source: io::Error) -> OfflineError {
        let dir = self.directory.dir.clone();
        OfflineError::Disk { dir, source }
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        if !self.is_finished {
            self.wal.close();
            if let Err(error) = remove_if_there(&self.unfinished()) {
                tracing::warn!(%error,
                    "cannot delete unfinished data; the next attempt deletes it");
            }
        }
    }
}

fn remove_if_there(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Moves a node's data into a subdirectory. `node.json` is moved first, so that no node starts on
/// the remainder.
fn put_aside(dir: &Path) -> io::Result<Option<PathBuf>> {
    let mut names = data(dir)?;
    if names.is_empty() {
        return Ok(None);
    }
    names.sort_by_key(|name| name != identity::FILE_NAME);
    let numbered = (1..).map(|number| dir.join(format!("{}{number}", identity::KEPT_PREFIX)));
    let free = numbered.into_iter().find(|path| !path.exists());
    let aside = free.expect("there is always a next number");
    identity::move_aside(dir, &aside, &names)?;
    Ok(Some(aside))
}
