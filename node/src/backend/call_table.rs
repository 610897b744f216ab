//! The open calls of one stream: who waits for each, and whether the other end may have read it.

use std::collections::HashMap;

use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_proto::api::{Done, done, from_backend, to_backend};
use roomcast_types::limits;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use super::budget::Held;

/// A reply to a call.
#[derive(Debug)]
pub(super) struct Reply {
    /// The caller's own ID for the call.
    pub(super) call: u64,
    pub(super) what: ReplyKind,
    _held: Held,
}

impl Reply {
    pub(super) fn new(call: u64, what: ReplyKind, held: Held) -> Self {
        Self {
            call,
            what,
            _held: held,
        }
    }
}

/// The content of a [`Reply`].
#[derive(Debug)]
pub(super) enum ReplyKind {
    /// A message from the backend.
    Message(from_backend::Message),
    /// The backend's window stayed full.
    Overloaded,
    /// The backend disconnected.
    Lost {
        /// The backend may have read the call.
        written: bool,
    },
}

/// The channel on which a caller receives replies.
pub(super) type Replies = mpsc::Sender<Reply>;

/// The reason why a call was not opened. The backend has not read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OpenError {
    /// The backend's window stayed full.
    Overloaded,
    /// The backend has disconnected or is about to.
    Gone,
}

impl From<OpenError> for ReplyKind {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Overloaded => Self::Overloaded,
            OpenError::Gone => Self::Lost { written: false },
        }
    }
}

/// Whether a message must be sent even if its caller has given up, because the backend's state
/// depends on it. An admission or event that has already failed for the client must not run late.
pub(super) fn must_always_send(message: &to_backend::Message) -> bool {
    use to_backend::Message;
    !matches!(message, Message::Admit(_) | Message::Event(_))
}

/// Whether the call stays open after this message.
pub(super) fn keeps_call_open(message: &from_backend::Message) -> bool {
    match message {
        from_backend::Message::Operation(_) => true,
        from_backend::Message::Done(done) => is_later(done),
        _ => false,
    }
}

/// Whether the call is finished except for a deferred acknowledgement.
pub(super) fn is_later(done: &Done) -> bool {
    matches!(done.outcome, Some(done::Outcome::Later(_)))
}

/// The table of open calls, keyed by their IDs on the stream.
#[derive(Debug, Default)]
pub(super) struct CallTable {
    inner: Mutex<Inner>,
    /// Notified when a call ends.
    closed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// The most recently assigned call ID.
    last: u64,
    open: HashMap<u64, PendingCall>,
    ended: bool,
}

#[derive(Debug)]
struct PendingCall {
    /// The caller's own ID for the call.
    call: u64,
    replies: Replies,
    written: bool,
    /// The call's permit in the window.
    permit: Option<OwnedSemaphorePermit>,
    /// Only a deferred acknowledgement is pending. It may never arrive.
    late: bool,
}

