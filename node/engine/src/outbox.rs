//! A session's bounded send queue, which defines the order of its frames.
//!
//! The session task empties the queue, or a batch writer does while that task is idle. A push never
//! waits, and the caller decides what to do when the queue is full.
//!
//! Frames beyond a small allowance count in the pool `deliveries`. A backlog grows only while half
//! of that pool is free. The other half is for clients that keep up.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use roomcast_platform::memory::{Memory, Reservation};
use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::sync::Notify;

use super::account::{Account, SMALL_BACKLOG_BYTES};
use super::frames::Frames;
use super::write_pacer::{Period, WritePacer};

/// Frames taken from a session's outbox, to be written front first.
pub type Batch = VecDeque<Arc<Frames>>;

/// An empty queue with a larger capacity is freed, because most sessions are idle.
const IDLE_SLOTS_MAX: usize = 16;

/// Maximum frames queued for a batch writer. Above this, or above half of the outbox limits, the
/// session task takes over. A batch writer holds the outbox lock while it writes, and a long queue
/// causes volatile events to be dropped.
const LENT_FRAMES_MAX: usize = limits::VOLATILE_BEHIND_MAX / 4;
/// Maximum bytes queued for a batch writer, for the same reasons as [`LENT_FRAMES_MAX`].
const LENT_BYTES_MAX: usize = 64 * 1024;

/// The number of checks within the stall deadline.
pub(crate) const STALL_CHECKS: i16 = 3;
/// The owners of the memory that replays borrow from `requests`. An event that a healthy connection
/// takes at once does not queue behind larger ones, each of which may stall for seconds.
pub(crate) const REPLAYS: [&str; 2] = ["replays of medium events", "replays"];

/// A connection that a batch writer can write to from outside the session task.
pub(crate) trait SharedWriter: Send + Sync {
    /// Writes as much as possible without blocking and removes completed frames from `queue`.
    fn write_now(&self, queue: &mut Batch) -> (Written, Leftover);
}

impl fmt::Debug for dyn SharedWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedWriter")
    }
}

/// The work that a batch writer leaves to the session task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leftover {
    Nothing,
    /// Whole frames, bytes in the connection's own buffer, or an error.
    Work,
    /// The rest of the first frame, and any frames after it.
    PartialFrame,
}

/// Size limits of one session's outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// Maximum bytes, including frames being written. An empty outbox accepts one larger frame.
    pub bytes_max: usize,
    /// Maximum frames, including those being written.
    pub frames_max: usize,
}

/// What the outbox can currently be written to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    /// Nothing: the session is on polling and no GET is pending.
    None,
    /// A pending GET, which accepts one payload.
    Get,
    /// A WebSocket connection, which accepts frames continuously.
    Connection,
}

/// Whether a message may wait for the node's write interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// It is written as soon as possible, with all messages before it.
    Immediate,
    /// It is a broadcast event, for which no request of the client waits.
    Paced,
}

/// Why a push was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PushError {
    /// The outbox is at its limit. The caller decides how to react.
    #[error("outbox is full")]
    Full,
    /// The session is closing or closed.
    #[error("session is closed")]
    Closed,
}

/// The session closed while its caller waited for space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("session is closed")]
pub struct Closed;

/// The send queue of one session.
#[derive(Debug)]
pub struct Outbox {
    state: Mutex<State>,
    /// Wakes the session task: see [`Outbox::wake_task`].
    task: AtomicWaker,
    /// Notified when the queue falls to its low-water mark.
    space: Notify,
    limits: OutboxLimits,
    pub(crate) account: Account,
    /// Set if the node has a write interval.
    pub(crate) pacer: Option<Arc<WritePacer>>,
}

