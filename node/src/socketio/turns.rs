//! Lets resuming clients go before new ones when many connect at once, as after a node failure.
//!
//! Resuming clients have undelivered events, and their users were active a moment ago.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::Notify;
use tokio::time::timeout;

use roomcast_base::metrics;
use roomcast_core::limits;

/// Counts the connects on this node that are waiting for the log.
#[derive(Debug, Default)]
pub(super) struct Turns {
    all: AtomicUsize,
    /// The connects that resume a session.
    returning: AtomicUsize,
    /// Notified when the number of resumes has dropped to the threshold.
    calm: Notify,
}

/// Counts one connect until it is dropped.
#[derive(Debug)]
pub(super) struct Turn<'a>(&'a Turns);

/// Counts one resume until it is dropped.
#[derive(Debug)]
pub(super) struct Returning<'a>(&'a Turns);

impl Turns {
    pub(super) fn begin(&self) -> Turn<'_> {
        self.all.fetch_add(1, Relaxed);
        metrics::connecting().increment(1.0);
        Turn(self)
    }

    pub(super) fn returning(&self) -> Returning<'_> {
        self.returning.fetch_add(1, Relaxed);
        Returning(self)
    }

    /// Whether further clients should use another node or retry later.
    pub(super) fn is_full(&self) -> bool {
        self.all.load(Relaxed) >= limits::CONNECTING_MAX
    }

    /// Waits, with a timeout, until few resumes are in progress.
    pub(super) async fn after_the_returning(&self) {
        let calm = async {
            loop {
                let mut told = pin!(self.calm.notified());
                told.as_mut().enable();
                if self.returning.load(Relaxed) <= limits::RETURNING_CALM {
                    return;
                }
                told.await;
            }
        };
        // After the timeout, the connect proceeds anyway.
        timeout(limits::NEWCOMER_WAIT_MAX, calm).await.ok();
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.all.fetch_sub(1, Relaxed);
        metrics::connecting().decrement(1.0);
    }
}

impl Drop for Returning<'_> {
    fn drop(&mut self) {
        if self.0.returning.fetch_sub(1, Relaxed) == limits::RETURNING_CALM + 1 {
            self.0.calm.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn newcomers_wait_for_many_that_return_but_not_for_ever() {
        let turns = Turns::default();
        let mut returning: Vec<_> = (0..limits::RETURNING_CALM)
            .map(|_| turns.returning())
            .collect();
        assert!(
            turns.after_the_returning().now_or_never().is_some(),
            "few return"
        );
        returning.push(turns.returning());
        let mut newcomer = pin!(turns.after_the_returning());
        assert!(newcomer.as_mut().now_or_never().is_none());
        returning.pop();
        assert!(newcomer.now_or_never().is_some());

        returning.push(turns.returning());
        let began = Instant::now();
        turns.after_the_returning().await;
        assert_eq!(began.elapsed(), limits::NEWCOMER_WAIT_MAX);
    }

    #[test]
    fn a_node_is_full_while_too_many_connect() {
        let turns = Turns::default();
        let under_way: Vec<_> = (0..limits::CONNECTING_MAX).map(|_| turns.begin()).collect();
        assert!(turns.is_full());
        drop(under_way);
        assert!(!turns.is_full());
    }
}
