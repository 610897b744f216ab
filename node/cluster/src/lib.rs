//! Runs this node's part of the cluster. Operations enter a group's Raft log through its proposer,
//! and their effects leave through its fan-out.
//!
//! Each module imports only those before it:
//!
//! - `command_error`: why an operator's command failed.
//! - `settings`: the table of replicated settings.
//! - `replica`: applies a group's entries, and reads its state and its events.
//! - `socket`: the delivery state of one socket.
//! - `propose`: the path from an operation into the Raft log.
//! - `fanout`: the path from the Raft log to the sockets.
//! - `group`: one group and its tasks.
//! - `local`: all groups of this node.
//! - `peers`: traffic between nodes that bypasses the Raft log.
//! - `tasks`: background tasks.
//! - `cluster`: assembles these parts.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cluster;
mod command_error;
mod fanout;
mod group;
mod local;
mod peers;
mod propose;
mod replica;
mod settings;
mod socket;
mod tasks;
#[cfg(test)]
mod testing;

pub use cluster::Cluster;
pub use cluster::startup::Startup;
pub use command_error::CommandError;
pub use fanout::requests::{AckArguments, CollectedAcks};
pub use group::Group;
pub use group::rosters::{RoomWatch, WatchFailure};
pub use group::streams::IdleStream;
pub use peers::api_requests::{ApiRequestHandler, NodeRequestError, request_node};
pub use peers::backends::{BackendPeers, follow_backends, reach_backend};
pub use peers::forward::Forwarder;
pub use peers::server_events::{Application, ServerAnswers, ServerEvent};
pub use propose::completion::{Attach, Attached, Completion, DecidedBy, Opening};
pub use propose::disconnection::{Disconnection, socket_ref};
pub use propose::result::{Completed, Joined, OperationError, OperationResult};
pub use propose::trial::Trial;
pub use replica::document::DocumentLoader;
pub use replica::remote::{ReadFailure, Wait};
pub use replica::whole::WholeReplica;
pub use settings::{SETTINGS, SettingInForce};
pub use socket::encoded::connect_response;
pub use socket::meta::MetaView;
pub use socket::parser_limits::{Place, is_too_deep, may_exceed_parser};
pub use socket::payloads::payload_bytes;
pub use socket::trials::{Suspect, Treatment};
pub use socket::unlogged::{Stamped, UnloggedClass};
pub use socket::{
    ChangedChannels, DisconnectListener, Frozen, Kick, LocalSocket, MARKER_PID_PREFIX,
    PACKET_REQUEST, PLAIN_PID_PREFIX, PendingAck, SERVER_DISCONNECT, SilentLeave,
};
pub use tasks::digest::Digest;
pub use tasks::document::{CommitError, DocumentLog, NewDocument};
pub use tasks::grace::GraceSummary;
pub use tasks::pinned::PinnedEvents;
