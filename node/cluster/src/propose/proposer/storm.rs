//! Decides how long connects, joins and disconnects wait for more of their kind
//! (docs/internals/overload-control.md, "Batching delays").
//!
//! In a reconnect storm, entries with a few such operations each would cost more than the
//! operations themselves.
//!
//! After a batch with three or more connects, resumes, joins or disconnects, further ones wait for
//! 4 ms. A batch with six or more starts a storm: for the next 100 ms, they wait for 10 ms after
//! every batch. A wait ends at once with 64 operations, or with any other kind of operation.

use roomcast_types::limits::{
    BATCH_CROWD_MIN, BATCH_CROWD_PAUSE, STORM_BATCH_MIN, STORM_LASTS, STORM_PAUSE,
};
use tokio::time::Instant;

/// Until when a storm lasts. Clients arrive in waves, so one small batch does not end it.
#[derive(Debug, Default)]
pub(super) struct Storm(Option<Instant>);

impl Storm {
    /// Records a batch with `churn` such operations. Returns until when further ones wait.
    pub(super) fn pause_after(&mut self, now: Instant, churn: usize) -> Option<Instant> {
        if churn >= STORM_BATCH_MIN {
            self.0 = Some(now + STORM_LASTS);
        }
        match self.0.is_some_and(|until| now < until) {
            true => Some(now + STORM_PAUSE),
            false => (churn >= BATCH_CROWD_MIN).then(|| now + BATCH_CROWD_PAUSE),
        }
    }
}
