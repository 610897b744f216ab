//! Node-to-node networking: addresses, outgoing connections and the peer port.
//!
//! - `settings`: timeouts and HTTP/2 window sizes.
//! - `route`: whether the connections to a node are direct, or go through another member.
//! - `tunnel`: carries a connection through another member.
//! - `dial`: opens connections.
//! - `peers`: the address book, the connection pool and request headers.
//! - `liveness`: ends a node's data connections with its control connection.
//! - `keepalive`: when the peer port sends pings.
//! - `heartbeats`: one message for the heartbeats of all groups and the lease renewal.
//! - `bandwidth`: the rate limit for bulk transfers.
//! - `contacts`: the reachability and the addresses of other nodes.
//! - `detours`: the task that leads connections around a broken link.
//! - `prober`: the task that probes the other members.
//! - `operator`: the calls of `roomcast apply`, which is not a node.
//! - `handlers`: the traits that handle incoming RPCs.
//! - `service`: dispatches each RPC to its handler.
//! - `port`: accepts and serves connections.
//!
//! This module verifies that a request comes from this cluster and is addressed to this node. It
//! does not interpret requests; `RaftHandler` and [`PeerHandler`] do.
//!
//! # Retries
//!
//! Heartbeats, votes, lease renewals and grants use a control connection that carries no events. A
//! call that times out is cancelled. The *transfer time* below is 8 seconds per MB in flight, and
//! at most 30 seconds.
//!
//! - A batch is sent again after a rejection, a broken stream, a new term, or 5 s plus the transfer
//!   time. The pause before a large batch doubles with each attempt.
//! - An append stream is replaced after 3 s plus the transfer time without a response. The follower
//!   writes no entry twice.
//! - A grant is requested again from a new leader, or after a failed call.
//! - Heartbeats, votes, lease renewals and probes are not repeated before their next interval.
//! - A registration, tick, detach or document is repeated as another entry.
//! - A membership change is repeated while there is no leader, but not after a timeout.
//! - A relayed event, a forwarded request and an upgrade are never repeated.
//! - The control connection and any connection to a gateway end after 2 s of silence. Other
//!   connections end after 8 s, or with the control connection. The next call connects again.

mod settings;

mod dial;
mod heartbeats;
mod keepalive;
mod liveness;
mod peers;
mod route;
mod tunnel;

mod operator;

mod bandwidth;

mod contacts;
mod detours;
mod prober;

mod handlers;

mod service;

mod port;

pub use contacts::root_cause;
pub use contacts::{Outside, PeerContact, Waits};
pub(crate) use dial::{connect_lazily, peer_client};
pub(crate) use handlers::{AppendStream, CopyStream, RaftHandler, SnapshotStream};
pub use handlers::{
    BackendStream, BackendsStream, EffectsStream, PeerHandler, PieceStream, ProposeStream,
    UpgradeStream,
};
pub(crate) use heartbeats::HeartbeatReceipt;
pub use operator::OperatorLink;
pub use peers::PeerAddress;
pub(crate) use peers::Peers;
pub use peers::{Class, Directory};
pub(crate) use port::{PeerPort, PortHandle};
pub(crate) use prober::Prober;
pub use roomcast_platform::tls::MemberTls;
pub(crate) use roomcast_platform::tls::SECRET_FORM;
pub(crate) use settings::QUERY_TIMEOUT;
