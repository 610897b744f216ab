//! Latency percentiles, from a histogram of less than 200 KB.

use std::time::Duration;

/// Each power of two has 2^10 buckets, so a percentile is exact to 0.1%.
const PRECISION_BITS: u32 = 10;

/// A distribution of times of up to 71 minutes.
#[derive(Debug, Clone, Default)]
pub struct Latencies {
    buckets: Vec<u64>,
    longest_us: u32,
}

impl Latencies {
    /// Creates the distribution of times in microseconds.
    #[must_use]
    pub fn new(times_us: Vec<u32>) -> Self {
        let mut latencies = Self::default();
        for us in times_us {
            latencies.record(Duration::from_micros(us.into()));
        }
        latencies
    }

    /// Adds a time.
    pub fn record(&mut self, time: Duration) {
        let us = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        let shift = us.max(1).ilog2().saturating_sub(PRECISION_BITS);
        self.add(((shift << PRECISION_BITS) + (us >> shift)) as usize, 1);
        self.longest_us = self.longest_us.max(us);
    }

    /// Adds all times of another distribution.
    pub fn merge(&mut self, others: &Self) {
        for (bucket, count) in others.buckets.iter().enumerate() {
            self.add(bucket, *count);
        }
        self.longest_us = self.longest_us.max(others.longest_us);
    }

    fn add(&mut self, bucket: usize, count: u64) {
        if bucket >= self.buckets.len() {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] += count;
    }

    /// Whether no time has been added.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    /// The longest time in milliseconds, or 0 if there is none.
    #[must_use]
    pub fn longest_ms(&self) -> f64 {
        f64::from(self.longest_us) / 1e3
    }

    /// A percentile below 100 in milliseconds, or 0 if there is no time.
    #[must_use]
    pub fn ms(&self, percent: impl Into<f64>) -> f64 {
        let total: u64 = self.buckets.iter().sum();
        let (rank, mut seen) = ((total as f64 * percent.into() / 100.0) as u64, 0);
        let bucket = self.buckets.iter().position(|count| {
            seen += count;
            seen > rank
        });
        bucket.map_or(0.0, |bucket| {
            let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
            ((bucket - (shift << PRECISION_BITS)) << shift) as f64 / 1e3
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_match_those_of_a_sorted_list() {
        let times: Vec<u32> = (0..1000)
            .map(|number| 4 * number * number * number)
            .collect();
        let mut latencies = Latencies::new(times[..300].to_vec());
        latencies.merge(&Latencies::new(times[300..].to_vec()));
        for percent in 0..100_u8 {
            let exact = f64::from(times[usize::from(percent) * 10]) / 1e3;
            assert!((exact * 0.999..=exact).contains(&latencies.ms(percent)));
        }
        latencies.record(Duration::MAX);
        assert!(latencies.buckets.len() * 8 < 200_000);
    }
}
