//! The bounded queue between whoever has something for a client and whoever writes it: the
//! session's task, or a courier while that waits. Owns the order of a session's frames. Never waits
//! and never decides what a full queue means.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::frames::Frames;
use roomcast_core::limits;

/// Frames on their way to a transport: taken from an [`Outbox`], front first.
pub type Batch = VecDeque<Arc<Frames>>;

/// Above this many slots an emptied queue is given back to the allocator: most sessions are idle.
const IDLE_SLOTS_MAX: usize = 16;

/// What waits for a courier at most; more, or half of a small outbox, is left to the session's task
/// at once. A courier writes under the outbox's lock, and volatile events are dropped behind a long
/// queue.
const LENT_FRAMES_MAX: usize = limits::VOLATILE_BEHIND_MAX / 4;
/// See [`LENT_FRAMES_MAX`].
const LENT_BYTES_MAX: usize = 64 * 1024;

/// A connection that is written to from outside its session's task.
pub(crate) trait Wire: Send + Sync {
    /// Writes what the connection takes at once, and removes from `queue` what is complete.
    fn write_now(&self, queue: &mut Batch) -> (Written, Left);
}

impl fmt::Debug for dyn Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Wire")
    }
}

/// What such a write leaves to the session's task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Left {
    Nothing,
    /// Whole frames, bytes in the connection's own buffer, or an error.
    Work,
    /// The rest of the first frame, and what stands behind it.
    HalfFrame,
}

/// How much may wait for one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// Bytes of frames, those being written included. One larger frame is taken when nothing waits.
    pub bytes_max: usize,
    /// Frames, those being written included.
    pub frames_max: usize,
}

/// What carries a session now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// Nothing: the session is on polling, and no GET waits.
    Nobody,
    /// A GET that waits: it takes one payload.
    Get,
    /// A connection: it takes frames all the time.
    Connection,
}

/// Why a frame was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PushError {
    /// The limits are reached; what that means is the caller's policy.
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

/// The queue of one session.
#[derive(Debug)]
pub struct Outbox {
    /// Everything behind the short lock.
    state: Mutex<State>,
    /// Wakes the session's task, whichever of its futures waits: see [`Outbox::wake_task`].
    task: AtomicWaker,
    /// Wakes those who wait for the queue to sink below low water.
    space: Notify,
    /// How much may wait.
    limits: OutboxLimits,
}

#[derive(Debug)]
struct State {
    /// Messages that no one took yet.
    queue: Batch,
    /// Bytes queued and taken but not written.
    bytes: usize,
    /// Messages queued and taken but not written.
    frames: usize,
    /// Messages ever taken in, in order: the number of the last one.
    pushed: u64,
    /// Messages ever written completely.
    written: u64,
    /// The heartbeat's PING: overtakes what waits, so that a slow client is still judged by its
    /// PONG.
    ping: Option<Arc<Frames>>,
    /// Answer to the client's last WebSocket ping. A newer one replaces it (RFC 6455, 5.5.3), which
    /// bounds what a flood of pings can cost.
    pong: Option<Arc<Frames>>,
    /// The connection, while the session's task has nothing to write.
    lent: Option<Arc<dyn Wire>>,
    /// What a courier has left, until the task takes it over.
    left: Left,
    /// Someone waits for space since the last time it was told of some.
    waiting: bool,
    /// What takes frames now.
    carrier: Carrier,
    /// The connection takes nothing more for now: its client does not keep up.
    blocked: bool,
    /// Set once: nothing is taken in any more.
    closed: bool,
}

impl Outbox {
    pub(crate) fn new(limits: OutboxLimits) -> Self {
        let state = State {
            queue: Batch::new(),
            bytes: 0,
            frames: 0,
            pushed: 0,
            written: 0,
            ping: None,
            pong: None,
            lent: None,
            left: Left::Nothing,
            waiting: false,
            carrier: Carrier::Connection,
            blocked: false,
            closed: false,
        };
        Self {
            state: Mutex::new(state),
            task: AtomicWaker::new(),
            space: Notify::new(),
            limits,
        }
    }

