//! Evicts the events and keys beyond a namespace's size limits, in the publish or in later entries.

use std::sync::Arc;

use super::GroupState;
use crate::effects::WindowCuts;
use crate::old_rules::OldRule;
use crate::retention::EventMeta;
use crate::work::Allowance;

/// What a publish may spend on evictions before it leaves them to the backlog. Part of the format.
const PUBLISH_WORK: usize = 128;

/// What each of a publish's rooms adds to that, so that evictions keep up. Part of the format.
const ROOM_WORK: usize = 4;

impl GroupState {
    /// Stores a publish's event, and makes room for it and for its key.
    pub(super) fn retain(
        &mut self,
        name: &Arc<str>,
        rooms: &[Arc<str>],
        event: Option<EventMeta>,
        has_key: bool,
    ) {
        if self.data.log.replays(OldRule::UnboundedEntries) {
            return self.old_retain(name, rooms, event, has_key);
        }
        let (capacity, keys_max) = (
            self.data.settings.event_capacity(),
            self.data.settings.keys_max,
        );
        let window = (
            self.data.log.time_us(),
            self.data.settings.resume_window_us(),
        );
        let namespace = self
            .data
            .namespaces
            .get_mut(name)
            .expect("the publish has created it");
        let mut turn = Allowance::of_turn(namespace.sessions.subscribers().len());
        let (mut cuts, mut keys) = (WindowCuts::default(), 0);
        if has_key {
            keys = namespace.keys.shrink(keys_max, &mut turn);
        }
        if let Some(event) = event {
            let mut transitions = namespace.transitions();
            transitions.record(event, &mut turn);
            cuts = transitions.enforce_size(capacity, window, &mut turn);
        }
        self.finish_evictions(name, rooms.len(), turn, &WindowCuts { keys, ..cuts });
    }

    /// Accounts for the first turn of a publish to so many rooms, and continues its evictions if
    /// that turn was not enough.
    fn finish_evictions(
        &mut self,
        name: &Arc<str>,
        rooms: usize,
        turn: Allowance,
        cuts: &WindowCuts,
    ) {
        let (work, is_reported) = match self.data.namespaces.oversized(name) {
            Some(is_reported) => (ROOM_WORK, is_reported),
            None => (PUBLISH_WORK, true),
        };
        if is_reported {
            self.notes.cuts.add(name, cuts);
        }
        self.work.count(turn.spent);
        self.reconcile_namespace(name);
        if !turn.is_available() {
            self.fit(name, work + ROOM_WORK * rooms, is_reported);
        }
    }

    /// Evicts a namespace's events and keys beyond its limits. What exceeds `work` is left to the
    /// backlog.
    pub(super) fn fit(&mut self, name: &Arc<str>, work: usize, is_reported: bool) {
        let (capacity, keys_max) = (
            self.data.settings.event_capacity(),
            self.data.settings.keys_max,
        );
        let window = (
            self.data.log.time_us(),
            self.data.settings.resume_window_us(),
        );
        let until = self.work.counted().saturating_add(work);
        while let Some(namespace) = self.data.namespaces.get(name)
            && !(namespace.events.fits(capacity) && namespace.keys.fits(keys_max))
        {
            if self.work.counted() >= until {
                self.data.namespaces.defer_evictions(name, is_reported);
                return;
            }

            let mut turn = Allowance::new(self.turn_work(name).min(until - self.work.counted()));
            let namespace = self.namespace_mut(name);
            let cuts = namespace
                .transitions()
                .enforce_size(capacity, window, &mut turn);
            let keys = namespace.keys.shrink(keys_max, &mut turn);
            if is_reported {
                self.notes.cuts.add(name, &WindowCuts { keys, ..cuts });
            }
            self.work.count(1 + turn.spent);
            self.reconcile_namespace(name);
        }
        self.data.namespaces.finish_evictions(name);
    }

    /// Continues the evictions of the backlog, within the entry's allowance.
    pub(super) fn fit_oversized(&mut self) {
        while let Some((name, is_reported)) = self.data.namespaces.next_oversized()
            && self.work.backlog.is_available()
        {
            self.backlog_step(|state| state.fit(&name, state.work.backlog.left(), is_reported));
        }
    }
}
