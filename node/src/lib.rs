//! Roomcast: a clustered realtime server for stock Socket.IO clients.
//!
//! An application is a [`Server`] with [`Namespace`]s; what runs in them gets [`Socket`]s, and an
//! [`Io`] reaches the whole cluster:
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
//! `docs/rust.md` has the table of what Socket.IO's server offers, and ours.
//!
//! The modules stand here by floors, the lowest first. ARCHITECTURE.md says what each floor owns,
//! and that a module imports only what is below it.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod auth;
pub mod config;

pub mod adapter;

mod backup;
mod diagnostics;
pub mod socketio;

pub mod pubsub;

pub mod api;
pub mod backend;
pub mod client_port;
mod dispatch;

pub mod app;
pub mod cli;

mod compat;
#[cfg(test)]
mod testing;

pub use app::{ServeError, Server, ServerBuilder};
pub use auth::jwt;
pub use cli::serve_config;
#[doc(hidden)]
pub use compat::*;
pub use config::ServeConfig;
pub use roomcast_engine::{Forbidden, Handshake};
pub use socketio::{
    Ack, Admission, Answer, Answers, Binary, Broadcast, Call, Code, Connect, ConnectNext, Event,
    EventNext, ExpiredSession, Extensions, Follow, FollowOptions, Followed, Io, Namespace,
    Namespaces, Operation, OperationError, Recovery, Refusal, Rejection, RemoteSocket, Reply,
    Revocation, ServerAnswers, Socket, Target, What, from_fn,
};
