//! The logs that a restored log continues, and which of their offsets are still valid in it
//! (docs/internals/design.md, "Backup and restore").

use crate::codec::{Reader, Writer};
use crate::group::{FORMAT_OF_UNTRUSTED_USERS, SnapshotError};

/// Empty unless the log was restored. It grows by one ancestor with each restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Lineage {
    /// Oldest first.
    pub(super) ancestors: imbl::Vector<Ancestor>,
    /// The entry that the latest restore added. All earlier entries came from the backup.
    pub(super) restored_at: u64,
    /// The first leader after the restore has not chosen the new epoch yet.
    pub(super) awaits_epoch: bool,
}

/// A log that this log was restored from, directly or through other restores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ancestor {
    pub(super) epoch: u64,
    /// Both logs have the same events up to and including this entry.
    pub(super) shared_through: u64,
}

impl Lineage {
    pub(super) fn write(&self, out: &mut Writer) {
        let Self {
            ancestors,
            restored_at,
            awaits_epoch,
        } = self;
        out.count(ancestors.len());
        for ancestor in ancestors {
            out.int(ancestor.epoch);
            out.int(ancestor.shared_through);
        }
        out.int(*restored_at);
        out.flag(*awaits_epoch);
    }

    pub(super) fn read(from: &mut Reader<'_>, version: u8) -> Result<Self, SnapshotError> {
        let ancestors = from.list(|from| {
            Ok(Ancestor {
                epoch: from.int()?,
                shared_through: from.int()?,
            })
        })?;
        if ancestors.is_empty() && version < FORMAT_OF_UNTRUSTED_USERS {
            return Err(SnapshotError::Invalid("lineage"));
        }
        Ok(Self {
            ancestors: ancestors.into_iter().collect(),
            restored_at: from.int()?,
            awaits_epoch: from.flag()?,
        })
    }
}
