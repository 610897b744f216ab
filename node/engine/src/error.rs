//! The errors of transports and of polling requests.

use std::io;

use roomcast_platform::memory::UploadRejected;
use roomcast_proto::websocket::FrameError;

use super::close::CloseReason;

/// Why a transport yields no more packets.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The client sent a close packet or a close frame.
    #[error("closed by the client")]
    ClosedByPeer,
    /// The client sent a close frame which says that it cannot accept a message.
    #[error("the client has rejected a message")]
    RejectedByPeer,
    /// The connection ended without a close packet or close frame.
    #[error("connection ended")]
    Ended,
    /// The connection failed.
    #[error("connection failed")]
    Io(#[from] io::Error),
    /// The client violated the transport protocol. The text names the rule.
    #[error("protocol violation: {0}")]
    Protocol(&'static str),
    /// A text frame was not UTF-8; WebSocket has a close code for that.
    #[error("text message is not valid UTF-8")]
    NotUtf8,
    /// A packet from the client cannot be decoded.
    #[error("packet cannot be decoded")]
    Packet(#[from] roomcast_proto::DecodeError),
    /// A message was larger than allowed.
    #[error("message exceeds the maximum payload size")]
    TooLarge,
}

impl From<FrameError> for TransportError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Violation(rule) => Self::Protocol(rule),
            FrameError::TooLarge => Self::TooLarge,
        }
    }
}

impl From<UploadRejected> for TransportError {
    fn from(_: UploadRejected) -> Self {
        Self::Io(io::ErrorKind::OutOfMemory.into())
    }
}

impl TransportError {
    /// The label for the protocol error metric, if the client is at fault.
    pub(crate) const fn error_label(&self) -> Option<&'static str> {
        match self {
            Self::Protocol(_) | Self::NotUtf8 => Some("websocket"),
            Self::Packet(_) => Some("engineio"),
            Self::TooLarge => Some("too_large"),
            Self::ClosedByPeer | Self::RejectedByPeer | Self::Ended | Self::Io(_) => None,
        }
    }

    /// Maps the error to the reason with which the session closes.
    #[must_use]
    pub fn close_reason(&self) -> CloseReason {
        match self {
            Self::ClosedByPeer | Self::RejectedByPeer => CloseReason::ClientClosed,
            Self::Ended => CloseReason::TransportClosed,
            Self::Io(error) if error.kind() == io::ErrorKind::OutOfMemory => {
                CloseReason::Overloaded
            }
            Self::Io(_) => CloseReason::TransportError,
            Self::NotUtf8 => CloseReason::NotUtf8,
            Self::Protocol(_) | Self::Packet(_) => CloseReason::ParseError,
            Self::TooLarge => CloseReason::TooLarge,
        }
    }
}

/// Why a polling request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The session does not exist or is closed.
    #[error("session is unknown")]
    Unknown,
    /// The session was upgraded to WebSocket.
    #[error("session has been upgraded")]
    Upgraded,
    /// Another request with the same method is in flight. The session is closed.
    #[error("another request of this session is in flight")]
    Overlap,
    /// A proxy retried the last GET after losing its response. The session is closed, and the
    /// client recovers.
    #[error("a polling GET was repeated")]
    Repeated,
    /// The request cannot be forwarded to the session's owner now: too many requests are being
    /// forwarded, or this node does not know its peers yet.
    #[error("this node cannot forward the request to the session's node now")]
    Overloaded,
}
