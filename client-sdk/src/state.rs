//! [`ConnectionState`]: the value of a socket's state watch, and the details of each state.

use std::fmt;

use serde_json::Value;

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

/// The namespace was connected.
#[derive(Debug, Clone, PartialEq)]
pub struct Connected {
    /// The socket's id; also the name of its own room.
    pub id: String,
    /// Whether the previous session was recovered, with the same id and rooms and no missed events.
    pub recovered: bool,
    /// The server's report on the attempt to resume, if there was one.
    pub resume: Option<ResumeReport>,
    /// The endpoint that the client is connected to.
    pub endpoint: String,
}

/// The `resume` field of the server's CONNECT, sent after every attempt to resume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResumeReport {
    /// Whether the session was resumed.
    pub ok: bool,
    /// The position from which events follow.
    pub from: Option<String>,
    /// Why resuming failed: `unknown`, `expired`, `dropped`, `other_identity`, `invalid` or
    /// `limit`.
    pub reason: Option<String>,
}

/// Why a namespace was disconnected. The texts match the official client's where it has one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The server closed the transport. The fields come from its WebSocket close frame, if any.
    TransportClose {
        /// The close code. Roomcast's own codes are 4001 to 4007.
        code: Option<u16>,
        /// The close reason.
        word: String,
    },
    /// The transport failed.
    TransportError(String),
    /// No ping within the server's ping interval + ping timeout.
    PingTimeout,
    /// The server sent something that the protocol does not allow.
    ParseError(String),
    /// The server disconnected this socket. It does not reconnect automatically.
    ServerDisconnect,
    /// The application disconnected this socket or closed the client.
    ClientDisconnect,
    /// The application broke the connection on purpose, for a test.
    Cut,
    /// Another client connected with the name of this durable subscriber. This socket does not
    /// reconnect automatically.
    TakenOver,
    /// The server disconnected this socket for a specific reason: `namespace_closed` or
    /// `too_many_sessions`. It does not reconnect automatically.
    Excluded(String),
    /// The namespace is moving to another cluster. The socket reconnects until it has resumed.
    NamespaceMoving,
    /// Three connections in a row ended with this error at the same position of the session.
    /// An event probably exceeds a limit in `ClientOptions`. The socket keeps its session, but does
    /// not reconnect automatically.
    Undecodable(String),
    /// The node is older than this crate needs. The text names both versions. The socket keeps its
    /// session and its unsent events, but does not reconnect automatically.
    VersionMismatch(String),
}

impl DisconnectReason {
    /// Whether the socket stays disconnected until `Socket::connect` is called.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            Self::ServerDisconnect
                | Self::ClientDisconnect
                | Self::TakenOver
                | Self::Excluded(_)
                | Self::Undecodable(_)
                | Self::VersionMismatch(_)
        )
    }
}

impl fmt::Display for DisconnectReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TransportClose { code: None, .. } => f.write_str("transport close"),
            Self::TransportClose {
                code: Some(code),
                word,
            } => write!(f, "transport close ({code} {word})"),
            Self::TransportError(error) => write!(f, "transport error ({error})"),
            Self::PingTimeout => f.write_str("ping timeout"),
            Self::ParseError(error) => write!(f, "parse error ({error})"),
            Self::ServerDisconnect => f.write_str("io server disconnect"),
            Self::ClientDisconnect => f.write_str("io client disconnect"),
            Self::Excluded(reason) => write!(f, "io server disconnect ({reason})"),
            Self::NamespaceMoving => f.write_str("the namespace is moving to another cluster"),
            Self::Undecodable(error) => write!(f, "an event cannot be decoded ({error})"),
            Self::VersionMismatch(problem) => f.write_str(problem),
            Self::Cut => f.write_str("cut"),
            Self::TakenOver => f.write_str("taken over by a client with the same subscriber name"),
        }
    }
}
