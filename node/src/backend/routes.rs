//! The open calls of one stream: who waits for each, and whether the other end may have read it.

use std::collections::HashMap;

use parking_lot::Mutex;
use roomcast_proto::api::{Done, done, from_backend, to_backend};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use roomcast_core::limits;

/// A reply to a call.
#[derive(Debug)]
pub(super) struct Reply {
    /// The caller's own ID for the call.
    pub(super) call: u64,
    pub(super) what: What,
}

/// The content of a [`Reply`].
#[derive(Debug)]
pub(super) enum What {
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
pub(super) enum Unopened {
    /// The backend's window stayed full.
    Overloaded,
    /// The backend has disconnected or is about to.
    Gone,
}

impl From<Unopened> for What {
    fn from(unopened: Unopened) -> Self {
        match unopened {
            Unopened::Overloaded => Self::Overloaded,
            Unopened::Gone => Self::Lost { written: false },
        }
    }
}

/// Whether a message must be sent even if its caller has given up, because the backend's state
/// depends on it. An admission or event that has already failed for the client must not run late.
pub(super) fn is_told_anyway(message: &to_backend::Message) -> bool {
    use to_backend::Message;
    !matches!(message, Message::Admit(_) | Message::Event(_))
}

/// Whether the call stays open after this message.
pub(super) fn goes_on(message: &from_backend::Message) -> bool {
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
pub(super) struct Routes {
    inner: Mutex<Inner>,
    /// Notified when a call ends.
    closed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// The most recently assigned call ID.
    last: u64,
    open: HashMap<u64, Route>,
    ended: bool,
}

#[derive(Debug)]
struct Route {
    /// The caller's own ID for the call.
    call: u64,
    replies: Replies,
    written: bool,
    /// The call's permit in the window.
    place: Option<OwnedSemaphorePermit>,
    /// Only a deferred acknowledgement is pending. It may never arrive.
    late: bool,
}

impl Routes {
    /// Registers a call and returns its ID on the stream, or `None` if the stream has ended.
    pub(super) fn open(
        &self,
        call: u64,
        replies: Replies,
        place: Option<OwnedSemaphorePermit>,
    ) -> Option<u64> {
        let mut inner = self.inner.lock();
        if inner.ended {
            return None;
        }
        inner.last += 1;
        let number = inner.last;
        let route = Route {
            call,
            replies,
            written: false,
            place,
            late: false,
        };
        inner.open.insert(number, route);
        Some(number)
    }

    /// Marks a call as written to the stream. Returns whether its caller is still waiting.
    pub(super) fn written(&self, number: u64) -> bool {
        let mut inner = self.inner.lock();
        let route = inner.open.get_mut(&number);
        route.map(|route| route.written = true).is_some()
    }

    /// Returns the caller that waits for a backend's message, and updates the call's state.
    pub(super) fn waiting(
        &self,
        number: u64,
        said: &from_backend::Message,
    ) -> Option<(u64, Replies)> {
        match said {
            from_backend::Message::Operation(_) => self.at_work(number),
            from_backend::Message::Done(done) if is_later(done) => self.leave_open(number),
            _ => self.close(number),
        }
    }

    /// Returns the caller of a call that is still running.
    fn at_work(&self, number: u64) -> Option<(u64, Replies)> {
        let inner = self.inner.lock();
        let route = inner.open.get(&number).filter(|route| !route.late)?;
        Some((route.call, route.replies.clone()))
    }

    /// Marks a call as finished except for its acknowledgement. It releases its permit and no
    /// longer counts as running.
    fn leave_open(&self, number: u64) -> Option<(u64, Replies)> {
        let waiting = {
            let mut inner = self.inner.lock();
            let route = inner.open.get_mut(&number).filter(|route| !route.late)?;
            route.late = true;
            route.place = None;
            (route.call, route.replies.clone())
        };
        self.closed.notify_waiters();
        Some(waiting)
    }

    /// Closes a call and returns its caller.
    pub(super) fn close(&self, number: u64) -> Option<(u64, Replies)> {
        let route = self.inner.lock().open.remove(&number)?;
        self.closed.notify_waiters();
        Some((route.call, route.replies))
    }

    /// Ends the stream, and notifies the callers of all open calls that they are lost.
    pub(super) fn end(&self) {
        let lost: Vec<Route> = {
            let mut inner = self.inner.lock();
            inner.ended = true;
            inner.open.drain().map(|(_, route)| route).collect()
        };
        self.closed.notify_waiters();
        tokio::spawn(async move {
            for route in lost {
                let (call, written) = (route.call, route.written);
                let what = What::Lost { written };
                if route.replies.send(Reply { call, what }).await.is_err() {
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
        inner.open.values().filter(|route| !route.late).count()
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

    async fn until(&self, is_so: impl Fn() -> bool) {
        loop {
            let closed = self.closed.notified();
            tokio::pin!(closed);
            closed.as_mut().enable();
            if is_so() {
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
    async fn what_was_open_at_the_end_is_lost_once_and_says_whether_it_was_written() {
        let routes = Routes::default();
        let (replies, mut came) = mpsc::channel(4);
        let numbers: Vec<u64> = (10..13)
            .map(|call| routes.open(call, replies.clone(), None).unwrap())
            .collect();
        assert_eq!(routes.close(numbers[1]).map(|(call, _)| call), Some(11));
        assert!(routes.close(numbers[1]).is_none(), "once");
        assert!(!routes.written(numbers[1]), "nobody waits");
        assert!(routes.written(numbers[2]));
        routes.end();
        let mut fates = Vec::new();
        for _ in 0..2 {
            let reply = came.recv().await.unwrap();
            match reply.what {
                What::Lost { written } => fates.push((reply.call, written)),
                other => panic!("{other:?}"),
            }
        }
        fates.sort_unstable();
        assert_eq!(fates, [(10, false), (12, true)]);
        assert!(
            !routes.written(numbers[0]),
            "its client was told that it is not"
        );
        assert!(routes.open(1, replies, None).is_none(), "it has ended");
        routes.settled().await;
    }
}
