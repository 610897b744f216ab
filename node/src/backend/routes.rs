//! Calls under way over one stream: who waits for each, and whether the other end may have read it.

use std::collections::HashMap;

use parking_lot::Mutex;
use roomcast_proto::api::{Done, done, from_backend, to_backend};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use roomcast_core::limits;

/// What comes back for a call.
#[derive(Debug)]
pub(super) struct Reply {
    /// The number by which whoever waits knows the call.
    pub(super) call: u64,
    pub(super) what: What,
}

/// See [`Reply`].
#[derive(Debug)]
pub(super) enum What {
    /// The backend's words.
    Message(from_backend::Message),
    /// The backend's window had no place in time.
    Overloaded,
    /// The backend is gone.
    Lost {
        /// It may have read the call.
        written: bool,
    },
}

/// Where replies go.
pub(super) type Replies = mpsc::Sender<Reply>;

/// Why a call was not opened; the backend surely has not read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unopened {
    /// Its window had no place in time.
    Overloaded,
    /// It is gone, or about to go.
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

/// Whether a backend must be told though nobody waits any more: what its state follows from. A
/// question or an event that was answered for it must not be handled late.
pub(super) fn is_told_anyway(message: &to_backend::Message) -> bool {
    use to_backend::Message;
    !matches!(message, Message::Admit(_) | Message::Event(_))
}

/// Whether more may come of a call behind this.
pub(super) fn goes_on(message: &from_backend::Message) -> bool {
    match message {
        from_backend::Message::Operation(_) => true,
        from_backend::Message::Done(done) => is_later(done),
        _ => false,
    }
}

/// Whether the call is over but for its answer.
pub(super) fn is_later(done: &Done) -> bool {
    matches!(done.outcome, Some(done::Outcome::Later(_)))
}

/// See the module's text.
#[derive(Debug, Default)]
pub(super) struct Routes {
    inner: Mutex<Inner>,
    /// A call has ended.
    closed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// The last number that was given.
    last: u64,
    open: HashMap<u64, Route>,
    ended: bool,
}

#[derive(Debug)]
struct Route {
    /// The number of whoever waits.
    call: u64,
    replies: Replies,
    written: bool,
    /// Its place in the window.
    place: Option<OwnedSemaphorePermit>,
    /// Only its answer is due, which may never come.
    late: bool,
}

impl Routes {
    /// A number for a call; `None` once the stream has ended.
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

    /// The call goes into the stream now; whether somebody still waits for it.
    pub(super) fn written(&self, number: u64) -> bool {
        let mut inner = self.inner.lock();
        let route = inner.open.get_mut(&number);
        route.map(|route| route.written = true).is_some()
    }

    /// Who waits for what the backend said of a call.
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

    /// Who waits for a call that is at work.
    fn at_work(&self, number: u64) -> Option<(u64, Replies)> {
        let inner = self.inner.lock();
        let route = inner.open.get(&number).filter(|route| !route.late)?;
        Some((route.call, route.replies.clone()))
    }

    /// The call is over but for its answer: it takes no place in the window any more, and nobody
    /// waits for its end.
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

    /// Ends a call; who waited for it.
    pub(super) fn close(&self, number: u64) -> Option<(u64, Replies)> {
        let route = self.inner.lock().open.remove(&number)?;
        self.closed.notify_waiters();
        Some((route.call, route.replies))
    }

    /// The stream has ended: what was open is lost, and everybody who waited is told.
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
                    tracing::trace!(call, "nobody waits for a call that was lost");
                }
            }
        });
    }

    /// Whether the stream has ended.
    pub(super) fn has_ended(&self) -> bool {
        self.inner.lock().ended
    }

    /// Calls that are at work.
    pub(super) fn count(&self) -> usize {
        let inner = self.inner.lock();
        inner.open.values().filter(|route| !route.late).count()
    }

    /// Waits until no call is at work, and a while longer for answers that are due.
    pub(super) async fn settled(&self) {
        self.until(|| self.count() == 0).await;
        let answered = self.until(|| self.inner.lock().open.is_empty());
        if timeout(limits::BACKEND_DRAIN_DEADLINE, answered)
            .await
            .is_err()
        {
            tracing::debug!("some late answers of a backend did not come in time");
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
