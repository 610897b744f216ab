//! Lets resuming clients go before new ones when many connect at once, as after a node failure.
//!
//! Resuming clients have undelivered events, and their users were active a moment ago.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use roomcast_platform::limiter::{Limiter, User, table};
use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Counts the connects on this node that are waiting for the log.
#[derive(Debug)]
pub(crate) struct ConnectQueue {
    /// Each user's connects. A connect takes its share before it enters the queue.
    pub(crate) shares: Arc<Limiter<User>>,
    /// Each identity's connects that wait for a handler's decision, before the queue.
    pub(crate) admissions: Arc<Limiter<User>>,
    all: AtomicUsize,
    /// The connects that resume a session.
    resuming: AtomicUsize,
    /// Notified when the number of resumes has dropped to the threshold.
    few_resumes: Notify,
}

/// Counts one connect until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectGuard<'a>(&'a ConnectQueue);

/// Counts one resume until it is dropped.
#[derive(Debug)]
pub(crate) struct ResumeGuard<'a>(&'a ConnectQueue);

impl Default for ConnectQueue {
    fn default() -> Self {
        Self {
            shares: table::CONNECTS_PER_USER.limiter(),
            admissions: table::ADMISSIONS_PER_USER.limiter(),
            all: AtomicUsize::new(0),
            resuming: AtomicUsize::new(0),
            few_resumes: Notify::new(),
        }
    }
}

impl ConnectQueue {
    pub(crate) fn begin(&self) -> ConnectGuard<'_> {
        self.all.fetch_add(1, Relaxed);
        metrics::connecting().increment(1.0);
        ConnectGuard(self)
    }

    pub(crate) fn resuming(&self) -> ResumeGuard<'_> {
        self.resuming.fetch_add(1, Relaxed);
        ResumeGuard(self)
    }

    /// Whether further clients should use another node or retry later.
    pub(crate) fn is_full(&self) -> bool {
        self.all.load(Relaxed) >= limits::CONNECTING_MAX
    }

    /// Waits, with a timeout, until few resumes are in progress.
    pub(crate) async fn yield_to_resumes(&self) {
        let few_resumes = async {
            loop {
                let mut notified = pin!(self.few_resumes.notified());
                notified.as_mut().enable();
                if self.resuming.load(Relaxed) <= limits::RETURNING_CALM {
                    return;
                }
                notified.await;
            }
        };
        // After the timeout, the connect proceeds anyway.
        timeout(limits::NEWCOMER_WAIT_MAX, few_resumes).await.ok();
    }
}

impl Drop for ConnectGuard<'_> {
    fn drop(&mut self) {
        self.0.all.fetch_sub(1, Relaxed);
        metrics::connecting().decrement(1.0);
    }
}

impl Drop for ResumeGuard<'_> {
    fn drop(&mut self) {
        if self.0.resuming.fetch_sub(1, Relaxed) == limits::RETURNING_CALM + 1 {
            self.0.few_resumes.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_clients_yield_to_many_resuming_clients_for_a_limited_time() {
        let connect_queue = ConnectQueue::default();
        let mut resuming: Vec<_> = (0..limits::RETURNING_CALM)
            .map(|_| connect_queue.resuming())
            .collect();
        assert!(
            connect_queue.yield_to_resumes().now_or_never().is_some(),
            "few return"
        );
        resuming.push(connect_queue.resuming());
        let mut newcomer = pin!(connect_queue.yield_to_resumes());
        assert!(newcomer.as_mut().now_or_never().is_none());
        resuming.pop();
        assert!(newcomer.now_or_never().is_some());

        resuming.push(connect_queue.resuming());
        let began = Instant::now();
        connect_queue.yield_to_resumes().await;
        assert_eq!(began.elapsed(), limits::NEWCOMER_WAIT_MAX);
    }

    #[test]
    fn the_queue_is_full_at_the_limit_of_concurrent_connects() {
        let connect_queue = ConnectQueue::default();
        let under_way: Vec<_> = (0..limits::CONNECTING_MAX)
            .map(|_| connect_queue.begin())
            .collect();
        assert!(connect_queue.is_full());
        drop(under_way);
        assert!(!connect_queue.is_full());
    }
}
