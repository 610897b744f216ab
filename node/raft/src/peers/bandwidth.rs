//! Limits the rate of bulk transfers (snapshots and history) across all groups and peers, so that
//! they do not delay entries and heartbeats on the same network.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A shared byte rate limiter that serves callers in FIFO order.
#[derive(Debug)]
pub struct Bandwidth {
    /// Bytes per second.
    rate: u64,
    /// The time at which the next caller may send, and the total bytes granted.
    taken: Mutex<(Instant, u64)>,
}

impl Bandwidth {
    /// Creates a limiter for `rate` bytes per second. A rate of 0 counts as 1.
    pub(crate) fn new(rate: u64) -> Self {
        Self {
            rate: rate.max(1),
            taken: Mutex::new((Instant::now(), 0)),
        }
    }

    /// Waits until `bytes` may be sent.
    ///
    /// Unused capacity does not accumulate, so any interval exceeds the rate by at most one call. A
    /// cancelled call still consumes its bytes.
    pub async fn take(&self, bytes: usize) {
        let at = {
            let mut taken = self.taken.lock();
            let at = taken.0.max(Instant::now());
            let nanos = bytes as u128 * 1_000_000_000 / u128::from(self.rate);
            taken.0 = at + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
            taken.1 += bytes as u64;
            at
        };
        tokio::time::sleep_until(at).await;
    }

    /// Returns the total bytes granted.
    #[cfg(test)]
    pub(crate) fn taken(&self) -> u64 {
        self.taken.lock().1
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_senders_share_one_bandwidth_limit() {
        let bandwidth = Arc::new(Bandwidth::new(1000));
        let began = Instant::now();
        let takers: Vec<_> = (0..4)
            .map(|_| {
                let bandwidth = Arc::clone(&bandwidth);
                tokio::spawn(async move {
                    for _ in 0..5 {
                        bandwidth.take(100).await;
                    }
                })
            })
            .collect();
        for taker in takers {
            taker.await.unwrap();
        }
        let took = began.elapsed();
        let expected = Duration::from_millis(1900);
        assert!(took >= expected && took < expected + Duration::from_millis(50));
        // Idle time does not accumulate capacity.
        tokio::time::sleep(Duration::from_secs(60)).await;
        let began = Instant::now();
        for _ in 0..11 {
            bandwidth.take(100).await;
        }
        assert!(began.elapsed() >= Duration::from_secs(1));
    }
}
