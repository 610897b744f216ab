//! A speed, as an exponential moving average.

use std::time::Duration;

use tokio::time::Instant;

/// The time constant of the average, in seconds.
const MEMORY_S: f64 = 0.5;

#[derive(Debug, Default)]
pub(super) struct RateEstimate(Option<(f64, Instant)>);

impl RateEstimate {
    pub(super) fn add(&mut self, now: Instant, amount: usize) {
        self.0 = Some((self.per_second(now) + amount as f64 / MEMORY_S, now));
    }

    /// Leaves the time since the last change out of the average.
    pub(super) fn hold(&mut self, now: Instant) {
        self.0 = self.0.map(|(rate, _)| (rate, now));
    }

    /// Whether the last change is older than `age`.
    pub(super) fn is_older(&self, now: Instant, age: Duration) -> bool {
        self.0.is_some_and(|(_, at)| at + age < now)
    }

    pub(super) fn per_second(&self, now: Instant) -> f64 {
        self.0.map_or(0.0, |(rate, at)| {
            rate * (-(now - at).as_secs_f64() / MEMORY_S).exp()
        })
    }
}
