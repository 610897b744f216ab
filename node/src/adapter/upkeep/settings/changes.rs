//! Who changed which cluster setting, and when, as this node applied it. The log says so; the state
//! itself needs only the values.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use roomcast_proto::command::{self, Command, command::Body};
use tokio::sync::watch;

use crate::config::SETTINGS;
use roomcast_core::ids::NodeId;
use roomcast_state::Settings;

/// How a setting came to its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Change {
    /// Whose configuration it was; `None`: the founding one, or an older version's, which does not
    /// say.
    pub(crate) node: Option<NodeId>,
    /// Unix milliseconds by the leader's clock.
    pub(crate) at_ms: u64,
}

/// The last change of each setting of a group since this process started.
#[derive(Debug)]
pub(crate) struct Changes {
    seen: Mutex<Seen>,
    /// Moves with each change.
    count: watch::Sender<u64>,
}

#[derive(Debug)]
struct Seen {
    settings: Settings,
    /// By flag; none for what came with a snapshot.
    last: BTreeMap<&'static str, Change>,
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
    /// Told of every entry, with the settings after it: cheap when they are as before.
    pub(crate) fn applied(&self, settings: &Settings, entry: &Bytes) {
        let mut seen = self.seen.lock();
        if seen.settings != *settings {
            seen.move_to(settings, change_of(entry));
            drop(seen);
            self.count.send_modify(|count| *count += 1);
        }
    }

    /// A snapshot replaced the state: it has the values, not their stories.
    pub(crate) fn restored(&self, settings: &Settings) {
        self.seen.lock().move_to(settings, None);
        self.count.send_modify(|count| *count += 1);
    }

    /// Told of every change from now on.
    pub(super) fn subscribe(&self) -> watch::Receiver<u64> {
        self.count.subscribe()
    }

    /// How a setting came to its value, if this process has seen it.
    pub(super) fn last(&self, flag: &str) -> Option<Change> {
        self.seen.lock().last.get(flag).copied()
    }
}

impl Seen {
    fn move_to(&mut self, settings: &Settings, change: Option<Change>) {
        let (before, after) = (self.settings.to_command(), settings.to_command());
        let is_other = |flag: &&crate::config::Setting| flag.text(&before) != flag.text(&after);
        for setting in SETTINGS.iter().filter(is_other) {
            match change {
                Some(change) => self.last.insert(setting.flag, change),
                None => self.last.remove(setting.flag),
            };
        }
        self.settings = settings.clone();
    }
}

fn change_of(entry: &Bytes) -> Option<Change> {
    let command = Command::decode(entry.clone()).ok()?;
    let node = match command.body {
        Some(Body::Configure(command::Configure { node_id, .. })) => node_id,
        _ => 0,
    };
    Some(Change {
        node: (node != 0).then_some(node),
        at_ms: command.wall_ms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::log::proposer::encode;

    #[test]
    fn each_setting_remembers_who_changed_it_last() {
        let changes = Changes::default();
        let configure = |node_id| {
            let stamp = Command {
                wall_ms: 1000 + node_id,
                ..Command::default()
            };
            let body = Body::Configure(command::Configure {
                settings: None,
                node_id,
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
