//! The log and the snapshots of each group. They are opened before the groups start.

use std::io;
use std::path::Path;
use std::sync::Arc;

use roomcast_types::ids::GroupId;
use roomcast_wal::Wal;

use crate::storage::identity::{create_durably, snapshot_dir};
use crate::storage::log_store::LogStore;
use crate::storage::snapshot::SnapshotStore;
use crate::types::LogId;

/// What one group stores. Clones share it.
#[derive(Clone)]
pub(crate) struct GroupFiles {
    pub(crate) id: GroupId,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Arc<SnapshotStore>,
}

impl GroupFiles {
    /// Opens a group's files. Blocks.
    pub(crate) fn open(data_dir: &Path, wal: &Wal, id: GroupId) -> io::Result<Self> {
        let dir = snapshot_dir(data_dir, id);
        create_durably(data_dir, &dir)?;
        Ok(Self {
            id,
            log: LogStore::new(wal.group(id), Arc::default()),
            snapshots: Arc::new(SnapshotStore::open(dir)?),
        })
    }

    /// The last entry of the newest snapshot.
    pub(crate) fn snapshot_end(&self) -> Option<LogId> {
        self.snapshots.current()?.meta.last_log_id
    }
}
