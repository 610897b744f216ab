//! Tells an operator how much memory the replicated state needs.
//!
//! A node that loads too large a state is killed before it can say why. The node therefore records
//! the size while it runs, and checks that record before it loads anything.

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

use crate::config::{NodeConfig, Role};

const FILE_NAME: &str = "memory.json";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The record is rewritten after the state has changed by this much, and by an eighth.
const STEP_BYTES: u64 = 8 << 20;

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    state_bytes: u64,
}

/// Records the size of a stopped node's state. A node also starts without it. Blocks.
pub(crate) fn record(directory: &Path, state_bytes: u64) -> io::Result<()> {
    SmallFiles::new(directory).replace(FILE_NAME, &Record { state_bytes })
}

/// The record is only advice, so a missing or damaged one counts as an empty state.
fn recorded_bytes(directory: &Path) -> u64 {
    read_json(directory, FILE_NAME).map_or(0, |record: Record| record.state_bytes)
}

/// Returns the recorded size of the state, or an error if the state cannot fit.
pub(super) fn check(config: &NodeConfig, memory: &Memory) -> io::Result<u64> {
    if config.role == Role::Gateway {
        return Ok(0);
    }
    let directory = &config.identity.data_dir;
    let bytes = recorded_bytes(directory);
    let Some(problem) = shortage(bytes, memory) else {
        return Ok(bytes);
    };
    let record = directory.join(FILE_NAME);
    let message = format!("{problem}; to try anyway, delete {}", record.display());
    Err(io::Error::new(io::ErrorKind::OutOfMemory, message))
}

/// Describes the problem if a member cannot load a state of this size.
pub(crate) fn shortage(bytes: u64, memory: &Memory) -> Option<String> {
    // Loading also needs memory for the snapshots' bytes and for the log's replay.
    if bytes <= memory.divided_bytes() as u64 / 3 * 2 {
        return None;
    }
    Some(format!(
        "the stored state takes about {}, which does not fit this node's {} of memory: raise \
         memory-limit, or the container's limit, to {}",
        show_mebibytes(bytes),
        show_mebibytes(memory.limit() as u64),
        show_mebibytes(memory.limit_for_state(bytes)),
    ))
}

/// Keeps the record up to date, and warns when the state exceeds its part of the memory.
pub(super) fn watch(cluster: &Arc<Cluster>, recorded: u64, tasks: &Tasks) {
    let task = run(Arc::clone(cluster), recorded);
    tasks.spawn(tasks.token().run_until_cancelled_owned(task));
}

async fn run(cluster: Arc<Cluster>, mut recorded: u64) {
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
        if state_bytes.abs_diff(recorded) > STEP_BYTES.max(recorded / 8)
            && let Some(writes) = cluster.consensus().directory_writes()
            && let Some(files) = cluster.consensus().small_files()
        {
            let write = move || files.replace(FILE_NAME, &Record { state_bytes });
            match writes.run(write).await {
                Ok(()) => recorded = state_bytes,
                Err(error) => tracing::debug!(%error, "cannot record the size of the state"),
            }
        }
        cluster.consensus().cadence().sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_that_cannot_fit_prevents_the_start_and_names_a_sufficient_limit() {
        let (directory, mut config) = (tempfile::tempdir().unwrap(), NodeConfig::defaults());
        (config.role, config.identity.data_dir) = (Role::All, directory.path().into());
        let check = |mebibytes: u64| check(&config, &Memory::new(mebibytes << 20, true));
        assert_eq!(check(128).unwrap(), 0);
        let state_bytes = 120 << 20;
        record(directory.path(), state_bytes).unwrap();
        let error = check(128).unwrap_err().to_string();
        assert!(
            error.contains("about 120MiB") && error.contains("to 512MiB"),
            "{error}"
        );
        assert!(
            check(192).is_err(),
            "the state fits, but loading it does not"
        );
        assert_eq!(check(256).unwrap(), state_bytes);

        let path = directory.path().join(FILE_NAME);
        let flipped = std::fs::read_to_string(&path).unwrap().replace(" 1", " 9");
        std::fs::write(path, flipped).unwrap();
        assert_eq!(check(256).unwrap(), state_bytes, "after a flipped bit");
    }
}
