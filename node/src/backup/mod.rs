//! Creates backups and bootstraps new clusters from them.
//!
//! - `file`: the file format.
//! - `events`: what a backup contains for each group.
//! - `group`: reads and checks one group of a backup.
//! - `save`: writes a backup to a file.
//! - `folder`: names the backups in a folder, and deletes the old ones.
//! - `disk`: backs up the data directory of a stopped node.
//! - `node`: backs up a running cluster.
//! - `restore`: creates a data directory from a backup.
//!
//! A backup is one file with everything that a client could read from the cluster at one moment.
//! Both sources produce the same format and are restored in the same way.

mod file;

mod events;
pub(crate) mod folder;
mod group;
mod save;

mod disk;
mod node;

mod restore;

#[cfg(test)]
mod tests;

use std::io::{self, Read};
use std::time::{Duration, UNIX_EPOCH};

pub(crate) use disk::DirectoryContents;
pub(crate) use file::FileError;
pub(crate) use node::stream;
pub(crate) use restore::{NewCluster, Restored, restore};
use roomcast_proto::backup::{Group, Header};
use roomcast_raft::offline::OfflineError;
use roomcast_types::ids::GroupId;
pub(crate) use save::{ReadBack, destination, save};

/// The end of the year 9999.
pub(crate) const LAST_DATE_MS: u64 = 253_402_300_799_000;

/// An error from creating or restoring a backup.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("no namespace is leaving in this backup: run `roomcast split begin`, then back up")]
    NoSplit,
    /// The backup file is unreadable or invalid.
    #[error(transparent)]
    File(#[from] FileError),
    /// A data directory cannot be used.
    #[error(transparent)]
    Directory(#[from] OfflineError),
    /// A group's data is inconsistent, or this version cannot decode it.
    #[error("group {group}: {reason}")]
    State {
        /// The group.
        group: GroupId,
        /// What is wrong.
        reason: String,
    },
    /// The backup cannot be written.
    #[error("cannot write the backup")]
    Write(#[source] io::Error),
}

/// Reads only the header of a backup. Blocks.
pub(crate) fn header(from: impl Read) -> Result<Header, FileError> {
    file::Reader::open(from).map(|(_, header)| header)
}

/// The random ID of a backup.
pub(crate) fn id(header: &Header) -> String {
    header.id.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Checks that a backup is complete and undamaged, and returns its header. It needs little memory,
/// and accepts the states of any version. Blocks.
///
/// # Errors
/// The file is unreadable or invalid.
pub(crate) fn check(from: impl Read) -> Result<Header, FileError> {
    let (reader, header) = file::Reader::open(from)?;
    reader.check()?;
    Ok(header)
}

/// A backup that this version can restore.
#[derive(Debug)]
pub(crate) struct Verified {
    pub(crate) header: Header,
    /// The number of entries whose events are lost.
    pub(crate) lacking: u64,
    /// The memory that the states of all groups count for.
    pub(crate) state_bytes: u64,
}

/// Makes every check of a restore, and writes nothing. It holds one group's state at a time.
/// Blocks.
///
/// # Errors
/// A restore would reject the file.
pub(crate) fn verify(from: impl Read) -> Result<Verified, BackupError> {
    let (mut reader, header) = file::Reader::open(from)?;
    if header.groups.is_empty() {
        return Err(FileError::NotABackup.into());
    }
    let (mut lacking, mut state_bytes) = (0, 0);
    for (group, summary) in (0..).zip(&header.groups) {
        group::next_index(group, summary)?;
        let (state, lost) = group::read(&mut reader, group, summary, |_| Ok(()))?;
        lacking += lost;
        state_bytes += state.memory_bytes();
    }
    reader.end()?;
    Ok(Verified {
        header,
        lacking,
        state_bytes,
    })
}

/// Summarizes a backup for operators.
pub(crate) fn describe(header: &Header) -> String {
    let sum =
        |count: fn(&Group) -> u64| header.groups.iter().map(count).fold(0, u64::saturating_add);
    format!(
        "{} events and {} sessions in {} groups of cluster {}, as of {}",
        sum(|group| group.events),
        sum(|group| group.sessions),
        header.groups.len(),
        header.cluster_id,
        date(header.taken_ms)
    )
}

/// Tells operators which revocations and deletions a restore may have undone.
pub(crate) fn describe_undone(header: &Header) -> String {
    // The header is written after the node has caught up with every group. The groups of a disk
    // can likewise end at different times.
    let catch_up_ms = roomcast_types::limits::BACKUP_CATCH_UP_DEADLINE.as_millis() as u64;
    let mut since = date(header.taken_ms.saturating_sub(catch_up_ms));
    if header.of_a_disk {
        since += &format!(
            ", or after node {} last heard from its cluster,",
            header.node_id
        );
    }
    format!(
        "token revocations made after {since} may be lost, so the new cluster rejects all earlier \
         client tokens\nlater changes of fences, event deletions and lifts may be lost too: \
         repeat them; the server logs of the old nodes name them"
    )
}

fn date(unix_ms: u64) -> String {
    // An HTTP date has a four-digit year.
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(unix_ms.min(LAST_DATE_MS)))
}

/// Bootstraps a new cluster from a stopped node's data, in the same directory. Blocks.
///
/// # Errors
/// The data cannot be read or written. The directory is then unchanged.
pub(crate) fn recover(
    disk: &DirectoryContents,
    dir: &std::path::Path,
    cluster: &NewCluster,
) -> Result<Restored, BackupError> {
    // Connect the backup to the restore with a pipe instead of a file.
    let (reads, mut writes) = io::pipe().map_err(BackupError::Write)?;
    std::thread::scope(|scope| {
        let written = scope.spawn(move || disk.write(&mut writes));
        let restored = restore(reads, disk.reserved(dir), cluster);
        match written.join() {
            Ok(Err(error)) if !disk::is_closed(&error) => Err(error),
            Ok(_) => restored,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}
