//! The queue before a group's proposer: what may wait in it, and what is refused.

use std::sync::Arc;

use prost::Message;
use roomcast_proto::command::{Op, op::Kind};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use super::completion::{Completion, Failure};
use roomcast_core::limits;
use roomcast_raft::ENTRY_BYTES_MAX;

const _: () = assert!(
    limits::OPERATION_BYTES_MAX + 64 * 1024 <= ENTRY_BYTES_MAX
        && limits::BATCH_BYTES_MAX <= limits::OPERATION_BYTES_MAX,
    "every batch must fit an entry"
);

/// An operation on its way to the proposer.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) op: Op,
    pub(crate) completion: Completion,
    /// When to tell the asker that it failed; none for what must happen sooner or later.
    pub(crate) deadline: Option<Instant>,
    /// Its share of the bytes that may wait; given back when it goes into a batch. None for what is
    /// small and bounded by the sockets.
    pub(crate) room: Option<OwnedSemaphorePermit>,
}

impl Submission {
    /// Of an operation that nobody waits for.
    fn unattended(kind: Kind) -> Self {
        Self {
            op: Op { kind: Some(kind) },
            completion: Completion::Nothing,
            deadline: None,
            room: None,
        }
    }
}

/// See the module's text.
#[derive(Debug)]
pub(crate) struct Submissions {
    queue: mpsc::Sender<Submission>,
    /// Bytes of operations that may still wait for a batch.
    room: Arc<Semaphore>,
}

impl Submissions {
    /// The queue, and the proposer's end of it.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Submission>) {
        let (queue, submitted) = mpsc::channel(limits::SUBMISSIONS_MAX);
        let room = Arc::new(Semaphore::new(limits::SUBMISSION_BYTES_MAX));
        (Self { queue, room }, submitted)
    }

    /// Queues an operation that somebody waits for. It fails at once when it is too large, or the
    /// queue is full.
    pub(crate) fn submit(&self, kind: Kind, completion: Completion) {
        let op = Op { kind: Some(kind) };
        let bytes = op.encoded_len();
        if bytes > limits::OPERATION_BYTES_MAX {
            completion.fail(Failure::TooLarge);
            return;
        }
        let bytes = u32::try_from(bytes).expect("below the limit");
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else {
            completion.fail(Failure::Overloaded);
            return;
        };
        let submission = Submission {
            op,
            completion,
            deadline: Some(Instant::now() + limits::OPERATION_DEADLINE),
            room: Some(room),
        };
        if let Err(error) = self.queue.try_send(submission) {
            error.into_inner().completion.fail(Failure::Overloaded);
        }
    }

    /// Queues an operation that nobody waits for, if there is room now.
    pub(crate) fn try_submit(&self, kind: Kind) -> bool {
        self.queue.try_send(Submission::unattended(kind)).is_ok()
    }

    /// Queues an operation that must happen sooner or later: waits for room instead of refusing.
    pub(crate) fn submit_surely(&self, kind: Kind) {
        let submission = Submission::unattended(kind);
        if let Err(mpsc::error::TrySendError::Full(submission)) = self.queue.try_send(submission) {
            let queue = self.queue.clone();
            tokio::spawn(async move {
                if queue.send(submission).await.is_err() {
                    tracing::debug!("the proposer has stopped: the lease will end the session");
                }
            });
        }
    }

    /// Whether nothing waits for the proposer.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.capacity() == self.queue.max_capacity()
    }
}
