//! The logs that a restored log continues, and which of their offsets are still valid in it.
//!
//! A restored cluster keeps every position and gets a new epoch, so idempotency keys, cursors and
//! room memberships stay valid. Raft finds a snapshot and a log that starts after it. The first
//! leader chooses the epoch at random, so two restores of the same backup never share an epoch.
//!
//! The state records the epoch of each earlier log, and the last entry that it shares with that
//! log. An old offset up to that entry is valid for resumes, acknowledgements, streams and history.
//! For a session from the backup, the result of a resume depends on the client's offset:
//!
//! - An offset within the backup, or from the new log: the session resumes exactly at that offset.
//! - Any other offset: the session is not recovered (`dropped`).
//! - No offset: the session is not recovered. A durable subscriber continues at its cursor in the
//!   backup, with at-least-once delivery.
//!
//! A stream that starts at an offset from neither the backup nor the new log begins with a gap, and
//! a history page that starts there is not `complete`. Both continue with the first event after the
//! restore, because the reader has probably seen the backup's events.
//!
//! After `recover`, the entries at the end of the disk that a later leader may have replaced do not
//! count as shared. A node stores its commit index within a second. This therefore affects at most
//! the entries of the node's last second, and the entries that it never saw committed.
//!
//! One limitation remains. A client's offset advances only with the events that the client
//! receives. If a client joined or left a room after the backup but received no event after the
//! backup, the cluster cannot detect the change. That client is recovered with the rooms that it
//! had in the backup.

use crate::format::{SnapshotError, ValueReader, ValueWriter, Wire};

/// The most ancestors that a log remembers. Offsets of older ones count as discarded. Part of the
/// format.
const ANCESTORS_MAX: usize = 256;

/// Empty unless the log was restored, from a backup or from copies of disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// Oldest first.
    pub(super) ancestors: imbl::Vector<Ancestor>,
    /// The entry that the latest restore added. All earlier entries came from the backup.
    pub(super) restored_at: u64,
    /// The first leader after the restore has not chosen the new epoch yet.
    pub(super) awaits_epoch: bool,
    /// How many of the newest ancestors were continued from copies of disks. A restore resets it.
    pub(super) copies: usize,
}

/// A log that this log was restored from, directly or through other restores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ancestor {
    pub(super) epoch: u64,
    /// Both logs have the same events up to and including this entry.
    pub(super) shared_through: u64,
}

impl Lineage {
    /// Ends `epoch` before the entry `at`.
    pub(super) fn branch(&mut self, epoch: u64, shared_through: u64, at: u64) {
        self.ancestors.push_back(Ancestor {
            epoch,
            shared_through: shared_through.min(at - 1),
        });
        if self.ancestors.len() > ANCESTORS_MAX {
            self.ancestors.pop_front();
        }
        self.restored_at = at;
    }

    /// The earlier epoch that the events of an entry keep, because they came from copies of disks.
    pub(super) fn kept_epoch(&self, index: u64) -> Option<u64> {
        let count = self.ancestors.len();
        let mut copies = (count.saturating_sub(self.copies)..count).map(|at| &self.ancestors[at]);
        Some(copies.find(|of| index <= of.shared_through)?.epoch)
    }

    /// Like [`Wire::get`], but rejects a lineage that the snapshot's format cannot have.
    pub(super) fn read_from_snapshot(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let lineage = Self::get(from)?;
        if (lineage.ancestors.is_empty() && !from.format.has_level(6))
            || (lineage.copies > 0 && !from.format.has_level(9))
        {
            return Err(SnapshotError::Invalid("lineage"));
        }
        Ok(lineage)
    }
}

impl Wire for Lineage {
    fn put(&self, out: &mut ValueWriter) {
        let Self {
            ancestors,
            restored_at,
            awaits_epoch,
            copies,
        } = self;
        out.count(ancestors.len());
        for ancestor in ancestors {
            out.int(ancestor.epoch);
            out.int(ancestor.shared_through);
        }
        out.int(*restored_at);
        // Without copies, this is the flag that old snapshots have here.
        out.count((copies << 1) | usize::from(*awaits_epoch));
    }

    fn get(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let ancestors = from.list(|from| {
            Ok(Ancestor {
                epoch: from.int()?,
                shared_through: from.int()?,
            })
        })?;

        let (restored_at, packed) = (from.int()?, from.int32()? as usize);
        let copies = packed >> 1;
        if copies > ancestors.len() {
            return Err(SnapshotError::Invalid("lineage"));
        }
        Ok(Self {
            ancestors: ancestors.into_iter().collect(),
            restored_at,
            awaits_epoch: packed & 1 == 1,
            copies,
        })
    }
}
