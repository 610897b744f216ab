//! Finds damaged files, and replaces their contents from other members (docs/internals/design.md,
//! "Damage").
//!
//! - `startup`: completes each group's snapshot and log before the group starts.
//! - `running`: verifies the files of a running node, and fetches what its readers wait for.
//! - `source`: requests entries and snapshots from another member.
//! - `serve`: responds to those requests.
//!
//! The layer above removes a damaged file of the log with a snapshot, a purge and a reclaim.

mod running;
pub(crate) mod serve;
mod source;
mod startup;

#[cfg(test)]
pub(crate) use running::verify;
pub(crate) use running::watch;
pub(crate) use startup::AtStart;
