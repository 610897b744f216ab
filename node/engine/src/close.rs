//! Reasons for closing a session, with their WebSocket close codes and their texts for Socket.IO's
//! server-side `disconnect` event.

/// Why an Engine.IO session ended. The first reason given wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CloseReason {
    /// The client closed: an Engine.IO `1` packet or a WebSocket close frame.
    ClientClosed,
    /// The connection ended without a close packet or close frame.
    TransportClosed,
    /// Reading or writing the connection failed.
    TransportError,
    /// No PONG within the ping timeout.
    PingTimeout,
    /// The client violated the WebSocket or Engine.IO protocol.
    ParseError,
    /// The client violated the upper-layer protocol with a malformed or unexpected packet. The
    /// Node.js server reports both as "forced close".
    Violation,
    /// A text message from the client was not valid UTF-8, which has its own WebSocket close code.
    NotUtf8,
    /// A message was larger than `maxPayload`.
    TooLarge,
    /// The client connected to no namespace within the connect timeout.
    ConnectTimeout,
    /// The application closed the connection (`disconnect(true)`).
    ServerClosed,
    /// The node is shutting down; the session can resume elsewhere.
    Draining,
    /// The client did not keep up with its pending events. It recovers them from the log.
    SlowConsumer,
    /// A newer socket owns the session, or this node was detached from it.
    Fenced,
    /// The node cannot reach a quorum. Clients should reconnect to a node that can.
    NoQuorum,
    /// The node is out of some resource.
    Overloaded,
    /// The client's token expired.
    TokenExpired,
    /// The client's token was revoked.
    TokenRevoked,
    /// The session moved to another node, unnoticed by the client.
    Moved,
}

impl CloseReason {
    /// Every reason, for tables of counters.
    pub const ALL: [Self; 18] = [
        Self::ClientClosed,
        Self::TransportClosed,
        Self::TransportError,
        Self::PingTimeout,
        Self::ParseError,
        Self::Violation,
        Self::NotUtf8,
        Self::TooLarge,
        Self::ConnectTimeout,
        Self::ServerClosed,
        Self::Draining,
        Self::SlowConsumer,
        Self::Fenced,
        Self::NoQuorum,
        Self::Overloaded,
        Self::TokenExpired,
        Self::TokenRevoked,
        Self::Moved,
    ];

    /// Returns the WebSocket close code and reason. Codes from 4000 are specific to Roomcast
    /// (docs/internals/design.md, "How connections end"). When [`CloseReason::passes`] is true,
    /// only clients that opted in receive the code.
    #[must_use]
    pub const fn websocket(self) -> (u16, &'static str) {
        match self {
            Self::ClientClosed | Self::ServerClosed => (1000, ""),
            Self::TransportClosed | Self::TransportError | Self::Moved => (1001, "going away"),
            Self::PingTimeout => (1001, "ping timeout"),
            Self::ParseError => (1002, "parse error"),
            Self::Violation => (1002, "protocol violation"),
            Self::NotUtf8 => (1007, "not utf-8"),
            Self::TooLarge => (1009, ""),
            Self::ConnectTimeout => (1000, "connect timeout"),
            Self::Draining => (4001, "draining"),
            Self::SlowConsumer => (4002, "slow consumer"),
            Self::Fenced => (4003, "fenced"),
            Self::NoQuorum => (4004, "no quorum"),
            Self::Overloaded => (4005, "overloaded"),
            Self::TokenExpired => (4006, "token expired"),
            Self::TokenRevoked => (4007, "token revoked"),
        }
    }

    /// The reason passed to Socket.IO disconnect handlers, worded as in the Node.js server.
    #[must_use]
    pub const fn disconnect_reason(self) -> &'static str {
        match self {
            Self::ClientClosed | Self::TransportClosed => "transport close",
            Self::TransportError => "transport error",
            Self::PingTimeout => "ping timeout",
            Self::ParseError | Self::NotUtf8 => "parse error",
            Self::Violation => "forced close",
            Self::TooLarge => "transport error",
            Self::Draining => "server shutting down",
            Self::Moved => "transport moved",
            Self::ConnectTimeout
            | Self::ServerClosed
            | Self::SlowConsumer
            | Self::Fenced
            | Self::NoQuorum
            | Self::Overloaded
            | Self::TokenExpired
            | Self::TokenRevoked => "forced server close",
        }
    }

    /// The name used in logs and metric labels.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::ClientClosed => "client_closed",
            Self::TransportClosed => "transport_closed",
            Self::TransportError => "transport_error",
            Self::PingTimeout => "ping_timeout",
            Self::ParseError => "parse_error",
            Self::Violation => "violation",
            Self::NotUtf8 => "not_utf8",
            Self::TooLarge => "too_large",
            Self::ConnectTimeout => "connect_timeout",
            Self::ServerClosed => "server_closed",
            Self::Draining => "draining",
            Self::SlowConsumer => "slow_consumer",
            Self::Fenced => "fenced",
            Self::NoQuorum => "no_quorum",
            Self::Overloaded => "overloaded",
            Self::TokenExpired => "token_expired",
            Self::TokenRevoked => "token_revoked",
            Self::Moved => "moved",
        }
    }

    /// Whether the outbox is flushed before closing. Flushing to a client that is gone or does not
    /// read would only delay the close.
    #[must_use]
    pub(crate) const fn flushes(self) -> bool {
        !matches!(
            self,
            Self::ClientClosed
                | Self::TransportClosed
                | Self::TransportError
                | Self::PingTimeout
                | Self::SlowConsumer
                | Self::Moved
        )
    }

    /// Whether the client has closed the connection, or the connection has broken.
    pub(crate) const fn is_client_gone(self) -> bool {
        matches!(
            self,
            Self::ClientClosed | Self::TransportClosed | Self::TransportError
        )
    }

    /// Whether the connection can still carry a close frame.
    #[must_use]
    pub(crate) const fn can_notify_client(self) -> bool {
        !matches!(
            self,
            Self::TransportClosed | Self::TransportError | Self::Moved
        )
    }

    /// Whether the failure is temporary, so that the client should reconnect immediately.
    ///
    /// Unless the client opted in to close codes, such a close looks like a broken connection: TCP
    /// ends without a close frame, and a pending GET receives a 400 instead of packet `1`. After a
    /// clean close, the Java client stalls until the ping timeout and the .NET client stalls
    /// forever. The C++, Python and Rust clients may treat a clean close as final.
    #[must_use]
    pub const fn passes(self) -> bool {
        matches!(
            self,
            Self::PingTimeout
                | Self::ConnectTimeout
                | Self::Draining
                | Self::SlowConsumer
                | Self::Fenced
                | Self::NoQuorum
                | Self::Overloaded
                | Self::TokenExpired
                | Self::TokenRevoked
        )
    }

    /// Index into [`CloseReason::ALL`].
    #[must_use]
    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_codes_reasons_and_indexes_match_the_documentation() {
        for (i, reason) in CloseReason::ALL.iter().enumerate() {
            assert_eq!(reason.index(), i);
            assert!(
                reason.websocket().1.len() <= 123,
                "a close frame holds 125 bytes"
            );
        }
        assert_eq!(CloseReason::Draining.websocket(), (4001, "draining"));
        assert_eq!(
            CloseReason::TokenExpired.websocket(),
            (4006, "token expired")
        );
        assert_eq!(CloseReason::TooLarge.websocket().0, 1009);
        assert_eq!(
            CloseReason::Draining.disconnect_reason(),
            "server shutting down"
        );
    }
}
