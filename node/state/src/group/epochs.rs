//! Starts a new epoch after a rollback, and decides which offsets of earlier epochs are valid (see
//! `node/raft/src/safety/rollback.rs`).
//!
//! Offsets of the old epoch stay valid up to the last entry that a majority of the disks had, or
//! that any of them had applied. A later entry may have been replaced after the copies were made.
//! Readers are then treated as after a restore, except that a session without an offset is
//! recovered. Moving all disks thus loses no session. Events within the copies keep their offsets.
//! The server accepts their positions under the new epoch too.

use roomcast_proto::command::NewEpoch;
use roomcast_types::ids::{Incarnation, Position};

use super::{GroupState, OpContext};
use crate::effect::Effect;
use crate::features::Feature;
use crate::lineage::Ancestor;

impl GroupState {
    /// Starts an epoch. Producers that have written a batch are detached, so that no socket spans
    /// two epochs. The others may have registered to raise the feature level, and are ready.
    pub(super) fn begin_epoch(&mut self, ctx: OpContext, new: NewEpoch, effects: &mut Vec<Effect>) {
        let is_due = self.features().has(Feature::Epochs) && !self.has_had_epoch(new.epoch);
        let Some(identity) = self.identity.as_mut().filter(|_| is_due) else {
            return;
        };
        let previous = std::mem::replace(&mut identity.epoch, new.epoch);
        self.lineage
            .branch(previous, new.shared_through, self.index);
        self.lineage.copies = self.lineage.ancestors.len().min(self.lineage.copies + 1);
        let producers = self
            .producers
            .values()
            .filter(|it| it.sequence > 0 || it.suspended.is_some());
        let producers: Vec<Incarnation> = producers.map(|it| it.incarnation).collect();
        for incarnation in producers {
            self.detach(ctx, incarnation, effects);
        }
    }

    /// Whether this is the current epoch, or an earlier one that the log remembers.
    #[must_use]
    pub fn has_had_epoch(&self, epoch: u64) -> bool {
        self.has_offset(epoch, 0)
    }

    /// Whether an offset with this epoch and entry index names a position of this log. That holds
    /// for the log's own offsets, and for an earlier log's offsets that lie within the backup.
    pub fn has_offset(&self, epoch: u64, index: u64) -> bool {
        let shares = |of: &Ancestor| of.epoch == epoch && index <= of.shared_through;
        self.epoch() == Some(epoch) || self.lineage.ancestors.iter().any(shares)
    }

    /// Whether this log continues a backup or copies of disks.
    pub(crate) fn is_restored(&self) -> bool {
        !self.lineage.ancestors.is_empty()
    }

    /// Where the latest restore continued this log. A reader with a discarded offset continues
    /// here, because it has probably read the events of the backup.
    pub fn restore_point(&self) -> Option<Position> {
        self.is_restored()
            .then(|| Position::new(self.lineage.restored_at, 0))
    }

    /// A session from before this entry may have been sent events that a restore has discarded.
    /// A split discards none. Copies of disks count as complete, because they may have been moved.
    pub(super) fn uncertain_before(&self) -> u64 {
        match self.fences.origin {
            _ if self.lineage.copies > 0 => 0,
            Some(split) if split.restored_at == self.lineage.restored_at => split.uncertain_before,
            _ => self.lineage.restored_at,
        }
    }

    /// Whether a position came from the backup or the copies that this log continues.
    pub(super) fn is_from_backup(&self, position: Position) -> bool {
        position.index < self.lineage.restored_at
    }
}
