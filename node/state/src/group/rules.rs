//! What room rules need beyond a single namespace (see `node/state/src/namespace/aging.rs`).

use std::sync::Arc;

use roomcast_types::ids::Position;

use super::GroupState;
use crate::features::Feature;
use crate::namespace::Namespace;

impl GroupState {
    /// Must be called after the rules have changed.
    pub(super) fn adopt_rules(&mut self) {
        if self.features().has(Feature::ExactRules) {
            let highest = self.tombstones.highest();
            self.rule_bounds.adopt(&self.settings.room_rules, highest);
        }
    }

    /// Returns an empty namespace that knows what a deleted one of its name may have dropped.
    pub(super) fn new_namespace(&self, name: &Arc<str>, low_water_mark: Position) -> Namespace {
        let by_rule = self.rule_bounds.of_namespace(name, low_water_mark);
        let (name, is_exact) = (Arc::clone(name), self.features().has(Feature::ExactRules));
        let mut new = Namespace::new(name, low_water_mark, &self.settings, by_rule, is_exact);
        new.adopt_former(self.grace.settings());
        new
    }

    /// Like [`Namespace::complete_after`], but the namespace may have been deleted.
    pub(super) fn room_complete_after(&self, namespace: &str, room: &str) -> Position {
        if let Some(namespace) = self.namespaces.get(namespace) {
            return namespace.complete_after(room);
        }
        let low_water_mark = self.tombstones.last_dropped(namespace);
        let by_rule = self.rule_bounds.of_namespace(namespace, low_water_mark);
        by_rule.of_room(room).unwrap_or(low_water_mark)
    }

    /// Passes the new feature level to the namespaces. The backlog visits their events.
    pub(super) fn begin_exact_rules(&mut self) {
        self.adopt_rules();
        let settings = self.settings.clone();
        let names: Vec<Arc<str>> = self.namespaces.keys().cloned().collect();
        for name in names {
            self.change_namespace(&name, |it| {
                it.configure_retention(&settings, std::iter::empty(), true)
            });
            if self.namespaces[&name].events.unweighed.is_some() {
                self.backlog.oversized.insert(name, true);
            }
        }
    }
}
