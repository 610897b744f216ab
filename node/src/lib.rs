//! Roomcast: a clustered realtime server for unmodified Socket.IO clients.
//!
//! An application is a [`Server`] with [`Namespace`]s. Handlers receive a [`Socket`]. An [`Io`]
//! reaches the sockets of the whole cluster:
//!
//! ```
//! use roomcast::{Namespace, ServeConfig, Server, Socket};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let directory = tempfile::tempdir()?;
//! let chat = Namespace::new()
//!     .on_connect(|socket: Socket| socket.join("lobby"))
//!     .on("line", |socket: Socket, text: String| {
//!         socket.within("lobby").emit("line", (socket.id(), text))
//!     });
//! let server = Server::builder(ServeConfig::single_node(directory.path()))
//!     .namespace("/chat", chat)
//!     .start()
//!     .await?;
//! server.ready().await;
//! server.io().of("/chat").to("lobby").emit("notice", "hello").await?;
//! server.shutdown().await; // or: server.run().await?
//! # Ok(())
//! # }
//! ```
//!
//! `docs/guides/rust.md` maps the API of Socket.IO's server to this one.
//!
//! # Stability
//!
//! The documented items are the supported API; `node/api.txt` lists them. ARCHITECTURE.md
//! describes the internal modules and crates.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::disallowed_methods))]

mod api;
mod app;
mod auth;
mod backend;
mod backup;
mod cli;
mod client_port;
pub mod config;
mod diagnostics;
mod document;
#[doc(hidden)]
pub mod internal;
mod kubernetes;
mod parse_limits;
pub mod pubsub;
pub mod socketio;
mod spelling;
#[cfg(test)]
mod testing;
mod toml_error;

pub use app::{ServeError, Server, ServerBuilder};
pub use auth::jwt;
pub use cli::serve_config;
pub use config::ServeConfig;
pub use roomcast_engine::{Forbidden, Handshake};
pub use roomcast_proto::offset::Offset;
pub use roomcast_state::{LifecycleKind, LifecycleRecord, Member, MembersPage};
pub use roomcast_types::ids::{NodeId, Position, SocketId};
pub use socketio::{
    Ack, ActiveRevocation, Admission, Answer, Answers, Audience, Binary, Broadcast, Call, Code,
    Connect, ConnectNext, Event, EventNext, ExpiredSession, Extensions, Follow, FollowOptions,
    Followed, Io, Joined, LoggedEvent, Namespace, Namespaces, Operation, OperationError, Recovery,
    Refusal, Rejection, RemoteSocket, Reply, Revocation, ServerAnswers, Socket, Target, What,
    from_fn,
};
