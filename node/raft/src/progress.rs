//! Reports what a node is waiting for, so that a slow start or catch-up does not seem to hang.

use std::pin::pin;
use std::time::Duration;

use crate::peers::Waits;

const REPORT_EVERY: Duration = Duration::from_secs(5);

/// The pause between two rounds of requests, while a node waits for its peers.
pub(crate) const ROUND: Duration = Duration::from_millis(200);

/// The reason for waiting is logged when it changes, and again after this many rounds.
const REPEAT_ROUNDS: u32 = 50;

/// Runs one step of the start, and periodically logs the progress that `what` describes.
pub(crate) async fn with_progress<T>(
    waits: &Waits,
    what: impl Fn() -> String,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    waits.set(&what());
    loop {
        match tokio::time::timeout(REPORT_EVERY, work.as_mut()).await {
            Ok(done) => return done,
            Err(_) => {
                let what = what();
                waits.set(&what);
                tracing::info!(what, "waiting for");
            }
        }
    }
}

/// Logs what a node is waiting for, at a limited rate.
#[derive(Debug, Default)]
pub(crate) struct WaitReporter {
    /// Publishes the reason to status requests.
    waits: Waits,
    /// The reason that was logged last.
    what: String,
    /// Rounds since then.
    rounds: u32,
}

impl WaitReporter {
    pub(crate) fn new(waits: Waits) -> Self {
        Self {
            waits,
            ..Self::default()
        }
    }

    pub(crate) fn set_reason(&mut self, what: String) {
        self.rounds += 1;
        if self.what != what || self.rounds >= REPEAT_ROUNDS {
            tracing::info!(what, "waiting for");
            self.waits.set(&what);
            self.what = what;
            self.rounds = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn startup_progress_is_updated_periodically() {
        let (waits, at) = (Waits::default(), AtomicU64::new(0));
        let steps = async {
            assert_eq!(waits.what(), "entry 0");
            at.store(7, Ordering::Relaxed);
            tokio::time::sleep(REPORT_EVERY * 3 / 2).await;
            waits.what()
        };
        let what = || format!("entry {}", at.load(Ordering::Relaxed));
        assert_eq!(with_progress(&waits, what, steps).await, "entry 7");
    }
}
