//! Latency percentiles.

/// Times in microseconds, sorted.
#[derive(Debug, Clone, Default)]
pub struct Latencies(Vec<u32>);

impl Latencies {
    /// Creates the set from unsorted times.
    #[must_use]
    pub fn new(mut times_us: Vec<u32>) -> Self {
        times_us.sort_unstable();
        Self(times_us)
    }

    /// Merges two sets.
    #[must_use]
    pub fn and(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        Self::new(self.0)
    }

    /// The longest time in milliseconds, or 0 if the set is empty.
    #[must_use]
    pub fn longest_ms(&self) -> f64 {
        self.0.last().map_or(0.0, |us| f64::from(*us) / 1e3)
    }

    /// The percentile `share` in milliseconds, or 0 if the set is empty.
    #[must_use]
    pub fn ms(&self, share: usize) -> f64 {
        let age = self.0.get(self.0.len() * share / 100);
        age.map_or(0.0, |us| f64::from(*us) / 1e3)
    }
}