#[derive(Debug)]
struct State {
    /// Messages that no writer has taken yet.
    queue: Batch,
    /// Bytes that are queued or taken, but not yet written.
    bytes: usize,
    /// Messages that are queued or taken, but not yet written.
    frames: usize,
    /// Total messages pushed, which is also the number of the last one.
    pushed: u64,
    /// Total messages written completely.
    written: u64,
    /// The heartbeat's PING. It overtakes queued messages, so that a backlog does not delay the
    /// PONG of a slow client.
    ping: Option<Arc<Frames>>,
    /// The reply to the client's latest WebSocket ping. A newer one replaces it (RFC 6455, 5.5.3),
    /// which bounds the cost of a ping flood.
    pong: Option<Arc<Frames>>,
    /// The connection, lent to batch writers while the session task has nothing to write.
    lent: Option<Arc<dyn SharedWriter>>,
    /// Whether all messages in `queue` may wait for the write interval.
    is_paced: bool,
    /// The last period of the write interval in which such messages were written.
    paced_period: Option<Period>,
    /// Work that a batch writer left for the session task.
    leftover: Leftover,
    /// Whether a caller started waiting for space since the last notification.
    waiting: bool,
    output: Output,
    /// Whether the connection is blocked because the client does not keep up.
    blocked: bool,
    /// Once set, all pushes are rejected.
    closed: bool,
    /// Whether the pool rejected the last push although the outbox was empty.
    is_starved: bool,
    /// Memory that the next push may use even if the pool is full.
    credit: Option<Box<Reservation>>,
    /// Checks for a stall since the last write. Negative while a polling response is downloaded.
    stalled_checks: i16,
}

impl Outbox {
    /// Creates an empty outbox that draws on `memory`.
    pub(crate) fn new(limits: OutboxLimits, memory: Arc<Memory>) -> Self {
        let state = State {
            queue: Batch::new(),
            bytes: 0,
            frames: 0,
            pushed: 0,
            written: 0,
            ping: None,
            pong: None,
            lent: None,
            is_paced: false,
            paced_period: None,
            leftover: Leftover::Nothing,
            waiting: false,
            output: Output::Connection,
            blocked: false,
            closed: false,
            is_starved: false,
            credit: None,
            stalled_checks: 0,
        };
        Self {
            state: Mutex::new(state),
            task: AtomicWaker::new(),
            space: Notify::new(),
            limits,
            account: Account::new(memory),
            pacer: None,
        }
    }

    /// Makes the writes of events follow a node's write interval.
    pub(crate) fn paced_by(self, pacer: Option<Arc<WritePacer>>) -> Self {
        Self { pacer, ..self }
    }

