//! The error that a client gets for a rejected event: a fixed code and a message.

use std::borrow::Cow;

use bytes::Bytes;
use roomcast_platform::denials::{self, DenialKind, DeniedCaller};
use roomcast_platform::{metrics, printable};
use roomcast_state::Fence;
use roomcast_types::limits;
use serde_json::{Value, json};

use super::Answer;
use super::operation::OperationError;
use super::socket::event_context;

/// The code for a request without a known token.
const UNAUTHENTICATED: &str = "unauthenticated";

/// The reason that distinguishes a full state from a busy node. Both have the code `overloaded`.
pub(crate) const MEMORY_FULL: &str = "memory_full";

/// [`Refusal`] has no field for a reason, so this message identifies [`MEMORY_FULL`].
pub(crate) const MEMORY_FULL_MESSAGE: &str =
    "the namespace has used up its share of the cluster's memory";

/// The machine-readable reason why an event was rejected (docs/internals/design.md, "Errors").
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    /// The event's arguments are invalid.
    Invalid,
    /// The event has no handler.
    UnknownEvent,
    /// The client lacks the permission.
    Forbidden,
    /// The event exceeds the maximum event size.
    TooLarge,
    /// A queue or the memory for the state is full. The operation was not applied.
    Overloaded,
    /// The cluster is temporarily unavailable. The operation was not applied.
    Unavailable,
    /// The operation may or may not have been applied. Retry with the same idempotency key.
    UnknownOutcome,
    /// The idempotency key was already used for a different event.
    KeyReused,
    /// The operation timed out.
    Timeout,
    /// The handler failed.
    Internal,
    /// A code that the application defines.
    Other(&'static str),
}

impl Code {
    /// Whether the code reports a decision, rather than a failure that a retry may not meet.
    pub(crate) const fn is_deliberate(self) -> bool {
        !matches!(
            self,
            Self::Overloaded
                | Self::Unavailable
                | Self::UnknownOutcome
                | Self::Timeout
                | Self::Internal
        )
    }

    /// Returns the code as it appears on the wire and in metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::UnknownEvent => "unknown_event",
            Self::Forbidden => "forbidden",
            Self::TooLarge => "too_large",
            Self::Overloaded => "overloaded",
            Self::Unavailable => "unavailable",
            Self::UnknownOutcome => "unknown_outcome",
            Self::KeyReused => "key_reused",
            Self::Timeout => "timeout",
            Self::Internal => "internal",
            Self::Other(word) => word,
        }
    }
}

/// The error for a rejected event.
///
/// When an event handler returns it, a client that requested an acknowledgement gets
/// `{"ok":false,"error":{"code":"…","message":"…"}}`.
///
/// ```
/// use roomcast::{Code, Refusal};
///
/// fn check(bid: u32) -> Result<u32, Refusal> {
///     match bid {
///         0 => Err(Refusal::invalid("a bid must be at least 1")),
///         1_000.. => Err(Refusal::new(Code::Other("over_limit"), "a bid must be below 1,000")),
///         _ => Ok(bid),
///     }
/// }
/// assert_eq!(check(0).unwrap_err().code, Code::Invalid);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", code.word())]
pub struct Refusal {
    /// The machine-readable reason.
    pub code: Code,
    /// The human-readable explanation.
    pub message: Cow<'static, str>,
}

