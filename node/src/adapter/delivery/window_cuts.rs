//! Reports the evictions that shorten the resume window or the key window.

use roomcast_base::logging::LogThrottle;
use roomcast_base::metrics;
use roomcast_state::WindowCuts;

static CUTS: LogThrottle = LogThrottle::new();

/// Counts an entry's evictions, and names their namespace in the server log.
pub(super) fn report(cuts: &WindowCuts) {
    let Some(namespace) = &cuts.namespace else {
        return;
    };
    metrics::resume_window_cuts().increment(cuts.events as u64);
    metrics::key_window_cuts().increment(cuts.keys as u64);
    CUTS.count(namespace, |namespace, _| {
        tracing::warn!(
            namespace,
            "a limit is evicting events within resume-window, or idempotency keys within \
             key-window: raise retention-count, retention-bytes or keys-max"
        );
    });
}
