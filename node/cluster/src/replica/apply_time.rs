//! Tracks the longest time for which one entry has locked a group's state, and the total time of a
//! group's serial stages.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roomcast_types::ids::GroupId;

/// A maximum is reported for at least this long, so that a scrape cannot miss it.
const PERIOD: Duration = Duration::from_secs(60);

/// The longest apply in the current period and in the previous one.
#[derive(Debug)]
pub(crate) struct ApplyTime(Mutex<Periods>);

#[derive(Debug)]
struct Periods {
    began: Instant,
    current: Duration,
    previous: Duration,
}

impl ApplyTime {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Periods {
            began: Instant::now(),
            current: Duration::ZERO,
            previous: Duration::ZERO,
        }))
    }

    pub(crate) fn record(&self, time: Duration) {
        let mut periods = self.0.lock();
        periods.current = periods.current.max(time);
    }

    /// Returns the longest recent apply. The caller samples it much more often than once a period.
    pub(crate) fn longest(&self, now: Instant) -> Duration {
        let mut periods = self.0.lock();
        if now.duration_since(periods.began) >= PERIOD {
            periods.previous = std::mem::take(&mut periods.current);
            periods.began = now;
        }
        periods.current.max(periods.previous)
    }
}

/// The time for which a stage has worked that runs on one core at a time.
#[derive(Debug)]
pub(crate) struct BusyTime(metrics::Counter);

impl BusyTime {
    pub(crate) fn new(group: GroupId, stage: &'static str) -> Self {
        Self(roomcast_platform::metrics::stage_busy(
            group.to_string(),
            stage,
        ))
    }

    pub(crate) fn add(&self, time: Duration) {
        // Rounding to the nearest microsecond keeps the sum of many short times unbiased.
        self.0.increment((time.as_nanos() as u64 + 500) / 1000);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_maximum_is_reported_for_one_to_two_periods() {
        let (times, start) = (ApplyTime::new(), Instant::now());
        let (long, short) = (Duration::from_millis(9), Duration::from_millis(1));
        times.record(long);
        times.record(short);
        assert_eq!(times.longest(start), long);
        assert_eq!(times.longest(start + PERIOD), long);
        times.record(short);
        assert_eq!(times.longest(start + 2 * PERIOD), short);
        assert_eq!(times.longest(start + 3 * PERIOD), Duration::ZERO);
    }
}
