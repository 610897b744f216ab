//! Removes the data of fenced namespaces, in slices (see `node/state/src/fences/mod.rs`).

use std::sync::Arc;

use super::GroupState;
use super::sessions::Ending;
use crate::effects::Effect;
use crate::fences::{Fence, Patterns};

impl GroupState {
    /// Queues the selected namespaces that are closed or belong to another cell.
    pub(super) fn begin_purge(&mut self, patterns: &Patterns<'_>) {
        for namespace in self.data.namespaces.iter() {
            if self.data.access.is_purged_by(patterns, &namespace.name) {
                self.data.access.begin_purge(&namespace.name);
            }
        }
        self.data
            .sessions
            .ended_by_limit_mut()
            .forget(|name| self.data.access.is_purged_by(patterns, name));
    }

    /// Continues the purges within the entry's allowance, after their clients are disconnected.
    pub(super) fn continue_purges(&mut self, effects: &mut Vec<Effect>) {
        while let Some(name) = self.data.access.next_purge()
            && self.work.backlog.is_available()
        {
            self.backlog_step(|state| state.purge_next(&name, effects));
        }
    }

    fn purge_next(&mut self, name: &Arc<str>, effects: &mut Vec<Effect>) {
        let Some(namespace) = self.data.namespaces.get(name) else {
            self.data.access.finish_purge(name);
            return;
        };
        let socket = namespace.sessions.all().iter().next().copied();
        if let Some(socket) = socket {
            let ending = match self.data.access.fences().of(name) {
                Some(Fence::Elsewhere) => Ending::Copy,
                _ => Ending::Disconnected("namespace purged"),
            };
            self.end_session(self.position(), &socket, ending, effects);
        } else if namespace.events.pinned_count() > 0 {
            self.drop_released();
        } else if namespace.is_dormant() {
            // A dormant namespace still has the names of its rooms.
            self.work.count(namespace.rooms.tombstones().len());
            self.data.namespaces.delete_dormant(name);
        } else {
            let mut allowance = self.work.backlog;
            self.change_namespace(name, |namespace| {
                namespace.transitions().purge(&mut allowance);
                namespace.keys.drop_until(u64::MAX, &mut allowance);
            });
            self.work.backlog = allowance;
        }
    }
}
