//! Bounds running work by the speed at which it finishes. The gate need not know whether the CPU, a
//! disk or another node determines that speed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::pacer::Pacer;
use super::queue::{Queue, Waiter};
use super::rate::RateEstimate;
use crate::memory::Pool;
use crate::{edge, metrics};

/// How often a busy gate checks its queue and the scheduler's lag.
const TICK: Duration = Duration::from_millis(10);
/// With a longer average lag, the CPU counts as busy.
const BUSY_LAG: Duration = Duration::from_millis(4);
/// The units that may always run while the CPU is busy.
const BUSY_UNITS: usize = limits::BATCH_OPS_MAX;
/// The most requests that share these units.
const BUSY_COUNT: usize = 8;
/// While the node keeps up, handshakes may pass at this multiple of their recent rate.
const GAIN: f64 = 2.5;
/// The same while the CPU is busy.
const BUSY_GAIN: f64 = 1.25;
/// From this length, the limit on a port's connections may keep a queue from growing.
const LONG_QUEUE: usize = 512;

/// Admits one kind of work. A unit of work costs about as much as one small event.
#[derive(Debug)]
pub struct WorkGate {
    name: &'static str,
    wait_max: Duration,
    pool: Arc<Pool>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    running: usize,
    running_count: usize,
    finished: RateEstimate,
    /// The shortest time that any work has taken.
    fastest: Option<Duration>,
    queue: Queue,
    /// Only the gate for handshakes has one.
    pacer: Option<Pacer>,
    /// When the gate's task should run next, if it exists.
    tick_at: Option<Instant>,
    /// How late the last few ticks were on average.
    lag: Duration,
}

/// Running work, which has finished when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct RunningWork {
    gate: Arc<WorkGate>,
    units: usize,
    began: Instant,
}

impl WorkGate {
    pub(super) fn for_requests(name: &'static str, pool: &Arc<Pool>) -> Arc<Self> {
        Self::new(name, limits::REQUEST_WAIT_MAX, pool, None)
    }

    pub(super) fn for_handshakes(pool: &Arc<Pool>) -> Arc<Self> {
        let pacer = Some(Pacer::default());
        Self::new("handshakes", limits::HANDSHAKE_WAIT_MAX, pool, pacer)
    }

    fn new(
        name: &'static str,
        wait_max: Duration,
        pool: &Arc<Pool>,
        pacer: Option<Pacer>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            wait_max,
            pool: Arc::clone(pool),
            state: Mutex::new(State {
                pacer,
                ..State::default()
            }),
        })
    }

    /// Waits until the work may begin. Returns `None` if it is rejected. Cancel safe.
    pub async fn enter(self: &Arc<Self>, units: usize) -> Option<RunningWork> {
        let admitted = {
            let (state, since) = (&mut *self.state.lock(), Instant::now());
            if state.queue.waiters.is_empty() && state.admit(since) {
                self.keep_ticking(state, since);
                return Some(self.begin(state, units));
            }
            let (reply, admitted) = oneshot::channel();
            let length_max = self.length_max(state);
            state.queue.push(
                Waiter {
                    since,
                    units,
                    reply,
                },
                length_max,
            );
            self.keep_ticking(state, since);
            admitted
        };
        let work = admitted.await.ok();
        crate::probe!("request waited at a gate", work.is_some());
        if work.is_none() {
            metrics::overloads(self.name).increment(1);
        }
        work
    }

    /// Whether requests have recently been rejected on arrival.
    pub fn is_overloaded(&self) -> bool {
        self.state.lock().queue.is_overloaded(Instant::now())
    }

    /// Rejects a request before it has caused any cost, if [`Self::enter`] would reject it now.
    pub fn rejects(&self) -> bool {
        let rejects = self.state.lock().queue.rejects(Instant::now());
        if rejects {
            metrics::overloads(self.name).increment(1);
        }
        rejects
    }

    /// Counts work that an admitted request has caused later.
    pub fn charge(self: &Arc<Self>, units: usize) -> RunningWork {
        self.begin(&mut self.state.lock(), units)
    }

    /// Reports how long a task that serves clients has waited for the CPU.
    pub fn report_lag(&self, lag: Duration) {
        if lag > limits::LAG_MAX
            && let Some(pacer) = &mut self.state.lock().pacer
        {
            pacer.report_lag(Instant::now(), lag);
        }
    }

    /// Requests have reserved their memory. Handshakes may use half of what is free.
    fn length_max(&self, state: &State) -> usize {
        match state.pacer {
            Some(_) => self.pool.free() / 2 / limits::HTTP_CONNECTION_BYTES,
            None => usize::MAX,
        }
    }

    fn begin(self: &Arc<Self>, state: &mut State, units: usize) -> RunningWork {
        state.running += units;
        state.running_count += usize::from(units > 0);
        let (gate, began) = (Arc::clone(self), Instant::now());
        RunningWork { gate, units, began }
    }

    fn keep_ticking(self: &Arc<Self>, state: &mut State, now: Instant) {
        if state.tick_at.is_none() && state.needs_ticks(now) {
            state.tick_at = Some(now);
            let gate = Arc::clone(self);
            edge::spawn(async move {
                while gate.tick() {
                    sleep(TICK).await;
                }
            });
        }
    }

    /// Returns whether another tick is needed.
    fn tick(self: &Arc<Self>) -> bool {
        let is_scarce = self.pool.is_scarce();
        let (state, now) = (&mut *self.state.lock(), Instant::now());
        state.measure_lag(now);
        state.lag = (3 * state.lag + (now - state.tick_at.unwrap_or(now))) / 4;
        let is_long = state.queue.waiters.len() >= LONG_QUEUE.min(self.length_max(state) / 2);
        state.queue.shed(now, self.wait_max, is_scarce || is_long);
        self.serve(state, now);
        state.tick_at = state.needs_ticks(now).then(|| now + TICK);
        state.tick_at.is_some()
    }

    fn serve(self: &Arc<Self>, state: &mut State, now: Instant) {
        while let Some(is_cancelled) = state.queue.waiters.front().map(|it| it.reply.is_closed())
            && (is_cancelled || state.admit(now))
            && let Some(Waiter { units, reply, .. }) = state.queue.waiters.pop_front()
        {
            if let Err(mut cancelled) = reply.send(self.begin(state, units)) {
                state.release(std::mem::take(&mut cancelled.units));
            }
        }
    }
}

