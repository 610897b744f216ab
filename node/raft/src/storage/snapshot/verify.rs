//! Verifies the snapshot file of a running node.

use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roomcast_platform::{metrics, os};
use roomcast_wal::is_damage;
use tonic::Status;
use xxhash_rust::xxh3::Xxh3;

use super::{READ_BYTES, SnapshotFile};
use crate::storage::blocking::blocking;

pub(super) fn report(error: &io::Error) {
    tracing::error!(%error, "a snapshot is damaged");
    metrics::damage_found("snapshot").increment(1);
}

impl SnapshotFile {
    /// Whether a verification has failed.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    /// Verifies the file before it is sent. The receiver would reject every transfer of a damaged
    /// file, and this node would never learn why.
    pub(crate) async fn verify_for_peer(&self) -> Result<(), Status> {
        let verified = self.verify(None).await;
        verified.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Verifies the file, and records damage. With a `pause` per MiB, it bypasses the page cache.
    pub(crate) async fn verify(&self, pause: Option<Duration>) -> io::Result<()> {
        self.compare(pause).await.inspect_err(|error| {
            if is_damage(error) && !self.damaged.swap(true, Ordering::AcqRel) {
                report(error);
            }
        })
    }

    async fn compare(&self, pause: Option<Duration>) -> io::Result<()> {
        let end = self.state_offset + self.state_len;
        let mut hash = Box::new(Xxh3::new());
        for at in (0..end).step_by(READ_BYTES) {
            let (handle, len) = (self.handle.clone(), (end - at).min(READ_BYTES as u64));
            let step = blocking(move || {
                if pause.is_some() {
                    os::uncache(&handle.file, at, READ_BYTES as u64);
                }
                let mut chunk = vec![0; len as usize];
                handle.file.read_exact_at(&mut chunk, at)?;
                hash.update(&chunk);
                Ok(hash)
            });
            hash = step.await?;
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
        }
        let file = self.clone();
        blocking(move || {
            let mut stored = [0; 8];
            file.handle.file.read_exact_at(&mut stored, end)?;
            match u64::from_be_bytes(stored) == hash.digest() {
                true => Ok(()),
                false => Err(file.wrong_checksum()),
            }
        })
        .await
    }

    pub(super) fn wrong_checksum(&self) -> io::Error {
        let path = roomcast_platform::edge::lock_for_io(&self.handle.path);
        let message = format!("snapshot {} is damaged: checksum", path.display());
        io::Error::new(io::ErrorKind::InvalidData, message)
    }
}
