//! Fires the timers of all components, and runs the early-drop checks.
//!
//! An *early drop* removes an event before the retention limits would, once it is older than the
//! minimum retention and every session of its namespace has acknowledged it
//! (docs/internals/design.md, "Retention"). The lowest cursor of all sessions stands in for the
//! event's recipients, which can only keep it longer. Durable subscribers do not count, because
//! their events are pinned.
//!
//! Moving a cursor triggers no check. A namespace is checked when its oldest event reaches the
//! minimum retention. If that event is unacknowledged, the check repeats until it is acknowledged
//! or a limit drops it. The work per entry is bounded, and the next entry continues it.

use roomcast_types::ids::Position;

use super::{GroupState, OpContext};
use crate::effects::Effect;
use crate::namespaces::{NamespaceState, NamespaceTimer};
use crate::old_rules::OldRule;
use crate::work::Allowance;

/// The allowance of one entry for early drops. Each check, each dropped event and each of its rooms
/// costs one unit. It is twice what a batch may publish, so that drops keep up. Part of the format.
const EARLY_DROP_WORK_MAX: usize = 2_048;

impl GroupState {
    /// Fires the timers that are due at the current log time, within the entry's allowance. At
    /// equal times, sessions come before namespaces. That order is part of the format.
    pub(super) fn run_timers(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let now_us = self.data.log.time_us();
        if self.data.settings.end_due_periods(now_us) {
            self.reconfigure_namespaces();
        }
        self.data
            .access
            .revocations_mut()
            .expire(now_us, &mut self.work.backlog);
        let expiry = Position::new(ctx.position.index, u32::MAX);
        while self.work.backlog.is_available() {
            let until_us = self
                .data
                .namespaces
                .next_timer_us()
                .map_or(now_us, |due_us| due_us.min(now_us));
            if let Some(socket) = self.data.sessions.pop_expiry(until_us) {
                if !self.postpone_expiry(&socket) {
                    self.expire(expiry, &socket, effects);
                }
            } else if let Some(timer) = self.data.namespaces.pop_timer(now_us) {
                self.fire(timer, now_us);
            } else {
                return;
            }
            self.work.backlog.spend(1);
        }
    }

    fn fire(&mut self, timer: NamespaceTimer, now_us: u64) {
        match timer {
            NamespaceTimer::Retention(name) => self.take_turn(&name, |namespace, turn| {
                namespace.transitions().expire(now_us, turn)
            }),
            NamespaceTimer::Keys(name) => {
                let until_us = now_us.checked_sub(self.data.settings.key_window_us());
                self.take_turn(&name, |namespace, turn| {
                    if let Some(until_us) = until_us {
                        namespace.keys.drop_until(until_us, turn);
                    }
                });
            }
        }
    }

    /// Returns the most work that a namespace does in one turn.
    pub(super) fn turn_work(&self, name: &str) -> usize {
        if self.data.log.replays(OldRule::UnboundedEntries)
            || self.work.replays(OldRule::UnslicedBacklog)
        {
            return self.old_turn_work();
        }
        let namespace = self.data.namespaces.get(name);
        Allowance::of_turn(namespace.map_or(0, |it| it.sessions.subscribers().len())).left()
    }

    /// Lets a namespace use part of the allowance. Its timer stays due if it has more to do.
    fn take_turn(&mut self, name: &str, change: impl FnOnce(&mut NamespaceState, &mut Allowance)) {
        let work = self.turn_work(name);
        let tracking = self.data.namespaces.get(name);
        let tracking = tracking.filter(|it| it.events.tracks_acknowledged());
        let acknowledged = tracking.and_then(|it| self.acknowledged(name).or(it.events.newest()));
        if let Some(namespace) = self.data.namespaces.get_mut(name) {
            let mut turn = self.work.backlog.take_turn(work);

            namespace.events.note_acknowledged(acknowledged);
            change(namespace, &mut turn);
            self.work.backlog.refund(turn);
            self.reconcile_namespace(name);
        }
    }

    /// Runs the early-drop checks that are due. They have an allowance of their own.
    pub(super) fn run_early_drops(&mut self) {
        let now_us = self.data.log.time_us();
        let others = self.work.backlog;
        self.work.backlog = Allowance::new(EARLY_DROP_WORK_MAX);
        while self.work.backlog.is_available()
            && let Some(name) = self.data.namespaces.pop_drop_check(now_us)
        {
            self.work.backlog.spend(1);
            let acknowledged = self.acknowledged(&name);
            self.take_turn(&name, |namespace, turn| {
                namespace
                    .transitions()
                    .drop_early(acknowledged, now_us, turn)
            });
        }
        self.work.backlog = others;
    }
}
