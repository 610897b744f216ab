//! An open-loop schedule: a slow server delays publishes, but never reduces their number.

use std::time::{Duration, Instant};

use tokio::time::sleep_until;

/// A timer can fire this late on an idle machine.
const TIMER_RESOLUTION: Duration = Duration::from_millis(2);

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
