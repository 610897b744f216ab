//! Persists what a node knows about cluster settings in its data directory.
//!
//! The file records what the node has proposed, so that a restart does not propose it again. It
//! also records the values in effect, so that the node can report since when they apply.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use roomcast_platform::files::{SmallFiles, read_json};
use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::replica::setting_changes::SettingChange;

const FILE_NAME: &str = "settings.json";

/// A node's persistent record of cluster settings.
///
/// Open it before the node joins its cluster. After that, a new data directory looks the same as
/// one from a version without this file.
#[derive(Debug, Clone)]
pub struct SettingsMemory {
    /// Whether the record is persisted.
    has_file: bool,
    pub(super) content: Content,
}

/// The content of `settings.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    /// This node's configured values when they were last proposed, by flag. If `None`, the current
    /// configuration counts as already proposed and changes nothing.
    pub(super) proposed: Option<BTreeMap<String, String>>,
    /// The values in effect when this node last checked, by flag.
    pub(super) in_force: BTreeMap<String, InForce>,
    /// The changes that are not known to be committed, by flag.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) pending: BTreeMap<String, PendingChange>,
}

/// A change of this node's configuration. It lapses if another node changes the key later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingChange {
    /// What this node knew to be in effect when it noticed the change; `None` at its first start.
    pub(super) known: Option<InForce>,
    pub(super) to: String,
    /// Unix milliseconds by this node's clock.
    #[serde(default)]
    pub(super) noticed_ms: u64,
}

impl PendingChange {
    /// Whether `now` is a later change by a node other than `own_node`.
    ///
    /// Clocks order only a change that this node had not seen. A change from a snapshot has no
    /// time, and counts as later, because a wrongly applied value can evict events.
    pub(super) fn is_superseded_by(&self, now: InForce, own_node: NodeId) -> bool {
        self.known.as_ref().is_some_and(|known| {
            let now = now.or_origin_of(Some(known));
            let is_of_other = now.node.is_some_and(|node| node != own_node);
            let is_later = |at_ms| is_of_other && at_ms > self.noticed_ms;
            now != *known && now.since_ms.is_none_or(is_later)
        })
    }
}

/// One setting in effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InForce {
    pub(super) value: String,
    /// The node whose configuration supplied the value, if known.
    pub(super) node: Option<NodeId>,
    /// Unix milliseconds; `None` if unknown.
    pub(super) since_ms: Option<u64>,
}

impl InForce {
    pub(super) fn new(value: String, change: Option<SettingChange>) -> Self {
        Self {
            value,
            node: change.and_then(|change| change.node),
            since_ms: change.map(|change| change.at_ms),
        }
    }

    /// An unchanged value that came from a snapshot keeps its recorded origin.
    pub(super) fn or_origin_of(self, recorded: Option<&Self>) -> Self {
        match recorded {
            Some(known) if known.value == self.value && self.since_ms.is_none() => known.clone(),
            _ => self,
        }
    }
}

impl SettingsMemory {
    /// Reads the record from a data directory, with blocking I/O. If the file is unreadable, the
    /// node proposes only future changes.
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        let read = read_json(dir, FILE_NAME);
        let is_missing = matches!(&read, Err(error) if error.kind() == io::ErrorKind::NotFound);
        let content = match read {
            Ok(content) => content,
            Err(_) if is_missing => {
                // A node without a cluster has proposed nothing yet.
                let is_new = matches!(roomcast_raft::stored_groups(dir), Ok(None));
                Content {
                    proposed: is_new.then(BTreeMap::new),
                    ..Content::default()
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read {FILE_NAME}: starting with an empty record");
                Content::default()
            }
        };
        let memory = Self {
            has_file: true,
            content,
        };
        if is_missing {
            memory.store(&SmallFiles::new(dir));
        }
        memory
    }

    /// Writes the record of a restored directory, with blocking I/O. Its node has proposed nothing,
    /// so its configured settings will replace those of the backup.
    pub fn create(dir: &Path) -> io::Result<()> {
        let content = Content {
            proposed: Some(BTreeMap::new()),
            ..Content::default()
        };
        SmallFiles::new(dir).replace(FILE_NAME, &content)
    }

    /// An in-memory record for a gateway, which has no disk. The gateway's configuration at startup
    /// counts as already proposed.
    #[must_use]
    pub fn of_gateway() -> Self {
        Self {
            has_file: false,
            content: Content::default(),
        }
    }

    /// Writes the record durably, with blocking I/O. A failure, such as a full disk, is only
    /// logged, and the next start then has an outdated record.
    pub(super) fn store(&self, files: &SmallFiles) {
        if !self.has_file {
            return;
        }
        let stored = roomcast_platform::files::private::create_dir_all(files.dir())
            .and_then(|()| files.replace(FILE_NAME, &self.content));
        if let Err(error) = stored {
            tracing::warn!(%error, "cannot write {FILE_NAME}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unseen_later_change_of_another_node_supersedes_a_pending_one() {
        let set = |value: &str, origin: Option<(NodeId, u64)>| InForce {
            value: value.to_owned(),
            node: origin.map(|(node, _)| node),
            since_ms: origin.map(|(_, at_ms)| at_ms),
        };
        // The clock of the leader that committed this value was ahead.
        let known = set("1000", Some((2, 600)));
        let change = PendingChange {
            known: Some(known.clone()),
            to: "2".to_owned(),
            noticed_ms: 500,
        };
        let without_node = InForce {
            node: None,
            ..set("5000", Some((2, 700)))
        };
        for (now, is_superseded, case) in [
            (without_node, false, "no node's configuration"),
            (known, false, "the known change"),
            (set("1000", None), false, "the same, from a snapshot"),
            (set("5000", Some((2, 400))), false, "an earlier change"),
            (set("5000", Some((1, 700))), false, "an own proposal"),
            (set("5000", Some((2, 700))), true, "a later change"),
            (set("1000", Some((2, 700))), true, "a return to the value"),
            (set("5000", None), true, "a change without a time"),
        ] {
            assert_eq!(change.is_superseded_by(now, 1), is_superseded, "{case}");
        }
    }

    #[test]
    fn proposed_settings_are_empty_in_a_new_directory_and_unknown_in_an_older_one() {
        let dir = tempfile::tempdir().unwrap();
        let new = dir.path().join("new");
        let memory = SettingsMemory::open(&new);
        assert_eq!(memory.content.proposed, Some(BTreeMap::new()));
        assert_eq!(SettingsMemory::open(&new).content, memory.content);

        let older = dir.path().join("older");
        std::fs::create_dir(&older).unwrap();
        let identity = r#"{"version":2,"node_id":1,"stage":"member","cluster_id":"c","groups":4,
            "initialized":true,"founders":[]}"#;
        std::fs::write(older.join("node.json"), identity).unwrap();
        assert_eq!(SettingsMemory::open(&older).content.proposed, None);

        std::fs::write(new.join(FILE_NAME), "{").unwrap();
        assert_eq!(SettingsMemory::open(&new).content, memory.content);
        std::fs::remove_file(new.join("settings.json.copy")).unwrap();
        assert_eq!(SettingsMemory::open(&new).content, Content::default());
    }
}
