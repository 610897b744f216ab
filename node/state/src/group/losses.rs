//! Drops the events whose payloads no log holds any more (see `node/raft/src/absence.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;

use roomcast_proto::command;
use roomcast_types::ids::Position;

use super::cursors::checked_position;
use super::{GroupState, OpContext, StateView};
use crate::effects::{Effect, OpResult, Refusal};
use crate::retention::EventMeta;
use crate::work::{LOOKUPS_PER_UNIT, WorkMeter};

impl GroupState {
    /// Marks the events of entries that no log holds any more as dropped, so that no session
    /// resumes with a gap in its events.
    pub fn lose_entries(&mut self, entries: &BTreeSet<u64>) {
        for (name, position) in Vec::from_iter(self.events_in(entries)) {
            self.drop_lost(&name, position);
            self.count_sessions();
        }
        self.work = WorkMeter::default();
    }

    /// The operation is stale if no reader needs the event. Several members may propose it.
    pub(super) fn lose_event(
        &mut self,
        ctx: OpContext,
        lose: &command::LoseEvent,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let position = checked_position(ctx, lose.position)?;
        let namespace = Arc::from(lose.namespace.as_str());
        let event = self.drop_lost(&namespace, position).ok_or(Refusal::Stale)?;
        effects.push(Effect::Lost {
            position,
            namespace,
            rooms: event.rooms.to_vec(),
        });
        Ok(OpResult::Done)
    }

    /// Drops an event if it is readable, and returns it.
    fn drop_lost(&mut self, name: &Arc<str>, position: Position) -> Option<EventMeta> {
        let namespace = self.data.namespaces.get(name)?;
        let event = namespace
            .events
            .get(position)
            .filter(|it| !it.is_deleted())?
            .clone();
        let lookups = namespace.sessions.subscribers().len() + self.data.sessions.pinning().len();
        self.work.count(event.work() + lookups / LOOKUPS_PER_UNIT);
        // The rooms record the drop for ordinary sessions. A durable subscriber relies on its
        // pinned events instead, so the loss is recorded in its session.
        for id in self.pending_subscribers(name, &event) {
            let session = self.data.sessions.get_mut(&id);
            session.lost_through = session.lost_through.max(position);
            self.work.count(1);
        }
        self.record_later_drops(name, std::slice::from_ref(&event));
        self.work.count(self.data.sessions.remove_pins_of(&event));
        self.data.namespaces.cancel_drop(name, position);

        self.change_namespace(name, |namespace| namespace.transitions().lose(&event));
        Some(event)
    }
}

impl StateView {
    /// Iterates over the readable events in these entries, with their namespaces. It visits every
    /// event of the group.
    pub fn events_in(&self, entries: &BTreeSet<u64>) -> impl Iterator<Item = (Arc<str>, Position)> {
        self.namespaces.iter().flat_map(move |namespace| {
            let positions = namespace.events.readable().map(|event| event.position);
            let positions = positions.filter(move |position| entries.contains(&position.index));
            positions.map(move |position| (Arc::clone(&namespace.name), position))
        })
    }
}
