//! Runs openraft's test suite against this log store and state machine.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use openraft::storage::{RaftLogStorageExt, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{RaftLogReader, StorageError};
use roomcast_platform::files::DirectoryWrites;
use roomcast_wal::Wal;
use tempfile::TempDir;

use super::Memory;
use crate::settings::PAGE_BYTES;
use crate::storage::log_store::LogStore;
use crate::storage::snapshot::SnapshotStore;
use crate::storage::state_machine::Machine;
use crate::types::{Content, LogEntry, TypeConfig, log_id};

#[derive(Default)]
struct Builder(Option<Arc<Memory>>);

/// Lives as long as a test case. Dropping it stops the writer and then deletes the directory.
struct Log {
    _wal: Wal,
    _dir: TempDir,
}

impl StoreBuilder<TypeConfig, LogStore, Machine, Log> for Builder {
    async fn build(&self) -> Result<(Log, LogStore, Machine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let fatal = Arc::new(|message: &str| panic!("{message}"));
        let options = roomcast_wal::Options {
            groups: 1,
            owner: 1,
            reserve_bytes: 0,
            segment_bytes: 4_096,
            // Most entries are read back from the disk.
            cache_bytes: 100,
        };
        let wal = Wal::open(dir.path(), options, fatal).unwrap();
        let log = LogStore::new(wal.group(0), Arc::default());
        let snapshots = SnapshotStore::open(dir.path().join("snapshots")).unwrap();
        let machine = Machine::new(
            self.0.clone().unwrap_or_default(),
            log.clone(),
            Arc::new(snapshots),
            DirectoryWrites::default(),
            Arc::default(),
            Arc::default(),
        );
        Ok((
            Log {
                _wal: wal,
                _dir: dir,
            },
            log,
            machine,
        ))
    }
}

#[test]
fn the_stores_pass_openrafts_suite() {
    TypeConfig::run(async { Suite::test_all(Builder::default()).await.unwrap() });
}

#[tokio::test]
async fn entries_that_wait_to_be_applied_do_not_hold_their_commands() {
    let state = Arc::<Memory>::default();
    let (_files, mut log, mut machine) = Builder(Some(state.clone())).build().await.unwrap();
    let command = |index: u64| Bytes::from(vec![index as u8; PAGE_BYTES / 3]);
    let is_command = |index: &u64| !index.is_multiple_of(4);
    let entry = |index| LogEntry {
        log_id: log_id(1, index),
        content: match is_command(&index) {
            true => Content::Command(command(index)),
            false => Content::Blank,
        },
    };
    log.blocking_append((0..20).map(entry)).await.unwrap();
    let queued: Vec<_> = log.entries_stream(0..18).await.try_collect().await.unwrap();
    let has_command = |entry: &LogEntry| matches!(entry.content, Content::Command(_));
    assert!(!queued.iter().any(has_command));
    let queued = queued.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(stream::iter(queued)).await.unwrap();
    assert!(
        state
            .texts()
            .into_iter()
            .eq((0..18).filter(is_command).map(command))
    );
}
