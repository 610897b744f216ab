//! Applies a change of the document, the settings or the feature level, and predicts its effect.

use roomcast_proto::command;

use super::{EntryNotes, GroupState, OpContext, StateView};
use crate::document::StoredDocument;
use crate::features::SERVED_LEVEL_MIN;
use crate::group_settings::GraceStatus;
use crate::namespaces::NamespaceState;
use crate::old_rules::OldRule;
use crate::retention::Removals;
use crate::settings::{RetentionPolicy, Settings};
use crate::work::{Allowance, WorkMeter};

impl GroupState {
    pub(super) fn apply_document(&mut self, ctx: OpContext, apply: &command::Apply) {
        let decides = self.data.log.identity().is_some_and(|it| it.group == 0);
        let entry = (ctx.position.index, ctx.wall_ms);
        if self.data.document.replace(apply, decides, entry) {
            let settings = apply.settings.clone().unwrap_or_default();
            self.set_settings(self.data.settings.merged(&settings), 0, !apply.is_initial);
        }
    }

    pub(super) fn configure(&mut self, configure: &command::Configure) {
        let settings = match &configure.settings {
            Some(proposed) => self.data.settings.merged(proposed),
            None if self.data.settings.grace_end_us().is_none() => return,
            None => Settings::clone(&self.data.settings),
        };
        self.set_settings(settings, configure.end_grace_through, true);
    }

    fn set_settings(&mut self, settings: Settings, end_grace_through: u64, has_grace: bool) {
        let (log, current) = (&self.data.log, &mut self.data.settings);
        match has_grace {
            true => current.replace(settings, end_grace_through, log, log.time_us()),
            false => current.replace_without_grace(settings),
        }
        self.adopt_room_rules();
        if self.data.settings.lifecycle_records == 0 {
            self.data.records.clear();
        }
        self.reconfigure_namespaces();
        // Lowered limits apply immediately.
        for id in self.data.sessions.pinning().clone() {
            self.data
                .sessions
                .note_if_over_limit(id, &self.data.settings);
        }
    }

    /// Must be called after the room rules have changed.
    pub(super) fn adopt_room_rules(&mut self) {
        if self.data.log.replays(OldRule::InexactRoomRules) {
            return;
        }
        self.data
            .namespaces
            .adopt_rules(&self.data.settings.room_rules);
    }

    /// Passes the settings and the grace periods to the namespaces.
    pub(super) fn reconfigure_namespaces(&mut self) {
        let names = self.data.namespaces.names();
        // Evictions in one namespace may delete a dormant one, which must have the new rules.
        for name in &names {
            if let Some(namespace) = self.data.namespaces.get_mut(name) {
                namespace.configure(&self.data.settings);
            }
        }
        if self.data.log.replays(OldRule::UnboundedEntries) {
            return self.old_fit_all(&names);
        }
        let (work, capacity) = (
            self.work.backlog.left(),
            self.data.settings.event_capacity(),
        );
        for name in names {
            if let Some(namespace) = self.data.namespaces.get_mut(&name) {
                // Without an allowance, the queue only notes the new limits.
                let (window, none) = ((self.data.log.time_us(), 0), &mut Allowance::default());
                namespace.transitions().enforce_size(capacity, window, none);
            }
            self.reconcile_namespace(&name);
            // The operator has asked for these evictions, so they raise no alert.
            self.fit(&name, work.saturating_sub(self.work.counted()), false);
        }
    }

    /// Raises the state of a backup or a stopped node to a served level, without an entry. A
    /// running group must not do that, because its replicas would switch at different entries.
    pub fn raise_offline(&mut self) {
        if !self.is_outdated() {
            return;
        }
        self.work = WorkMeter::of_entry(self.data.log.level(), None);
        self.raise_level(SERVED_LEVEL_MIN);
        self.count_sessions();
        (self.work, self.notes) = (WorkMeter::default(), EntryNotes::default());
    }

    pub(super) fn raise_level(&mut self, level: u32) {
        let before = self.data.log.level();
        self.data.log.raise_level(level);
        self.end_old_rules(before);
    }
}

impl StateView {
    /// The version of the document that this group has.
    #[must_use]
    pub fn document(&self) -> &StoredDocument {
        &self.document
    }

    /// Removes the document, for a backup. Restoring an old one would revive removed tokens.
    #[must_use]
    pub fn without_document(mut self) -> Self {
        self.document.clear(self.log.index());
        self
    }

    /// Whether the group has been bootstrapped, and has left the levels that are only replayed.
    #[must_use]
    pub fn is_served(&self) -> bool {
        self.feature_level() >= SERVED_LEVEL_MIN
    }

    /// Whether the group has been bootstrapped, and is at a level that is only replayed.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.log.identity().is_some() && !self.is_served()
    }

    /// Returns `None` if no grace period is running. Otherwise it visits every namespace.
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
    #[must_use]
    pub fn removals(&self, proposed: &command::Settings, now_us: u64) -> Removals {
        let mut next = self.settings.clone();
        next.replace(self.settings.merged(proposed), 0, &self.log, now_us);
        let mut removals = Removals {
            grace_ms: next.retention_grace_ms,
            ..Removals::default()
        };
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