    /// Queues a message, or refuses it at the limit. True when it is the first for a connection
    /// that is lent: the caller sees to a courier, or wakes the task.
    pub(crate) fn try_push(&self, frames: &Arc<Frames>) -> Result<bool, PushError> {
        let mut state = self.state.lock();
        let is_first = state.admit(frames, self.limits)?;
        if state.lent.is_some() {
            let is_much = state.frames > LENT_FRAMES_MAX || state.bytes > LENT_BYTES_MAX;
            if !is_much && state.is_low(self.limits) {
                return Ok(is_first);
            }
            state.lent = None;
        } else if !is_first {
            return Ok(false);
        }
        drop(state);
        self.task.wake();
        Ok(false)
    }

    /// A courier writes what waits, unless the session's task has taken it meanwhile.
    pub(crate) fn write_lent(&self) -> Option<Written> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let wire = state.lent.as_ref().filter(|_| !state.queue.is_empty())?;
        let (written, left) = wire.write_now(&mut state.queue);
        if left == Left::Nothing {
            shrink_idle(&mut state.queue);
        } else {
            (state.lent, state.left) = (None, left);
        }
        let has_space = state.account(written, self.limits);
        drop(guard);
        if left != Left::Nothing {
            self.task.wake();
        }
        if has_space {
            self.space.notify_waiters();
        }
        Some(written).filter(|written| written.frames > 0)
    }

    /// Waits until at most half of the limits is used and a message of so many bytes fits: the pace
    /// of a reader of the log. What it then pushes is admitted as any message, so several readers
    /// may share the rest.
    pub(crate) async fn space(&self, bytes: usize) -> Result<(), Closed> {
        loop {
            let mut notified = pin!(self.space.notified());
            notified.as_mut().enable();
            {
                let mut state = self.state.lock();
                if state.closed {
                    return Err(Closed);
                }
                if state.is_low(self.limits) && state.fits(bytes, self.limits) {
                    return Ok(());
                }
                state.waiting = true;
            }
            notified.await;
        }
    }

    /// Puts the heartbeat's PING before everything that waits. Answers how many messages were
    /// written before it at least. By the session's task, which looks for something to write next.
    pub(crate) fn push_ping(&self, ping: Arc<Frames>) -> u64 {
        let mut state = self.state.lock();
        state.ping = Some(ping);
        state.written
    }

    /// Answers the client's last WebSocket ping, before everything that waits.
    pub(crate) fn push_pong(&self, pong: Arc<Frames>) {
        self.state.lock().pong = Some(pong);
        self.task.wake();
    }

    /// Whether a frame pushed now would be written at once. On a connection, frames that were
    /// written a moment ago may still count as waiting: what tells is whether it is blocked.
    pub(crate) fn is_writable(&self) -> bool {
        let state = self.state.lock();
        let takes = match state.carrier {
            Carrier::Nobody => false,
            Carrier::Get => state.frames == 0,
            Carrier::Connection => {
                !state.blocked && state.queue.len() < limits::VOLATILE_BEHIND_MAX
            }
        };
        takes && !state.closed
    }

    /// Notes what takes frames now, for [`Outbox::is_writable`].
    pub(crate) fn set_carrier(&self, carrier: Carrier) {
        self.state.lock().carrier = carrier;
    }

    /// Notes whether the connection takes nothing more for now.
    pub fn set_blocked(&self, blocked: bool) {
        self.state.lock().blocked = blocked;
    }

    /// Messages ever taken in.
    pub(crate) fn pushed(&self) -> u64 {
        self.state.lock().pushed
    }

    /// Messages and bytes waiting.
    pub(crate) fn depth(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.frames, state.bytes)
    }

    /// Refuses everything from now on; waiting pushers learn it. No courier writes any more.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        (state.closed, state.lent) = (true, None);
        drop(state);
        self.space.notify_waiters();
        self.task.wake();
    }

    /// Wakes the session's task. All its futures run in that one task and share one waker; each
    /// looks again at what it waits for.
    pub(crate) fn wake_task(&self) {
        self.task.wake();
    }

    /// Registers the session's task, before it looks at what it waits for.
    pub(crate) fn register_task(&self, cx: &Context<'_>) {
        self.task.register(cx.waker());
    }

    /// Waits until there is something to write and moves it into the empty `batch`, or until a
    /// courier has left the connection with bytes to flush. Lends `wire` to couriers meanwhile.
    pub(crate) fn take(
        &self,
        batch: &mut Batch,
        wire: Option<&Arc<dyn Wire>>,
    ) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            self.register_task(cx);
            let mut state = self.state.lock();
            let has_work = state.left != Left::Nothing;
            if state.take(batch, 0) || has_work {
                return Poll::Ready(());
            }
            if let Some(wire) = wire.filter(|_| state.lent.is_none() && !state.closed) {
                state.lent = Some(Arc::clone(wire));
            }
            Poll::Pending
        })
    }

    /// Moves what is to be written into `batch`: control frames at `at` (after a frame that is half
    /// written), and, when the batch is empty, the whole queue behind them.
    pub fn try_take(&self, batch: &mut Batch, at: usize) -> bool {
        self.state.lock().take(batch, at)
    }

    /// Drops what waits: the session is over, but handles to it may live on.
    pub(crate) fn discard(&self) {
        let mut state = self.state.lock();
        state.queue = Batch::new();
        (state.frames, state.bytes) = (0, 0);
        (state.ping, state.pong) = (None, None);
    }

    /// Takes a message in that another node took in before, whatever the limits say.
    pub(crate) fn admit_moved(&self, frames: &Arc<Frames>) {
        let unlimited = OutboxLimits {
            bytes_max: usize::MAX,
            frames_max: usize::MAX,
        };
        if self.state.lock().admit(frames, unlimited) == Ok(true) {
            self.task.wake();
        }
    }

    /// Closes the outbox and takes everything out that was not written: what was taken into
    /// `batch`, then the queue. Also whether a PING was among it, which is left out.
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

