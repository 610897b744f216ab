//! Node-to-node networking: addresses, outgoing connections and the peer port.
//!
//! - `settings`: timeouts and HTTP/2 window sizes.
//! - `peers`: the address book, the connection pool and request headers.
//! - `liveness`: ends a node's data connections with its control connection.
//! - `keepalive`: when the peer port sends pings.
//! - `heartbeats`: one message for the heartbeats of all groups and the lease renewal.
//! - `bandwidth`: the rate limit for bulk transfers.
//! - `contacts`: the reachability and the addresses of other nodes.
//! - `prober`: the task that probes the other members.
//! - `handlers`: the traits that handle incoming RPCs.
//! - `service`: dispatches each RPC to its handler.
//! - `port`: accepts and serves connections.
//!
//! This module verifies that a request comes from this cluster and is addressed to this node. It
//! does not interpret requests; `RaftHandler` and [`PeerHandler`] do.

mod settings;

mod heartbeats;
mod keepalive;
mod liveness;
mod peers;

mod bandwidth;

mod contacts;
mod prober;

mod handlers;

mod service;

mod port;

pub use contacts::root_cause;
pub use contacts::{Outside, PeerContact, Waits};
pub(crate) use handlers::{AppendStream, CopyStream, FollowStream, RaftHandler, SnapshotStream};
pub use handlers::{
    BackendStream, BackendsStream, EffectsStream, PeerHandler, PieceStream, ProposeStream,
    UpgradeStream,
};
pub(crate) use heartbeats::Receipt;
pub use peers::PeerAddress;
pub use peers::{Class, Directory};
pub(crate) use peers::{Peers, connect_lazily, peer_client};
pub(crate) use port::{PeerPort, PortHandle};
pub(crate) use prober::Prober;
pub use roomcast_platform::tls::MemberTls;
pub(crate) use settings::QUERY_TIMEOUT;
