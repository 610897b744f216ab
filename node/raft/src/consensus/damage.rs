//! Reports damaged files to the layer above, which completes their replacement (see `repair`).

use std::io;

use super::Consensus;

impl Consensus {
    /// Describes each damaged file that has not been replaced yet.
    #[must_use]
    pub fn damaged_files(&self) -> Vec<String> {
        let Some(state) = self.member_state() else {
            return Vec::new();
        };
        let mut files = state.wal.damaged_files();
        for group in &state.groups {
            if group.snapshots.current().is_some_and(|it| it.is_damaged()) {
                files.push(format!("the snapshot of group {} is damaged", group.id));
            }
        }
        files
    }

    /// Starts to replace the damaged files. Returns the index up to which each group must be
    /// purged, so that [`Self::reclaim`] can finish. The list is empty if the log is intact.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn begin_repair(&self) -> io::Result<Vec<u64>> {
        let Some(state) = self.member_state() else {
            return Ok(Vec::new());
        };
        for group in &state.groups {
            group.replace_damaged_snapshot().await;
        }
        let wal = state.wal.clone();
        match wal.damaged_files().is_empty() {
            true => Ok(Vec::new()),
            false => {
                state
                    .local
                    .writes
                    .run(move || wal.begin_replacement())
                    .await
            }
        }
    }

    /// Whether a damaged file has left the log since the last call. Its damaged entries then need
    /// a backfill.
    #[must_use]
    pub fn take_repaired(&self) -> bool {
        self.member_state().is_some_and(|it| it.wal.take_replaced())
    }
}
