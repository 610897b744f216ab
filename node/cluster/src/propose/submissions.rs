//! The bounded queue in front of a group's proposer.

use std::sync::Arc;

use prost::Message;
use roomcast_platform::edge;
use roomcast_platform::shares::Shares;
use roomcast_proto::command::{Op, op::Kind};
use roomcast_raft::ENTRY_BYTES_MAX;
use roomcast_types::limits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use super::completion::Completion;
use super::result::OperationError;

const _: () = assert!(
    limits::OPERATION_BYTES_MAX + 64 * 1024 <= ENTRY_BYTES_MAX
        && limits::BATCH_BYTES_MAX <= limits::OPERATION_BYTES_MAX,
    "every batch must fit an entry"
);

/// A queued operation.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) op: Op,
    pub(crate) completion: Completion,
    /// When to fail the operation; `None` if it must be applied eventually.
    pub(crate) deadline: Option<Instant>,
    /// The operation's share of the queue's byte limit, released when it enters a batch. `None` for
    /// small operations whose number is bounded by the number of sockets.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

impl Submission {
    /// A submission whose outcome no caller waits for.
    fn without_completion(kind: Kind) -> Self {
        Self {
            op: Op { kind: Some(kind) },
            completion: Completion::Nothing,
            deadline: None,
            permit: None,
        }
    }
}

/// The sending side of the queue.
#[derive(Debug)]
pub(crate) struct Submissions {
    queue: mpsc::Sender<Submission>,
    /// The remaining byte capacity of the queue.
    capacity: Arc<Semaphore>,
    /// Each user's part of the queue. Callers charge it and wait for it.
    pub(crate) shares: Arc<Shares>,
}

impl Submissions {
    /// Creates the queue and the proposer's receiver.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Submission>) {
        let (queue, submitted) = mpsc::channel(limits::SUBMISSIONS_MAX);
        let capacity = Arc::new(Semaphore::new(limits::SUBMISSION_BYTES_MAX));
        let shares = Shares::new("operations_per_user", limits::OPERATIONS_PER_USER_MAX);
        let submissions = Self {
            queue,
            capacity,
            shares,
        };
        (submissions, submitted)
    }

    /// Queues an operation with a completion. It fails immediately if it is too large or the queue
    /// is full.
    pub(crate) fn submit(&self, kind: Kind, completion: Completion) {
        let op = Op { kind: Some(kind) };
        let bytes = op.encoded_len();
        if bytes > limits::OPERATION_BYTES_MAX {
            completion.fail(OperationError::TooLarge);
            return;
        }
        let bytes = u32::try_from(bytes).expect("an operation within the size limit fits in a u32");
        let Ok(permit) = Arc::clone(&self.capacity).try_acquire_many_owned(bytes) else {
            completion.fail(OperationError::Overloaded);
            return;
        };
        let submission = Submission {
            op,
            completion,
            deadline: Some(Instant::now() + limits::OPERATION_DEADLINE),
            permit: Some(permit),
        };
        if let Err(error) = self.queue.try_send(submission) {
            error
                .into_inner()
                .completion
                .fail(OperationError::Overloaded);
        }
    }

    /// Queues an operation without a completion. Returns false if the queue is full.
    pub(crate) fn try_submit(&self, kind: Kind) -> bool {
        self.queue
            .try_send(Submission::without_completion(kind))
            .is_ok()
    }

    /// Queues an operation that must be applied eventually. If the queue is full, a background task
    /// waits for space.
    pub(crate) fn submit_reliably(&self, kind: Kind) {
        let submission = Submission::without_completion(kind);
        if let Err(mpsc::error::TrySendError::Full(submission)) = self.queue.try_send(submission) {
            let queue = self.queue.clone();
            edge::spawn(async move {
                if queue.send(submission).await.is_err() {
                    tracing::debug!(
                        "the proposer has stopped: lease expiry will disconnect the session"
                    );
                }
            });
        }
    }

    /// Whether the queue is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.capacity() == self.queue.max_capacity()
    }
}
