//! The layout, lock and identity file (`node.json`) of a data directory.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use roomcast_platform::files::{SmallFiles, private, read_json};
use roomcast_platform::os;
use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::GROUPS_MAX;
use serde::{Deserialize, Serialize};

use crate::api::StartError;
use crate::peers::PeerAddress;

pub(crate) const FILE_NAME: &str = "node.json";
const LOCK_NAME: &str = "LOCK";
/// The subdirectory in which a restore builds the new content; see [`crate::offline`].
pub(crate) const UNFINISHED: &str = "unfinished";
/// The subdirectories with the data from before a restore or a recovery, and before a removal.
pub(crate) const KEPT_PREFIX: &str = "kept-";
pub(crate) const REMOVED_PREFIX: &str = "removed-node-";

/// How far the node has come in joining a cluster (see `node/raft/src/rules/bootstrap.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// The node is ready to bootstrap, and waits until the other founders are ready too.
    Ready,
    /// The node belongs to a cluster.
    Member,
}

/// The content of `node.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The format version of this file and of the directory.
    pub(crate) version: u32,
    /// The node's id. It is never reused after this directory is lost.
    pub(crate) node_id: NodeId,
    pub(crate) stage: Stage,
    /// The cluster; empty while [`Stage::Ready`].
    pub(crate) cluster_id: String,
    /// The number of Raft groups.
    pub(crate) groups: u32,
    /// Set after every group has a log. From then on, a missing log means lost data.
    pub(crate) initialized: bool,
    /// Founding members; empty for a node that was added later.
    pub(crate) founders: Vec<Founder>,
    /// The random number with which this node became ready to bootstrap.
    #[serde(default)]
    pub(crate) token: u64,
    /// How the cluster came to be; zero and empty if version 0.1 created it.
    #[serde(default)]
    pub(crate) origin: ClusterOrigin,
}

/// How a cluster came to be. Every member stores it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterOrigin {
    /// When it was bootstrapped or restored, in milliseconds since 1970.
    pub(crate) created_ms: u64,
    /// The tokens of its founders; none if it was restored.
    pub(crate) founder_tokens: Vec<u64>,
}

impl ClusterOrigin {
    /// The origin that a member reports.
    pub(crate) fn of(member: &pb::IdentifyResponse) -> Self {
        let cluster = member.cluster.clone().unwrap_or_default();
        Self {
            created_ms: cluster.created_ms,
            founder_tokens: cluster.founder_tokens,
        }
    }
}

/// A founding member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub(crate) id: NodeId,
    /// The peer address at bootstrap.
    pub(crate) address: String,
}

/// Format written by this version.
const VERSION: u32 = 2;

impl Identity {
    /// Returns the identity of a node that is ready to bootstrap.
    pub(crate) fn ready(node_id: NodeId, groups: u32, members: &[PeerAddress]) -> Self {
        let founder = |m: &PeerAddress| Founder {
            id: m.id,
            address: m.address.clone(),
        };
        Self {
            version: VERSION,
            node_id,
            stage: Stage::Ready,
            cluster_id: String::new(),
            groups,
            initialized: false,
            founders: members.iter().map(founder).collect(),
            token: 0,
            origin: ClusterOrigin {
                created_ms: roomcast_platform::clock::unix_ms(),
                founder_tokens: Vec::new(),
            },
        }
    }

    /// Returns the identity of a node that was added to this member's cluster.
    pub(crate) fn added(node_id: NodeId, member: &pb::IdentifyResponse) -> Self {
        Self::ready(node_id, member.groups, &[])
            .entering(&member.cluster_id, ClusterOrigin::of(member))
    }

    /// Returns this identity as a member of a cluster.
    pub(crate) fn entering(self, cluster_id: &str, origin: ClusterOrigin) -> Self {
        Self {
            stage: Stage::Member,
            cluster_id: cluster_id.to_owned(),
            origin,
            ..self
        }
    }

