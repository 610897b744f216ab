//! The part of a snapshot that a group has received so far.
//!
//! It survives the loss of a connection but not a restart, which deletes the temporary file.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::storage::snapshot::{SnapshotFile, SnapshotStore, SnapshotWriter};
use crate::types::{LogId, SnapshotMeta};

/// The snapshot that one group is receiving, if any. Clones share it. Every method blocks.
#[derive(Clone)]
pub(crate) struct PartialSnapshot {
    snapshots: Arc<SnapshotStore>,
    partial: Arc<Mutex<Option<Received>>>,
    /// Numbers the transfers.
    transfers: Arc<AtomicU64>,
}

struct Received {
    offered: Offered,
    writer: SnapshotWriter,
    /// The only transfer that may append. An earlier one has lost its connection.
    transfer: u64,
}

/// Identifies an offered snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Offered {
    pub(crate) meta: SnapshotMeta,
    /// The length of the state.
    pub(crate) len: u64,
    /// The XXH3-64 of the state.
    pub(crate) checksum: u64,
}

/// Identifies one transfer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TransferId(u64);

impl PartialSnapshot {
    pub(crate) fn new(snapshots: Arc<SnapshotStore>) -> Self {
        Self {
            snapshots,
            partial: Arc::default(),
            transfers: Arc::default(),
        }
    }

    /// Starts or resumes a transfer, and returns how many bytes are already present. Discards the
    /// data of any other snapshot, and invalidates earlier transfers.
    pub(crate) fn begin(&self, offered: Offered) -> io::Result<(TransferId, u64)> {
        let mut partial = self.partial.lock();
        let transfer = self.transfers.fetch_add(1, Ordering::Relaxed);
        if let Some(partial) = partial.as_mut()
            && partial.offered == offered
        {
            partial.transfer = transfer;
            return Ok((TransferId(transfer), partial.writer.state_len));
        }
        let writer = self.snapshots.begin(offered.meta.clone())?;
        *partial = Some(Received {
            offered,
            writer,
            transfer,
        });
        Ok((TransferId(transfer), 0))
    }

    /// Appends a chunk, and returns how many bytes are present now.
    pub(crate) fn add(
        &self,
        transfer_id: TransferId,
        offset: u64,
        chunk: &[u8],
    ) -> io::Result<u64> {
        let mut slot = self.partial.lock();
        let partial = of(transfer_id, &mut slot)?;
        let end = offset.saturating_add(chunk.len() as u64);
        if offset != partial.writer.state_len || end > partial.offered.len {
            return Err(io::Error::other(format!(
                "snapshot chunk {offset}..{end} of {} bytes does not continue at byte {}",
                partial.offered.len, partial.writer.state_len
            )));
        }
        let written = partial.writer.write(chunk);
        if written.is_err() {
            // It is unknown how much of the chunk was written.
            *slot = None;
        }
        written.map(|()| end)
    }

    /// Returns the complete file, durable under its temporary name. Discards a file that does not
    /// match the offer.
    pub(crate) fn complete(&self, transfer_id: TransferId) -> io::Result<SnapshotFile> {
        let partial = {
            let mut partial = self.partial.lock();
            of(transfer_id, &mut partial)?;
            partial.take()
        };
        let partial = partial.ok_or_else(superseded)?;
        let file = partial.writer.finish()?;
        if (file.state_len, file.state_checksum) != (partial.offered.len, partial.offered.checksum)
        {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the received snapshot does not match the offered length and checksum",
            ));
        }
        Ok(file)
    }

    /// Discards a partial snapshot that ends at or before `last`.
    pub(crate) fn forget_upto(&self, last: Option<LogId>) {
        let mut partial = self.partial.lock();
        if partial
            .as_ref()
            .is_some_and(|partial| partial.offered.meta.last_log_id <= last)
        {
            *partial = None;
        }
    }
}

fn of(transfer_id: TransferId, partial: &mut Option<Received>) -> io::Result<&mut Received> {
    partial
        .as_mut()
        .filter(|partial| partial.transfer == transfer_id.0)
        .ok_or_else(superseded)
}

