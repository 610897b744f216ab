//! Protection against faults that Raft assumes away: old disks and two clusters.
//!
//! - `generation`: detects that a disk is old or a copy.
//! - `barrier`: keeps a node with such a disk from voting and leading.
//! - `catch_up`: lets that node catch up and vote again.
//! - `rollback`: tells the leader that too many disks were old, so that it starts a new epoch.
//! - `other_cluster`: detects a second cluster at this cluster's addresses.

pub(crate) mod barrier;
pub(crate) mod catch_up;
pub(crate) mod generation;
pub(crate) mod other_cluster;
pub(crate) mod rollback;
