//! Moves a polling session to the node that received its WebSocket upgrade
//! (docs/internals/design.md, "Polling without stickiness").
//!
//! - `departure`: the old owner's side.
//! - `arrival`: the new owner's side.
//!
//! The old owner stops the session and hands over all of its state. After that, no request involves
//! the old owner. If the session cannot be handed over, the WebSocket's bytes are tunnelled to the
//! old owner instead.
//!
//! 1. After the client has confirmed the upgrade, the old owner waits until no work is in progress
//!    that only it can finish.
//! 2. The old owner stops every socket at a known position. It then hands over the whole
//!    connection: the unwritten frames, the heartbeat state, partly received packets and the
//!    handshake.
//! 3. The new node writes the frames and resumes each socket from its position.
//!
//! The client sees neither a CONNECT packet nor a new ID.
//!
//! - **All unwritten frames move**, and each socket's position is the one after those frames.
//!   Neither node has to distinguish what was written from what can be replayed.
//! - **A socket has no holder between its release and its attachment.** The old node stops the
//!   socket first, and the new node's resume is an ordinary entry. If the old node receives no
//!   confirmation that the socket is attached, it reports the session as away. Apply rejects that
//!   report if the resume came first. If both nodes held the socket even briefly, events would be
//!   delivered twice.

mod departure;

mod arrival;

use std::fmt;

use async_trait::async_trait;
use bytes::Bytes;
pub use departure::{Confirmed, RemoteProbe};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

pub use super::handler::Adopted;
pub use super::handover::{Departed, Left, MovingSession};
pub use super::heartbeat::Due;
use super::wire::Deflate;

/// The owner of a session that a local WebSocket is upgrading. Dropping it makes the owner abandon
/// the probe.
#[async_trait]
pub trait RemoteSession: Send {
    /// Announces that the WebSocket will use compression, which the owner needs for a tunnel.
    fn use_compression(&mut self, deflate: Deflate);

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

    /// Returns a future that asks the owner of a tunnelled session to drain it.
    fn drain_request(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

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
