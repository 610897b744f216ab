//! An open-loop schedule: a slow server delays publishes, but never reduces their number.

use std::time::{Duration, Instant};

use tokio::time::sleep_until;

/// A timer can fire this late on an idle machine.
const TIMER_RESOLUTION: Duration = Duration::from_millis(2);
/// A shorter run cannot distinguish a low rate from the latency of its last event.
pub const MEASURABLE: Duration = Duration::from_secs(10);
const OVERRUN_PERCENT_MAX: u32 = 3;
const OVERRUN_MAX: Duration = Duration::from_secs(5);

/// How late a run of this duration may end, and still have sustained its rate.
#[must_use]
pub fn overrun_max(duration: Duration) -> Duration {
    if duration < MEASURABLE {
        return OVERRUN_MAX;
    }
    OVERRUN_MAX.min(duration * OVERRUN_PERCENT_MAX / 100)
}

/// The times of events at a fixed rate.
#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    start: Instant,
    per_second: u32,
}

impl Schedule {
    /// A schedule whose event 0 is due now. The rate must be positive.
    #[must_use]
    pub fn starting_now(per_second: u32) -> Self {
        let start = Instant::now();
        Self { start, per_second }
    }

    /// Waits until an event is due. Returns the time from which its latency counts, which includes
    /// every delay except that of the timer. Cancel safe.
    pub async fn wait(self, number: u64) -> Instant {
        let due = self.start + Duration::from_secs(number) / self.per_second;
        if due > Instant::now() {
            sleep_until(due.into()).await;
        }
        Instant::now().min(due + TIMER_RESOLUTION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_run_may_miss_its_rate_by_over_three_percent() {
        let allowed = [1, 9, 10, 30, 3600].map(|s| overrun_max(Duration::from_secs(s)).as_millis());
        assert_eq!(allowed, [5000, 5000, 300, 900, 5000]);
    }
}
