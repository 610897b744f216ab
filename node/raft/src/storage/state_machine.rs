//! Adapts [`StateMachine`] to openraft: applies committed commands in batches, and builds, installs
//! and provides snapshots.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine, Snapshot};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use roomcast_platform::files::DirectoryWrites;
use tokio::sync::watch;

use crate::api::{Committed, FrozenState, StateMachine};
use crate::divergence::Divergence;
use crate::settings::PAGE_BYTES;
use crate::storage::log_store::{LogStore, missing};
use crate::storage::outgoing::OutgoingSnapshots;
use crate::storage::snapshot::{SnapshotFile, SnapshotStore};
use crate::types::{Content, LogEntry, LogId, SnapshotMeta, StoredMembership, TypeConfig};

/// The maximum number of commands in one call to apply.
const BATCH_COMMAND_COUNT_MAX: usize = 256;

/// A snapshot with openraft's meta data.
pub(crate) type MachineSnapshot =
    openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// One group's state machine, owned by openraft's worker.
pub(crate) struct Machine {
    state: Arc<dyn StateMachine>,
    /// Provides the commands of queued entries.
    log: LogStore,
    snapshots: Arc<SnapshotStore>,
    writes: DirectoryWrites,
    /// The snapshots that are being sent.
    transfers: Arc<OutgoingSnapshots>,
    /// The last applied entry. It is `None` at start-up, because the state lives only in memory.
    applied: Option<LogId>,
    /// The last applied index, for other tasks; 0 before the first entry.
    applied_index: Arc<AtomicU64>,
    /// The last applied index, for tasks that wait for it to advance.
    applied_watch: watch::Sender<u64>,
    /// Last applied membership.
    membership: StoredMembership,
    /// Compares states with the other nodes'.
    divergence: Arc<Divergence>,
}

/// Entries that are applied together.
#[derive(Default)]
struct Batch {
    /// Commands, in log order.
    commands: Vec<Committed>,
    /// Bytes of commands.
    bytes: usize,
    /// Notified after the batch is applied.
    responders: Vec<ApplyResponder<TypeConfig>>,
    /// The last entry in the batch.
    last: Option<LogId>,
}

impl Batch {
    fn is_full(&self) -> bool {
        self.commands.len() >= BATCH_COMMAND_COUNT_MAX
            || self.bytes >= PAGE_BYTES
            || self.last.is_some_and(|last| Divergence::is_due(last.index))
    }
}

impl Machine {
    /// Wraps an empty state.
    pub(crate) fn new(
        state: Arc<dyn StateMachine>,
        log: LogStore,
        snapshots: Arc<SnapshotStore>,
        writes: DirectoryWrites,
        transfers: Arc<OutgoingSnapshots>,
        divergence: Arc<Divergence>,
    ) -> Self {
        let membership = StoredMembership::default();
        Self {
            state,
            log,
            snapshots,
            writes,
            transfers,
            applied: None,
            applied_index: divergence.applied.clone(),
            applied_watch: watch::Sender::new(0),
            membership,
            divergence,
        }
    }

    /// Subscribes to the last applied index.
    pub(crate) fn applied_watch(&self) -> watch::Receiver<u64> {
        self.applied_watch.subscribe()
    }

    fn has_applied(&self, index: u64) {
        self.applied_index.store(index, Ordering::Release);
        self.applied_watch.send_replace(index);
    }

    fn push_entry(&mut self, batch: &mut Batch, item: EntryResponder<TypeConfig>) {
        let (entry, responder) = item;
        batch.last = Some(entry.log_id);
        batch.responders.extend(responder);
        if let Some(membership) = entry.get_membership() {
            self.membership = StoredMembership::new(Some(entry.log_id), membership);
        }
        if let Content::Command(command) = entry.content {
            batch.bytes += command.len();
            batch.commands.push(Committed {
                index: entry.log_id.index,
                command,
            });
        }
    }

    async fn apply_batch(&mut self, batch: Batch) {
        if !batch.commands.is_empty() {
            self.state.apply(batch.commands).await;
        }
        if let Some(last) = batch.last {
            self.applied = Some(last);
            self.has_applied(last.index);
            if Divergence::is_due(last.index)
                && let Some(frozen) = self.state.freeze()
            {
                self.divergence.take(last.index, frozen);
            }
        }
        for responder in batch.responders {
            responder.send(());
        }
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (mut batch, mut page) = (Batch::default(), Vec::new().into_iter());
        while let Some((mut entry, responder)) = entries.try_next().await? {
            // The page continues with this entry, unless it is used up.
            let mut stored = page.next();
            if entry.content == Content::Unread {
                let index = entry.log_id.index;
                if stored.is_none() {
                    let end = index + 1 + entries.size_hint().0 as u64;
                    page = self.log.read_page(index, end).await?.into_iter();
                    stored = page.next();
                }
                let stored = stored.filter(|stored: &LogEntry| stored.log_id == entry.log_id);
                entry = stored.ok_or_else(|| missing(index))?;
            }
            self.push_entry(&mut batch, (entry, responder));
            if batch.is_full() {
                self.apply_batch(std::mem::take(&mut batch)).await;
            }
        }
        self.apply_batch(batch).await;
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let builder = self.get_snapshot_builder().await;
        let has_state = builder.frozen.lock().is_some();
        (has_state || force).then_some(builder)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            frozen: Mutex::new(self.state.freeze()),
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            snapshots: self.snapshots.clone(),
            writes: self.writes.clone(),
        }
    }

    /// Makes the file durable under its final name before the state changes, because openraft
    /// purges the log afterwards.
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        file: SnapshotFile,
    ) -> io::Result<()> {
        let snapshots = self.snapshots.clone();
        let (writes, kept) = (self.writes.clone(), file.clone());
        writes.run(move || snapshots.keep(&kept)).await?;
        roomcast_platform::probe!("received snapshot stored");
        let load = Box::pin(async move {
            let state = writes.run(move || file.state()).await;
            state.map_err(|error| crate::api::RestoreError(error.to_string()))
        });
        let restored = self.state.restore_from(load).await;
        restored.map_err(io::Error::other)?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        let index = meta.last_log_id.map_or(0, |id| id.index);
        self.has_applied(index);
        Ok(())
    }

    /// Returns the snapshot to send. One that is already in transfer is preferred to a newer one,
    /// for which the receiver would have to start again.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<MachineSnapshot>> {
        let current = self.transfers.oldest().or_else(|| self.snapshots.current());
        Ok(current.map(|file| Snapshot {
            meta: file.meta.clone(),
            snapshot: file,
        }))
    }
}

/// Writes one snapshot of a frozen state while apply continues.
pub(crate) struct Builder {
    /// The state; the lock only makes it `Sync`. Taken by the first build.
    frozen: Mutex<Option<Box<dyn FrozenState>>>,
    meta: SnapshotMeta,
    snapshots: Arc<SnapshotStore>,
    writes: DirectoryWrites,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<MachineSnapshot> {
        let frozen = self.frozen.lock().take();
        let frozen = frozen.ok_or_else(|| io::Error::other("the snapshot builder has no state"))?;
        let (snapshots, meta) = (self.snapshots.clone(), self.meta.clone());
        let made = self.writes.run(move || snapshots.make(meta, &*frozen));
        let file = made.await?;
        Ok(Snapshot {
            meta: file.meta.clone(),
            snapshot: file,
        })
    }
}
