//! What a node remembers about cluster settings in its data directory: what it has proposed, so
//! that a restart proposes nothing anew, and what was in force, so that it can say since when.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::changes::Change;
use roomcast_base::files::replace_file;
use roomcast_core::ids::NodeId;

const FILE_NAME: &str = "settings.json";

/// Opened before the node joins its cluster: afterwards nobody can tell a new directory from one of
/// a version that had no such file.
#[derive(Debug, Clone)]
pub struct SettingsMemory {
    /// `None`: nothing outlives the process.
    dir: Option<PathBuf>,
    pub(super) content: Content,
}

/// The content of `settings.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    /// Texts by flag: what this node's configuration said when it was last proposed. `None`: not
    /// known; what it says now then counts as proposed, and changes nothing.
    pub(super) proposed: Option<BTreeMap<String, String>>,
    /// By flag: what was in force when this node last looked.
    pub(super) in_force: BTreeMap<String, InForce>,
}

/// One setting in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InForce {
    pub(super) value: String,
    /// Whose configuration it was, if that is known.
    pub(super) node: Option<NodeId>,
    /// Unix milliseconds; `None`: not known.
    pub(super) since_ms: Option<u64>,
}

impl InForce {
    pub(super) fn new(value: String, change: Option<Change>) -> Self {
        Self {
            value,
            node: change.and_then(|change| change.node),
            since_ms: change.map(|change| change.at_ms),
        }
    }
}

impl SettingsMemory {
    /// Reads what a data directory remembers. One that cannot be read costs nothing but that: the
    /// node then proposes only what changes from now on. Blocks.
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        let read = std::fs::read(dir.join(FILE_NAME));
        let is_missing = matches!(&read, Err(error) if error.kind() == io::ErrorKind::NotFound);
        let content = match read {
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                tracing::warn!(%error, "{FILE_NAME} is damaged: begun anew");
                Content::default()
            }),
            Err(_) if is_missing => {
                // A node without a cluster has proposed nothing yet.
                let is_new = matches!(roomcast_raft::stored_groups(dir), Ok(None));
                Content {
                    proposed: is_new.then(BTreeMap::new),
                    ..Content::default()
                }
            }
            Err(error) => {
                tracing::warn!(%error, "{FILE_NAME} cannot be read: begun anew");
                Content::default()
            }
        };
        let memory = Self {
            dir: Some(dir.to_owned()),
            content,
        };
        if is_missing {
            memory.store();
        }
        memory
    }

    /// Of a gateway, which has no disk: what its configuration says when it starts counts as
    /// proposed.
    #[must_use]
    pub fn of_gateway() -> Self {
        Self {
            dir: None,
            content: Content::default(),
        }
    }

    /// Stores it durably. Without room it is not stored, and the next start knows less. Blocks.
    pub(super) fn store(&self) {
        let Some(dir) = &self.dir else {
            return;
        };
        let text = serde_json::to_vec_pretty(&self.content).expect("texts and numbers");
        let stored =
            std::fs::create_dir_all(dir).and_then(|()| replace_file(dir, FILE_NAME, &text));
        if let Err(error) = stored {
            tracing::warn!(%error, "{FILE_NAME} was not written");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_directory_has_proposed_nothing_and_an_older_versions_is_not_known() {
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
        assert_eq!(SettingsMemory::open(&new).content, Content::default());
    }
}
