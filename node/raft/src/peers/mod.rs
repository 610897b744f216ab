//! The other nodes: where they are, the connections to them, and the port on which they reach this
//! one. It sees to it that a message is of this cluster and meant for this node. What the calls say
//! is for those who answer them: consensus by [`RaftHandler`], the floors above it by
//! [`PeerHandler`].
//!
//! In reading order: the numbers of a link, the nodes with their addresses and connections, how
//! fast they are sent what is large, which of them answer, and then the port: who answers, which
//! call is whose, and who may connect.

mod settings;

mod peers;

mod bandwidth;

mod contacts;

mod handlers;

mod service;

mod port;

pub(crate) use contacts::Watch;
pub use contacts::innermost;
pub use contacts::{Outside, PeerContact, Waits};
pub(crate) use handlers::{AppendStream, FollowStream, RaftHandler, SnapshotStream};
pub use handlers::{BackendStream, BackendsStream, PeerHandler, ProposeStream, UpgradeStream};
pub use peers::PeerAddress;
pub use peers::{Class, Directory};
pub(crate) use peers::{Peers, client_over, connect_lazily};
pub(crate) use port::{PeerPort, Serving};
pub use roomcast_base::tls::MemberTls;
pub(crate) use settings::QUESTION_TIMEOUT;
