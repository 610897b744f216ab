//! Per-session rate limits for incoming events and bytes.
//!
//! A session above its limit pauses reading, so backpressure slows the client and nothing is lost.
//! A session is closed only if it stays above the limit for a long time.

use std::time::Duration;

use roomcast_base::metrics;
use roomcast_base::rates::{Bucket, Rate};
use roomcast_core::limits;
use tokio::time::Instant;

use super::close::CloseReason;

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
    /// When the session first exceeded a limit. Reset after both buckets have recovered.
    above_since: Option<Instant>,
}

impl RateLimiter {
    fn new(limits: IntakeLimits) -> Self {
        Self {
            limits,
            events: Bucket::default(),
            bytes: Bucket::default(),
            above_since: None,
        }
    }

    /// Creates a limiter, or returns `None` if there are no limits.
    pub(crate) fn with_limits(limits: IntakeLimits) -> Option<Box<Self>> {
        (limits != IntakeLimits::NONE).then(|| Box::new(Self::new(limits)))
    }

    /// Counts a packet of `bytes` bytes and returns how long reading must pause.
    ///
    /// # Errors
    /// The session has been above a limit for too long.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<Option<Duration>, CloseReason> {
        let IntakeLimits {
            events: events_max,
            bytes: bytes_max,
        } = self.limits;
        let now = Instant::now();
        let take = |bucket: &mut Bucket, rate: Option<Rate>, amount| {
            rate.map_or(Duration::ZERO, |rate| bucket.take(rate, amount, now))
        };
        let for_events = take(&mut self.events, events_max, 1);
        let for_bytes = take(&mut self.bytes, bytes_max, bytes as u64);
        let pause = for_events.max(for_bytes);
        if pause.is_zero() {
            let calm =
                |bucket: &Bucket, rate: Option<Rate>| rate.is_none_or(|of| bucket.is_calm(of, now));
            if calm(&self.events, events_max) && calm(&self.bytes, bytes_max) {
                self.above_since = None;
            }
            return Ok(None);
        }
        let limit = match for_events > for_bytes {
            true => "events_per_connection",
            false => "bytes_per_connection",
        };
        metrics::limits_reached(limit).increment(1);
        let since = *self.above_since.get_or_insert(now);
        if now - since > limits::ABOVE_RATE_MAX {
            return Err(CloseReason::Overloaded);
        }
        Ok(Some(pause.max(limits::READ_PAUSE_MIN)))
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
    async fn a_client_above_its_rate_pauses_and_one_that_does_not_stop_is_closed() {
        let mut flooding = rate_limiter(Some(10), None);
        let start = Instant::now();
        let mut count = 0;
        let reason = loop {
            match flooding.charge(1) {
                Ok(pause) => tokio::time::sleep(pause.unwrap_or_default()).await,
                Err(reason) => break reason,
            }
            count += 1;
        };
        assert_eq!(reason, CloseReason::Overloaded);
        let lasted = start.elapsed();
        assert!(lasted > limits::ABOVE_RATE_MAX, "{lasted:?}");
        let fair = 10 * (lasted + limits::RATE_BURST).as_secs();
        assert!(count <= fair + 1 && count > fair / 2, "{count} of {fair}");
    }

    #[tokio::test(start_paused = true)]
    async fn bursts_with_rest_between_them_may_go_on_for_ever() {
        let mut bursting = rate_limiter(Some(10), Some(1000));
        for _ in 0..100 {
            for _ in 0..110 {
                let pause = bursting.charge(10).unwrap().unwrap_or_default();
                tokio::time::sleep(pause).await;
            }
            tokio::time::sleep(10 * SECOND).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_larger_than_any_burst_passes_and_is_waited_for() {
        let mut large = rate_limiter(None, Some(100));
        assert_eq!(large.charge(2_000), Ok(Some(10 * SECOND)));
    }
}
