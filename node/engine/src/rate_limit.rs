//! Per-session rate limits for incoming events and bytes.
//!
//! A session above its limit pauses reading, so backpressure slows the client and nothing is lost.
//! The session stays open, because it costs no more than a session that sends at the limit.

use std::time::Duration;

use roomcast_platform::metrics;
use roomcast_platform::rates::{Bucket, Rate};
use roomcast_types::limits;
use tokio::time::Instant;

/// Rate limits for each session. `None` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct IntakeLimits {
    /// Packets of any type.
    pub events: Option<Rate>,
    /// Bytes of messages.
    pub bytes: Option<Rate>,
}

impl IntakeLimits {
    /// No limits.
    pub const NONE: Self = Self {
        events: None,
        bytes: None,
    };
}

/// The rate limiter of one session.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    limits: IntakeLimits,
    events: Bucket,
    bytes: Bucket,
}

impl RateLimiter {
    fn new(limits: IntakeLimits) -> Self {
        Self {
            limits,
            events: Bucket::default(),
            bytes: Bucket::default(),
        }
    }

    /// Creates a limiter, or returns `None` if there are no limits.
    pub(crate) fn with_limits(limits: IntakeLimits) -> Option<Box<Self>> {
        (limits != IntakeLimits::NONE).then(|| Box::new(Self::new(limits)))
    }

    /// Counts a packet as this many events and bytes, and returns how long reading must pause.
    pub(crate) fn charge(&mut self, events: u64, bytes: usize) -> Option<Duration> {
        let IntakeLimits {
            events: events_max,
            bytes: bytes_max,
        } = self.limits;
        let now = Instant::now();
        let take = |bucket: &mut Bucket, rate: Option<Rate>, amount| {
            rate.map_or(Duration::ZERO, |rate| bucket.take(rate, amount, now))
        };
        let for_events = take(&mut self.events, events_max, events);
        let for_bytes = take(&mut self.bytes, bytes_max, bytes as u64);
        let pause = for_events.max(for_bytes);
        if pause.is_zero() {
            return None;
        }
        let limit = match for_events > for_bytes {
            true => "events_per_connection",
            false => "bytes_per_connection",
        };
        metrics::limits_reached(limit).increment(1);
        Some(pause.max(limits::READ_PAUSE_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn rate_limiter(events: Option<u64>, bytes: Option<u64>) -> RateLimiter {
        RateLimiter::new(IntakeLimits {
            events: events.map(Rate::per_second),
            bytes: bytes.map(Rate::per_second),
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_above_its_rate_is_slowed_to_that_rate() {
        let mut flooding = rate_limiter(Some(10), None);
        let start = Instant::now();
        for _ in 0..10_000 {
            tokio::time::sleep(flooding.charge(1, 1).unwrap_or_default()).await;
        }
        assert_eq!((start.elapsed() + limits::RATE_BURST).as_secs(), 1000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_larger_than_any_burst_passes_and_is_waited_for() {
        let mut large = rate_limiter(None, Some(100));
        assert_eq!(large.charge(1, 2_000), Some(10 * SECOND));
    }
}
