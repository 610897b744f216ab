//! The requests that wait at a gate.
//!
//! A burst, a fixed number of callers and a pause of the disks all cause a queue that stops
//! growing, so their requests wait. A queue that keeps growing while work finishes means overload.
//! It is then kept short, because callers would give up before their turn.

use std::collections::VecDeque;
use std::time::Duration;

use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::gate::RunningWork;
use super::rate::RateEstimate;

/// A queue is overloaded after it has grown in two periods of this length.
const PERIOD: Duration = Duration::from_millis(500);
/// The overload ends after this time without a rejection.
const OVERLOAD_LASTS: Duration = Duration::from_secs(1);
/// The requests that may always wait.
const LENGTH_MIN: usize = 4;

#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) since: Instant,
    pub(super) units: usize,
    /// Dropping it rejects the request.
    pub(super) reply: oneshot::Sender<RunningWork>,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) waiters: VecDeque<Waiter>,
    /// The admitted requests.
    pub(super) passed: RateEstimate,
    /// Begins again when a request finds the queue empty.
    period: Option<Period>,
    overloaded_until: Option<Instant>,
}

#[derive(Debug)]
struct Period {
    began: Instant,
    /// The length of the queue at that time.
    length: usize,
    /// The requests that passed per second at that time.
    speed: f64,
    has_finished_work: bool,
    follows_growth: bool,
}

impl Queue {
    /// Rejects a request if the queue is overloaded and long enough.
    pub(super) fn rejects(&mut self, now: Instant) -> bool {
        let rejects = self.is_overloaded(now) && self.waiters.len() >= self.short_length(now);
        if rejects {
            self.overloaded_until = Some(now + OVERLOAD_LASTS);
        }
        rejects
    }

    /// Adds a request, or rejects it.
    pub(super) fn push(&mut self, waiter: Waiter, length_max: usize) {
        let now = waiter.since;
        if !self.rejects(now) && self.waiters.len() < length_max.max(LENGTH_MIN) {
            if self.waiters.is_empty() {
                self.begin_period(now, false);
            }
            self.waiters.push_back(waiter);
        }
    }

    pub(super) fn note_finished_work(&mut self) {
        if let Some(period) = &mut self.period {
            period.has_finished_work = true;
        }
    }

    /// Rejects the requests that would wait too long. `is_capped` says that further requests may be
    /// waiting elsewhere, so that the queue cannot grow.
    pub(super) fn shed(&mut self, now: Instant, wait_max: Duration, is_capped: bool) {
        if let Some(period) = self.period.take_if(|it| now >= it.began + PERIOD) {
            let (length, margin) = (self.waiters.len(), period.length / 8 + LENGTH_MIN);
            let has_grown = period.has_finished_work
                && (length > period.length + margin
                    || is_capped && length + margin > period.length);
            let is_speeding_up = self.passed.per_second(now) > 2.0 * period.speed;
            if has_grown
                && period.follows_growth
                && !is_speeding_up
                && length > 2 * self.short_length(now)
            {
                self.overloaded_until = Some(now + OVERLOAD_LASTS);
                self.waiters.drain(..length - self.short_length(now));
            }
            self.begin_period(now, has_grown);
        }
        let overdue = self
            .waiters
            .partition_point(|it| it.since + wait_max <= now);
        self.waiters.drain(..overdue);
    }

    fn begin_period(&mut self, began: Instant, follows_growth: bool) {
        self.period = Some(Period {
            began,
            length: self.waiters.len(),
            speed: self.passed.per_second(began),
            has_finished_work: false,
            follows_growth,
        });
    }

    pub(super) fn is_overloaded(&self, now: Instant) -> bool {
        self.overloaded_until.is_some_and(|until| now < until)
    }

    /// The length of an overloaded queue.
    fn short_length(&self, now: Instant) -> usize {
        let length = self.passed.per_second(now) * limits::WORK_TIME.as_secs_f64();
        LENGTH_MIN.max(length as usize)
    }
}
