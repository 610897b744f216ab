//! Sends requests in a closed loop to find the capacity, and in an open loop to exceed it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::workload::{Outcome, Workload};

/// The closed loop adds callers below this latency, and removes them above twice this latency.
const QUEUEING: Duration = Duration::from_millis(150);
/// A request that the generator cannot start within this time is not offered.
const LATE: Duration = Duration::from_millis(100);

/// The result of an open loop.
#[derive(Default)]
pub(super) struct Load {
    /// Requests per second that were really started.
    pub(super) offered: f64,
    /// Requests per second that succeeded in time.
    pub(super) useful: f64,
    /// Failed requests by their error code.
    pub(super) errors: BTreeMap<String, u64>,
}

/// The part of a period that is measured. Queues fill during the first third.
fn window(period: Duration) -> Range<Instant> {
    let now = Instant::now();
    now + period / 3..now + period
}

/// What an outcome adds to the useful throughput of a window.
fn throughput(outcome: &Outcome, window: &Range<Instant>) -> f64 {
    match window.contains(&outcome.ended) {
        true => outcome.useful / (window.end - window.start).as_secs_f64(),
        false => 0.0,
    }
}

/// Returns the requests per second, at least 1, with as many callers as keep a short queue.
pub(super) async fn capacity(workload: &Arc<Workload>, period: Duration) -> f64 {
    let stall = workload.stall();
    let window = window(period + 4 * stall);
    let call = |delay| {
        let workload = Arc::clone(workload);
        async move {
            sleep(delay).await;
            workload.request().await
        }
    };
    // Callers that stall multiply slowly, so more of them start, spread over the stall.
    let first = if stall.is_zero() { 2 } else { 48 };
    let mut callers: JoinSet<_> = (0..first).map(|n| call(stall * n / first)).collect();
    let mut capacity = 0.0;
    while let Some(Ok(outcome)) = callers.join_next().await {
        capacity += throughput(&outcome, &window);
        let successors = match outcome.error {
            _ if outcome.ended >= window.end => 0,
            None if outcome.latency < QUEUEING => 2,
            None if outcome.latency < 2 * QUEUEING => 1,
            _ => usize::from(callers.is_empty()),
        };
        for _ in 0..successors.min(workload.in_flight_max() - callers.len()) {
            callers.spawn(call(Duration::ZERO));
        }
    }
    f64::max(capacity, 1.0)
}

/// The requests of an open loop, some of which may still be in flight.
pub(super) struct Offer {
    requests: JoinSet<Option<Outcome>>,
    period: Duration,
    window: Range<Instant>,
}

/// Starts `rate` requests per second for a period, regardless of the responses.
pub(super) async fn offer(workload: &Arc<Workload>, rate: f64, period: Duration) -> Offer {
    let rate = rate.min(workload.in_flight_max() as f64 / workload.deadline().as_secs_f64());
    let (start, window, mut requests) = (Instant::now(), window(period), JoinSet::new());
    for number in 0..(rate * period.as_secs_f64()).ceil() as u32 {
        let due = start + Duration::from_secs_f64(f64::from(number) / rate);
        sleep_until(due).await;
        let workload = Arc::clone(workload);
        requests.spawn(async move {
            match due.elapsed() < LATE {
                true => Some(workload.request().await),
                false => None,
            }
        });
    }
    sleep_until(window.end).await;
    Offer {
        requests,
        period,
        window,
    }
}

impl Offer {
    pub(super) async fn finish(self) -> Load {
        let mut load = Load::default();
        for outcome in self.requests.join_all().await.into_iter().flatten() {
            load.offered += 1.0 / self.period.as_secs_f64();
            load.useful += throughput(&outcome, &self.window);
            if let Some(code) = outcome.error {
                *load.errors.entry(code).or_default() += 1;
            }
        }
        load
    }
}
