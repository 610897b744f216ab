//! Applies a change of the settings or of the feature level, and predicts the effect of a change.

use roomcast_proto::command;

use super::{EntryNotes, GroupState};
use crate::features::{Feature, SERVED_LEVEL_MIN};
use crate::group_settings::GraceStatus;
use crate::namespaces::NamespaceState;
use crate::retention::Removals;
use crate::settings::{RetentionPolicy, Settings};
use crate::work::{Allowance, WorkMeter};

impl GroupState {
    pub(super) fn configure(&mut self, configure: &command::Configure) {
        let settings = match &configure.settings {
            Some(proposed) => self.settings.merged(proposed, &self.log),
            None if self.settings.grace_end_us().is_none() => return,
            None => Settings::clone(&self.settings),
        };
        let now_us = self.log.time_us();
        self.settings
            .replace(settings, configure.end_grace_through, &self.log, now_us);
        self.namespaces
            .adopt_rules(&self.settings.room_rules, self.log.features());
        if self.settings.lifecycle_records == 0 {
            self.records.clear();
        }
        self.reconfigure_namespaces();
        // Lowered limits apply immediately.
        for id in self.sessions.pinning().clone() {
            self.sessions.note_if_over_limit(id, &self.settings);
        }
    }

    /// Passes the settings and the grace periods to the namespaces.
    pub(super) fn reconfigure_namespaces(&mut self) {
        let names = self.namespaces.names();
        let is_bounded = self.log.has(Feature::BoundedEntries);
        // In a bounded entry, `fit` does the work. The queues only note the new limits here.
        let (mut unsliced, work) = if is_bounded {
            (Allowance::default(), self.work.backlog.left())
        } else {
            (Allowance::UNLIMITED, 0)
        };
        // Evictions in one namespace may delete a dormant one, which must have the new rules.
        for name in &names {
            if let Some(namespace) = self.namespaces.get_mut(name) {
                namespace.configure(&self.settings, self.log.features());
            }
        }
        let charges_max = self.log.has(Feature::UntrustedUsers).then_some(usize::MAX);
        for name in names {
            if let Some(namespace) = self.namespaces.get_mut(&name) {
                let capacity = self.settings.event_capacity();
                // The operator has asked for these evictions, so they raise no alert.
                let window = (self.log.time_us(), 0);
                namespace
                    .transitions()
                    .enforce_size(capacity, charges_max, window, &mut unsliced);
                namespace
                    .keys
                    .shrink(self.settings.keys_max, charges_max, &mut unsliced);
            }
            self.reconcile_namespace(&name);
            if is_bounded {
                self.fit(&name, work.saturating_sub(self.work.counted()), false);
            }
        }
    }

    /// Whether the group has been bootstrapped, and has left the levels that are only replayed.
    #[must_use]
    pub fn is_served(&self) -> bool {
        self.features().level() >= SERVED_LEVEL_MIN
    }

    /// Whether the group has been bootstrapped, and is at a level that is only replayed.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.log.identity().is_some() && !self.is_served()
    }

    /// Raises the state of a backup or a stopped node to a served level, without an entry. A
    /// running group must not do that, because its replicas would switch at different entries.
    pub fn raise_offline(&mut self) {
        if !self.is_outdated() {
            return;
        }
        self.work = WorkMeter::of_entry(self.features(), None);
        self.raise_level(SERVED_LEVEL_MIN);
        self.count_sessions();
        (self.work, self.notes) = (WorkMeter::default(), EntryNotes::default());
    }

    /// Raises the feature level, and converts the state for the features that need it.
    pub(super) fn raise_level(&mut self, level: u32) {
        let before = self.features();
        self.log.raise_level(level);
        if !before.has(Feature::ExactRules) && self.log.has(Feature::ExactRules) {
            self.begin_exact_rules();
        }
        if !before.has(Feature::MemoryBudgets) && self.log.has(Feature::MemoryBudgets) {
            self.begin_memory_budgets();
        }
        if !before.has(Feature::SafeResumes) {
            for id in self.sessions.pinning().clone() {
                self.record_earlier_drops(&id);
            }
        }
        if !before.has(Feature::FullRetention) && self.log.has(Feature::FullRetention) {
            self.configure(&command::Configure {
                settings: Some(self.settings.without_default_early_drops()),
                ..command::Configure::default()
            });
        }
    }

    /// Passes the new features to the namespaces. The backlog visits their events.
    fn begin_exact_rules(&mut self) {
        let (settings, features) = (self.settings.clone(), self.features());
        self.namespaces.adopt_rules(&settings.room_rules, features);
        for name in self.namespaces.names() {
            self.change_namespace(&name, |namespace| namespace.configure(&settings, features));
            if self.namespaces[&name].events.is_rebuilding() {
                self.namespaces.defer_evictions(&name, true);
            }
        }
    }

    /// Returns `None` if no grace period is running. Otherwise it visits every namespace.
    #[doc(hidden)]
    #[must_use]
    pub fn grace(&self) -> Option<GraceStatus> {
        let hidden = self
            .namespaces
            .iter()
            .map(|namespace| namespace.events.hidden_count());
        self.settings.grace_status(|| hidden.sum::<usize>() as u64)
    }

    /// Predicts the effect of proposed settings at a log time. It visits every event of the
    /// affected namespaces.
    #[doc(hidden)]
    #[must_use]
    pub fn removals(&self, proposed: &command::Settings, now_us: u64) -> Removals {
        let mut next = self.settings.clone();
        next.replace(
            self.settings.merged(proposed, &self.log),
            0,
            &self.log,
            now_us,
        );
        let mut removals = Removals::default();
        if self.log.has(Feature::Grace) {
            removals.grace_ms = next.retention_grace_ms;
        }
        for NamespaceState {
            name,
            rooms,
            events,
            ..
        } in self.namespaces.iter()
        {
            removals.evicted += events.excess(next.event_capacity());
            let policy = RetentionPolicy::of(&next, name);
            if policy == *events.policy() && next.has_same_periods(&self.settings) {
                continue;
            }
            let former = Vec::from_iter(
                next.former()
                    .map(|settings| RetentionPolicy::of(settings, name)),
            );
            events.preview(
                rooms,
                (&policy, &former),
                self.acknowledged(name),
                now_us,
                &mut removals,
            );
        }
        removals
    }
}
