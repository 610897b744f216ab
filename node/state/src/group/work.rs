//! Bounds the work of an entry's operations, and frees events in later entries
//! (docs/internals/design.md, "Bounded work").
//!
//! The proposer cannot know what an operation costs: a disconnect may end one membership or a
//! thousand. From feature level 9, apply therefore counts the work of a batch, and suspends the
//! batch after 32,768 units. The node sends the same batch again, and apply continues with the next
//! operation. Nothing in the batch is rejected or reordered, and other nodes' batches are applied
//! in between. An operation's position is in the entry that completes it.
//!
//! A broadcast with acknowledgements captures the member sets of its rooms without visiting the
//! members. Only the node that sent the broadcast lists them, in its fan-out.
//!
//! An entry can exceed the limit by one of these steps, each listed with its bound:
//!
//! - `socketsJoin` or `socketsLeave`, whose result holds at one position: more than 100,000
//!   memberships are rejected.
//! - Selecting sessions, and noting them in the backlog: one visit to each membership of the
//!   selection.
//! - Ending or resuming one session: `rooms_per_socket_max`, and one counter for each of
//!   `subscriber_events`.
//! - Publishing, pinning or dropping one event: 16,384 rooms, and `subscribers_max`.
//! - Discarding the old accounts before a rebuild: freeing one list for each publisher in each
//!   room.
//! - Passing changed settings or fences to the namespaces: one visit to each of `namespaces_max`.

use std::sync::Arc;

use roomcast_proto::command;
use roomcast_proto::command::op::Kind;
use roomcast_types::ids::SocketId;

use super::GroupState;
use super::sessions::bytes16;
use crate::budget::{Budget, ENTRY_WORK_MAX, LOOKUPS_PER_UNIT};
use crate::effect::WindowCuts;
use crate::features::Feature;

/// What a publish may spend on evictions before it leaves them to the backlog. Part of the format.
const PUBLISH_WORK: usize = 128;

/// What each of a publish's rooms adds to that, so that evictions keep up. Part of the format.
const ROOM_WORK: usize = 4;

impl GroupState {
    /// Returns what is left of the entry's limit.
    pub(super) fn allowance(&self) -> Budget {
        match self.features().has(Feature::BoundedEntries) {
            true => self
                .budget
                .with_work(ENTRY_WORK_MAX.saturating_sub(self.work)),
            false => Budget::UNLIMITED,
        }
    }

    /// Returns the work of reading an operation. Its changes are counted where they are made.
    pub(super) fn base_work(&self, operation: &command::Op) -> usize {
        1 + match &operation.kind {
            Some(Kind::Connect(it)) => it.rooms.len(),
            Some(Kind::Publish(it)) => it.rooms.len() + it.except.len() / LOOKUPS_PER_UNIT,
            Some(Kind::Join(it)) => it.rooms.len(),
            Some(Kind::Leave(it)) => it.rooms.len(),
            Some(Kind::AcknowledgeAll(it)) => it.except.len(),
            Some(Kind::Renew(it)) => {
                let id = it.socket.as_ref().and_then(|it| bytes16(&it.id).ok());
                let session = id.and_then(|id| self.sessions.get(&SocketId(id)));
                session.map_or(0, |it| it.grants.len())
            }
            _ => 0,
        }
    }

    /// Accounts for the first turn of a publish to so many rooms, and continues its evictions if
    /// that turn was not enough.
    pub(super) fn finish_evictions(
        &mut self,
        name: &Arc<str>,
        rooms: usize,
        turn: Budget,
        cuts: &WindowCuts,
    ) {
        let (work, is_reported) = match self.backlog.oversized.get(name) {
            Some(is_reported) => (ROOM_WORK, *is_reported),
            None => (PUBLISH_WORK, true),
        };
        if is_reported {
            self.cuts.add(name, cuts);
        }
        self.work += turn.spent;
        self.reconcile_namespace(name);
        if !turn.has_work() {
            self.fit(name, work + ROOM_WORK * rooms, is_reported);
        }
    }

    /// Evicts a namespace's events and keys beyond its limits. What exceeds `work` is left to the
    /// backlog.
    pub(super) fn fit(&mut self, name: &Arc<str>, work: usize, is_reported: bool) {
        let (capacity, keys_max) = (self.settings.event_capacity(), self.settings.keys_max);
        let window = (self.log_time_us, self.settings.resume_window_us());
        let (all, until) = (Some(usize::MAX), self.work.saturating_add(work));
        while let Some(namespace) = self.namespaces.get_mut(name)
            && !(namespace.events.fits(capacity) && namespace.keys.fits(keys_max))
        {
            if self.work >= until {
                self.backlog.oversized.insert(Arc::clone(name), is_reported);
                return;
            }
            let namespace = Arc::make_mut(namespace);
            let mut left = self.budget.with_work(until - self.work);
            let mut turn = left.take_turn(namespace.subscribers.by_name.len());
            let cuts = namespace.enforce_size(capacity, all, window, &mut turn);
            let keys = namespace.keys.shrink(keys_max, all, &mut turn);
            if is_reported {
                self.cuts.add(name, &WindowCuts { keys, ..cuts });
            }
            self.work += 1 + turn.spent;
            self.reconcile_namespace(name);
        }
        self.backlog.oversized.remove(name);
    }

    /// Continues the evictions of the backlog, within the entry's budget.
    pub(super) fn fit_oversized(&mut self) {
        while let Some((name, is_reported)) = self.backlog.oversized.get_min().cloned()
            && self.budget.has_work()
        {
            let before = self.work;
            self.fit(&name, self.budget.left(), is_reported);
            self.budget.spend(1 + self.work - before);
        }
    }

    /// Drops the events of the backlog that have lost their last pin, within the entry's budget.
    pub(super) fn drop_unpinned(&mut self) {
        while let Some((name, _)) = self.backlog.unpinned.get_min().cloned()
            && self.budget.has_work()
        {
            let namespace = self.namespaces.get_mut(&name);
            let namespace = Arc::make_mut(namespace.expect("pinned events keep their namespace"));
            let (unpinned, mut dropped) = (&mut self.backlog.unpinned, Vec::new());
            while self.budget.has_work()
                && unpinned.get_min().is_some_and(|(of, _)| *of == name)
                && let Some((_, position)) = unpinned.remove_min()
            {
                dropped.extend(namespace.drop_unpinned(position, &mut self.budget));
            }
            self.reconcile_namespace(&name);
            self.record_later_drops(&name, &dropped);
        }
    }
}
