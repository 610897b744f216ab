//! Reports the evictions that shorten the resume window, the key window or a room rule.

use roomcast_platform::logging::LogThrottle;
use roomcast_platform::metrics;
use roomcast_state::WindowCuts;

static CUTS: LogThrottle = LogThrottle::new();

/// Counts an entry's evictions, and names their namespace in the server log.
pub(crate) fn report(cuts: &WindowCuts) {
    let Some(namespace) = &cuts.namespace else {
        return;
    };
    metrics::resume_window_cuts().increment(cuts.events as u64);
    metrics::room_rule_cuts().increment(cuts.extended as u64);
    metrics::key_window_cuts().increment(cuts.keys as u64);
    CUTS.count(namespace, |namespace, _| {
        tracing::warn!(
            namespace,
            "a size limit cuts into resume-window, key-window or retention-by-room: raise \
             retention-count, retention-bytes or keys-max"
        );
    });
}
