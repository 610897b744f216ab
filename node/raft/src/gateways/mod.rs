//! Replication to gateways (docs/internals/design.md, "Gateways").
//!
//! - `reports`: the status reports that a replica sends between a gateway's pages.
//! - `followed`: a gateway's view of one group.
//! - `recent`: the gateway's cache of entries.
//! - `pull`: the task that follows a replica.
//! - `sources`: the choice of that replica.
//! - `subscription`: the open stream from that replica.
//! - `gateway`: the start of a gateway.
//! - `replaced`: detects that the gateway's cluster was replaced.
//!
//! A gateway has no vote and no files. A replica sends it the effects that concern it, in pages
//! that only the layer above can read. The gateway sends its proposals to the leader, and reads
//! history and the other nodes' sessions from the members.
//!
//! A gateway is not a member. It counts towards no majority, and no membership entry is written
//! when it arrives or leaves. It gets a new ID each time it starts.
//!
//! A gateway announces a graceful shutdown to the other nodes, outside the log, because the end of
//! a lease looks the same after a shutdown and after a hang. Members report the gateways that left
//! without an announcement.

mod reports;

mod followed;
mod recent;

mod pull;
mod sources;
mod subscription;

mod gateway;
mod replaced;

pub(super) use gateway::Gateway;
pub use gateway::gateway_id;
pub use reports::StatusReports;
