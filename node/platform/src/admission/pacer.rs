//! Spreads handshakes over time. A client's work begins only after its handshake, so a gate that
//! opens would otherwise admit all waiting clients before it notices their cost.

use std::time::Duration;

use roomcast_types::limits;
use tokio::time::Instant;

/// How long handshakes are paced after the last one had to wait.
const PACED_FOR: Duration = Duration::from_secs(1);
/// The unused time that a burst may spend, in seconds.
const BURST_S: f64 = 0.05;
/// The smallest burst.
const BURST_MIN: f64 = 4.0;
/// One late task closes the gate for at most this time.
const LAG_LASTS_MAX: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Pacer {
    lags_until: Option<Instant>,
    bucket: Option<HandshakeTokens>,
}

#[derive(Debug)]
struct HandshakeTokens {
    tokens: f64,
    filled: Instant,
    emptied: Instant,
}

impl Pacer {
    pub(super) fn report_lag(&mut self, now: Instant, lag: Duration) {
        if lag > limits::LAG_MAX {
            self.lags_until = self.lags_until.max(Some(now + LAG_LASTS_MAX.min(lag)));
        }
    }

    /// Takes a token. A node that keeps up earns `per_second` tokens more than one that does not.
    pub(super) fn admits(&mut self, now: Instant, has_room: bool, per_second: f64) -> bool {
        let keeps_up = has_room && self.lags_until.is_none_or(|until| until <= now);
        self.bucket
            .take_if(|it| keeps_up && now > it.emptied + PACED_FOR);
        if keeps_up && self.bucket.is_none() {
            return true;
        }
        let bucket = self.bucket.get_or_insert(HandshakeTokens {
            tokens: BURST_MIN,
            filled: now,
            emptied: now,
        });
        let earned = if keeps_up { per_second } else { 0.0 };
        let rate = f64::from(limits::HANDSHAKES_PER_SECOND_MIN) + earned;
        let added = rate * (now - std::mem::replace(&mut bucket.filled, now)).as_secs_f64();
        bucket.tokens = BURST_MIN.max(rate * BURST_S).min(bucket.tokens + added);
        let has_token = bucket.tokens >= 1.0;
        match has_token {
            true => bucket.tokens -= 1.0,
            false => bucket.emptied = now,
        }
        has_token
    }
}
