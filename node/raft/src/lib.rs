//! Runs the Raft groups of a node. This is the only crate that uses openraft.
//!
//! The modules follow from the lowest layer to the highest (see ARCHITECTURE.md).
//!
//! - `runtime`: openraft's runtime.
//! - `timings`: the heartbeat interval and the election timeouts.
//! - `types`: openraft's type configuration.
//! - `peers`: addresses of and connections to the other nodes.
//! - `api`: the configuration, traits and errors for the layers above.
//! - `convert`: conversions between openraft's types and protobuf.
//! - `progress`: reports what a node is waiting for.
//! - `rules`: the pure decisions behind `startup`, `members`, `catch_up` and `identify`.
//! - `settings`: limits, timeouts and openraft's configuration.
//! - `divergence`: detects that replicas have different states.
//! - `storage`: the log store, the state machine and snapshots.
//! - `safety`: detects an old disk, and keeps its node from voting.
//! - `transfer`: resumable snapshot transfers.
//! - `status`: derives a group's status from openraft's metrics.
//! - `network`: sends Raft's messages to other nodes.
//! - `group`: one Raft group.
//! - `local`: this node's identity and shared state.
//! - `ticker`: triggers the heartbeats of all groups together.
//! - `identify`: asks which node of which cluster is at an address, and detects a second cluster.
//! - `startup`: bootstrapping or joining a cluster.
//! - `members`: membership changes.
//! - `catch_up`: lets a node with an old disk catch up and vote again.
//! - `repair`: finds damaged files, and replaces their contents from other members.
//! - `gateways`: replication to gateways.
//! - `offline`: access to the data directory of a stopped node.
//! - `service`: the handlers for incoming messages.
//! - `consensus`: [`Consensus`], the handle to all groups.
//! - `history`: reads and backfills entries from other members.
//! - `absence`: establishes that no member has an entry.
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
mod catch_up;
mod consensus;
mod convert;
mod divergence;
mod gateways;
mod group;
mod history;
mod identify;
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
mod timings;
mod transfer;
mod types;

#[cfg(test)]
mod tests;

pub use absence::Absence;
pub use api::{
    ChangeError, Committed, Config, EffectsApplied, FatalHook, FrozenState, GroupStatus,
    MissingEvents, ProposeError, ReadError, RestoreError, SnapshotError, StartError, StateMachine,
    exit_process,
};
pub use consensus::Consensus;
pub use gateways::{StatusReports, gateway_id};
pub use history::Backfilled;
pub use identify::measure::measure_state;
pub use roomcast_wal::{Part, RetainedHistory};
pub use settings::ENTRY_BYTES_MAX;
pub use storage::identity::stored_groups;
pub use timings::Timings;

pub use crate::peers::{
    BackendStream, BackendsStream, MemberTls, Outside, PeerAddress, PeerContact, PeerHandler,
    ProposeStream, UpgradeStream, Waits,
};
