//! What apply does besides the command itself: what became due, and keeping each namespace's timers
//! and existence in step with what is in it.

use std::sync::Arc;

use super::effect::{Effect, Refusal};
use super::group::{GroupState, Moment};
use super::namespace::Namespace;
use super::timers::TimerKey;
use roomcast_core::ids::Position;

/// The most empty namespaces that are kept. Part of the format: every replica must delete the same
/// ones.
const DORMANT_MAX: usize = 64;

impl GroupState {
    /// Fires all timers that are due at the current log time.
    pub(super) fn run_timers(&mut self, moment: Moment, effects: &mut Vec<Effect>) {
        self.revocations.expire(self.log_time_us);
        let expiry = Position::new(moment.position.index, u32::MAX);
        while let Some(key) = self.timers.pop_due(self.log_time_us) {
            match key {
                TimerKey::Session(socket) => self.expire(expiry, &socket, effects),
                TimerKey::Retention(name) => {
                    let now_us = self.log_time_us;
                    self.change_namespace(&name, |namespace| {
                        namespace.retention_due_us = None;
                        if let Some(until) = now_us.checked_sub(namespace.retention.max_us) {
                            namespace.drop_until(until);
                        }
                    });
                }
                TimerKey::Keys(name) => {
                    let until = self.log_time_us.checked_sub(self.settings.key_window_us());
                    self.change_namespace(&name, |namespace| {
                        namespace.keys_due_us = None;
                        if let Some(until) = until {
                            namespace.keys.drop_until(until);
                        }
                    });
                }
            }
        }
    }

    /// Rejects a new namespace beyond `namespaces_max`. Dormant namespaces do not count: they hold
    /// only last dropped positions and have their own limit.
    pub(super) fn check_namespace_count(&self, name: &str) -> Result<(), Refusal> {
        let known = self.namespaces.get(name);
        let exists = known.is_some_and(|namespace| namespace.dormant_at.is_none());
        let count = self.namespaces.len() - self.dormant.len();
        if exists || count < self.settings.namespaces_max as usize {
            Ok(())
        } else {
            Err(Refusal::NamespacesFull)
        }
    }

    /// Returns a namespace, creating it if necessary. The caller must then call [`Self::settle`],
    /// unless the namespace existed and its sessions, events and keys are unchanged.
    pub(super) fn namespace_mut(&mut self, name: &str) -> &mut Namespace {
        if !self.namespaces.contains_key(name) {
            let floor = self.forgotten.take(name);
            let name: Arc<str> = Arc::from(name);
            let namespace = Namespace::new(Arc::clone(&name), floor, &self.settings);
            self.namespaces.insert(name, Arc::new(namespace));
        }
        let namespace = self
            .namespaces
            .get_mut(name)
            .expect("a missing namespace was created above");
        Arc::make_mut(namespace)
    }

    /// Changes a namespace, if it exists, and then calls [`Self::settle`].
    pub(super) fn change_namespace(&mut self, name: &str, change: impl FnOnce(&mut Namespace)) {
        if let Some(namespace) = self.namespaces.get_mut(name) {
            change(Arc::make_mut(namespace));
            self.settle(name);
        }
    }

    /// Restores a namespace's invariants after a change. Pins or drops the events that left
    /// retention, rearms the timers, and deletes the namespace or makes it dormant if it is empty.
    pub(super) fn settle(&mut self, name: &str) {
        self.spare_or_drop(name);
        let Some(namespace) = self.namespaces.get(name) else {
            return;
        };
        let retention = namespace.events.front();
        let retention = retention.map(|event| event.at_us + namespace.retention.max_us);
        let keys = namespace.keys.oldest_us();
        let keys = keys.map(|at_us| at_us + self.settings.key_window_us());
        let look = namespace.next_look_us();
        let dormant = namespace.is_empty().then_some(namespace.floor);
        let old = (
            namespace.retention_due_us,
            namespace.keys_due_us,
            namespace.look_due_us,
            namespace.dormant_at,
        );
        if old == (retention, keys, look, dormant) {
            return;
        }
        let name = Arc::clone(&namespace.name);
        if let Some(namespace) = self.namespaces.get_mut(&name) {
            let namespace = Arc::make_mut(namespace);
            namespace.retention_due_us = retention;
            namespace.keys_due_us = keys;
            namespace.look_due_us = look;
            namespace.dormant_at = dormant;
        }
        let (timers, looks) = (&mut self.timers, &mut self.looks);
        timers.rearm(old.0, retention, TimerKey::Retention(Arc::clone(&name)));
        timers.rearm(old.1, keys, TimerKey::Keys(Arc::clone(&name)));
        looks.rearm(old.2, look, Arc::clone(&name));
        self.rest(old.3, dormant, &name);
    }

    /// Updates the set of dormant namespaces. An empty namespace that never dropped an event is
    /// deleted immediately. Otherwise it is deleted when too many namespaces are dormant.
    fn rest(&mut self, old: Option<Position>, new: Option<Position>, name: &Arc<str>) {
        if let Some(old) = old {
            self.dormant.remove(&(old, Arc::clone(name)));
        }
        match new {
            None => {}
            Some(Position::ZERO) => {
                self.namespaces.remove(name);
            }
            Some(floor) => {
                self.dormant.insert((floor, Arc::clone(name)));
                if self.dormant.len() > DORMANT_MAX
                    && let Some((floor, oldest)) = self.dormant.remove_min()
                {
                    self.namespaces.remove(&oldest);
                    self.forgotten.remember(oldest, floor);
                }
            }
        }
    }
}
