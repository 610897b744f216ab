//! Moves a polling session to the node that received its WebSocket upgrade
//! (docs/internals/design.md, "Polling without stickiness").
//!
//! - `departure`: the old owner's side.
//! - `arrival`: the new owner's side.
//!
//! The old owner stops the session and hands over all of its state. After that, no request involves
//! the old owner. If the session cannot be handed over, the WebSocket's bytes are tunnelled to the
//! old owner instead.

mod departure;

mod arrival;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
pub use departure::{Confirmed, RemoteProbe};
pub(crate) use departure::{Departure, depart};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use super::frames::Frames;
use super::handler::Handler;
use super::wire::Deflate;

/// A session in transit between two nodes.
#[derive(Debug)]
pub struct MovingSession {
    /// Frames not yet written, in order.
    pub unwritten: Vec<Arc<Frames>>,
    /// The next heartbeat deadline.
    pub due: Due,
    /// Whether the client has connected to a namespace.
    pub joined: bool,
    /// The upper layer's state, opaque to the engine.
    pub state: Bytes,
}

/// The next heartbeat deadline, relative to now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Time until the next PING.
    Ping(Duration),
    /// Time left for the PONG to an outstanding PING.
    Pong(Duration),
}

/// What a [`Handler`] hands over when its session moves.
#[derive(Debug)]
pub struct Departed {
    /// The state that the handler on the new owner needs.
    pub state: Bytes,
    /// A guard that ends the session if no node takes it over.
    pub left: Box<dyn Left>,
}

/// A guard for a session that was handed over but is not yet established on the new owner. Dropping
/// it ends the session as if its transport had closed.
pub trait Left: Send + fmt::Debug {
    /// Disarms the guard, because the new owner has taken over.
    fn taken(self: Box<Self>);
}

/// The upper layer's side of a session that moved to this node.
pub struct Adopted {
    /// The session's new handler.
    pub handler: Box<dyn Handler>,
    /// Resolves to true when the session is established here, or to false if that fails.
    pub in_place: BoxFuture<'static, bool>,
}

impl fmt::Debug for Adopted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Adopted").finish_non_exhaustive()
    }
}

/// The owner of a session that a local WebSocket is upgrading. Dropping it makes the owner abandon
/// the probe.
#[async_trait]
pub trait RemoteSession: Send {
    /// Announces that the WebSocket will use compression. Returns false if the owner could not
    /// serve that through a tunnel, in which case the handshake must not accept the extension.
    #[doc(hidden)]
    fn use_compression(&mut self, deflate: Deflate) -> bool {
        let _: Deflate = deflate;
        false
    }

    /// Tells the owner that the client's probe was answered.
    ///
    /// # Errors
    /// [`OwnerLost`].
    async fn probed(&mut self) -> Result<(), OwnerLost>;

    /// Tells the owner that the client confirmed, and returns the owner's decision.
    ///
    /// # Errors
    /// [`OwnerLost`].
    async fn confirmed(&mut self) -> Result<Taken, OwnerLost>;

    /// Tells the old owner that the session is established on this node.
    async fn in_place(self: Box<Self>);

    /// Tunnels the WebSocket to the owner, starting with `received`, until either side closes.
    async fn carry(self: Box<Self>, client: Carried);
}

/// The session's owner is unreachable or has abandoned the upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node that owns the session is unreachable or abandoned the upgrade")]
pub struct OwnerLost;

/// The owner's decision after a confirmed upgrade.
#[derive(Debug)]
pub enum Taken {
    /// The session moves to this node.
    Session(MovingSession),
    /// The session stays with its owner, and this node tunnels the WebSocket's bytes.
    Bytes,
}

/// A WebSocket that is tunnelled to another node.
pub struct Carried {
    /// From the client.
    pub read: Box<dyn AsyncRead + Send + Unpin>,
    /// To the client.
    pub write: Box<dyn AsyncWrite + Send + Unpin>,
    /// Bytes already read but not yet decoded.
    pub received: Bytes,
}

impl fmt::Debug for Carried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Carried").finish_non_exhaustive()
    }
}
