//! Finds damaged files, and replaces their contents from other members.
//!
//! - `startup`: completes each group's snapshot and log before the group starts.
//! - `running`: verifies the files of a running node, and fetches what its readers wait for.
//! - `small_files`: verifies and repairs the small files.
//! - `source`: requests entries and snapshots from another member.
//! - `serve`: responds to those requests.
//!
//! The layer above removes a damaged file of the log with a snapshot, a purge and a reclaim.
//!
//! A wrong checksum and an unreadable sector are both *damage*. Every read verifies its data, and a
//! background task reads the log and the snapshots past the page cache. A damaged file is replaced,
//! never patched. A running node has its state in memory, so it takes a snapshot, purges the file's
//! entries, archives the intact events and deletes the file. It then backfills the others, as after
//! a snapshot install. An entry is given up only after two passes in a row have failed to read it.
//! Until the backfill ends, a membership change counts the node as incomplete.
//!
//! A reader that meets damage continues as follows:
//!
//! - Replay, history, stream, backup, backfill: the entry counts as absent, and is read from
//!   another member.
//! - Replication and apply: the reader waits 2 seconds for a *substitute*: a member's copy, which
//!   stays in memory until the purge.
//! - The same without a substitute: the follower gets a snapshot after the purge. If the entry is
//!   not applied yet, the process exits, and its next start repairs the group.
//! - Snapshot transfer: the sender verifies the file first, and writes a new one.

mod running;
pub(crate) mod serve;
pub(crate) mod small_files;
mod source;
mod startup;

#[cfg(test)]
pub(crate) use running::verify;
pub(crate) use running::watch;
pub(crate) use startup::AtStart;
