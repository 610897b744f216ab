//! Connects sockets to the Raft log: operations enter through a group's proposer, and their effects
//! leave through its fan-out.
//!
//! - `adapter`: all groups of this node.
//! - `user_shares`: limits each user's calls and history reads.
//! - `group`: one group and its tasks.
//! - `log`: the path from an operation into the Raft log.
//! - `delivery`: the path from the Raft log to the sockets.
//! - `nodes`: traffic between nodes that bypasses the Raft log.
//! - `thin`: the effects and the reads of thin gateways.
//! - `maintenance`: background tasks.

mod adapter;
mod group;
mod user_shares;

mod log;

mod delivery;

mod nodes;
mod thin;

mod maintenance;

#[cfg(test)]
pub(crate) mod testing;

pub use adapter::{Adapter, Start};
pub(crate) use delivery::encoded::{connect_response, offset};
pub(crate) use delivery::meta::MetaView;
pub use delivery::socket::LocalSocket;
pub(crate) use delivery::socket::{
    ChangedChannels, DisconnectListener, Frozen, Kick, MARKER_PID_PREFIX, PACKET_REQUEST,
    PLAIN_PID_PREFIX, PendingAck,
};
pub(crate) use delivery::source::Source;
pub(crate) use delivery::unlogged::{Stamped, UnloggedClass};
pub use group::Group;
pub(crate) use log::completion::{Attach, Attached, Completion, Opening};
pub use log::completion::{Failure, Outcome};
pub(crate) use log::disconnection::{Disconnection, socket_ref};
pub use maintenance::digest::Digest;
pub(crate) use maintenance::pinned::PinnedEvents;
pub use maintenance::settings::{OwnSettings, SettingInForce, SettingsMemory};
pub(crate) use nodes::api_requests::{ApiRequestHandler, NodeRequestError};
pub(crate) use nodes::backends::BackendPeers;
pub use nodes::forward::Forwarder;
pub(crate) use nodes::members::MembersError;
pub use nodes::requests::{Answer, Answers};
pub use nodes::server_events::ServerAnswers;
pub(crate) use nodes::server_events::{Application, ServerEvent};
pub(crate) use thin::queries::NoReplica;
