//! Evicts the events and keys beyond a namespace's size limits, in the publish or in later entries.

use std::sync::Arc;

use super::GroupState;
use crate::effects::WindowCuts;
use crate::work::Allowance;

/// What a publish may spend on evictions before it leaves them to the backlog. Part of the format.
const PUBLISH_WORK: usize = 128;

/// What each of a publish's rooms adds to that, so that evictions keep up. Part of the format.
const ROOM_WORK: usize = 4;

impl GroupState {
    /// Accounts for the first turn of a publish to so many rooms, and continues its evictions if
    /// that turn was not enough.
    pub(super) fn finish_evictions(
        &mut self,
        name: &Arc<str>,
        rooms: usize,
        turn: Allowance,
        cuts: &WindowCuts,
    ) {
        let (work, is_reported) = match self.namespaces.oversized(name) {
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
        let (capacity, keys_max) = (self.settings.event_capacity(), self.settings.keys_max);
        let window = (self.log.time_us(), self.settings.resume_window_us());
        let (all, until) = (Some(usize::MAX), self.work.counted().saturating_add(work));
        while let Some(namespace) = self.namespaces.get_mut(name)
            && !(namespace.events.fits(capacity) && namespace.keys.fits(keys_max))
        {
            if self.work.counted() >= until {
                self.namespaces.defer_evictions(name, is_reported);
                return;
            }

            let mut left = self.work.backlog.with_units(until - self.work.counted());
            let mut turn = left.take_turn(namespace.sessions.subscribers().len());
            let cuts = namespace
                .transitions()
                .enforce_size(capacity, all, window, &mut turn);
            let keys = namespace.keys.shrink(keys_max, all, &mut turn);
            if is_reported {
                self.notes.cuts.add(name, &WindowCuts { keys, ..cuts });
            }
            self.work.count(1 + turn.spent);
            self.reconcile_namespace(name);
        }
        self.namespaces.finish_evictions(name);
    }

    /// Continues the evictions of the backlog, within the entry's allowance.
    pub(super) fn fit_oversized(&mut self) {
        while let Some((name, is_reported)) = self.namespaces.next_oversized()
            && self.work.backlog.is_available()
        {
            self.backlog_step(|state| state.fit(&name, state.work.backlog.left(), is_reported));
        }
    }
}
