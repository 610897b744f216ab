//! Async Rust client for Roomcast and other Socket.IO servers, over WebSocket or long-polling.
//!
//! ```no_run
//! use roomcast_client::{Client, SubscriptionError};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::builder(["ws://127.0.0.1:3001", "ws://127.0.0.1:3002"]).build()?;
//! let (socket, mut events) = client.subscribe("/").rooms(["lobby"]).open().await?;
//! events.ready().await?;
//! socket.pubsub().publish_with_retry("lobby", "chat", "hello").await?;
//! while let Some(item) = events.recv().await {
//!     match item {
//!         Ok(message) => println!("{} {:?}", message.name, message.args),
//!         Err(SubscriptionError::Gap(gap)) => println!("reload: {gap}"),
//!         Err(error) => return Err(error.into()),
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The client reconnects automatically, to the next endpoint in its list, and resumes its
//! sessions. Missed events are delivered once and in order, or the application receives a [`Gap`].
//!
//! - [`Client`]: the connection to a cluster.
//! - [`Auth`]: fixed or refreshed credentials.
//! - [`Socket`]: the sending side of a namespace, and its [`ConnectionState`].
//! - [`Subscription`] and [`Handlers`]: the receiving side, as a stream or as typed functions.
//! - [`Inbox`]: the receiving side without rooms and gaps, from [`Client::socket`].
//! - [`OffsetStore`]: continues a subscription after a restart.
//! - [`Pubsub`]: rooms, publishing, history and [`Presence`] on the server's built-in handler.

mod auth;
mod backoff;
mod client;
mod connection;
mod endpoint;
mod error;
mod event;
mod inbox;
mod offset;
mod options;
mod outgoing;
mod pubsub;
mod resume;
mod socket;
mod socket_core;
mod state;
mod subscription;
mod tls;
mod transport;
mod typed;
mod wire;

pub use auth::Auth;
pub use backoff::BackoffOptions;
pub use client::{Client, ClientBuilder};
pub use endpoint::{Endpoint, EndpointOrder};
pub use error::{AckError, ClientError, ConnectError, EmitError, RenewError};
pub use event::{Args, Event, Notice, Responder, ResumeToken};
pub use offset::Offset;
pub use options::{Acknowledgement, ClientOptions, SocketOptions};
pub use pubsub::{
    ErrorCode, History, HistoryQuery, JoinOptions, Joined, LoggedEvent, Member, Members,
    MembersQuery, Presence, PresenceMember, Publish, Published, Pubsub, PubsubError,
};
pub use socket::{AckPending, Inbox, Socket};
pub use state::{Connected, ConnectionState, DisconnectReason, ResumeReport};
pub use subscription::{
    Checkpoint, FileStore, Gap, HandlerResult, Handlers, Message, OffsetStore, Subscription,
    SubscriptionBuilder, SubscriptionError,
};
pub use tls::{CertificateError, Tls};
pub use transport::{Transport, Transports};
pub use typed::{Attachment, Meta, Sender};
