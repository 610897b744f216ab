//! [`ConnectionState`]: the value of a socket's state watch.

use std::fmt;

use serde_json::Value;

use crate::event::{Connected, DisconnectReason};

/// The current state of a socket. See [`Socket::state`](crate::Socket::state).
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum ConnectionState {
    /// The client is connecting or reconnecting, and continues to try.
    Connecting {
        /// Why the previous connection or attempt failed. `None` during the first attempt.
        error: Option<String>,
    },
    /// The namespace is connected.
    Connected(Connected),
    /// The socket stays disconnected until [`Socket::connect`](crate::Socket::connect) is called.
    Disconnected(DisconnectReason),
    /// The server rejected the CONNECT with this payload, usually `{"message": …}`. There is no
    /// further attempt until [`Socket::connect`](crate::Socket::connect) is called.
    Rejected(Value),
}

impl fmt::Display for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connecting { error: None } => f.write_str("connecting"),
            Self::Connecting { error: Some(error) } => write!(f, "reconnecting: {error}"),
            Self::Connected(now) if now.recovered => {
                write!(f, "connected to {}, session recovered", now.endpoint)
            }
            Self::Connected(now) => write!(f, "connected to {}, new session", now.endpoint),
            Self::Disconnected(reason) => write!(f, "disconnected: {reason}"),
            Self::Rejected(data) => write!(f, "rejected: {}", rejection_message(data)),
        }
    }
}

/// The message in the payload of a connect error, or else the whole payload.
pub(crate) fn rejection_message(data: &Value) -> String {
    data["message"]
        .as_str()
        .map_or_else(|| data.to_string(), str::to_owned)
}
