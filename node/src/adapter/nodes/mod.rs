//! Traffic between nodes that bypasses the Raft log.
//!
//! - `dispatcher`: handles incoming peer requests other than Raft's own.
//! - `gateways`: looks up the addresses of gateways.
//! - `relay`: sends unlogged events and acknowledgements to other nodes.
//! - `requests`: collects the acknowledgements of a broadcast.
//! - `server_events`: events between the applications on different nodes.
//! - `forward`: forwards long-polling requests to a session's owner.
//! - `upgrade`: WebSocket upgrades of sessions that another node owns.
//! - `backends`: routes calls for backends.
//! - `members`: membership changes.
//! - `api_requests`: forwards API requests to another node.

pub(super) mod dispatcher;
pub(super) mod gateways;

pub(super) mod relay;

pub(super) mod requests;
pub(super) mod server_events;

pub(super) mod forward;
pub(super) mod upgrade;

pub(super) mod backends;

pub(super) mod members;

pub(super) mod api_requests;
