//! The logs that a restored log continues, and which of their offsets are still valid in it
//! (docs/design.md, "Backups and clusters founded from them").

use super::codec::{Reader, Writer};
use super::group::GroupState;
use super::snapshot::SnapshotError;
use roomcast_core::ids::Position;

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

    pub(super) fn read(from: &mut Reader<'_>) -> Result<Self, SnapshotError> {
        let ancestors = from.list(|from| {
            Ok(Ancestor {
                epoch: from.int()?,
                shared_through: from.int()?,
            })
        })?;
        if ancestors.is_empty() {
            return Err(SnapshotError::Invalid("lineage"));
        }
        Ok(Self {
            ancestors: ancestors.into_iter().collect(),
            restored_at: from.int()?,
            awaits_epoch: from.flag()?,
        })
    }
}

impl GroupState {
    /// Whether an offset with this epoch and entry index names a position of this log. That holds
    /// for the log's own offsets, and for an earlier log's offsets that lie within the backup.
    pub fn has_offset(&self, epoch: u64, index: u64) -> bool {
        let shares = |of: &Ancestor| of.epoch == epoch && index <= of.shared_through;
        self.epoch() == Some(epoch) || self.lineage.ancestors.iter().any(shares)
    }

    /// Whether this log was restored from a backup.
    pub(crate) fn is_restored(&self) -> bool {
        !self.lineage.ancestors.is_empty()
    }

    /// Where the latest restore continued this log. A reader with a discarded offset continues
    /// here, because it has probably read the events of the backup.
    pub fn restore_point(&self) -> Option<Position> {
        self.is_restored()
            .then(|| Position::new(self.lineage.restored_at, 0))
    }

    /// Whether a position came from the backup that this log was restored from.
    pub(super) fn is_from_backup(&self, position: Position) -> bool {
        position.index < self.lineage.restored_at
    }
}
