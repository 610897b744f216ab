//! The background tasks of a node.
//!
//! - `acknowledge`: reports which events the clients have received.
//! - `migration`: takes the snapshot after an old feature level has been raised.
//! - `pinned`: pins events while a backup reads them.
//! - `retention`: takes snapshots, purges the log and reclaims files.
//! - `erasure`: schedules the removal of deleted and expired events from the disk.
//! - `backfill`: fetches the events that this node lacks, and drops those that all members lack.
//! - `expiries`: passes expired sessions to the application.
//! - `document`: commits versions of the document, and copies their settings to all groups.
//! - `grace`: previews changes of retention, and ends their grace periods.
//! - `digest`: hashes the state, to compare replicas.
//! - `leaders`: balances group leadership.
//! - `renewal`: the task that renews this node's leases.

pub(crate) mod acknowledge;
pub(crate) mod backfill;
pub(crate) mod digest;
pub(crate) mod document;
pub(crate) mod erasure;
pub(crate) mod expiries;
pub(crate) mod grace;
pub(crate) mod leaders;
pub(crate) mod migration;
pub(crate) mod pinned;
pub(crate) mod renewal;
pub(crate) mod retention;
