//! Backups: one file with everything that a reader could get of a cluster at one moment, and
//! clusters that are founded from it. A file comes from a running node, or from the disk of one
//! that does not run; what is founded from it is the same.
//!
//! In reading order: the file's format; what is in it of a group; who writes one; who reads it.

mod file;

mod events;

mod disk;
mod node;

mod restore;

use std::io::{self, Read};
use std::time::{Duration, UNIX_EPOCH};

pub(crate) use disk::Disk;
pub(crate) use file::FileError;
pub(crate) use node::of_node;
pub(crate) use restore::{Founding, Restored, restore};

use roomcast_proto::backup::{Group, Header};

use roomcast_core::ids::GroupId;
use roomcast_raft::offline::OfflineError;

/// The end of the year 9999.
pub(crate) const LAST_DATE_MS: u64 = 253_402_300_799_000;

/// Why a backup cannot be made or used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    /// The file.
    #[error(transparent)]
    File(#[from] FileError),
    /// A data directory.
    #[error(transparent)]
    Directory(#[from] OfflineError),
    /// What is in it makes no sense to this version.
    #[error("group {group}: {reason}")]
    State {
        /// The group.
        group: GroupId,
        /// What is wrong.
        reason: String,
    },
    /// It cannot be written.
    #[error("the backup cannot be written")]
    Write(#[source] io::Error),
}

/// Reads a backup to its end; what it says of itself. Blocks.
///
/// # Errors
/// Whatever is wrong with it.
pub(crate) fn check(from: impl Read) -> Result<Header, FileError> {
    let (reader, header) = file::Reader::open(from)?;
    reader.check()?;
    Ok(header)
}

/// What a backup has, for people.
pub(crate) fn describe(header: &Header) -> String {
    // A date has four digits for its year.
    let taken = UNIX_EPOCH + Duration::from_millis(header.taken_ms.min(LAST_DATE_MS));
    let sum = |count: fn(&Group) -> u64| header.groups.iter().map(count).sum::<u64>();
    format!(
        "{} events and {} sessions in {} groups of cluster {}, as of {}",
        sum(|group| group.events),
        sum(|group| group.sessions),
        header.groups.len(),
        header.cluster_id,
        httpdate::fmt_http_date(taken)
    )
}

/// Founds a cluster from a disk, in the same directory: see [`Disk`] and [`restore`]. Blocks.
///
/// # Errors
/// The disk; then everything is as it was.
pub(crate) fn recover(
    disk: &Disk,
    dir: &std::path::Path,
    founding: &Founding,
) -> Result<Restored, BackupError> {
    // What a file would be between the two is a pipe here.
    let (reads, mut writes) = io::pipe().map_err(BackupError::Write)?;
    std::thread::scope(|scope| {
        let written = scope.spawn(move || disk.write(&mut writes));
        let restored = restore(reads, disk.reserved(dir), founding);
        match written.join() {
            Ok(Err(error)) if !disk::is_closed(&error) => Err(error),
            Ok(_) => restored,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}
