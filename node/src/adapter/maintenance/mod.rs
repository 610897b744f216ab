//! The background tasks of a node.
//!
//! - `acknowledge`: reports which events the clients have received.
//! - `pinned`: pins events while a backup reads them.
//! - `retention`: takes snapshots, purges the log and reclaims files.
//! - `backfill`: fetches the events that are missing after a snapshot install.
//! - `expiries`: passes expired sessions to the application.
//! - `settings`: proposes and tracks cluster settings.
//! - `digest`: hashes the state, to compare replicas.
//! - `leaders`: balances group leadership.

pub(super) mod acknowledge;
pub(super) mod pinned;
pub(super) mod retention;

pub(super) mod backfill;

pub(super) mod expiries;

pub(super) mod settings;

pub(super) mod digest;

pub(super) mod leaders;
