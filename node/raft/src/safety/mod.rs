//! Protection against a fault that Raft assumes away: an old disk.
//!
//! - `generation`: detects that a disk is old or a copy.
//! - `barrier`: keeps a node with such a disk from voting and leading, until `catch_up` is done.
//! - `rollback`: tells the leader that too many disks were old, so that it starts a new epoch.

pub(crate) mod barrier;
pub(crate) mod generation;
pub(crate) mod rollback;