    /// Reads the directory's identity; `None` when it has none. Blocks.
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, StartError> {
        let path = dir.join(FILE_NAME);
        let damaged = |reason: String| StartError::Damaged {
            path: path.clone(),
            reason,
        };
        let identity: Self = match read_json(dir, FILE_NAME) {
            Ok(identity) => identity,
            Err(e) if e.kind() == io::ErrorKind::InvalidData => return Err(damaged(e.to_string())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                // If data exists without an identity, the node must not bootstrap a new cluster.
                return match has_data(dir) {
                    true => Err(damaged(DATA_WITHOUT_IDENTITY.to_owned())),
                    false => Ok(None),
                };
            }
            Err(source) => {
                return Err(StartError::DataDir {
                    dir: dir.to_owned(),
                    source,
                });
            }
        };
        if identity.version != VERSION {
            return Err(damaged(format!(
                "unknown format version {}",
                identity.version
            )));
        }
        if identity.stage == Stage::Member && identity.cluster_id.is_empty() {
            return Err(damaged(
                "the node is a member, but the cluster id is empty".to_owned(),
            ));
        }
        check_groups(identity.groups).map_err(damaged)?;
        Ok(Some(identity))
    }

    /// The founding members, with their addresses at bootstrap.
    pub(crate) fn initial_members(&self) -> Vec<PeerAddress> {
        let founder = |founder: &Founder| PeerAddress {
            id: founder.id,
            address: founder.address.clone(),
        };
        self.founders.iter().map(founder).collect()
    }

    /// The owner id in the log's files, by which files of another node or cluster are rejected.
    pub(crate) fn log_owner(&self) -> u64 {
        let text = format!("{}/{}", self.cluster_id, self.node_id);
        xxhash_rust::xxh3::xxh3_64(text.as_bytes())
    }

    /// Replaces the directory's identity durably. Blocks.
    pub(crate) fn store(&self, files: &SmallFiles) -> Result<(), StartError> {
        files
            .replace(FILE_NAME, self)
            .map_err(|source| StartError::DataDir {
                dir: files.dir().to_owned(),
                source,
            })
    }
}

/// Checks a number of groups before memory is allocated for each of them.
pub(crate) fn check_groups(groups: u32) -> Result<(), String> {
    match (1..=GROUPS_MAX).contains(&groups) {
        true => Ok(()),
        false => Err(format!(
            "the number of groups is {groups}; expected 1 to {GROUPS_MAX}"
        )),
    }
}

/// The error for a directory that has data but no identity.
const DATA_WITHOUT_IDENTITY: &str = "the file is missing, but the directory has data. If the file \
     was deleted, put it back or replace the node. If a restore was interrupted, repeat it in an \
     empty directory. If a recovery was interrupted, move the data back from the kept-N \
     subdirectory, and repeat the recovery";

fn has_data(dir: &Path) -> bool {
    dir.join(UNFINISHED).exists() || !roomcast_wal::is_empty(&log_dir(dir))
}

/// Returns the number of groups in a data directory's cluster, or `None` for a new directory.
///
/// # Errors
/// The directory cannot be read.
pub fn stored_groups(dir: &Path) -> Result<Option<u32>, StartError> {
    Ok(Identity::load(dir)?.map(|identity| identity.groups))
}

