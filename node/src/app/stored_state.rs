//! Tells an operator how much memory the replicated state needs.
//!
//! A node that loads too large a state is killed before it can say why. The node therefore records
//! the size while it runs, and checks that record before it loads anything. A node that has held
//! its state starts again unless its limit was lowered.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::Cluster;
use roomcast_platform::files::{SmallFiles, read_json};
use roomcast_platform::memory::Memory;
use roomcast_platform::shutdown::Tasks;
use roomcast_types::units::show_mebibytes;
use serde::{Deserialize, Serialize};

use crate::config::{Role, ServeConfig};

const FILE_NAME: &str = "memory.json";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The record is rewritten after the state has changed by this much, and by an eighth.
const STEP_BYTES: u64 = 8 << 20;
/// The least heap that a state takes, in percent of its counted bytes. Those include memory that
/// is only reserved. `node/state/tests/state/memory.rs` checks this bound.
const HEAP_PERCENT_MIN: u64 = 40;

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Record {
    state_bytes: u64,
    /// The memory limit of the node that held this state. A restore omits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    memory_limit: Option<u64>,
}

impl Record {
    /// Whether the file must be rewritten. The limit does not matter while the state is small.
    fn must_replace(self, former: Self) -> bool {
        let change = self.state_bytes.abs_diff(former.state_bytes);
        change > STEP_BYTES.max(former.state_bytes / 8)
            || (self.memory_limit != former.memory_limit && self.state_bytes > STEP_BYTES)
    }

    /// Whether a node should try to load a state of which [`shortage`] warns.
    fn may_fit(self, memory: &Memory) -> bool {
        match self.memory_limit {
            Some(former) => former <= memory.limit() as u64,
            None => self.state_bytes / 100 * HEAP_PERCENT_MIN <= memory.divided_bytes() as u64,
        }
    }
}

/// Records the size of a stopped node's state. A node also starts without it. Blocks.
pub(crate) fn record(directory: &Path, state_bytes: u64) -> io::Result<()> {
    let record = Record {
        state_bytes,
        memory_limit: None,
    };
    SmallFiles::new(directory).replace(FILE_NAME, &record)
}

/// Returns the record of the state, or an error if the state cannot fit.
pub(super) fn check(config: &ServeConfig, memory: &Memory) -> io::Result<Record> {
    if config.role == Role::Gateway {
        return Ok(Record::default());
    }
    let directory = &config.identity.data_dir;
    // The record is only advice, so a missing or damaged one counts as an empty state.
    let record: Record = read_json(directory, FILE_NAME).unwrap_or_default();
    let Some(problem) = shortage(record.state_bytes, memory) else {
        return Ok(record);
    };
    if record.may_fit(memory) {
        tracing::warn!("{problem}; the node loads it anyway, and may run out of memory");
        return Ok(record);
    }
    let path = directory.join(FILE_NAME);
    let message = format!("{problem}; to try anyway, delete {}", path.display());
    Err(io::Error::new(io::ErrorKind::OutOfMemory, message))
}

/// Describes the problem if a state of this size may be too large for a member to load.
pub(crate) fn shortage(bytes: u64, memory: &Memory) -> Option<String> {
    // Loading also needs memory for the snapshots' bytes and for the log's replay.
    if bytes <= memory.divided_bytes() as u64 / 3 * 2 {
        return None;
    }
    Some(format!(
        "the stored state takes about {}, which is too much for this node's {} of memory: \
         raise memory-limit, or the container's limit, to {}",
        show_mebibytes(bytes),
        show_mebibytes(memory.limit() as u64),
        show_mebibytes(memory.limit_for_state(bytes)),
    ))
}

/// Keeps the record up to date, and warns when the state exceeds its part of the memory.
pub(super) fn watch(cluster: &Arc<Cluster>, recorded: Record, tasks: &Tasks) {
    let task = run(Arc::clone(cluster), recorded);
    tasks.spawn(tasks.token().run_until_cancelled_owned(task));
}

async fn run(cluster: Arc<Cluster>, mut recorded: Record) {
    let mut warned_at = cluster.memory().state_bytes() as u64;
    loop {
        let state_bytes = cluster.state_bytes();
        if state_bytes > warned_at && cluster.memory().state_bytes() > 0 {
            warned_at = state_bytes + state_bytes / 8;
            tracing::warn!(
                state = show_mebibytes(state_bytes),
                needed = show_mebibytes(cluster.memory().limit_for_state(state_bytes)),
                "the replicated state exceeds its part of this node's memory, so the cluster \
                 rejects growth: raise memory-limit, or the container's limit"
            );
        }
        let current = Record {
            state_bytes,
            memory_limit: Some(cluster.memory().limit() as u64),
        };
        if current.must_replace(recorded)
            && let Some(writes) = cluster.consensus().directory_writes()
            && let Some(files) = cluster.consensus().small_files()
        {
            let write = move || files.replace(FILE_NAME, &current);
            match writes.run(write).await {
                Ok(()) => recorded = current,
                Err(error) => tracing::debug!(%error, "cannot record the size of the state"),
            }
        }
        cluster.consensus().cadence().sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size that a node with so many MiB reads from a directory, or its error.
    fn start(directory: &Path, mebibytes: u64) -> io::Result<u64> {
        let mut config = ServeConfig::defaults();
        (config.role, config.identity.data_dir) = (Role::All, directory.into());
        Ok(check(&config, &Memory::new(mebibytes << 20, true))?.state_bytes)
    }

    fn held(state_mebibytes: u64, limit_mebibytes: u64) -> Record {
        Record {
            state_bytes: state_mebibytes << 20,
            memory_limit: Some(limit_mebibytes << 20),
        }
    }

    #[test]
    fn a_limit_that_was_lowered_too_far_prevents_the_start_and_a_sufficient_one_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let start = |mebibytes| start(directory.path(), mebibytes);
        assert_eq!(start(128).unwrap(), 0);
        let files = SmallFiles::new(directory.path());
        files.replace(FILE_NAME, &held(120, 512)).unwrap();
        let error = start(128).unwrap_err().to_string();
        assert!(
            error.contains("about 120MiB") && error.contains("to 512MiB"),
            "{error}"
        );
        assert!(
            start(192).is_err(),
            "the state fits, but loading it does not"
        );
        assert_eq!(start(256).unwrap(), 120 << 20);

        let path = directory.path().join(FILE_NAME);
        let flipped = std::fs::read_to_string(&path).unwrap().replace(" 1", " 9");
        std::fs::write(path, flipped).unwrap();
        assert_eq!(start(256).unwrap(), 120 << 20, "after a flipped bit");
    }

    #[test]
    fn a_node_restarts_with_a_state_that_exceeds_its_part_of_the_memory() {
        let directory = tempfile::tempdir().unwrap();
        let start = |mebibytes| start(directory.path(), mebibytes);
        // Version 0.3.0 has filled the state of a node with 512 MiB to 222%.
        record(directory.path(), 400 << 20).unwrap();
        assert_eq!(start(512).unwrap(), 400 << 20);
        assert!(start(128).is_err());

        let files = SmallFiles::new(directory.path());
        files.replace(FILE_NAME, &held(2_000, 512)).unwrap();
        assert_eq!(start(512).unwrap(), 2_000 << 20);
    }

    #[test]
    fn the_record_follows_the_size_and_the_limit() {
        assert!(!held(105, 512).must_replace(held(100, 512)));
        assert!(held(120, 512).must_replace(held(100, 512)));
        assert!(held(100, 256).must_replace(held(100, 512)));
        assert!(!held(1, 512).must_replace(Record::default()));
    }
}
