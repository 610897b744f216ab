//! Consensus: several Raft groups per node. The only module that names openraft. It knows nothing
//! of commands and states: to it they are bytes. It never decides when to make a snapshot or to
//! purge.
//!
//! The road of a proposal: [`Consensus::propose`] - openraft's core - `log_store` (fdatasync) and
//! `network` (one pipelined stream per peer and group) - commit - `state_machine` - the
//! [`StateMachine`] of the floor above.
//!
//! In reading order: what there is for the floors above; the pure rules of membership; how a node
//! starts and comes into its cluster; one group, its log and its state; what nodes say to each
//! other for it, and clocks that rest meanwhile; gateways, which follow without a log; snapshots
//! and history on their way; leadership that is handed over, also because a disk is full; members
//! that come and go; disks that may be old ones, other clusters, and states that differ; data
//! directories without a node.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod peers;
mod wal;

mod api;
mod settings;

mod consensus;

mod rules;

mod local;
mod start;
mod survey;

mod founding;
mod identity;
mod progress;
mod seeds;

mod group;
mod types;
mod watcher;

mod log_store;
mod state_machine;

mod answers;
mod convert;
mod network;
mod pulse;
mod service;

mod following;

mod clocks;

mod snapshot;

mod install;
mod transfer;

mod history;

mod space;

mod members;

mod lives;

mod gate;
mod healing;
mod meeting;

mod agreement;

pub mod offline;

#[cfg(test)]
mod tests;

pub use crate::peers::{
    BackendStream, BackendsStream, MemberTls, Outside, PeerAddress, PeerContact, PeerHandler,
    ProposeStream, UpgradeStream, Waits,
};
pub use crate::wal::{Part, RetainedHistory};
pub use api::{
    ChangeError, Committed, Config, FatalHook, FrozenState, GroupStatus, ProposeError, ReadError,
    RestoreError, SnapshotError, StartError, StateMachine, Timings, exit_process,
};
pub use consensus::Consensus;
pub use following::gateway_id;
pub use history::Backfilled;
pub use identity::stored_groups;
#[doc(hidden)]
pub use roomcast_core::limits::PEER_MESSAGE_BYTES_MAX as MESSAGE_BYTES_MAX;
pub use settings::ENTRY_BYTES_MAX;