impl State {
    fn release(&mut self, units: usize) {
        self.running -= units;
        self.running_count -= usize::from(units > 0);
    }

    fn is_busy(&self) -> bool {
        self.lag > BUSY_LAG
    }

    /// The units that may run. Spare units hide the latency of disks and links. If the CPU is the
    /// bottleneck, they would only delay all other tasks.
    fn limit(&self, now: Instant) -> usize {
        let average = self.running.max(1) / self.running_count.max(1);
        let (units_min, latency) = match self.is_busy() {
            true => (BUSY_UNITS.min(BUSY_COUNT * average), None),
            false => (limits::WORK_UNITS_MIN, self.fastest),
        };
        let time = limits::WORK_TIME + 2 * latency.unwrap_or_default().min(limits::WORK_TIME);
        units_min + (self.finished.per_second(now) * time.as_secs_f64()) as usize
    }

    /// Whether one more request may pass now.
    fn admit(&mut self, now: Instant) -> bool {
        self.measure_lag(now);
        let has_room = self.running < self.limit(now);
        // After a pause of the disks or an election, requests pass at the earlier rate again.
        let is_paused =
            !has_room && !self.is_busy() && self.finished.is_older(now, limits::WORK_TIME);
        let gain = if self.is_busy() { BUSY_GAIN } else { GAIN };
        let is_admitted = match &mut self.pacer {
            Some(pacer) => pacer.admits(now, has_room, gain * self.queue.passed.per_second(now)),
            None => has_room,
        };
        match is_paused {
            true => self.queue.passed.hold(now),
            false => self.queue.passed.add(now, is_admitted.into()),
        }
        is_admitted
    }

    /// A late tick shows that tasks wait for the CPU.
    fn measure_lag(&mut self, now: Instant) {
        if let (Some(pacer), Some(due)) = (&mut self.pacer, self.tick_at) {
            pacer.report_lag(now, now - due);
        }
    }

    fn needs_ticks(&self, now: Instant) -> bool {
        let always_admitted = f64::from(limits::HANDSHAKES_PER_SECOND_MIN);
        !self.queue.waiters.is_empty()
            || self.is_busy()
            || self.queue.is_overloaded(now)
            || self.pacer.is_some() && self.queue.passed.per_second(now) > always_admitted
    }
}

impl Drop for RunningWork {
    fn drop(&mut self) {
        if self.units > 0 {
            let (state, now) = (&mut *self.gate.state.lock(), Instant::now());
            state.release(self.units);
            state.finished.add(now, self.units);
            state.fastest = state.fastest.into_iter().chain([now - self.began]).min();
            state.queue.note_finished_work();
            self.gate.serve(state, now);
        }
    }
}
