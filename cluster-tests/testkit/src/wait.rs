//! Polls a condition until a deadline. The `until` functions are shorthands for [`eventually`].

use std::fmt::Display;
use std::future::ready;
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The deadline of [`until`].
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The polling interval for a synchronous condition.
const INTERVAL: Duration = Duration::from_millis(5);

/// Repeats `attempt` until it succeeds, with a pause of `interval` after each failure.
///
/// # Panics
/// When an attempt fails after the deadline. The message contains that attempt's error.
pub async fn eventually<T, F: Future<Output = Result<T, String>>>(
    within: Duration,
    interval: Duration,
    mut attempt: impl FnMut() -> F,
) -> T {
    let deadline = Instant::now() + within;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(
                Instant::now() < deadline,
                "timed out after {within:?}: {error}"
            ),
        }
        sleep(interval).await;
    }
}

/// Converts a condition to the result of an attempt.
///
/// # Errors
/// When the condition is false.
pub fn ensure(holds: bool, error: impl Display) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| error.to_string())
}

/// Waits for a synchronous condition, which `what` describes.
pub async fn until(what: &str, holds: impl FnMut() -> bool) {
    until_within(DEFAULT_TIMEOUT, what, holds).await;
}

/// Like [`until`], with the given deadline.
pub async fn until_within(within: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let error = format!("expected: {what}");
    eventually(within, INTERVAL, || ready(ensure(holds(), &error))).await;
}

/// Like [`until`], for a test that has no runtime.
pub fn until_blocking(what: &str, holds: impl FnMut() -> bool) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime
        .expect("a runtime starts")
        .block_on(until(what, holds));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[should_panic(expected = "expected: a leader")]
    async fn a_condition_that_never_holds_fails_the_test() {
        until_within(INTERVAL, "a leader", || false).await;
    }
}
