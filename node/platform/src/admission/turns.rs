//! Limits the input that a node handles before its other tasks have run again.
//!
//! tokio has no priorities. If thousands of connections had input at once, a heartbeat would wait
//! behind all of them at each of its steps. Such connections wait here instead.
//!
//! Namespaces share the rounds equally with TLS handshakes and with rejections. A page of history,
//! members or a stream is charged by its size.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use crate::{edge, metrics};

/// A round ends after this time, even if a task has not taken its turn.
const ROUND_TIME_MAX: Duration = Duration::from_millis(50);
/// A longer wait counts as overload.
const WAIT_NOTABLE: Duration = Duration::from_millis(500);

/// Larger work waits one round for each so many units. If it ran in every round, each step of all
/// other tasks would wait for it.
const INSTALLMENT_UNITS: usize = 2 * limits::ROUND_UNITS;

/// A TLS handshake costs as much CPU time as this many small events.
const TLS_UNITS: usize = 32;
/// The owner of the TLS handshakes of all ports.
const TLS_OWNER: &str = "TLS handshakes";

/// A round ends after all of these have been dropped.
type Turn = mpsc::Sender<()>;

/// The order in which one owner's waiting tasks get their turns.
#[derive(Clone, Copy)]
enum Order {
    OldestFirst,
    NewestFirst,
}

/// Hands out turns in rounds. Owners take turns, and an owner is usually a namespace.
#[derive(Debug)]
pub struct Turns {
    /// The units that are left of this round.
    left: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// No queue is empty.
    waiting: BTreeMap<Arc<str>, VecDeque<(usize, oneshot::Sender<Turn>)>>,
    /// The keys of `waiting`, in the order in which they are served. A task runs rounds while
    /// there are any.
    order: VecDeque<Arc<str>>,
    last_delayed: Option<Arc<str>>,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            left: AtomicUsize::new(limits::ROUND_UNITS),
            state: Mutex::default(),
        }
    }
}

impl Turns {
    /// The label in metrics.
    pub const NAME: &str = "cpu";

    /// The last owner that has waited for a long time.
    pub fn last_delayed(&self) -> Option<Arc<str>> {
        self.state.lock().last_delayed.clone()
    }

    /// Waits until input that costs as much as `units` small events may be handled. Cancel safe.
    pub async fn take(self: &Arc<Self>, units: usize, owner: impl FnOnce() -> Arc<str>) {
        if !self.try_take(units) {
            Box::pin(self.wait(units, owner(), Order::OldestFirst)).await;
        }
    }

    /// Spends the units, if they may be handled in this round.
    fn try_take(&self, units: usize) -> bool {
        let spend = |left: usize| (left > 0).then(|| left.saturating_sub(units));
        units <= INSTALLMENT_UNITS && self.left.fetch_update(Relaxed, Relaxed, spend).is_ok()
    }

    /// Waits until a new connection may begin its TLS handshake. Cancel safe.
    ///
    /// The newest connection goes first. In a flood, the oldest client has already given up, or
    /// would do so before its handshake ends.
    ///
    /// # Errors
    /// The connection has waited too long, and must be closed.
    pub async fn take_for_tls(self: &Arc<Self>) -> io::Result<()> {
        if self.try_take(TLS_UNITS) {
            return Ok(());
        }
        let turn = Box::pin(self.wait(TLS_UNITS, TLS_OWNER.into(), Order::NewestFirst));
        let taken = timeout(limits::HANDSHAKE_WAIT_MAX, turn).await;
        Ok(taken.inspect_err(|_| self.note_delay(TLS_OWNER.into()))?)
    }

    fn note_delay(&self, owner: Arc<str>) {
        metrics::overloads(Self::NAME).increment(1);
        self.state.lock().last_delayed = Some(owner);
    }

    async fn wait(self: &Arc<Self>, units: usize, owner: Arc<str>, order: Order) {
        let (since, (reply, turn)) = (Instant::now(), oneshot::channel());
        {
            let state = &mut *self.state.lock();
            let has_task = !state.order.is_empty();
            let queue = state.waiting.entry(Arc::clone(&owner)).or_default();
            if queue.is_empty() {
                state.order.push_back(Arc::clone(&owner));
            }
            match order {
                Order::OldestFirst => queue.push_back((units, reply)),
                Order::NewestFirst => {
                    queue.push_front((units, reply));
                    // No round reaches the cancelled tasks while newer ones keep arriving.
                    while queue.back().is_some_and(|(_, reply)| reply.is_closed()) {
                        queue.pop_back();
                    }
                }
            }
            if !has_task {
                edge::spawn(Arc::clone(self).run_rounds());
            }
        }
        drop(turn.await);
        if since.elapsed() > WAIT_NOTABLE {
            self.note_delay(owner);
        }
    }

    async fn run_rounds(self: Arc<Self>) {
        let units = limits::ROUND_UNITS * Handle::current().metrics().num_workers();
        loop {
            tokio::task::yield_now().await;
            let (turn, mut taken) = mpsc::channel(1);
            if !self.begin_round(units, turn) {
                return;
            }
            timeout(ROUND_TIME_MAX, taken.recv()).await.ok();
        }
    }

    /// Returns whether another round is needed.
    fn begin_round(&self, mut left: usize, turn: Turn) -> bool {
        let state = &mut *self.state.lock();
        let (mut replies, mut deferred) = (Vec::new(), Vec::new());
        while left > 0
            && let Some(owner) = state.order.pop_front()
            && let Some(queue) = state.waiting.get_mut(&owner)
            && let Some((units, reply)) = queue.pop_front()
        {
            if units > INSTALLMENT_UNITS && !reply.is_closed() {
                queue.push_front((units - INSTALLMENT_UNITS, reply));
                deferred.push(owner);
                continue;
            }
            left = left.saturating_sub(units);
            replies.push(reply);
            match queue.is_empty() {
                true => drop(state.waiting.remove(&owner)),
                false => state.order.push_back(owner),
            }
        }
        state.order.extend(deferred);
        self.left.store(left, Relaxed);
        for reply in replies {
            reply.send(turn.clone()).ok();
        }
        !state.order.is_empty()
    }
}
