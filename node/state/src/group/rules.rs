//! What room rules need beyond a single namespace (docs/internals/design.md, "Room rules").

use std::sync::Arc;

use super::GroupState;
use crate::versions::LEVEL_OF_EXACT_RULES;

impl GroupState {
    pub(super) fn has_exact_rules(&self) -> bool {
        self.feature_level >= LEVEL_OF_EXACT_RULES
    }

    /// Passes the new feature level to the namespaces. The backlog visits their events.
    pub(super) fn begin_exact_rules(&mut self) {
        let settings = self.settings.clone();
        let names: Vec<Arc<str>> = self.namespaces.keys().cloned().collect();
        for name in names {
            self.change_namespace(&name, |it| it.configure_retention(&settings, true));
            if self.namespaces[&name].events.unweighed.is_some() {
                self.backlog.oversized.insert(name, true);
            }
        }
    }
}