/// The directory of the log of all groups.
pub(crate) fn log_dir(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// The directory of a group's snapshots.
pub(crate) fn snapshot_dir(dir: &Path, group: u32) -> PathBuf {
    dir.join("groups").join(group.to_string()).join("snapshots")
}

/// Whether a node has created this entry of its data directory.
fn is_own(name: &str) -> bool {
    let is_aside = [KEPT_PREFIX, REMOVED_PREFIX].map(|prefix| name.starts_with(prefix));
    is_in_use(name) || [LOCK_NAME, UNFINISHED].contains(&name) || is_aside.contains(&true)
}

/// Whether a start reads this entry of the data directory.
fn is_in_use(name: &str) -> bool {
    ["log", "groups"].contains(&name) || name.contains(".json")
}

/// Creates the directory if necessary, locks it, and closes it to other users. Dropping the file
/// releases the lock.
pub(crate) fn lock(dir: &Path) -> Result<File, StartError> {
    let failed = |source| StartError::DataDir {
        dir: dir.to_owned(),
        source,
    };
    private::create_dir_all(dir).map_err(failed)?;
    let file = match private::create(dir.join(LOCK_NAME)) {
        // `recover` can still read a snapshot of a volume, or a disk that has become read-only.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
            File::open(dir.join(LOCK_NAME))
        }
        created => created,
    };
    let file = file.map_err(failed)?;
    match file.try_lock() {
        Ok(()) => private::close_dir(dir, is_own)
            .map(|()| file)
            .map_err(failed),
        Err(TryLockError::WouldBlock) => Err(StartError::Locked(dir.to_owned())),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Syncs the files and directories of a data directory, before a start reads and trusts them. A
/// killed process or an operator's copy can leave them in the page cache only. Blocks.
pub(crate) fn sync_contents(dir: &Path) -> io::Result<()> {
    sync_tree(dir, is_in_use)
}

fn sync_tree(dir: &Path, is_wanted: fn(&str) -> bool) -> io::Result<()> {
    let entries = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|it| {
        it.file_name()
            .and_then(OsStr::to_str)
            .is_some_and(is_wanted)
    });
    paths.sort();
    for path in paths {
        if path.is_dir() {
            sync_tree(&path, |_| true)?;
        } else if let Ok(file) = File::open(&path)
            && let Err(error) = file.sync_all()
        {
            // The file's reader then finds the damage, as it does if the file cannot be opened.
            tracing::warn!(path = %path.display(), %error, "cannot sync a file at start-up");
            os::uncache(&file, 0, 0);
        }
    }
    File::open(dir)?.sync_all()
}

/// Moves entries of `dir` into `to`, which is created if necessary. Each move is durable before the
/// next, so a crash leaves only the last names unmoved. Blocks.
pub(crate) fn move_aside(dir: &Path, to: &Path, names: &[impl AsRef<Path>]) -> io::Result<()> {
    private::create_dir_all(to)?;
    for name in names {
        match fs::rename(dir.join(name), to.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        for changed in [to, dir] {
            File::open(changed)?.sync_all()?;
        }
    }
    Ok(())
}

/// Creates a directory and syncs it and its ancestors up to `root`. A lost directory is therefore
/// never mistaken for one that did not exist yet.
pub(crate) fn create_durably(root: &Path, dir: &Path) -> io::Result<()> {
    private::create_dir_all(dir)?;
    for dir in dir.ancestors() {
        File::open(dir)?.sync_all()?;
        if dir == root {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_round_trips_and_a_damaged_file_without_a_copy_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Identity::load(dir.path()).unwrap().is_none());
        let members = [PeerAddress {
            id: 3,
            address: "h:1".to_owned(),
        }];
        let identity = Identity::ready(3, 4, &members);
        identity.store(&SmallFiles::new(dir.path())).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), Some(identity));
        assert_eq!(stored_groups(dir.path()).unwrap(), Some(4));
        fs::remove_file(dir.path().join("node.json.copy")).unwrap();
        fs::write(dir.path().join(FILE_NAME), "{\"node_id\": ").unwrap();
        assert!(matches!(
            Identity::load(dir.path()),
            Err(StartError::Damaged { .. })
        ));
    }

    #[test]
    fn a_directory_has_one_owner() {
        let dir = tempfile::tempdir().unwrap();
        let held = lock(dir.path()).unwrap();
        assert!(matches!(lock(dir.path()), Err(StartError::Locked(_))));
        drop(held);
        assert!(lock(dir.path()).is_ok());
    }

    #[test]
    fn a_damaged_number_of_groups_or_encoding_is_reported_with_the_file_name() {
        let dir = tempfile::tempdir().unwrap();
        let is_damaged = || matches!(Identity::load(dir.path()), Err(StartError::Damaged { .. }));
        for groups in [0, u32::MAX] {
            Identity::ready(3, groups, &[])
                .store(&SmallFiles::new(dir.path()))
                .unwrap();
            assert!(is_damaged(), "{groups} groups");
        }
        fs::remove_file(dir.path().join("node.json.copy")).unwrap();
        fs::write(dir.path().join(FILE_NAME), b"{\xff").unwrap();
        assert!(is_damaged(), "invalid UTF-8");
    }

    #[test]
    fn the_log_owner_depends_only_on_the_cluster_and_the_node() {
        let owner = |cluster: &str, node, groups| {
            let ready = Identity::ready(node, groups, &[]);
            ready
                .entering(cluster, ClusterOrigin::default())
                .log_owner()
        };
        assert_eq!(owner("a", 11, 1), owner("a", 11, 2));
        for (cluster, node) in [("a", 12), ("b", 11), ("a1", 1)] {
            assert_ne!(owner(cluster, node, 1), owner("a", 11, 1));
        }
    }

    #[test]
    fn a_directory_with_data_but_no_identity_is_not_new() {
        for (name, is_new) in [
            ("log/notes", true),
            ("log/log-0000000003", false),
            (UNFINISHED, false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            create_durably(dir.path(), &log_dir(dir.path())).unwrap();
            fs::write(dir.path().join(name), "").unwrap();
            assert_eq!(Identity::load(dir.path()).is_ok(), is_new, "{name}");
        }
    }
}
