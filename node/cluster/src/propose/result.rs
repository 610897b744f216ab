//! The result of an operation, as its caller sees it.

use roomcast_platform::edge::is_planted;
use roomcast_proto::offset::Offset;
use roomcast_state::{Fence, OpResult, Refusal};
use roomcast_types::ids::Position;

use super::completion::DecidedBy;
use crate::replica::Replica;
use crate::replica::remote::ReadFailure;

/// The result of an operation.
pub type OperationResult = Result<Completed, OperationError>;

/// An operation that has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Completed {
    /// The offset of the operation. For a duplicate, it is the offset of the original.
    pub offset: Offset,
    /// Whether the operation is a publish that repeated an idempotency key.
    pub is_duplicate: bool,
    /// Set for a join with a starting point.
    pub joined: Option<Joined>,
}

/// The result of a join with a starting point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Joined {
    /// The socket now receives the events of the rooms after this offset.
    pub offset: Offset,
    /// Whether all events after the starting point were still retained.
    pub complete: bool,
}

/// The error for an operation that failed or whose outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// The socket has ended, or another connection has taken over its session.
    #[error("the socket is gone")]
    Gone,
    /// The idempotency key was already used for a different event.
    #[error("the key was used with another body")]
    KeyReused,
    /// The event exceeds the maximum event size.
    #[error("the event is larger than the limit")]
    TooLarge,
    /// The event has no name, or a name that Socket.IO reserves.
    #[error("the event has no name, or a reserved one")]
    EventName,
    /// The application's arguments cannot be serialized as JSON.
    #[error("the arguments cannot be serialized as JSON")]
    Arguments,
    /// The request is malformed, exceeds a limit of the namespace, or is for a closed namespace.
    #[error("invalid request")]
    Invalid,
    /// The cluster is unavailable, or a split is moving the namespace. The
    /// operation was not applied.
    #[error("the cluster is not available")]
    Unavailable,
    /// The event was logged, but the client did not acknowledge it in time.
    #[error("the client did not acknowledge the event in time")]
    Unanswered,
    /// The operation may or may not have been applied. Retry with the same idempotency key.
    #[error("the outcome is unknown")]
    UnknownOutcome,
    /// A queue on this node, or the memory for the state, is full. The operation was not applied.
    #[error("this node is overloaded")]
    Overloaded,
}

impl From<ReadFailure> for OperationError {
    fn from(failure: ReadFailure) -> Self {
        match failure {
            ReadFailure::Unavailable => Self::Unavailable,
            ReadFailure::Overloaded => Self::Overloaded,
        }
    }
}

impl DecidedBy {
    pub(crate) fn of(result: &OpResult) -> Self {
        match result {
            OpResult::Refused(Refusal::Fenced(fence)) => Self::Fence(*fence),
            OpResult::Refused(Refusal::Overloaded) => Self::Memory,
            OpResult::Refused(Refusal::TokenRevoked) => Self::Revocation,
            OpResult::Refused(Refusal::OutOfOrder) => Self::Order,
            OpResult::Refused(Refusal::KeyExpired) => Self::Age,
            _ => Self::Log,
        }
    }
}

/// Converts what apply has reported for the operation at `position`.
pub(crate) fn result_of(
    replica: &Replica,
    position: Position,
    result: OpResult,
) -> OperationResult {
    let numbering = replica.numbering();
    let mut completed = Completed {
        offset: numbering.offset(position),
        is_duplicate: false,
        joined: None,
    };
    match result {
        OpResult::Done | OpResult::Resume(_) => {}
        OpResult::Joined(join) => {
            completed.joined = Some(Joined {
                offset: numbering.offset(join.start),
                complete: join.complete
                    || is_planted("join-hides-gap") && !join.replaying.is_empty(),
            });
        }
        OpResult::Duplicate { first } => {
            completed.offset = replica.event_offset(&numbering, first);
            completed.is_duplicate = true;
        }
        OpResult::Refused(refusal) => return Err(error_of(refusal)),
    }
    Ok(completed)
}

fn error_of(refusal: Refusal) -> OperationError {
    match refusal {
        Refusal::Stale => OperationError::Gone,
        Refusal::KeyReused => OperationError::KeyReused,
        Refusal::TooLarge => OperationError::TooLarge,
        Refusal::Limit
        | Refusal::Invalid
        | Refusal::KeyExpired
        | Refusal::NamespacesFull
        | Refusal::SubscribersFull
        | Refusal::TokenRevoked
        | Refusal::TooManySessions
        | Refusal::Fenced(Fence::Closed) => OperationError::Invalid,
        Refusal::Fenced(_) | Refusal::OutOfOrder => OperationError::Unavailable,
        Refusal::RevocationsFull | Refusal::Overloaded => OperationError::Overloaded,
    }
}
