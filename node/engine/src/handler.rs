//! What this floor calls upward: who may open a session, and what happens to its messages.

use std::fmt;
use std::future::ready;
use std::net::SocketAddr;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::HeaderMap;

use super::close::CloseReason;
pub use super::headers::HEADERS_KEPT;
use super::headers::kept;
use super::moving::{Adopted, Departed};
use super::session::SessionHandle;

/// A message of the client, without its Engine.IO type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// Text; valid UTF-8. Holds exactly its own memory: keeping it pins nothing else.
    Text(Bytes),
    /// Bytes. Holds exactly its own memory.
    Binary(Bytes),
}

impl Message {
    /// Bytes of the message.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Text(bytes) | Self::Binary(bytes) => bytes.len(),
        }
    }

    /// Whether the message has none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The upper floor's side of one session. Its calls come from the session's task, one at a time.
#[async_trait]
pub trait Handler: Send {
    /// A message arrived. While this runs nothing more is read from the client (backpressure);
    /// writing and the heartbeat go on. When the session ends meanwhile, this is dropped at an
    /// await and [`Handler::on_close`] follows.
    ///
    /// # Errors
    /// The reason to end the session with.
    async fn on_message(&mut self, message: Message) -> Result<(), CloseReason>;

    /// A PONG proved that the first `message_count` messages pushed to this session have arrived
    /// (see [`SessionHandle::pushed_count`]).
    ///
    /// # Errors
    /// The reason to end the session with.
    async fn on_arrived(&mut self, message_count: u64) -> Result<(), CloseReason> {
        let _: u64 = message_count;
        Ok(())
    }

    /// Gives the session's upper half up, to go on at another node: waits until nothing is under
    /// way for it (the caller bounds that), then stops everything in one step. Once it has, no
    /// other call follows, [`Handler::on_close`] neither. `None`: the session goes on here. While
    /// this runs nothing is read or written; dropped at an await, it has changed nothing.
    async fn depart(&mut self) -> Option<Departed> {
        None
    }

    /// Whether nothing is under way for the session that only this node can finish: a node that
    /// ends waits for such a moment, so that no answer is lost.
    fn is_quiet(&self) -> bool {
        true
    }

    /// The session ended; called exactly once, last, beside the flush and the close of the
    /// transport. Must come to an end: the session's task waits for it.
    async fn on_close(&mut self, reason: CloseReason);
}

/// Decides about new sessions and gives each its handler.
pub trait Acceptor: Send + Sync {
    /// Whether the node takes sessions now; asked of every well-formed handshake.
    ///
    /// # Errors
    /// What passes by itself (no quorum, overload): 503, and the client comes again.
    fn admit(&self) -> Result<(), Refused>;

    /// Whether this client may have a session: its origin, for example.
    ///
    /// # Errors
    /// What only the user can cure: 403 with these words, code 4 of the reference.
    fn authorize(&self, handshake: &Handshake) -> Result<(), Forbidden> {
        let _: &Handshake = handshake;
        Ok(())
    }

    /// As [`Acceptor::authorize`], which it asks, for those who have to wait for an answer. Also
    /// what headers the answer to the handshake gets.
    ///
    /// # Errors
    /// The same, or what passes by itself.
    fn allow<'a>(&'a self, handshake: &'a Handshake) -> BoxFuture<'a, Result<HeaderMap, Denied>> {
        let authorized = self.authorize(handshake);
        let allowed = authorized.map(|()| HeaderMap::new());
        ready(allowed.map_err(Denied::from)).boxed()
    }

    /// Bytes of the largest message of a session that opens now, where the configuration says
    /// `configured`.
    fn max_payload(&self, configured: usize) -> usize {
        configured
    }

    /// A session is open; its OPEN packet is already in the outbox.
    fn open(&self, handshake: Handshake, session: SessionHandle) -> Box<dyn Handler>;

    /// A session that another node's handler gave up goes on here; what was not written there is
    /// already in the outbox. `None` when `state` is not understood.
    fn adopt(&self, state: Bytes, session: SessionHandle) -> Option<Adopted> {
        let _: (Bytes, SessionHandle) = (state, session);
        None
    }
}

/// A handshake refused for now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refused {
    /// Seconds for `Retry-After`.
    pub retry_after_s: u32,
    /// For the body and the log; the client's user may see it.
    pub reason: String,
}

/// A handshake refused for good.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Forbidden {
    /// The message of the answer.
    pub message: String,
}

/// A handshake that gets no session.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The client is refused for good.
    #[error(transparent)]
    Forbidden(#[from] Forbidden),
    /// The client is refused for now, and may come again.
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// What is known of a client when its session opens. May hold secrets (query, `authorization`,
/// `cookie`): the upper floor keeps what it needs and drops the rest; `Debug` shows no values.
#[derive(Clone)]
pub struct Handshake {
    /// Query parameters in their order, decoded, without `EIO`, `transport` and `sid`.
    pub query: Vec<(String, String)>,
    /// The headers of the request, without those of the connection alone, within
    /// [`roomcast_core::limits::HANDSHAKE_HEADER_BYTES_MAX`]. Those of [`HEADERS_KEPT`] come first, then
    /// the others in their order; what is beyond is left out and counted.
    pub headers: HeaderMap,
    /// Where the client is: the other end of the TCP connection, or what a trusted proxy says. The
    /// port is 0 when the proxy does not tell it.
    pub remote: SocketAddr,
}

impl Handshake {
    /// Keeps the headers of a request that say something of its client.
    pub fn new(mut query: Vec<(String, String)>, headers: &HeaderMap, remote: SocketAddr) -> Self {
        // It is kept for as long as its connection.
        query.shrink_to_fit();
        Self {
            query,
            headers: kept(headers),
            remote,
        }
    }

    /// The first query parameter of this name.
    #[must_use]
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }

    /// The first value of a kept header, when it is text in UTF-8.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let value = self.headers.get(name)?;
        std::str::from_utf8(value.as_bytes()).ok()
    }
}

impl fmt::Debug for Handshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.query.iter().map(|(name, _)| name.as_str()).collect();
        f.debug_struct("Handshake")
            .field("query", &names)
            .field("headers", &self.headers.keys().collect::<Vec<_>>())
            .field("remote", &self.remote)
            .finish()
    }
}