impl CallTable {
    /// Registers a call and returns its ID on the stream, or `None` if the stream has ended.
    pub(super) fn open(
        &self,
        call: u64,
        replies: Replies,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Option<u64> {
        let mut inner = self.inner.lock();
        if inner.ended {
            return None;
        }
        inner.last += 1;
        let number = inner.last;
        let pending = PendingCall {
            call,
            replies,
            written: false,
            permit,
            late: false,
        };
        inner.open.insert(number, pending);
        Some(number)
    }

    /// Marks a call as written to the stream. Returns whether its caller is still waiting.
    pub(super) fn written(&self, number: u64) -> bool {
        let mut inner = self.inner.lock();
        let pending = inner.open.get_mut(&number);
        pending.map(|pending| pending.written = true).is_some()
    }

    /// Returns the caller that waits for a backend's message, and updates the call's state.
    pub(super) fn waiting(
        &self,
        number: u64,
        message: &from_backend::Message,
    ) -> Option<(u64, Replies)> {
        match message {
            from_backend::Message::Operation(_) => self.running_caller(number),
            from_backend::Message::Done(done) if is_later(done) => self.leave_open(number),
            _ => self.close(number),
        }
    }

    /// Returns the caller of a call that is still running.
    fn running_caller(&self, number: u64) -> Option<(u64, Replies)> {
        let inner = self.inner.lock();
        let pending = inner.open.get(&number).filter(|pending| !pending.late)?;
        Some((pending.call, pending.replies.clone()))
    }

    /// Marks a call as finished except for its acknowledgement. It releases its permit and no
    /// longer counts as running.
    fn leave_open(&self, number: u64) -> Option<(u64, Replies)> {
        let waiting = {
            let mut inner = self.inner.lock();
            let pending = inner
                .open
                .get_mut(&number)
                .filter(|pending| !pending.late)?;
            pending.late = true;
            pending.permit = None;
            (pending.call, pending.replies.clone())
        };
        self.closed.notify_waiters();
        Some(waiting)
    }

    /// Closes a call and returns its caller.
    pub(super) fn close(&self, number: u64) -> Option<(u64, Replies)> {
        let pending = self.inner.lock().open.remove(&number)?;
        self.closed.notify_waiters();
        Some((pending.call, pending.replies))
    }

    /// Ends the stream, and notifies the callers of all open calls that they are lost.
    pub(super) fn end(&self) {
        let lost: Vec<PendingCall> = {
            let mut inner = self.inner.lock();
            inner.ended = true;
            inner.open.drain().map(|(_, pending)| pending).collect()
        };
        self.closed.notify_waiters();
        edge::spawn(async move {
            for pending in lost {
                let (call, written) = (pending.call, pending.written);
                let what = ReplyKind::Lost { written };
                if pending
                    .replies
                    .send(Reply::new(call, what, None))
                    .await
                    .is_err()
                {
                    tracing::trace!(call, "no caller is waiting for a lost call");
                }
            }
        });
    }

    /// Whether the stream has ended.
    pub(super) fn has_ended(&self) -> bool {
        self.inner.lock().ended
    }

    /// Returns the number of running calls.
    pub(super) fn count(&self) -> usize {
        let inner = self.inner.lock();
        inner.open.values().filter(|pending| !pending.late).count()
    }

    /// Waits until no call is running, then waits a limited time for deferred acknowledgements.
    pub(super) async fn settled(&self) {
        self.until(|| self.count() == 0).await;
        let answered = self.until(|| self.inner.lock().open.is_empty());
        if timeout(limits::BACKEND_DRAIN_DEADLINE, answered)
            .await
            .is_err()
        {
            tracing::debug!("some deferred acknowledgements of a backend did not arrive in time");
        }
    }

    /// Waits until `condition` holds, checking it whenever a call or the stream ends.
    pub(super) async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let closed = self.closed.notified();
            tokio::pin!(closed);
            closed.as_mut().enable();
            if condition() {
                return;
            }
            closed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_open_call_fails_once_at_the_end_and_reports_whether_it_was_sent() {
        let calls = CallTable::default();
        let (replies, mut received) = mpsc::channel(4);
        let numbers: Vec<u64> = (10..13)
            .map(|call| calls.open(call, replies.clone(), None).unwrap())
            .collect();
        assert_eq!(calls.close(numbers[1]).map(|(call, _)| call), Some(11));
        assert!(calls.close(numbers[1]).is_none(), "once");
        assert!(!calls.written(numbers[1]), "nobody waits");
        assert!(calls.written(numbers[2]));
        calls.end();
        let mut fates = Vec::new();
        for _ in 0..2 {
            let reply = received.recv().await.unwrap();
            match reply.what {
                ReplyKind::Lost { written } => fates.push((reply.call, written)),
                other => panic!("{other:?}"),
            }
        }
        fates.sort_unstable();
        assert_eq!(fates, [(10, false), (12, true)]);
        assert!(
            !calls.written(numbers[0]),
            "its client was told that it is not"
        );
        assert!(calls.open(1, replies, None).is_none(), "it has ended");
        calls.settled().await;
    }
}
