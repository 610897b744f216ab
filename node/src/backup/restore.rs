//! Creates the data directory of one node of a new cluster from a backup.
//!
//! Each initial member is restored from the same file on its own machine, so all start with
//! identical logs. The cluster ID is derived from the backup, the member list and a random cluster
//! token that the operator passes to every node. Nodes from different files or different restores
//! therefore belong to different clusters and never communicate.
//!
//! `node.json` is written last. A node refuses to start if it finds data without that file, because
//! it would otherwise bootstrap an empty cluster.

use std::io::Read;

use roomcast_proto::backup as pb;
use roomcast_raft::offline::{InitialCluster, NewDirectory, Reserved, canonical};
use roomcast_raft::peers::PeerAddress;
use roomcast_types::ids::NodeId;
use xxhash_rust::xxh3::xxh3_128;

use super::file::{FileError, Reader};
use super::{BackupError, group};

/// Part of the cluster's id. It changes whenever the same backup yields a different state, so that
/// nodes restored by incompatible builds never form one cluster.
const RESTORE_VERSION: u32 = 4;

/// Describes the new cluster.
#[derive(Debug, Clone)]
pub(crate) struct NewCluster {
    /// The node whose data directory is created.
    pub(crate) node_id: NodeId,
    /// All initial members, including this node.
    pub(crate) members: Vec<PeerAddress>,
    /// The random cluster token, which must be equal on all members.
    pub(crate) token: String,
    /// Whether the cluster is the new cell of a split, which keeps only the leaving namespaces.
    pub(crate) is_split: bool,
}

/// The result of a restore.
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) cluster_id: String,
    /// The backup's header.
    pub(crate) header: pb::Header,
    /// The number of entries whose events are lost.
    pub(crate) lacking: u64,
    /// The memory that the states of all groups count for.
    pub(crate) state_bytes: u64,
    /// Whether some namespace is leaving or arriving.
    pub(crate) is_splitting: bool,
    /// Where the directory's previous contents were moved.
    pub(crate) set_aside: Option<std::path::PathBuf>,
}

/// Creates a node's data directory from a backup. A failure leaves no partial data. Blocks.
pub(crate) fn restore(
    from: impl Read,
    reserved: Reserved,
    cluster: &NewCluster,
) -> Result<Restored, BackupError> {
    let (mut reader, header) = Reader::open(from)?;
    let groups = u32::try_from(header.groups.len()).unwrap_or_default();
    if groups == 0 {
        return Err(FileError::NotABackup.into());
    }
    let cluster_id = cluster_id(&header, cluster);
    let initial = InitialCluster {
        cluster_id: cluster_id.clone(),
        node_id: cluster.node_id,
        members: cluster.members.clone(),
        groups,
    };
    let mut directory = NewDirectory::begin(reserved, &initial)?;
    let (mut lacking, mut state_bytes, mut is_splitting) = (0, 0, false);
    for (group, summary) in (0..).zip(&header.groups) {
        let last = group::next_index(group, summary)?;
        directory.begin_group(group, last)?;
        let store = |entries| Ok(directory.add_history(group, entries)?);
        let (mut state, lost) = group::read(&mut reader, group, summary, store)?;
        // The last entry that the old cluster is known to have had in this form.
        let shared_through = summary.index.saturating_sub(summary.unconfirmed);
        match cluster.is_split {
            // `split finish` copies the later revocations from the old cell.
            true => state.begin_split_log(shared_through, header.taken_ms),
            false => {
                state.begin_restored_log(shared_through, header.taken_ms);
                state.revoke_before_restore();
            }
        }
        directory.add_state(group, last, &state.encode())?;
        lacking += lost;
        state_bytes += state.memory_bytes();
        is_splitting |= state.fences().is_splitting();
    }
    if cluster.is_split && !is_splitting {
        return Err(BackupError::NoSplit);
    }
    reader.end()?;
    let set_aside = directory.finish()?;
    Ok(Restored {
        cluster_id,
        header,
        lacking,
        state_bytes,
        is_splitting,
        set_aside,
    })
}

fn cluster_id(header: &pb::Header, cluster: &NewCluster) -> String {
    let members = canonical(&cluster.members);
    let id = super::id(header);
    let split = if cluster.is_split { "\nsplit" } else { "" };
    let text = format!(
        "{}\n{id}\n{members}\n{RESTORE_VERSION}{split}",
        cluster.token
    );
    format!("{:032x}", xxh3_128(text.as_bytes()))
}
