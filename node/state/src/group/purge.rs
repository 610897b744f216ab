//! Removes the data of fenced namespaces, in slices (see `node/state/src/fences/mod.rs`).

use std::sync::Arc;

use super::GroupState;
use super::sessions::Ending;
use crate::effect::Effect;
use crate::fences::{Fence, Patterns};

impl GroupState {
    /// Queues the selected namespaces that are closed or belong to another cell.
    pub(super) fn begin_purge(&mut self, patterns: &Patterns<'_>) {
        let is_purged = |name: &str| {
            patterns.cover(name)
                && matches!(self.fences.of(name), Some(Fence::Closed | Fence::Elsewhere))
        };
        let names = self.namespaces.keys().filter(|name| is_purged(name));
        self.backlog.purging.extend(names.cloned());
        self.ended_by_limit.forget(is_purged);
    }

    /// Continues the purges within the entry's budget, after their clients are disconnected.
    pub(super) fn continue_purges(&mut self, effects: &mut Vec<Effect>) {
        while let Some(name) = self.backlog.purging.get_min().cloned()
            && self.backlog.excluding.is_empty()
            && self.budget.has_work()
        {
            let before = self.work;
            self.purge_next(&name, effects);
            self.budget.spend(1 + self.work - before);
        }
    }

    fn purge_next(&mut self, name: &Arc<str>, effects: &mut Vec<Effect>) {
        let Some(namespace) = self.namespaces.get(name) else {
            self.backlog.purging.remove(name);
            return;
        };
        let socket = namespace.sessions.iter().next().copied();
        if let Some(socket) = socket {
            let ending = match self.fences.of(name) {
                Some(Fence::Elsewhere) => Ending::Copy,
                _ => Ending::Disconnected("namespace purged"),
            };
            self.end_session(self.position(), &socket, ending, effects);
        } else if !namespace.pinned.is_empty() {
            self.drop_unpinned();
        } else if let Some(low_water_mark) = namespace.dormant_at {
            // A dormant namespace still has the names of its rooms.
            self.work += namespace.tombstones.len();
            self.dormant.remove(&(low_water_mark, Arc::clone(name)));
            self.delete_namespace(name);
            self.tombstones.remember(Arc::clone(name), low_water_mark);
        } else {
            let mut budget = self.budget;
            self.change_namespace(name, |it| it.purge(&mut budget));
            self.budget = budget;
        }
    }
}
