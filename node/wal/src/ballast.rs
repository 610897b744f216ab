//! The ballast file. The log deletes it when the disk is full, so that it can still write the
//! frames that free space.

use std::sync::atomic::Ordering;

use super::log::Shared;
use super::segment::UNFINISHED;
use super::shortage::{BALLAST_DIVISOR, Shortage};

/// Returns the name of the ballast file. Its suffix makes recovery delete it.
fn ballast_file() -> String {
    format!("kept{UNFINISHED}")
}

impl Shared {
    /// Releases the ballast or the cached open files. Returns false if nothing was released.
    pub(super) fn release_reserve(&self, shortage: Shortage) -> bool {
        match shortage {
            Shortage::DiskSpace => {
                self.has_ballast.swap(false, Ordering::AcqRel)
                    && self.disk.remove(&ballast_file()).is_ok()
            }
            Shortage::Files => self.files.close_all(),
        }
    }

    /// Creates the ballast file if it is missing and `free` bytes leave ample space. Blocks.
    pub(super) fn ensure_ballast(&self, free: u64) {
        let bytes = u64::from(self.options.segment_bytes) / BALLAST_DIVISOR;
        if free < bytes.saturating_mul(4) || self.has_ballast.load(Ordering::Acquire) {
            return;
        }
        match self.disk.create(&ballast_file(), bytes) {
            Ok(_) => self.has_ballast.store(true, Ordering::Release),
            Err(error) => tracing::debug!(%error,
                "cannot reserve emergency disk space for the log"),
        }
    }
}
