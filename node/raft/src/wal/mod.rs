//! The event log's storage: one segmented, checksummed write-ahead log with group commit, shared by
//! all groups of a node. It is the Raft log and the event history in one; a payload is written once
//! (docs/design.md, "The log"). It owns files, durability, recovery and space; it knows neither
//! Raft nor what an entry means.
//!
//! In reading order: the format; what is where; what is about to be written, and who writes it; the
//! handle, and how entries are read; the start after a crash, and the note that says how far the
//! log was durable; space, and the archives of what is kept longer; a disk that is full or does not
//! keep up; the disk itself.

mod frame;
mod segment;

mod index;

mod tail;
mod writer;

mod commit_mark;
mod log;
mod reader;

mod recovery;

mod note;

mod reclaim;

mod archive;

mod shortage;
mod space;
mod stall;

mod disk;

#[cfg(test)]
mod tests;

/// For people: what can be done when a node's log is gone or damaged.
pub(crate) const RESTORE_OR_WAIT: &str = "Put back a copy of the node's whole data directory, \
     however old, in place of this one (not over it), and it catches up from the others. Or \
     replace the node by a new one: `roomcast remove-node ID`, then `roomcast add-node HOST:PORT`, \
     which says how to start it. When a majority of the disks is lost, found a new cluster: \
     `roomcast restore` makes it from a backup, `roomcast recover` from the best disk that is left";

pub(crate) use index::{EntryId, Record, SavedVote};
pub(crate) use log::{Done, GroupLog, Options, Wal, is_empty};
pub(crate) use reclaim::Reclaimed;
pub use reclaim::{Needs, Part};
pub(crate) use shortage::Shortage;
pub(crate) use space::Space;
