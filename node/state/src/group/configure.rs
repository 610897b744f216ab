//! Applies a change of the settings.

use std::sync::Arc;

use roomcast_proto::command;

use super::GroupState;
use crate::budget::Budget;
use crate::features::Feature;
use crate::settings::Settings;

impl GroupState {
    pub(super) fn set_settings(&mut self, settings: Settings) {
        self.public_settings = Arc::new((&settings).into());
        self.settings = settings;
    }

    pub(super) fn configure(&mut self, configure: &command::Configure) {
        let former = self.settings.clone();
        match &configure.settings {
            Some(proposed) => {
                self.set_settings(former.clone().with(proposed).limited_to(self.features()));
            }
            None if self.grace_end_us().is_none() => return,
            None => {}
        }
        self.update_grace(former, configure.end_grace_through);
        self.adopt_rules();
        if self.settings.lifecycle_records == 0 {
            self.records.clear();
        }
        self.reconfigure_namespaces();
        self.mark_over_limit();
    }

    /// Passes the settings and the grace periods to the namespaces.
    pub(super) fn reconfigure_namespaces(&mut self) {
        let names: Vec<_> = self.namespaces.keys().cloned().collect();
        // In a bounded entry, `fit` does the work. The queues only note the new limits here.
        let (mut unsliced, work) = match self.features().has(Feature::BoundedEntries) {
            true => (Budget::default(), self.budget.left()),
            false => (Budget::UNLIMITED, 0),
        };
        let has_exact_rules = self.features().has(Feature::ExactRules);
        // Evictions in one namespace may delete a dormant one, which must have the new rules.
        for name in &names {
            if let Some(namespace) = self.namespaces.get_mut(name) {
                Arc::make_mut(namespace).configure_retention(
                    &self.settings,
                    self.grace.settings(),
                    has_exact_rules,
                );
            }
        }
        for name in names {
            let (settings, has_shares) =
                (&self.settings, self.features().has(Feature::UntrustedUsers));
            if let Some(namespace) = self.namespaces.get_mut(&name) {
                let namespace = Arc::make_mut(namespace);
                let charges_max = has_shares.then_some(usize::MAX);
                // The operator has asked for these evictions, so they raise no alert.
                namespace.enforce_size(
                    settings.event_capacity(),
                    charges_max,
                    (self.log_time_us, 0),
                    &mut unsliced,
                );
                namespace
                    .keys
                    .shrink(settings.keys_max, charges_max, &mut unsliced);
            }
            self.reconcile_namespace(&name);
            if self.features().has(Feature::BoundedEntries) {
                self.fit(&name, work.saturating_sub(self.work), false);
            }
        }
    }
}
