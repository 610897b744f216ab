//! Continues a backup as a new log, or starts a new epoch after a rollback (see
//! `node/raft/src/safety/rollback.rs`). Both are as deterministic as apply.
//!
//! After a rollback, offsets stay valid up to the last entry that a majority of the disks had, or
//! that any of them had applied. A later entry may have been replaced after the copies were made.
//! Readers are then treated as after a restore, except that a session without an offset is
//! recovered. Moving all disks thus loses no session. Events within the copies keep their offsets.
//! The server accepts their positions under the new epoch too.
//!
//! Both clear the document, because the lost entries may have withdrawn what it allows.
//!
//! If damage has caused the rollback, acknowledged entries may be missing, and no node knows their
//! rooms. Every read that spans the new epoch's entry then reports a gap. An ordinary session is
//! not recovered. A durable subscriber keeps its events and gets a new pid, by which an unmodified
//! client notices the loss. A stream delivers the retained events, and then the gap.

use roomcast_proto::command::{self, NewEpoch};
use roomcast_types::ids::Position;

use super::{GroupState, OpContext, StateView};
use crate::effects::Effect;
use crate::log::Numbering;
use crate::producers::Producer;
use crate::work::WorkMeter;

impl GroupState {
    /// Starts an epoch. Producers that have written a batch are detached, so that no socket spans
    /// two epochs. The others may have registered to raise the feature level, and are ready.
    pub(super) fn begin_epoch(&mut self, ctx: OpContext, new: NewEpoch, effects: &mut Vec<Effect>) {
        if self.data.log.begin_epoch(new) {
            self.data.document.clear(ctx.position.index);
            let has_written =
                |producer: &Producer| producer.sequence > 0 || producer.suspended.is_some();
            for incarnation in self.data.producers.select(has_written) {
                self.detach(ctx, incarnation, effects);
            }
        }
    }

    /// A session from before this entry may have been sent events that a restore has discarded.
    /// A split discards none. Copies of disks count as complete, because they may have been moved.
    pub(super) fn uncertain_before(&self) -> u64 {
        match self.data.access.fences().origin {
            _ if self.data.log.continues_copies() => 0,
            Some(split) if split.restored_at == self.data.log.restored_at() => {
                split.uncertain_before
            }
            _ => self.data.log.restored_at(),
        }
    }

    /// Whether a position came from the backup or the copies that this log continues.
    pub(super) fn is_from_backup(&self, position: Position) -> bool {
        position.index < self.data.log.restored_at()
    }

    /// Turns the state of a backup into the first state of a new log. Every position stays valid.
    /// Offsets of the old log stay valid up to entry `shared_through`. One added entry marks all
    /// connected sessions as away.
    ///
    /// Nothing more is applied until a `Founding` command brings the new epoch. The first leader
    /// chooses it at random, so two restores of one backup never share an epoch.
    pub fn begin_restored_log(&mut self, shared_through: u64, wall_ms: u64) {
        self.data.log.begin_restored_log(shared_through);
        self.data.document.clear(self.data.log.index());
        // The new cluster has other nodes.
        self.data.settings.set_memory_limit(None);
        let ctx = OpContext {
            position: Position::new(self.data.log.index(), 0),
            incarnation: 0,
            wall_ms,
        };
        // No fan-out is running yet, so the effects are discarded.
        let mut effects = Vec::new();
        self.work = WorkMeter::UNLIMITED;
        self.sweep_all(ctx, &mut effects);
        for incarnation in self.data.producers.select(|_| true) {
            self.detach(ctx, incarnation, &mut effects);
            self.sweep_all(ctx, &mut effects);
        }
        self.end_over_limit(ctx, &mut effects);
        self.work = WorkMeter::default();
        self.commit_records();
    }
}

impl StateView {
    /// Whether this is the current epoch, or an earlier one that the log remembers.
    #[must_use]
    pub fn has_had_epoch(&self, epoch: u64) -> bool {
        self.has_entry(epoch, 0)
    }

    /// Whether this log has the entry that had this index in this epoch. That holds for the log's
    /// own entries, and for an earlier log's entries that lie within the backup.
    pub fn has_entry(&self, epoch: u64, index: u64) -> bool {
        self.log.has_entry(epoch, index)
    }

    /// Returns the converter between this log's positions and offsets.
    #[must_use]
    pub fn numbering(&self) -> Numbering {
        self.log.numbering()
    }

    /// Returns the position of an offset, unless the offset is discarded or from another log.
    pub(super) fn position_of(&self, offset: command::Offset) -> Option<Position> {
        self.log.position_of(offset)
    }

    /// Where a revert or the latest restore continued this log. A reader with a discarded offset
    /// continues here, because it has probably read the earlier events.
    pub(super) fn restore_point(&self, discarded: command::Offset) -> Option<Position> {
        let restored = Position::new(self.log.restored_at(), 0);
        (self.log.reverted_to(discarded)).or(self.log.is_restored().then_some(restored))
    }
}
