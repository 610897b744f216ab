//! Catches panics in application handlers, so that a panic affects only its own socket.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use roomcast_platform::metrics;

/// Runs a handler. If it panics, logs and counts the panic and returns `None`.
pub(crate) async fn catch_panic<T>(
    handler: &'static str,
    running: impl Future<Output = T>,
) -> Option<T> {
    let ended = AssertUnwindSafe(running).catch_unwind().await.ok();
    if ended.is_none() {
        metrics::handler_panics(handler).increment(1);
        tracing::error!(handler, "a handler panicked");
    }
    ended
}
