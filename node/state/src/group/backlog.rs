//! The work that no client waits for (docs/internals/design.md, "Bounded work").
//!
//! Each component stores its own part of the backlog. Each kind of work can be delayed, with these
//! effects:
//!
//! - Marking the sessions of a detached node as away (the *sweep*): no effect on lists and
//!   operations, which treat these *orphans* as away. Lifecycle records and resume windows start
//!   later. A session that cannot be recovered is listed as away until the sweep ends it.
//! - Expiry of sessions, events, idempotency keys and revocations: they last longer. A session can
//!   still be resumed.
//! - Releasing resumed sessions and pinned events after a cursor report: cursors lag, and events
//!   are stored for longer.
//! - Counting the reserved pins: their memory stays reserved for longer.
//! - Ending durable subscribers that exceed a limit: they exceed it for longer.
//! - Rebuilding the accounts and evicting, after a change of a size limit or a room rule, or after
//!   a large publish: the namespace exceeds its limits for longer. Each publish does
//!   a part of the work.
//! - Dropping events that have lost their last pin: they stay replayable, as if
//!   another subscriber had pinned them.
//! - Closing the sessions that a revocation or `disconnectSockets` has selected: the
//!   operation's result waits. The sessions are listed until they end.
//! - Disconnecting and purging behind a fence: the namespace cannot be opened yet.

use super::{GroupState, OpContext, StateView};
use crate::effects::Effect;

impl GroupState {
    /// Finishes an entry with some work of each kind. The order is part of the format.
    pub(super) fn continue_backlog(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let at_end = OpContext {
            position: self.position(),
            ..ctx
        };
        self.work.backlog.top_up();
        if self.has_deferred_work() {
            self.work.backlog = self.continue_closures(at_end, self.work.backlog, effects);
            self.work.backlog.top_up();
            self.fit_oversized();
            self.work.backlog.top_up();
            self.drop_released();
            self.work.backlog.top_up();
            self.exclude_sessions(at_end, effects);
            self.continue_purges(effects);
            self.work.backlog.top_up();
        }
        self.sweep(at_end, effects);
        self.work.backlog.top_up();
        self.release_acknowledged();
        self.run_early_drops();
        self.work.backlog.top_up();
        self.end_over_limit(ctx, effects);
        // An ended subscriber may have been the last orphan, which would leave an empty backlog.
        self.data.producers.forget_swept();
        self.count_reserved_pins();
        self.commit_records();
        self.work.backlog.top_up();
        self.shed_tombstones();
    }

    /// Takes a step, and charges the backlog for it and for the work that it has counted.
    pub(super) fn backlog_step(&mut self, step: impl FnOnce(&mut Self)) {
        let before = self.work.counted();
        step(self);
        self.work.backlog.spend(1 + self.work.counted() - before);
    }
}

impl StateView {
    /// Whether some work other than a due timer is waiting.
    pub(super) fn has_deferred_work(&self) -> bool {
        self.producers.has_backlog()
            || self.sessions.has_backlog()
            || self.namespaces.has_backlog()
            || self.access.has_backlog()
    }
}
