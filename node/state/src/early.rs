//! Early drops (docs/design.md, "Retention"): an event that every session of its namespace has
//! acknowledged goes before the limits take it, once it is older than the minimum. The least cursor
//! of all sessions stands for those that the event is owed to, which can only keep it longer.
//! Durable subscribers are not among them: what they are owed is spared for them.
//!
//! Nothing is looked for when a cursor moves. A namespace is looked at when its oldest event
//! reaches the minimum, and, if a session has not acknowledged that one, again and again until it
//! has, or until a limit takes the event. What one entry does is bounded; the next goes on.

use std::sync::Arc;

use super::group::GroupState;
use super::namespace::Namespace;
use super::settings::Retention;
use roomcast_core::ids::Position;

/// The interval, in microseconds of log time, between checks of a namespace whose oldest event is
/// waiting for an acknowledgement. All checks are aligned, so that an idle log needs one tick for
/// all of them. Part of the format.
const LOOK_EVERY_US: u64 = 5_000_000;
/// The budget of one entry for early drops. Each check, each dropped event and each of its rooms
/// costs one unit. It is twice what a batch may publish, so that drops keep up. Part of the format.
const WORK_MAX: usize = 2_048;

impl GroupState {
    /// Runs the early-drop checks that are due, within the budget of one entry.
    pub(super) fn run_looks(&mut self) {
        let mut work = WORK_MAX;
        while work > 0
            && let Some(name) = self.looks.pop_due(self.log_time_us)
        {
            work -= 1;
            self.look(&name, &mut work);
        }
    }

    fn look(&mut self, name: &Arc<str>, work: &mut usize) {
        let acknowledged = self.acknowledged(name);
        let now_us = self.log_time_us;
        self.change_namespace(name, |namespace| {
            namespace.look_due_us = None;
            if let Some(until_us) = now_us.checked_sub(namespace.retention.min_us)
                && namespace.drop_acknowledged(acknowledged, until_us, work)
            {
                let looks = now_us / LOOK_EVERY_US + 1;
                namespace.look_after_us = looks.saturating_mul(LOOK_EVERY_US);
            }
        });
    }

    /// Returns the lag of the slowest session, in microseconds of log time.
    ///
    /// The lag is the age of the oldest event that some session of its namespace has not
    /// acknowledged, whether or not the event is addressed to that session.
    #[must_use]
    pub fn lag_us(&self) -> u64 {
        let lag = |namespace: &Arc<Namespace>| {
            let subscribers = &namespace.subscribers.cursors;
            let all = [&namespace.cursors, subscribers].into_iter();
            let least = all.filter_map(|all| all.least(|owner| self.cursor_of(owner)));
            let event = namespace.first_after(least.min()?)?;
            Some(self.log_time_us.saturating_sub(event.at_us))
        };
        self.namespaces
            .values()
            .filter_map(lag)
            .max()
            .unwrap_or_default()
    }
}

impl Namespace {
    /// Drops the oldest events that are acknowledged and were published at or before `until_us`,
    /// while `work` remains. Returns true if the next event is old enough but not acknowledged.
    fn drop_acknowledged(
        &mut self,
        acknowledged: Option<Position>,
        until_us: u64,
        work: &mut usize,
    ) -> bool {
        while let Some(event) = self.events.front()
            && event.at_us <= until_us
        {
            if acknowledged.is_some_and(|acknowledged| event.position > acknowledged) {
                return true;
            }
            if *work == 0 {
                return false;
            }
            *work = work.saturating_sub(1 + event.rooms.len());
            self.drop_oldest();
        }
        false
    }

    /// Returns the log time of the next early-drop check, or `None` if the oldest event expires
    /// first.
    pub(super) fn next_look_us(&self) -> Option<u64> {
        let at_us = self.events.front()?.at_us;
        let Retention { max_us, min_us } = self.retention;
        let due_us = at_us.saturating_add(min_us).max(self.look_after_us);
        (due_us < at_us + max_us).then_some(due_us)
    }
}
