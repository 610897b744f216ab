//! The action that runs on this node once the result of an operation is known.
//!
//! The fan-out runs each completion in log order, at the operation's position among the effects.

use std::fmt;
use std::sync::Arc;

use roomcast_engine::SessionHandle;
use roomcast_platform::admission::RunningWork;
use roomcast_proto::peer::{MovedChannel, SenderRooms};
use roomcast_state::{Refusal, ResumeRefusal};
use roomcast_types::ids::{Pid, SocketId};
use tokio::sync::oneshot;

use super::result::{OperationError, OperationResult};
use crate::socket::{LocalSocket, PendingAck};

/// Executed when the outcome of an operation is known.
pub enum Completion {
    /// A connect or resume: makes the socket live on this node.
    Attach(Box<Attach>),
    /// A callback, for any other operation. It runs in the fan-out task, so it MUST be short and
    /// never block.
    Call(Box<dyn FnOnce(OperationResult, DecidedBy) + Send>),
    /// No caller waits for the outcome.
    Nothing,
}

/// Where the result of an operation comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecidedBy {
    /// Apply. The caller's later operations may be in the log already.
    Log,
    /// Apply, which has rejected the operation because of its namespace's fence.
    Fence(roomcast_state::Fence),
    /// Apply, which has rejected the operation because the state has no memory for it.
    Memory,
    /// Apply, which has rejected the operation because its token was revoked.
    Revocation,
    /// Apply, which has rejected a publish because one of its predecessors is missing.
    Order,
    /// Apply, which has rejected a retry because its key may have been forgotten.
    Age,
    /// This node, which has rejected the operation or has stopped waiting for it.
    Node,
}

impl fmt::Debug for Completion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Attach(_) => "Attach",
            Self::Call(_) => "Call",
            Self::Nothing => "Nothing",
        })
    }
}

impl Completion {
    /// Keeps `work` until the callback runs.
    pub(super) fn holding(self, work: Option<RunningWork>) -> Self {
        match (self, work) {
            (Self::Call(call), Some(work)) => Self::Call(Box::new(move |result, by| {
                drop(work);
                call(result, by);
            })),
            (other, _) => other,
        }
    }

    /// Completes with a failure.
    pub(crate) fn fail(self, failure: OperationError) {
        match self {
            Self::Attach(attach) => {
                attach.finish(Attached::Failed(failure));
            }
            Self::Call(call) => call(Err(failure), DecidedBy::Node),
            Self::Nothing => {}
        }
    }
}

/// What the fan-out needs to make a socket live.
#[derive(Debug)]
pub struct Attach {
    pub session: SessionHandle,
    pub namespace: Arc<str>,
    pub identity: Option<Arc<str>>,
    pub recoverable: bool,
    pub resumable: bool,
    /// Set if the client receives event metadata.
    pub meta: Option<SenderRooms>,
    /// Whether the policy file applies to the socket.
    pub has_policy: bool,
    pub pid: Pid,
    /// The id of a new socket. For a resume, the id comes with the result.
    pub id: Option<SocketId>,
    /// What the client receives first.
    pub opening: Opening,
    pub reply: oneshot::Sender<Attached>,
}

/// How a socket begins on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Opening {
    /// The client receives CONNECT, possibly after a failed resume.
    Connect {
        /// Why the resume was rejected.
        resume_rejection: Option<ResumeRefusal>,
        /// Whether CONNECT waits until the socket's backend knows the socket.
        is_gated: bool,
        /// Whether the client connects as a durable subscriber.
        is_subscriber: bool,
        /// Whether CONNECT has a marker in place of a `pid`.
        has_marker: bool,
        /// Whether the client has named rooms, and needs to know which of them it is in.
        names_rooms: bool,
        /// Whether the connect takes the place of a `join` of such rooms.
        joins_rooms: bool,
    },
    /// The connection moved here. The client already received CONNECT from the previous node.
    Moved {
        /// The ack requests that the client has not acknowledged, oldest first.
        pending_acks: Vec<PendingAck>,
        /// The socket's channel, with the instance name of its backend.
        channel: Option<(Arc<str>, MovedChannel)>,
    },
}

/// The result of an attach.
#[derive(Debug)]
pub enum Attached {
    /// The socket is live; its CONNECT is in the outbox.
    Socket {
        socket: Arc<LocalSocket>,
        recovered: bool,
    },
    /// The resume was rejected, so the client starts a new session.
    NotRecovered(ResumeRefusal),
    /// The state machine rejected the connect.
    Refused(Refusal),
    /// The connect or resume has no outcome in the log.
    Failed(OperationError),
}

impl Attach {
    /// Sends the result to the connection. Returns false if the connection stopped waiting.
    pub(crate) fn finish(self, attached: Attached) -> bool {
        self.reply.send(attached).is_ok()
    }
}