/// Gives the memory of a past burst back.
fn shrink_idle(queue: &mut Batch) {
    if queue.capacity() > IDLE_SLOTS_MAX {
        *queue = Batch::new();
    }
}

impl State {
    /// Takes a message in; answers whether it is the first of the queue, so that the task must be
    /// told.
    fn admit(&mut self, frames: &Arc<Frames>, limits: OutboxLimits) -> Result<bool, PushError> {
        if self.closed {
            return Err(PushError::Closed);
        }
        if !self.fits(frames.len(), limits) {
            return Err(PushError::Full);
        }
        self.queue.push_back(Arc::clone(frames));
        self.bytes += frames.len();
        self.frames += 1;
        self.pushed += 1;
        Ok(self.queue.len() == 1)
    }

    /// See [`Outbox::try_take`]. With something to write the task has its connection back.
    fn take(&mut self, batch: &mut Batch, mut at: usize) -> bool {
        if batch.is_empty() {
            std::mem::swap(&mut self.queue, batch);
            at = usize::from(std::mem::replace(&mut self.left, Left::Nothing) == Left::HalfFrame);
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

    /// Messages were written; answers whether those who wait for space are to be told.
    fn account(&mut self, written: Written, limits: OutboxLimits) -> bool {
        self.frames -= written.frames;
        self.bytes -= written.bytes;
        self.written += written.frames as u64;
        let has_space = self.waiting && self.is_low(limits);
        self.waiting &= !has_space;
        has_space
    }

    /// A message larger than the limits fits when nothing waits.
    fn fits(&self, bytes: usize, limits: OutboxLimits) -> bool {
        let within = self.bytes + bytes <= limits.bytes_max && self.frames < limits.frames_max;
        within || self.frames == 0
    }

    fn is_low(&self, limits: OutboxLimits) -> bool {
        self.bytes <= limits.bytes_max / 2 && self.frames <= limits.frames_max / 2
    }
}

/// Messages written completely; control frames do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Written {
    /// Messages.
    pub frames: usize,
    /// Their bytes on the wire.
    pub bytes: usize,
}

#[cfg(test)]
mod tests;
