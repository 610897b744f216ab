//! Installs a leader's snapshot on a follower, working around two faults in openraft.
//!
//! openraft moves its pointers when an install is planned, but purges the log only when the install
//! is done. Therefore:
//!
//! - A snapshot whose last entry is already in the log is not installed. The snapshot proves that
//!   this entry is committed, so committing it is enough. openraft 0.10.0-alpha.37 would move its
//!   mark of submitted entries back from the end of the log to the snapshot (debug builds panic).
//! - Installs run one at a time, even if their callers have stopped waiting. A leader that
//!   considers a snapshot lost sends the next, whose purge would pass entries that are not yet
//!   applied. `run_save_committed_and_apply` then panics, and the node has to exit and restart from
//!   its log.

use openraft::Raft;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::storage::Snapshot;
use roomcast_platform::probe;

use crate::storage::snapshot::SnapshotFile;
use crate::storage::state_machine::Machine;
use crate::types::{LogId, TypeConfig, Vote};

/// Installs a snapshot and returns this node's vote. Callers must not run two installs at once.
pub(crate) async fn install(
    raft: &Raft<TypeConfig, Machine>,
    vote: Vote,
    file: SnapshotFile,
) -> Result<Vote, String> {
    if let Some(vote) = commit(raft, vote, file.meta.last_log_id).await? {
        probe!("snapshot skipped because the log has its last entry");
        tracing::debug!("skipping a snapshot whose last entry is already in the log");
        return Ok(vote);
    }
    let snapshot = Snapshot {
        meta: file.meta.clone(),
        snapshot: file,
    };
    let response = raft.install_full_snapshot(vote, snapshot).await;
    response
        .map(|response| response.vote)
        .map_err(|fatal| fatal.to_string())
}

/// Commits an entry that a leader reports as committed. Returns this node's vote, which may be for
/// a newer leader, or `None` if the log does not have the entry.
pub(crate) async fn commit(
    raft: &Raft<TypeConfig, Machine>,
    vote: Vote,
    last: Option<LogId>,
) -> Result<Option<Vote>, String> {
    let request = AppendEntriesRequest {
        vote,
        prev_log_id: last,
        entries: Vec::new(),
        leader_commit: last,
    };
    match raft.append_entries(request).await {
        Ok(AppendEntriesResponse::HigherVote(higher)) => Ok(Some(higher)),
        Ok(AppendEntriesResponse::Conflict) => Ok(None),
        Ok(_) => Ok(Some(vote)),
        Err(fatal) => Err(fatal.to_string()),
    }
}
