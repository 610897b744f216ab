//! Replication to gateways (docs/internals/design.md, "Gateways").
//!
//! - `feed`: the stream that a replica sends.
//! - `followed`: a gateway's copy of one group.
//! - `recent`: the gateway's cache of entries.
//! - `pull`: the task that follows a replica.
//! - `sources`: the choice of that replica.
//! - `gateway`: the start of a gateway.
//! - `replaced`: detects that the gateway's cluster was replaced.
//!
//! Like a replica, a gateway has each group's state in memory, but it has no vote and no files. A
//! replica sends it a snapshot and then each committed entry. The gateway sends its proposals to
//! the leader, and reads history from other nodes.

mod feed;

mod followed;
mod recent;

mod pull;
mod sources;

mod gateway;
mod replaced;

pub(super) use feed::Feed;
pub(super) use gateway::Gateway;
pub use gateway::gateway_id;
