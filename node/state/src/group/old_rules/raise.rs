//! Converts the state when a raise of the feature level ends old rules.

use roomcast_proto::command::{self, MemoryLimit};

use crate::group::GroupState;
use crate::old_rules::{FeatureLevel, OldRule};
use crate::settings::Settings;

impl GroupState {
    /// The order of the conversions is part of the format.
    pub(in crate::group) fn end_old_rules(&mut self, before: FeatureLevel) {
        let level = self.data.log.level();
        let ends = |rule| before.replays(rule) && !level.replays(rule);
        if ends(OldRule::InexactRoomRules) {
            self.end_inexact_room_rules();
        }
        if ends(OldRule::OneMemoryBudget) {
            self.divide_memory_limit();
        }
        if ends(OldRule::PinsCountAsDropped) {
            for id in self.data.sessions.pinning().clone() {
                self.record_earlier_drops(&id);
            }
        }
        if ends(OldRule::EarlyDropsByDefault) {
            self.configure(&command::Configure {
                settings: Some(without_default_early_drops(&self.data.settings)),
                ..command::Configure::default()
            });
        }
    }

    /// The backlog decides the protection of the events again.
    fn end_inexact_room_rules(&mut self) {
        self.adopt_room_rules();
        for name in self.data.namespaces.names() {
            self.change_namespace(&name, |it| it.transitions().end_inexact_room_rules());
            if self.data.namespaces[&name].events.is_rebuilding() {
                self.data.namespaces.defer_evictions(&name, true);
            }
        }
    }

    /// Without this, all sessions would count as growth since the limit was measured.
    fn divide_memory_limit(&mut self) {
        let sessions = self.data.namespaces.session_bytes();
        let limit = self.data.settings.memory_limit().map(|limit| MemoryLimit {
            own_session_bytes: sessions.min(limit.own_bytes),
            ..limit
        });
        self.data.settings.set_memory_limit(limit);
    }
}

/// Returns the change that turns off the early drops which no operator has asked for.
fn without_default_early_drops(settings: &Settings) -> command::Settings {
    let mut overrides = settings.retention_overrides.to_command();
    let inheriting = overrides.overrides.iter_mut();
    for one in inheriting.filter(|one| one.retention_min_ms == 0) {
        one.retention_min_ms = Settings::NO_EARLY_DROPS_MS;
    }
    command::Settings {
        retention_min_ms: match settings.retention_min_ms == Settings::DEFAULT.retention_min_ms {
            true => Settings::NO_EARLY_DROPS_MS,
            false => settings.retention_min_ms,
        },
        retention_overrides: Some(overrides),
        ..command::Settings::default()
    }
}
