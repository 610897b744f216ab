//! Runs the Raft groups of a node. This is the only crate that uses openraft.
//!
//! - `api`: the configuration, traits and errors for the layers above.
//! - `consensus`: [`Consensus`], the handle to all groups.
//! - `group`: one Raft group.
//! - `status`: derives a group's status from openraft's metrics.
//! - `runtime`: runs openraft's tasks in strands.
//! - `ticker`: triggers the heartbeats of all groups together.
//! - `history`: reads and backfills entries from other members.
//! - `absence`: establishes that no member has an entry.
//! - `local`: this node's identity and shared state.
//! - `settings`: limits, timeouts and openraft's configuration.
//! - `types`: openraft's type configuration.
//! - `convert`: conversions between openraft's types and protobuf.
//! - `startup`: bootstrapping or joining a cluster.
//! - `progress`: reports what a node is waiting for.
//! - `storage`: the log store, the state machine and snapshots.
//! - `network`: sends Raft's messages to other nodes.
//! - `service`: the handlers for incoming messages.
//! - `transfer`: resumable snapshot transfers.
//! - `members`: membership changes.
//! - `safety`: protection against old disks and a second cluster.
//! - `repair`: finds damaged files, and replaces their contents from other members.
//! - `divergence`: detects that replicas have different states.
//! - `rules`: the pure decisions behind `startup`, `members` and `safety`.
//! - `gateways`: replication to gateways.
//! - `offline`: access to the data directory of a stopped node.
//! - `peers`: addresses of and connections to the other nodes.
//! - `compat`: released items.
//!
//! A proposal goes from [`Consensus::propose`] to openraft, which writes it to
//! `storage::log_store` and replicates it through `network::client`. After the commit,
//! `storage::state_machine` passes it to the caller's [`StateMachine`].
//!
//! The crate does not apply commands or decode states itself. The caller also decides when to
//! create a snapshot and when to purge the log.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod absence;
mod api;
mod compat;
mod consensus;
mod convert;
mod divergence;
mod gateways;
mod group;
mod history;
mod local;
mod members;
mod network;
pub mod offline;
pub mod peers;
mod progress;
mod repair;
mod rules;
mod runtime;
mod safety;
mod service;
mod settings;
mod startup;
mod status;
mod storage;
mod ticker;
mod transfer;
mod types;

#[cfg(test)]
mod tests;

pub use absence::Absence;
pub use api::{
    ChangeError, Committed, Config, EffectsApplied, FatalHook, Following, FrozenState, GroupStatus,
    ProposeError, ReadError, RestoreError, SnapshotError, StartError, StateMachine, Timings,
    exit_process,
};
pub use consensus::Consensus;
pub use gateways::{StatusReports, gateway_id};
pub use history::Backfilled;
pub use roomcast_wal::{Part, RetainedHistory};
pub use settings::ENTRY_BYTES_MAX;
pub use storage::identity::stored_groups;

pub use crate::peers::{
    BackendStream, BackendsStream, MemberTls, Outside, PeerAddress, PeerContact, PeerHandler,
    ProposeStream, UpgradeStream, Waits,
};
