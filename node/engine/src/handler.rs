//! The traits that the upper layer implements to admit sessions and handle their messages.

use std::fmt;
use std::future::ready;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::HeaderMap;

use super::close::CloseReason;
use super::handover::Departed;
use super::handshake::Handshake;
use super::session::SessionHandle;

/// A message from the client, without its Engine.IO type digit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Valid UTF-8. It has its own allocation, so keeping it pins no read buffer.
    Text(Bytes),
    /// Binary data, also in its own allocation.
    Binary(Bytes),
}

impl Message {
    /// The length in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Text(bytes) | Self::Binary(bytes) => bytes.len(),
        }
    }

    /// Whether the length is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The upper layer's side of one session. The session task calls its methods one at a time.
#[async_trait]
pub trait Handler: Send {
    /// Handles a message. Nothing is read from the client during this call (backpressure), but
    /// writes and the heartbeat continue. If the session closes meanwhile, the future is dropped
    /// and [`Handler::on_close`] is called.
    ///
    /// # Errors
    /// The reason to close the session with.
    async fn on_message(&mut self, message: Message) -> Result<(), CloseReason>;

    /// Returns true once if the last message does not count towards the limit on events.
    fn take_exemption(&mut self) -> bool {
        false
    }

    /// Called when a PONG proves that the client received the first `message_count` messages pushed
    /// to this session (see [`SessionHandle::pushed_count`]).
    ///
    /// # Errors
    /// The reason to close the session with.
    async fn on_arrived(&mut self, message_count: u64) -> Result<(), CloseReason> {
        let _: u64 = message_count;
        Ok(())
    }

    /// Hands over the upper layer's state, so that the session can move to another node.
    ///
    /// Waits until no work is in flight (the caller applies a timeout), then stops in one step.
    /// After a handover no other method is called, not even [`Handler::on_close`]. `None` keeps the
    /// session on this node. Nothing is read or written during this call. Cancel safe.
    async fn depart(&mut self) -> Option<Departed> {
        None
    }

    /// Whether the session has no work in flight that only this node can finish. A draining node
    /// waits for this, so that no acknowledgement is lost.
    fn is_quiet(&self) -> bool {
        true
    }

    /// Whether messages that `on_message` has accepted are still being handled.
    fn has_backlog(&self) -> bool {
        false
    }

    /// Called exactly once, as the last call, while the transport is flushed and closed. Must
    /// return eventually, because the session task waits for it.
    async fn on_close(&mut self, reason: CloseReason);
}

/// Admits new sessions and creates their handlers.
pub trait Acceptor: Send + Sync {
    /// Checks whether the node accepts sessions now. Called for every well-formed handshake.
    ///
    /// # Errors
    /// A temporary failure (no quorum, overload). The client receives a 503 and retries.
    fn admit(&self) -> Result<(), Refused>;

    /// Checks whether this client may open a session, for example by its origin.
    ///
    /// # Errors
    /// A permanent rejection. The client receives a 403 with the message and Engine.IO code 4.
    fn authorize(&self, handshake: &Handshake) -> Result<(), Forbidden> {
        let _: &Handshake = handshake;
        Ok(())
    }

    /// The asynchronous form of [`Acceptor::authorize`], which it calls by default. Returns extra
    /// headers for the handshake response.
    ///
    /// # Errors
    /// A permanent or a temporary rejection.
    fn allow<'a>(&'a self, handshake: &'a Handshake) -> BoxFuture<'a, Result<HeaderMap, Denied>> {
        let authorized = self.authorize(handshake);
        let allowed = authorized.map(|()| HeaderMap::new());
        ready(allowed.map_err(Denied::from)).boxed()
    }

    /// Returns the maximum message size in bytes for a new session, given the configured limit.
    fn max_payload(&self, configured: usize) -> usize {
        configured
    }

    /// Creates the handler for a new session, whose OPEN packet is already in the outbox.
    fn open(&self, handshake: Handshake, session: SessionHandle) -> Box<dyn Handler>;

    /// Creates the handler for a session that moved here. Frames that the old owner did not write
    /// are already in the outbox. Returns `None` if `state` cannot be decoded.
    fn adopt(&self, state: Bytes, session: SessionHandle) -> Option<Adopted> {
        let _: (Bytes, SessionHandle) = (state, session);
        None
    }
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

/// A temporary rejection of a handshake.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refused {
    /// Seconds for `Retry-After`.
    pub retry_after_s: u32,
    /// Text for the response body and the log. End users may see it.
    pub reason: String,
}

/// A permanent rejection of a handshake.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Forbidden {
    /// The message in the response.
    pub message: String,
}

/// A temporary or permanent rejection of a handshake.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The rejection is permanent.
    #[error(transparent)]
    Forbidden(#[from] Forbidden),
    /// The rejection is temporary, and the client may retry.
    #[error(transparent)]
    Refused(#[from] Refused),
}
