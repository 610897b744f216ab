//! The data directory of a member, and openraft's storage traits on top of it.
//!
//! - `identity`: the directory's layout, lock and `node.json`.
//! - `unreadable`: the damaged entries that readers wait for.
//! - `group_files`: opens a group's log and snapshots.
//! - `log_store`: a group's Raft log, on top of `roomcast-wal`.
//! - `state_machine`: applies committed entries.
//! - `snapshot`: the snapshot files.
//! - `outgoing`: the snapshots and entries that running transfers still need.
//! - `space`: what a node does when its disk is nearly full or slow.
//! - `blocking`: runs disk I/O on a blocking thread.

pub(crate) mod blocking;
pub(crate) mod group_files;
pub(crate) mod identity;
pub(crate) mod log_store;
pub(crate) mod outgoing;
pub(crate) mod snapshot;
pub(crate) mod space;
pub(crate) mod state_machine;
pub(crate) mod unreadable;