impl Refusal {
    /// Creates an error with a code and a message. A message above 2 KiB loses its middle.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: printable::shortened(message.into()),
        }
    }

    /// Creates an error with [`Code::Invalid`], for invalid arguments.
    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Invalid, message)
    }

    /// Creates an error with [`Code::Forbidden`], for a missing permission.
    pub fn forbidden(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Forbidden, message)
    }

    /// The error for a namespace that accepts no operations. A split is a temporary failure.
    pub(crate) fn fenced(fence: Fence) -> Self {
        let (code, message) = match fence {
            Fence::Closed => (Code::Other(fence.code()), "the namespace is closed"),
            Fence::Elsewhere => (Code::Unavailable, "the namespace belongs to another cell"),
            Fence::Leaving => (Code::Unavailable, "the namespace is moving to another cell"),
            _ => (Code::Unavailable, "the namespace is moving to this cell"),
        };
        Self::new(code, message)
    }

    /// The error for growth that the state has no memory for.
    pub(crate) fn memory_full() -> Self {
        Self::new(Code::Overloaded, MEMORY_FULL_MESSAGE)
    }

    pub(crate) fn token_revoked() -> Self {
        Self::new(Code::Other("token_revoked"), "the token was revoked")
    }

    pub(crate) fn out_of_order() -> Self {
        let message = "a publish in after_keys has not been applied";
        Self::new(Code::Other("out_of_order"), message)
    }

    pub(crate) fn key_expired() -> Self {
        let message = "the retry was not applied, because the cluster may have forgotten its key; \
            look for the event in the history, and raise keys_max or key_window";
        Self::new(Code::Other("key_expired"), message)
    }

    /// Whether a retry must go to another cell.
    pub(crate) fn needs_other_cell(&self) -> bool {
        [Fence::Leaving, Fence::Elsewhere]
            .map(Self::fenced)
            .contains(self)
    }

    /// The error for an event that has no handler.
    pub(crate) fn unknown_event(name: &str) -> Self {
        let name = printable::shortened(name.into());
        Self::new(Code::UnknownEvent, format!("unknown event {name:?}"))
    }

    /// The error for a handler that failed internally. It reveals no details.
    pub(crate) fn internal() -> Self {
        Self::new(Code::Internal, "the handler failed")
    }

    /// Counts the error and records it in the list of denials. It is also logged, for clients that
    /// requested no acknowledgement.
    pub(crate) fn count(&self) {
        let code = self.code.word();
        tracing::debug!(code, message = %self.message, "an event was rejected");
        metrics::refusals(code).increment(1);
        let (kind, caller) = match event_context::current() {
            Some(caller) => (DenialKind::Event, (&caller).into()),
            None => (DenialKind::Request, DeniedCaller::default()),
        };
        // A caller without a token has no identity to record.
        if code != UNAUTHENTICATED {
            denials::record(kind, caller, code, &self.message);
        }
    }

    /// Counts the error and encodes it as an acknowledgement.
    pub(crate) fn to_answer(&self) -> Answer {
        self.count();
        Answer {
            data: error_ack(self.code.word(), &self.message),
            attachments: Vec::new(),
        }
    }
}

/// Returns the machine-readable detail that every interface adds to an error.
pub(crate) fn error_reason(code: &str, message: &str) -> Option<&'static str> {
    (code == Code::Overloaded.word() && message == MEMORY_FULL_MESSAGE).then_some(MEMORY_FULL)
}

/// Returns the retry time that every interface adds to an error.
pub(crate) fn retry_after_ms(code: &str, message: &str) -> Option<u32> {
    let seconds = match error_reason(code, message) {
        Some(_) => limits::MEMORY_FULL_RETRY_AFTER_S,
        None => limits::RETRY_AFTER_S,
    };
    (code == Code::Overloaded.word()).then_some(seconds * 1000)
}

/// Returns the `error` object of an acknowledgement or an HTTP response.
pub(crate) fn error_json(code: &str, message: &str) -> Value {
    let mut error = json!({ "code": code, "message": message });
    if let Some(ms) = retry_after_ms(code, message) {
        error["retry_after_ms"] = ms.into();
    }
    if let Some(reason) = error_reason(code, message) {
        error["reason"] = reason.into();
    }
    error
}

/// Encodes an error acknowledgement. The code may be one that a backend defines.
pub(crate) fn error_ack(code: &str, message: &str) -> Bytes {
    let error = error_json(code, message);
    format!(r#"[{{"ok":false,"error":{error}}}]"#).into()
}

impl From<OperationError> for Refusal {
    fn from(error: OperationError) -> Self {
        let code = match error {
            // The connection that took the session over gets the acknowledgements. This transport
            // is closing.
            OperationError::Gone | OperationError::Unavailable => Code::Unavailable,
            OperationError::KeyReused => Code::KeyReused,
            OperationError::TooLarge => Code::TooLarge,
            OperationError::Invalid | OperationError::EventName => Code::Invalid,
            OperationError::Arguments => Code::Internal,
            OperationError::UnknownOutcome => Code::UnknownOutcome,
            OperationError::Overloaded => Code::Overloaded,
            OperationError::Unanswered => Code::Timeout,
        };
        Self::new(code, error.to_string())
    }
}

/// Unwraps a boxed [`Refusal`] from a `tower` layer, and maps a layer's timeout to `timeout`. Any
/// other error is logged, and the client gets `internal`.
impl From<tower::BoxError> for Refusal {
    fn from(error: tower::BoxError) -> Self {
        match error.downcast::<Self>() {
            Ok(refusal) => *refusal,
            Err(error) if error.is::<tower::timeout::error::Elapsed>() => {
                Self::new(Code::Timeout, "the handler took too long")
            }
            Err(error) => {
                tracing::warn!(error, "an event middleware failed");
                Self::internal()
            }
        }
    }
}