    /// Queues a message unless the outbox is full or closed. Returns true if it is the first
    /// message for a lent connection, or the first one that must not wait. The caller must then
    /// schedule a batch writer or wake the task.
    pub(crate) fn try_push(
        &self,
        frames: &Arc<Frames>,
        urgency: Urgency,
    ) -> Result<bool, PushError> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(PushError::Closed);
        }
        let cost = state.cost() + frames.len();
        if !state.fits(frames.len(), self.limits)
            || cost > limits::QUEUE_ALLOWANCE_BYTES && !self.reserve(&mut state, frames)
        {
            return Err(PushError::Full);
        }
        let was_paced = state.is_paced;
        let is_first = state.push(frames);
        let has_pacer = self.pacer.is_some();
        if has_pacer && urgency == Urgency::Paced && (is_first || was_paced) {
            state.is_paced = state.is_short(self.limits);
        }
        if state.lent.is_some() {
            // Frames that waited for the write interval are no backlog, so they get extra room.
            let factor = if has_pacer { 2 } else { 1 };
            let is_backlog =
                state.frames > factor * LENT_FRAMES_MAX || state.bytes > factor * LENT_BYTES_MAX;
            if !is_backlog && state.is_low(self.limits) {
                return Ok(is_first || was_paced && !state.is_paced);
            }
            state.lent = None;
        } else if !is_first {
            return Ok(false);
        }
        drop(state);
        self.task.wake();
        Ok(false)
    }

    /// Queues a small message even if the outbox is full. The caller must close the outbox next.
    pub(crate) fn push_last(&self, frames: &Arc<Frames>) {
        let mut state = self.state.lock();
        if !state.closed {
            state.push(frames);
        }
    }

    /// Counts frames in the pool. Returns false if the pool has no space for them.
    fn reserve(&self, state: &mut State, frames: &Frames) -> bool {
        let pool = &self.account.memory().deliveries;
        if !frames.is_reserved()
            && let Some(mut credit) = state.credit.take()
        {
            credit.resize(frames.len());
            frames.reserve_once(|| *credit);
        }
        let is_small = state.cost() + frames.len() <= SMALL_BACKLOG_BYTES;
        let is_backlog = state.frames > 0 && (state.blocked || state.cost() > limits::BURST_BYTES);
        let is_admitted = match is_backlog {
            true => !pool.is_half_full(),
            false => frames.is_nearly_reserved() || is_small || pool.free() > 0,
        };
        state.is_starved = !is_admitted && state.frames == 0;
        match is_admitted {
            true => self.account.charge(frames),
            false => metrics::overloads(pool.name()).increment(1),
        }
        is_admitted
    }

    /// If the pool rejected a push to the empty outbox, returns a future that waits for `bytes`.
    /// They come from `requests`, because frames that wait for this push may fill `deliveries`.
    pub(crate) fn credit(&self, bytes: usize) -> Option<impl Future<Output = ()>> {
        let is_starved = bytes > 0 && std::mem::take(&mut self.state.lock().is_starved);
        is_starved.then_some(async move {
            let pool = &self.account.memory().requests;
            let owner = REPLAYS[usize::from(bytes > limits::BURST_BYTES)];
            let credit = pool.reserve(owner, bytes).await;
            let mut state = self.state.lock();
            state.credit = (!state.closed).then(|| Box::new(credit));
        })
    }

    /// Returns how many consecutive calls have found a backlog that the client does not read.
    pub(crate) fn count_stalled_check(&self) -> i16 {
        let mut state = self.state.lock();
        let is_stalled = match state.output {
            Output::None => state.waiting || state.cost() > limits::QUEUE_ALLOWANCE_BYTES,
            Output::Get => false,
            Output::Connection => state.blocked,
        };
        let checks = state.stalled_checks.saturating_add(1);
        state.stalled_checks = if is_stalled { checks } else { checks.min(0) };
        state.stalled_checks
    }

    /// Whether the queue must wait for the end of `period`. Otherwise the caller writes it now.
    pub(crate) fn must_wait(&self, period: Period) -> bool {
        let mut state = self.state.lock();
        state.is_paced
            && !state.queue.is_empty()
            && state.paced_period.replace(period) == Some(period)
    }

    /// Writes the queue to the lent connection, unless the session task has taken it back.
    pub(crate) fn write_lent(&self) -> Option<Written> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let shared_writer = state.lent.as_ref().filter(|_| !state.queue.is_empty())?;
        let (written, leftover) = shared_writer.write_now(&mut state.queue);
        if leftover == Leftover::Nothing {
            shrink_idle(&mut state.queue);
        } else {
            (state.lent, state.leftover) = (None, leftover);
        }
        let has_space = state.account(written, self.limits);
        drop(guard);
        if leftover != Leftover::Nothing {
            self.task.wake();
        }
        if has_space {
            self.space.notify_waiters();
        }
        Some(written).filter(|written| written.frames > 0)
    }

    /// Waits until at most half of the limits is used and a message of `bytes` bytes fits. While
    /// the pool allows no backlog, waits until the outbox is empty.
    ///
    /// This paces a catch-up from the log. It reserves nothing, so several callers may share the
    /// free space.
    pub(crate) async fn space(&self, bytes: usize) -> Result<(), Closed> {
        self.wait_until(move |state| {
            let may_grow = state.frames == 0 || !self.account.memory().deliveries.is_half_full();
            may_grow && state.is_low(self.limits) && state.fits(bytes, self.limits)
        })
        .await
    }

    /// Waits until the messages that were pushed before the call are written.
    pub(crate) async fn flushed(&self) -> Result<(), Closed> {
        let pushed = self.pushed();
        self.wait_until(move |state| state.written >= pushed).await
    }

    /// Checks a condition each time that writes have freed space.
    async fn wait_until(&self, is_met: impl Fn(&State) -> bool) -> Result<(), Closed> {
        loop {
            let mut notified = pin!(self.space.notified());
            notified.as_mut().enable();
            {
                let mut state = self.state.lock();
                if state.closed {
                    return Err(Closed);
                } else if is_met(&state) {
                    return Ok(());
                }
                state.waiting = true;
            }
            notified.await;
        }
    }

    /// Queues the heartbeat's PING ahead of all messages. Returns a lower bound for the messages
    /// written before it. Wakes nothing, because the caller is the session task, which polls its
    /// writer next. Returns `None` if the previous PING is still queued; only one is sent.
    pub(crate) fn push_ping(&self, ping: Arc<Frames>) -> Option<u64> {
        let mut state = self.state.lock();
        // The replay that asked for the credit may have ended.
        state.credit = None;
        state.ping.replace(ping).is_none().then_some(state.written)
    }

    /// Queues the reply to a WebSocket ping ahead of all messages.
    pub(crate) fn push_pong(&self, pong: Arc<Frames>) {
        self.state.lock().pong = Some(pong);
        self.task.wake();
    }

    /// Whether a frame pushed now would be written immediately. On a WebSocket, frames that were
    /// just written may still be counted, so `blocked` is checked instead of the count.
    pub(crate) fn is_writable(&self) -> bool {
        let state = self.state.lock();
        let takes = match state.output {
            Output::None => false,
            Output::Get => state.frames == 0,
            Output::Connection => !state.blocked && state.queue.len() < limits::VOLATILE_BEHIND_MAX,
        };
        takes && !state.closed
    }

    /// Whether the carrier is a WebSocket connection.
    pub(crate) fn is_websocket(&self) -> bool {
        self.state.lock().output == Output::Connection
    }

    /// Records the current carrier, for [`Outbox::is_writable`].
    pub(crate) fn set_output(&self, output: Output) {
        self.state.lock().output = output;
    }

    /// Records whether the connection is blocked.
    pub fn set_blocked(&self, blocked: bool) {
        self.state.lock().blocked = blocked;
    }

    /// Total messages pushed.
    pub(crate) fn pushed(&self) -> u64 {
        self.state.lock().pushed
    }

    /// Messages and bytes not yet written.
    pub(crate) fn depth(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.frames, state.bytes)
    }

    /// Rejects all further pushes, wakes callers that wait for space, and stops batch writers.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        (state.closed, state.lent, state.credit) = (true, None, None);
        drop(state);
        self.space.notify_waiters();
        self.task.wake();
    }

    /// Wakes the session task. All of its futures share one waker, and each rechecks its own
    /// condition.
    pub(crate) fn wake_task(&self) {
        self.task.wake();
    }

    /// Registers the session task's waker. Must be called before the task checks its condition.
    pub(crate) fn register_task(&self, cx: &Context<'_>) {
        self.task.register(cx.waker());
    }

    /// Waits for frames and moves them into the empty `batch`. Also returns when a batch writer has
    /// left bytes to flush. Lends `shared_writer` to batch writers while it waits.
    pub(crate) fn take(
        &self,
        batch: &mut Batch,
        shared_writer: Option<&Arc<dyn SharedWriter>>,
    ) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            self.register_task(cx);
            let mut state = self.state.lock();
            let has_work = state.leftover != Leftover::Nothing;
            if state.take(batch, 0) || has_work {
                return Poll::Ready(());
            }
            if let Some(shared_writer) =
                shared_writer.filter(|_| state.lent.is_none() && !state.closed)
            {
                state.lent = Some(Arc::clone(shared_writer));
            }
            Poll::Pending
        })
    }

    /// Inserts control frames into `batch` at index `at`, which is after any partly written frame.
    /// If `batch` is empty, also moves the whole queue into it. Returns whether `batch` has frames.
    pub fn try_take(&self, batch: &mut Batch, at: usize) -> bool {
        self.state.lock().take(batch, at)
    }

    /// Drops all queued frames. The session is closed, but handles to it may outlive it.
    pub(crate) fn discard(&self) {
        let mut state = self.state.lock();
        state.queue = Batch::new();
        (state.frames, state.bytes) = (0, 0);
        (state.ping, state.pong) = (None, None);
    }

    /// Queues a message that the session's previous node had accepted, ignoring the limits.
    pub(crate) fn push_moved(&self, frames: &Arc<Frames>) {
        self.account.charge(frames);
        if self.state.lock().push(frames) {
            self.task.wake();
        }
    }

    /// Closes the outbox and returns all unwritten messages: those in `batch`, then the queue. Also
    /// returns whether a PING was unwritten. The PING itself is dropped.
    pub(crate) fn take_unwritten(&self, batch: &mut Batch) -> (Vec<Arc<Frames>>, bool) {
        self.close();
        let mut state = self.state.lock();
        let mut ping = state.ping.take().is_some();
        let queued = std::mem::take(&mut state.queue);
        (state.frames, state.bytes) = (0, 0);
        drop(state);
        let mut unwritten: Vec<_> = batch.drain(..).chain(queued).collect();
        unwritten.retain(|frames| {
            ping |= frames.is_control();
            !frames.is_control()
        });
        (unwritten, ping)
    }

    /// Accounts for messages that were written.
    pub fn written(&self, written: Written) {
        let has_space = self.state.lock().account(written, self.limits);
        if has_space {
            self.space.notify_waiters();
        }
    }
}

