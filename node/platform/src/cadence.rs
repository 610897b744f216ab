//! The instants at which a node does its periodic work.
//!
//! Waking a sleeping thread costs more than most checks do. An idle node wakes up for its
//! heartbeats anyway, so its other timers end at the same instants.

use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Ticks at a fixed interval, from the time of its creation.
#[derive(Debug, Clone, Copy)]
pub struct Cadence {
    origin: Instant,
    /// The time between two ticks.
    pub interval: Duration,
}

impl Cadence {
    /// Starts with a tick now.
    #[must_use]
    pub fn new(interval: Duration) -> Self {
        Self {
            origin: Instant::now(),
            interval: interval.max(Duration::from_millis(1)),
        }
    }

    /// Sleeps until the next tick.
    pub fn tick(self) -> Sleep {
        sleep_until(self.last_tick_within(self.interval))
    }

    /// Sleeps until [`Self::after`].
    pub fn sleep(self, time: Duration) -> Sleep {
        sleep_until(self.after(time))
    }

    /// Returns the tick that is nearest to the end of `time`. A time of less than half an interval
    /// is kept exactly.
    #[must_use]
    pub fn after(self, time: Duration) -> Instant {
        match time < self.interval / 2 {
            true => Instant::now() + time,
            false => self.last_tick_within(time + self.interval / 2),
        }
    }

    fn last_tick_within(self, time: Duration) -> Instant {
        let end = Instant::now() + time;
        let excess = (end - self.origin).as_nanos() % self.interval.as_nanos();
        end - Duration::from_nanos(excess as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sleep_ends_at_the_nearest_future_tick_unless_it_is_short() {
        let cadence = Cadence::new(Duration::from_millis(150));
        for (time, end) in [(100, 150), (20, 170), (400, 600), (1000, 1650), (75, 1800)] {
            cadence.sleep(Duration::from_millis(time)).await;
            assert_eq!(cadence.origin.elapsed().as_millis(), end);
        }
        tokio::time::sleep(Duration::from_millis(140)).await;
        cadence.tick().await;
        assert_eq!(cadence.origin.elapsed().as_millis(), 1950);
    }
}
