//! Access to data directories while no node is running.
//!
//! - `stopped`: reads the directory of a stopped node.
//! - `new_directory`: builds a directory for a restored or recovered cluster.

mod stopped;

mod new_directory;

use std::io;
use std::path::PathBuf;

pub use new_directory::{InitialCluster, NewDirectory, Reserved};
use roomcast_types::limits;
pub use stopped::{LogEnd, StoppedNode};

use crate::api::StartError;
pub use crate::rules::bootstrap::canonical;
pub use crate::startup::seeds::founders;
use crate::storage::identity::Identity;

/// The options for opening a log offline: no disk reserve and no cache.
fn log_options(identity: &Identity) -> roomcast_wal::Options {
    roomcast_wal::Options {
        groups: identity.groups,
        owner: identity.log_owner(),
        reserve_bytes: 0,
        segment_bytes: limits::LOG_SEGMENT_BYTES,
        cache_bytes: 0,
    }
}

/// Why a data directory cannot be read or created.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The directory has never belonged to a cluster member.
    #[error("{0} is not the data directory of a cluster member")]
    NoData(PathBuf),
    /// The directory already has data.
    #[error(
        "{dir} is not empty (it contains {name}): use another directory, or move its contents \
         away"
    )]
    HasData {
        /// The directory.
        dir: PathBuf,
        /// One of its entries.
        name: String,
    },
    /// An error that would also prevent a node from starting.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A disk operation failed.
    #[error("{dir}: {source}")]
    Disk {
        /// The directory.
        dir: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}