/// Frees the capacity left over from a burst.
fn shrink_idle(queue: &mut Batch) {
    if queue.capacity() > IDLE_SLOTS_MAX {
        *queue = Batch::new();
    }
}

impl State {
    /// Queues a message. Returns true if the queue was empty, so that a writer must be woken.
    fn push(&mut self, frames: &Arc<Frames>) -> bool {
        self.queue.push_back(Arc::clone(frames));
        self.is_paced = false;
        self.bytes += frames.len();
        self.frames += 1;
        self.pushed += 1;
        self.queue.len() == 1
    }

    /// Implements [`Outbox::try_take`]. If there is anything to write, the session task takes its
    /// connection back.
    fn take(&mut self, batch: &mut Batch, mut at: usize) -> bool {
        if batch.is_empty() {
            std::mem::swap(&mut self.queue, batch);
            at = usize::from(
                std::mem::replace(&mut self.leftover, Leftover::Nothing) == Leftover::PartialFrame,
            );
            if batch.is_empty() {
                shrink_idle(batch);
                shrink_idle(&mut self.queue);
            }
        }
        for control in [self.ping.take(), self.pong.take()].into_iter().flatten() {
            batch.insert(at.min(batch.len()), control);
        }
        self.lent.take_if(|_| !batch.is_empty());
        !batch.is_empty()
    }

