//! Proposes operations to a group's Raft log, and tracks them until this node has applied them.
//!
//! - `completion`: outcomes, and the actions that wait for them.
//! - `disconnection`: the operation for a socket that leaves.
//! - `submissions`: the bounded queue in front of the proposer.
//! - `proposer`: batches operations, and resends them until they are applied.
//! - `pending`: the batches in flight.
//! - `leader_link`: sends commands to the leader.
//! - `leadership`: the leader's duties: log time, bootstrap, lease expiry.
//! - `lease_table`: the leader's record of lease renewals.
//! - `lease`: this node's lease, without which it accepts no work.
//! - `renewal`: the task that renews this node's leases.

pub(super) mod completion;
pub(super) mod disconnection;
pub(super) mod submissions;

pub(super) mod proposer;

pub(super) mod pending;

pub(super) mod leader_link;

pub(super) mod leadership;
mod lease_table;

pub(super) mod lease;
pub(super) mod renewal;
