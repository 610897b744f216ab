//! The crate's errors, with one enum for each kind of operation.

use std::time::Duration;

use serde_json::Value;

use crate::state::{DisconnectReason, rejection_message};

/// A client or a socket could not be set up.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The endpoint list is empty.
    #[error("at least one endpoint is needed")]
    NoEndpoint,
    /// One endpoint cannot be used.
    #[error("endpoint {endpoint} {reason}")]
    Endpoint {
        /// The text as given.
        endpoint: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The namespace does not begin with `/`, or has a comma or a query.
    #[error("namespace {0:?} must begin with a slash and contain neither comma nor query")]
    Namespace(String),
    /// This client already has a socket in the namespace. A second socket needs a second client.
    #[error("this client already has a socket in namespace {0}")]
    NamespaceInUse(String),
    /// The auth value is not a JSON object, which the CONNECT payload must be.
    #[error("auth must be a JSON object")]
    AuthNotObject,
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
}

/// A socket is not connected, and does not reconnect automatically.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The server rejected the CONNECT with this payload.
    #[error("the server rejected the connection: {}", rejection_message(.0))]
    Rejected(Value),
    /// The server or the application disconnected the socket.
    #[error("the socket was disconnected: {0}")]
    Disconnected(DisconnectReason),
}

/// An emit was rejected locally, and nothing was sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EmitError {
    /// `emits_buffered_max` or `emit_bytes_buffered_max` is reached: the connection is down or
    /// slower than the application.
    #[error("{count} emits of {bytes} bytes are waiting to be sent, which is the limit")]
    BufferFull {
        /// Emits waiting.
        count: usize,
        /// Their bytes.
        bytes: usize,
    },
    /// A message exceeds the `maxPayload` that the server announced in the handshake.
    #[error("a message of {bytes} bytes is larger than the server's limit of {max}")]
    TooLarge {
        /// The largest single message of the emit.
        bytes: usize,
        /// The server's limit.
        max: usize,
    },
    /// Socket.IO reserves this event name.
    #[error("event name {0:?} is reserved")]
    ReservedName(String),
    /// The server or the application disconnected the socket, and `Socket::connect` has not been
    /// called since.
    #[error("the socket is disconnected")]
    Disconnected,
    /// The event arrived on a connection that has closed, so the server no longer waits for it.
    #[error("the connection that requested this acknowledgement has closed")]
    StaleAck,
}

/// No acknowledgement was received. The variant says whether the server may have acted on the emit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// The emit was rejected locally and was not sent.
    #[error("not sent: {0}")]
    Refused(#[from] EmitError),
    /// The timeout expired before the emit could be sent. It was removed from the queue.
    #[error("not sent within {0:?}")]
    NotSent(Duration),
    /// The emit was sent but not acknowledged in time. The outcome is unknown.
    #[error("not acknowledged within {0:?}, outcome unknown")]
    Timeout(Duration),
    /// The emit was sent, and then the connection was lost. The outcome is unknown.
    #[error("the connection was lost before the acknowledgement, outcome unknown")]
    UnknownOutcome,
    /// The socket was closed, or its user changed, before the emit was sent.
    #[error("not sent: the socket was closed")]
    Closed,
}

/// [`Socket::renew`](crate::Socket::renew) failed. The connection continues until the old token
/// expires.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RenewError {
    /// The server rejected the token.
    #[error("{code}: {message}")]
    Refused {
        /// A machine-readable code, for example `token_expired`.
        code: String,
        /// A human-readable explanation.
        message: String,
    },
    /// The request was not acknowledged.
    #[error(transparent)]
    Unanswered(#[from] AckError),
}

impl AckError {
    /// Whether the emit was definitely not sent, so that a retry is safe.
    pub fn is_surely_not_sent(&self) -> bool {
        match self {
            Self::Refused(_) | Self::NotSent(_) | Self::Closed => true,
            Self::Timeout(_) | Self::UnknownOutcome => false,
        }
    }
}
