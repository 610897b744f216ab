//! What the state of one cluster becomes in another one that is founded from it: from a backup, or
//! from the last disk that is left. Like apply it is pure, so nodes that are founded together begin
//! with equal states.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::{GroupState, Moment};
use super::lineage::Ancestor;
use super::namespace::EventMeta;
use roomcast_core::ids::{Incarnation, Position, SocketId};

impl GroupState {
    /// Turns the state of a backup into the first state of a new log. Every position stays valid.
    /// Offsets of the old log stay valid up to entry `shared_through`. One added entry marks all
    /// connected sessions as away.
    ///
    /// Nothing more is applied until a `Founding` command brings the new epoch. The first leader
    /// chooses it at random, so two restores of one backup never share an epoch.
    pub fn found_anew(&mut self, shared_through: u64, wall_ms: u64) {
        if let Some(epoch) = self.epoch() {
            self.lineage.ancestors.push_back(Ancestor {
                epoch,
                shared_through: shared_through.min(self.index),
            });
            self.lineage.restored_at = self.index + 1;
            self.lineage.awaits_epoch = true;
        }
        self.index += 1;
        let moment = Moment {
            position: Position::new(self.index, 0),
            incarnation: 0,
            wall_ms,
        };
        // No fan-out is running yet, so the effects are discarded.
        let mut effects = Vec::new();
        let producers: Vec<Incarnation> = self.producers.keys().copied().collect();
        for incarnation in producers {
            self.detach(moment, incarnation, &mut effects);
        }
        self.end_overrun(moment, &mut effects);
        self.settle_records();
    }

    /// Marks the events of entries that no log holds any more as dropped, so that no session
    /// resumes with a gap in its events.
    pub fn lose_entries(&mut self, entries: &BTreeSet<u64>) {
        let names: Vec<Arc<str>> = self.namespaces.keys().cloned().collect();
        for name in names {
            self.lose_events(&name, entries);
        }
    }

    fn lose_events(&mut self, name: &str, entries: &BTreeSet<u64>) {
        let is_lost = |event: &EventMeta| entries.contains(&event.position.index);
        let Some(namespace) = self.namespaces.get(name) else {
            return;
        };
        let spared = namespace.spared.values().map(|spared| &spared.event);
        let lost = spared
            .chain(&namespace.events)
            .filter(|event| is_lost(event));
        let lost: Vec<EventMeta> = lost.cloned().collect();
        for event in &lost {
            // The rooms record the drop for ordinary sessions. A durable subscriber relies on its
            // pinned events instead, so the loss is recorded in its session.
            for id in self.subscribers_owed(name, event) {
                let session = self.session_mut(&id);
                session.lost_through = session.lost_through.max(event.position);
            }
            self.spare_no_more(event);
        }
        if lost.is_empty() {
            return;
        }
        self.change_namespace(name, |namespace| {
            for event in &lost {
                let bytes = u64::from(event.bytes);
                match namespace.spared.remove(&event.position) {
                    Some(_) => namespace.spared_bytes -= bytes,
                    None => namespace.bytes -= bytes,
                }
            }
            namespace.events.retain(|event| !is_lost(event));
            lost.iter().for_each(|event| namespace.forget_event(event));
        });
    }

    /// Removes an event from the pinned list of every subscriber.
    fn spare_no_more(&mut self, event: &EventMeta) {
        let sparing: Vec<SocketId> = self.sparing.iter().copied().collect();
        for id in sparing {
            let Some(subscription) = &mut self.session_mut(&id).subscription else {
                continue;
            };
            let Ok(at) = subscription.spared.binary_search(&event.position) else {
                continue;
            };
            subscription.spared.remove(at);
            subscription.spared_bytes -= u64::from(event.bytes);
            if subscription.spared.is_empty() {
                self.sparing.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests;
