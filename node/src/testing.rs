//! What tests of every floor share.

use std::time::Duration;

/// From here on tokio's clock goes in small steps and leaves out the time in which the test's
/// thread does not run: for short deadlines beside real I/O, which a clock that is only paused
/// would jump over. Needs a runtime of one thread.
pub(crate) fn steady_clock() {
    const STEP: Duration = Duration::from_millis(2);
    tokio::time::pause();
    tokio::spawn(async {
        // A paused clock does not jump while a blocking task runs.
        let rest = || tokio::task::spawn_blocking(|| std::thread::sleep(STEP));
        while rest().await.is_ok() {
            tokio::time::advance(STEP).await;
        }
    });
}
