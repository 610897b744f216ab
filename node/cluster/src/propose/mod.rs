//! Proposes operations to a group's Raft log, and tracks them until this node has applied them.
//!
//! - `result`: an operation's result and its errors.
//! - `completion`: the actions that wait for a result.
//! - `disconnection`: the operation for a socket that leaves.
//! - `trial`: the cost and the record of an event that is sent on trial.
//! - `submissions`: reserves memory for operations, and passes them to the proposer.
//! - `proposer`: batches operations, and resends them until they are applied.
//! - `group_commit`: when operations or batches wait in order to share a commit.
//! - `pending`: the batches in flight.
//! - `leader_link`: sends commands to the leader.
//! - `leadership`: the leader's duties: log time, bootstrap, lease expiry.
//! - `admission`: which batches the leader appends, and when.
//! - `rounds`: the batches that the leader appends together.
//! - `window`: how many bytes a leader may have uncommitted.
//! - `lease_table`: the leader's record of lease renewals.
//! - `state_memory`: the memory limit that the leader writes to the log.
//! - `lease`: this node's lease, without which it accepts no work.

mod admission;
pub(crate) mod completion;
pub(crate) mod disconnection;
mod group_commit;
pub(crate) mod leader_link;
pub(crate) mod leadership;
pub(crate) mod lease;
mod lease_table;
pub(crate) mod pending;
pub(crate) mod proposer;
pub(crate) mod result;
mod rounds;
mod state_memory;
pub(crate) mod submissions;
pub(crate) mod trial;
pub(crate) mod window;

use bytes::Bytes;
use prost::Message;
use roomcast_proto::command::{Command, command::Body};

/// Encodes a command without its time fields, which the leader adds.
pub(crate) fn encode(body: Body) -> Bytes {
    let command = Command {
        version: roomcast_state::COMMAND_VERSION,
        body: Some(body),
        ..Command::default()
    };
    command.encode_to_vec().into()
}
