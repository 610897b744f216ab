//! Errors of pubsub operations and their stable wire codes.

use std::fmt;

use crate::error::{AckError, EmitError};

/// The code of a failed operation. Codes are stable, and unknown ones are kept as text.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCode {
    /// The request is malformed.
    Invalid,
    /// No handler knows the event.
    UnknownEvent,
    /// The permission policy does not allow the operation.
    Forbidden,
    /// The event with its attachments is larger than the limit.
    TooLarge,
    /// Too many requests.
    RateLimited,
    /// The server is overloaded.
    Overloaded,
    /// There is no leader or no connection. The request was not applied.
    Unavailable,
    /// The request may have been applied. Retry with the same idempotency key.
    UnknownOutcome,
    /// The idempotency key was already used with a different body.
    KeyReused,
    /// No response arrived in time.
    Timeout,
    /// A code that this client does not know.
    Other(String),
}

impl ErrorCode {
    /// The code as it appears on the wire.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Invalid => "invalid",
            Self::UnknownEvent => "unknown_event",
            Self::Forbidden => "forbidden",
            Self::TooLarge => "too_large",
            Self::RateLimited => "rate_limited",
            Self::Overloaded => "overloaded",
            Self::Unavailable => "unavailable",
            Self::UnknownOutcome => "unknown_outcome",
            Self::KeyReused => "key_reused",
            Self::Timeout => "timeout",
            Self::Other(code) => code,
        }
    }
}

impl From<&str> for ErrorCode {
    fn from(code: &str) -> Self {
        match code {
            "invalid" => Self::Invalid,
            "unknown_event" => Self::UnknownEvent,
            "forbidden" => Self::Forbidden,
            "too_large" => Self::TooLarge,
            "rate_limited" => Self::RateLimited,
            "overloaded" => Self::Overloaded,
            "unavailable" => Self::Unavailable,
            "unknown_outcome" => Self::UnknownOutcome,
            "key_reused" => Self::KeyReused,
            "timeout" => Self::Timeout,
            other => Self::Other(other.to_owned()),
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An operation failed, on the server or before reaching it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct PubsubError {
    /// A machine-readable code.
    pub code: ErrorCode,
    /// A human-readable explanation.
    pub message: String,
}

impl PubsubError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code, message }
    }

    /// Whether a retry can succeed. After [`ErrorCode::UnknownOutcome`], a publish without an
    /// idempotency key may be duplicated by a retry.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self.code,
            ErrorCode::RateLimited
                | ErrorCode::Overloaded
                | ErrorCode::Unavailable
                | ErrorCode::UnknownOutcome
                | ErrorCode::Timeout
        )
    }
}

impl From<AckError> for PubsubError {
    fn from(error: AckError) -> Self {
        let code = match &error {
            AckError::Refused(EmitError::TooLarge { .. }) => ErrorCode::TooLarge,
            AckError::Refused(EmitError::ReservedName(_)) => ErrorCode::Invalid,
            AckError::Refused(EmitError::BufferFull { .. }) => ErrorCode::Overloaded,
            AckError::Refused(_) | AckError::NotSent(_) | AckError::Closed => {
                ErrorCode::Unavailable
            }
            AckError::Timeout(_) | AckError::UnknownOutcome => ErrorCode::UnknownOutcome,
        };
        Self::new(code, error.to_string())
    }
}
