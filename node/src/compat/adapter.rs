//! The released items of `roomcast::adapter`.

pub use roomcast_cluster::compat::Start;
pub use roomcast_cluster::{
    Cluster as Adapter, Digest, Forwarder, Group, LocalSocket, OwnSettings, ServerAnswers,
    SettingInForce, SettingsMemory,
};
use roomcast_proto::offset::Offset;
use roomcast_state::compat::Refusal;

pub use crate::socketio::{Answer, Answers};

/// The outcome of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The operation was applied at this offset.
    Applied(Offset),
    /// The publish repeated an idempotency key. This is the offset of the original.
    Duplicate(Offset),
    /// The state machine rejected the operation.
    Refused(Refusal),
    /// The operation did not reach the Raft log, or its outcome is unknown.
    Failed(Failure),
}

/// Why an operation has no log position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// Not applied: no leader was available in time, or this node has no lease.
    Unavailable,
    /// The operation may or may not have been applied.
    UnknownOutcome,
    /// Not applied: a queue on this node is full.
    Overloaded,
    /// Not applied: the operation exceeds the maximum size of a log entry.
    TooLarge,
}
