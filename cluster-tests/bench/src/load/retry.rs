//! When a disconnected client tries to reconnect.

use std::fmt;
use std::time::Duration;

use tokio::time::sleep;

/// Long enough that failing attempts do not keep the nodes busy.
const EAGER_PAUSE: Duration = Duration::from_millis(100);
/// The official client's first and longest delay, each with 50% jitter.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(crate) enum Retry {
    /// Immediately, and then after short pauses.
    Eager,
    /// As the official client does, which doubles its delay after each attempt.
    Backoff,
}

impl Retry {
    /// Attempts count from 0.
    pub(crate) async fn wait_before(self, attempt: u32) {
        match self {
            Self::Eager if attempt == 0 => {}
            Self::Eager => sleep(EAGER_PAUSE).await,
            Self::Backoff => {
                let delay = BACKOFF_MAX.min(BACKOFF_FIRST * 2_u32.saturating_pow(attempt));
                sleep(delay.mul_f64(rand::random_range(0.5..=1.5))).await;
            }
        }
    }
}

impl fmt::Display for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Eager => "without delay",
            Self::Backoff => "with the official client's backoff",
        })
    }
}
