//! Tracks which node changed each cluster setting, and when.
//!
//! This is derived from the applied entries, because the replicated state holds only the values.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use roomcast_proto::command::{self, Command, command::Body};
use roomcast_state::Settings;
use roomcast_state::thin::SettingOrigin;
use roomcast_types::ids::NodeId;
use tokio::sync::watch;

use crate::settings::SETTINGS;

/// The origin of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SettingChange {
    /// The node whose configuration supplied the value. `None` for the bootstrap value, and for a
    /// stored change that does not name its node.
    pub(crate) node: Option<NodeId>,
    /// Unix milliseconds by the leader's clock.
    pub(crate) at_ms: u64,
}

/// The last change of each setting of a group since this process started.
#[derive(Debug)]
pub(crate) struct Changes {
    seen: Mutex<Seen>,
    /// Incremented on each change.
    count: watch::Sender<u64>,
}

#[derive(Debug, PartialEq)]
struct Seen {
    settings: Settings,
    /// Keyed by flag. A value that came from a snapshot has no entry.
    last: BTreeMap<&'static str, SettingChange>,
}

impl Default for Changes {
    fn default() -> Self {
        let seen = Seen {
            settings: Settings::DEFAULT,
            last: BTreeMap::new(),
        };
        Self {
            seen: Mutex::new(seen),
            count: watch::Sender::new(0),
        }
    }
}

impl Changes {
    /// Called for every entry, with the resulting settings. It is cheap if they are unchanged.
    pub(crate) fn applied(&self, settings: &Settings, entry: &Bytes) {
        let mut seen = self.seen.lock();
        if seen.settings != *settings {
            seen.move_to(settings, change_of(entry));
            drop(seen);
            self.count.send_modify(|count| *count += 1);
        }
    }

    /// Called when a snapshot replaced the state. A snapshot has the values but not their origins.
    pub(crate) fn restored(&self, settings: &Settings) {
        self.seen.lock().move_to(settings, None);
        self.count.send_modify(|count| *count += 1);
    }

    /// Called on a gateway, with the settings and the origins that its replica knows.
    pub(crate) fn given(&self, settings: &Settings, origins: &[SettingOrigin]) {
        let change = |origin: &SettingOrigin| {
            let setting = SETTINGS.iter().find(|it| it.flag == origin.flag)?;
            let (node, at_ms) = (origin.node, origin.at_ms);
            Some((setting.flag, SettingChange { node, at_ms }))
        };
        let given = Seen {
            settings: settings.clone(),
            last: origins.iter().filter_map(change).collect(),
        };
        let mut seen = self.seen.lock();
        if *seen != given {
            *seen = given;
            drop(seen);
            self.count.send_modify(|count| *count += 1);
        }
    }

    /// Returns the last change of each setting, for a gateway.
    pub(crate) fn origins(&self) -> Vec<SettingOrigin> {
        let origin = |(flag, change): (&&str, &SettingChange)| SettingOrigin {
            flag: (*flag).to_owned(),
            node: change.node,
            at_ms: change.at_ms,
        };
        self.seen.lock().last.iter().map(origin).collect()
    }

    /// Subscribes to future changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.count.subscribe()
    }

    /// The last change of a setting, if this process has seen it.
    pub(crate) fn last(&self, flag: &str) -> Option<SettingChange> {
        self.seen.lock().last.get(flag).copied()
    }
}

impl Seen {
    fn move_to(&mut self, settings: &Settings, change: Option<SettingChange>) {
        let (before, after) = (self.settings.to_command(), settings.to_command());
        let is_other = |flag: &&crate::settings::Setting| flag.text(&before) != flag.text(&after);
        for setting in SETTINGS.iter().filter(is_other) {
            match change {
                Some(change) => self.last.insert(setting.flag, change),
                None => self.last.remove(setting.flag),
            };
        }
        self.settings = settings.clone();
    }
}

fn change_of(entry: &Bytes) -> Option<SettingChange> {
    let command = Command::decode(entry.clone()).ok()?;
    let node = match command.body {
        Some(Body::Configure(command::Configure { node_id, .. })) => node_id,
        _ => 0,
    };
    Some(SettingChange {
        node: (node != 0).then_some(node),
        at_ms: command.wall_ms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::propose::encode;

    #[test]
    fn each_setting_records_the_node_that_changed_it_last() {
        let changes = Changes::default();
        let configure = |node_id| {
            let stamp = Command {
                wall_ms: 1000 + node_id,
                ..Command::default()
            };
            let body = Body::Configure(command::Configure {
                settings: None,
                node_id,
                end_grace_through: 0,
            });
            Bytes::from([&stamp.encode_to_vec()[..], &encode(body)].concat())
        };
        let mut settings = Settings::DEFAULT;
        changes.applied(&settings, &configure(9));
        assert_eq!(changes.last("retention"), None, "nothing changed");
        settings.retention_ms = 5_000;
        changes.applied(&settings, &configure(1));
        settings.keys_max = 7;
        changes.applied(&settings, &configure(2));
        let last = |flag| changes.last(flag).map(|change| (change.node, change.at_ms));
        assert_eq!(last("retention"), Some((Some(1), 1001)));
        assert_eq!(last("keys-max"), Some((Some(2), 1002)));
        settings.keys_max = 8;
        changes.restored(&settings);
        assert_eq!(last("keys-max"), None, "a snapshot does not say who");
        assert_eq!(last("retention"), Some((Some(1), 1001)));
    }
}