    /// Accounts for written messages. Returns whether callers that wait for space must be woken.
    fn account(&mut self, written: Written, limits: OutboxLimits) -> bool {
        self.stalled_checks = match self.output {
            Output::Connection => 0,
            _ => ((written.bytes / limits::BURST_BYTES) as i16).saturating_mul(-STALL_CHECKS),
        };
        self.frames -= written.frames;
        self.bytes -= written.bytes;
        self.written += written.frames as u64;
        let has_space = self.waiting && self.is_low(limits);
        self.waiting &= !has_space;
        has_space
    }

    /// The memory of the unwritten messages.
    fn cost(&self) -> usize {
        self.bytes + self.frames * limits::QUEUE_ITEM_BYTES
    }

    /// Whether a message fits. An empty outbox accepts a message of any size.
    fn fits(&self, bytes: usize, limits: OutboxLimits) -> bool {
        let within = self.bytes + bytes <= limits.bytes_max && self.frames < limits.frames_max;
        within || self.frames == 0
    }

    fn is_low(&self, limits: OutboxLimits) -> bool {
        self.bytes <= limits.bytes_max / 2 && self.frames <= limits.frames_max / 2
    }

    /// Whether the queue is short enough to wait for the write interval.
    fn is_short(&self, limits: OutboxLimits) -> bool {
        self.bytes < LENT_BYTES_MAX.min(limits.bytes_max / 4)
            && self.frames < LENT_FRAMES_MAX.min(limits.frames_max / 4)
    }
}

/// Messages written completely; control frames do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Written {
    /// Messages.
    pub frames: usize,
    /// Their bytes before compression.
    pub bytes: usize,
}

#[cfg(test)]
mod tests;
