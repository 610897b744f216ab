//! Traffic between nodes that bypasses the Raft log.
//!
//! - `gateways`: looks up the addresses of gateways.
//! - `relay`: sends unlogged events and acknowledgements to other nodes.
//! - `server_events`: events between the applications on different nodes.
//! - `forward`: forwards long-polling requests to a session's owner.
//! - `upgrade`: WebSocket upgrades of sessions that another node owns.
//! - `backends`: routes calls for backends.
//! - `members`: membership changes.
//! - `api_requests`: forwards API requests to another node.
//! - `feed`: the stream of one group's updates to one gateway.

pub(crate) mod api_requests;
pub(crate) mod backends;
pub(crate) mod feed;
pub(crate) mod forward;
pub(crate) mod gateways;
pub(crate) mod members;
pub(crate) mod relay;
pub(crate) mod server_events;
pub(crate) mod upgrade;
