//! Data directories without a node that runs on them: what is in one, and a new one for a cluster
//! that is founded from a state and its events.

mod stopped;

mod founded;

pub use founded::{Founded, NewDirectory, Reserved};
pub use stopped::{LogEnd, StoppedNode};

pub use super::founding::canonical;
pub use super::seeds::founders;

use std::io;
use std::path::PathBuf;

use super::api::StartError;
use super::identity::Identity;
use crate::wal;
use roomcast_core::limits;

/// How the log of a node that does not run is opened: with nothing set aside, on disk or in memory.
fn log_options(identity: &Identity) -> wal::Options {
    wal::Options {
        groups: identity.groups,
        owner: identity.log_owner(),
        reserve_bytes: 0,
        segment_bytes: limits::LOG_SEGMENT_BYTES,
        cache_bytes: 0,
    }
}

/// Why a directory cannot be read, or made.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// No node has been there.
    #[error("{0} is no data directory of a node that was in a cluster")]
    NoData(PathBuf),
    /// Somebody's data would be mixed with other data.
    #[error(
        "{dir} is not empty, it has {name}: give another directory, or move away what is there"
    )]
    HasData {
        /// The directory.
        dir: PathBuf,
        /// Something that is in it.
        name: String,
    },
    /// What a node would refuse as well.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The disk.
    #[error("{dir}: {source}")]
    Disk {
        /// The directory.
        dir: PathBuf,
        /// What went wrong.
        source: io::Error,
    },
}
