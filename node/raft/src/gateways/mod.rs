//! Replication to gateways (docs/internals/design.md, "Gateways").
//!
//! - `feed`: the stream of entries that a replica sends.
//! - `reports`: the status reports in that stream, and in a stream of effects.
//! - `followed`: a gateway's copy of one group.
//! - `recent`: the gateway's cache of entries.
//! - `pull`: the task that follows a replica.
//! - `sources`: the choice of that replica.
//! - `subscription`: the open stream from that replica.
//! - `gateway`: the start of a gateway.
//! - `replaced`: detects that the gateway's cluster was replaced.
//!
//! A gateway has no vote and no files. A replica sends a thin gateway the effects that concern it.
//! It sends a full gateway a snapshot and then each committed entry. Both kinds send their
//! proposals to the leader, and read history from other nodes.
//!
//! A gateway is not a member. It counts towards no majority, and no membership entry is written
//! when it arrives or leaves. It gets a new ID each time it starts.
//!
//! A gateway announces a graceful shutdown to the other nodes, outside the log, because the end of
//! a lease looks the same after a shutdown and after a hang. Members report the gateways that left
//! without an announcement.

mod feed;
mod reports;

mod followed;
mod recent;

mod pull;
mod sources;
mod subscription;

mod gateway;
mod replaced;

pub(super) use feed::Feed;
pub(super) use gateway::Gateway;
pub use gateway::gateway_id;
pub use reports::StatusReports;