fn superseded() -> io::Error {
    io::Error::new(
        io::ErrorKind::Interrupted,
        "a newer transfer has taken over this snapshot",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{StoredMembership, log_id};

    fn meta(index: u64) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: Some(log_id(1, index)),
            last_membership: StoredMembership::default(),
        }
    }

    fn store(dir: &tempfile::TempDir, name: &str) -> Arc<SnapshotStore> {
        Arc::new(SnapshotStore::open(dir.path().join(name)).unwrap())
    }

    fn offer(file: &SnapshotFile) -> Offered {
        Offered {
            meta: file.meta.clone(),
            len: file.state_len,
            checksum: file.state_checksum,
        }
    }

    fn made(store: &SnapshotStore, index: u64, state: &[u8]) -> SnapshotFile {
        let mut writer = store.begin(meta(index)).unwrap();
        writer.write(state).unwrap();
        writer.finish().unwrap()
    }

    #[test]
    fn an_interrupted_transfer_resumes_and_rejects_chunks_of_the_old_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let offered = offer(&made(&store(&dir, "theirs"), 7, b"the whole state"));
        let ours = store(&dir, "ours");
        let arriving = PartialSnapshot::new(Arc::clone(&ours));
        let (first, at) = arriving.begin(offered.clone()).unwrap();
        assert_eq!(at, 0);
        assert_eq!(arriving.add(first, 0, b"the ").unwrap(), 4);
        assert!(arriving.add(first, 0, b"the ").is_err(), "not twice");

        let (second, at) = arriving.begin(offered).unwrap();
        assert_eq!(at, 4);
        assert!(arriving.add(first, 4, b"whole").is_err(), "superseded");
        arriving.add(second, 4, b"whole").unwrap();
        assert!(arriving.complete(first).is_err());
        assert!(arriving.add(second, 9, b" state and more").is_err());
        arriving.add(second, 9, b" state").unwrap();
        let file = arriving.complete(second).unwrap();
        assert_eq!(file.state().unwrap(), "the whole state");
        ours.keep(&file).unwrap();
        assert_eq!(ours.current().unwrap().meta, meta(7));
    }

    #[test]
    fn another_snapshot_restarts_the_transfer_and_a_corrupt_one_is_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let theirs = store(&dir, "theirs");
        let older = offer(&made(&theirs, 7, b"state"));
        let newer = offer(&made(&theirs, 9, b"state"));
        let other = Offered {
            checksum: older.checksum + 1,
            ..older.clone()
        };
        let arriving = PartialSnapshot::new(store(&dir, "ours"));
        let count = || std::fs::read_dir(dir.path().join("ours")).unwrap().count();
        for offered in [older, newer.clone(), other] {
            let (transfer_id, at) = arriving.begin(offered).unwrap();
            assert_eq!((at, count()), (0, 1), "one file at a time");
            arriving.add(transfer_id, 0, b"state").unwrap();
        }
        let (transfer_id, _) = arriving.begin(newer.clone()).unwrap();
        arriving.add(transfer_id, 0, b"stale").unwrap();
        let wrong = arriving.complete(transfer_id).unwrap_err();
        assert_eq!(wrong.kind(), io::ErrorKind::InvalidData);
        assert_eq!(count(), 0);
        let (transfer_id, at) = arriving.begin(newer).unwrap();
        assert_eq!(at, 0);
        arriving.forget_upto(Some(log_id(1, 8)));
        arriving.add(transfer_id, 0, b"st").unwrap();
        arriving.forget_upto(Some(log_id(1, 9)));
        assert_eq!(count(), 0);
        assert!(arriving.add(transfer_id, 2, b"ate").is_err());
    }

    #[test]
    fn a_chunk_at_the_highest_offset_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let offered = offer(&made(&store(&dir, "theirs"), 7, b"state"));
        let arriving = PartialSnapshot::new(store(&dir, "ours"));
        let (transfer_id, _) = arriving.begin(offered).unwrap();
        assert!(arriving.add(transfer_id, u64::MAX, b"state").is_err());
    }
}
