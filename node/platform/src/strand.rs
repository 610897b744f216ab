//! Runs futures that mostly wake each other in one tokio task.
//!
//! tokio wakes a second thread whenever a task wakes two others, and after three tasks in a row.
//! That costs several system calls, and the thread usually finds no work. A future that wakes
//! another one of its strand costs nothing of that. The futures of a strand never run in parallel,
//! so long computations do not belong there.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::coop::has_budget_remaining;

/// After this many polls of its futures, a strand lets other tasks run.
const POLLS_PER_TURN: usize = 64;

tokio::task_local! {
    static CURRENT: Strand;
}

/// A handle that adds futures to a strand. The strand has a task while it has any futures.
#[derive(Clone, Default)]
pub struct Strand(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    /// Set by [`Strand::leave`] for the future that is being polled.
    is_leaving: AtomicBool,
}

#[derive(Default)]
struct Queue {
    /// Has each future at most once.
    ready: VecDeque<Ready>,
    has_driver: bool,
    /// Present only while the driver waits. tokio treats a task that wakes itself as busy.
    sleeper: Option<Waker>,
}

enum Ready {
    New(BoxFuture<'static, ()>),
    Woken(usize),
}

/// The waker of one future.
struct Ticket {
    slot: usize,
    is_queued: AtomicBool,
    strand: Weak<Shared>,
}

struct Member {
    future: BoxFuture<'static, ()>,
    ticket: Arc<Ticket>,
    waker: Waker,
}

/// Polls the futures of a strand in the order in which they were woken, until all have ended.
struct Driver {
    strand: Arc<Shared>,
    slots: Vec<Option<Member>>,
    free: Vec<usize>,
    has_ended: bool,
}

impl Strand {
    /// Returns the strand of the calling future, or of the enclosing [`Self::scope`].
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Makes this the current strand for a future that runs elsewhere.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// Adds a future. As with `tokio::spawn`, a panic ends only that future.
    pub fn spawn(&self, future: BoxFuture<'static, ()>) {
        if let Some(driver) = self.add(future) {
            tokio::spawn(self.scope(driver));
        }
    }

    /// Runs a new strand in the caller's task. Dropping the result drops all of its futures.
    pub async fn run(first: BoxFuture<'static, ()>) {
        let strand = Self::default();
        if let Some(driver) = strand.add(first) {
            strand.scope(driver).await;
        }
    }

    /// Continues the calling future in a task of its own, if it is in a strand.
    pub async fn leave() {
        if let Some(strand) = Self::current() {
            strand.0.is_leaving.store(true, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
    }

    fn add(&self, future: BoxFuture<'static, ()>) -> Option<Driver> {
        let mut queue = self.0.queue.lock();
        queue.ready.push_back(Ready::New(future));
        let had_driver = std::mem::replace(&mut queue.has_driver, true);
        let sleeper = queue.sleeper.take();
        drop(queue);
        sleeper.into_iter().for_each(Waker::wake);
        (!had_driver).then(|| Driver {
            strand: Arc::clone(&self.0),
            slots: Vec::new(),
            free: Vec::new(),
            has_ended: false,
        })
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Strand {
    fn execute(&self, future: F) {
        self.spawn(Box::pin(future));
    }
}

impl fmt::Debug for Strand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Strand").finish_non_exhaustive()
    }
}

impl Wake for Ticket {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel)
            && let Some(strand) = self.strand.upgrade()
        {
            let mut queue = strand.queue.lock();
            queue.ready.push_back(Ready::Woken(self.slot));
            let sleeper = queue.sleeper.take();
            drop(queue);
            sleeper.into_iter().for_each(Waker::wake);
        }
    }
}

impl Driver {
    fn insert(&mut self, future: BoxFuture<'static, ()>) -> usize {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        let ticket = Arc::new(Ticket {
            slot,
            is_queued: AtomicBool::new(true),
            strand: Arc::downgrade(&self.strand),
        });
        let waker = Waker::from(Arc::clone(&ticket));
        self.slots[slot] = Some(Member {
            future,
            ticket,
            waker,
        });
        slot
    }

    /// The waker of an ended future can cause one needless poll of its slot's next future.
    fn poll_slot(&mut self, slot: usize) {
        let Some(mut member) = self.slots.get_mut(slot).and_then(Option::take) else {
            return;
        };
        member.ticket.is_queued.swap(false, Ordering::AcqRel);
        self.strand.is_leaving.store(false, Ordering::Relaxed);
        let poll = AssertUnwindSafe(move || {
            let mut cx = Context::from_waker(&member.waker);
            let is_pending = member.future.as_mut().poll(&mut cx).is_pending();
            is_pending.then_some(member)
        });
        match catch_unwind(poll).unwrap_or(None) {
            Some(member) if self.strand.is_leaving.load(Ordering::Relaxed) => {
                tokio::spawn(member.future);
            }
            Some(member) => return self.slots[slot] = Some(member),
            None => {}
        }
        self.free.push(slot);
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let driver = self.get_mut();
        // Without tokio's budget, a future would lose its place in the queue without any progress.
        for _ in (0..POLLS_PER_TURN).take_while(|_| has_budget_remaining()) {
            let mut queue = driver.strand.queue.lock();
            let Some(ready) = queue.ready.pop_front() else {
                if driver.free.len() == driver.slots.len() {
                    (queue.has_driver, driver.has_ended) = (false, true);
                    return Poll::Ready(());
                }
                queue.sleeper = Some(cx.waker().clone());
                return Poll::Pending;
            };
            drop(queue);
            let slot = match ready {
                Ready::New(future) => driver.insert(future),
                Ready::Woken(slot) => slot,
            };
            driver.poll_slot(slot);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// A future that has not started can hold a handle of its strand, and would never be freed.
impl Drop for Driver {
    fn drop(&mut self) {
        if !self.has_ended {
            let queue = std::mem::take(&mut *self.strand.queue.lock());
            drop(queue);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::{mpsc, oneshot};
    use tokio::task::{self, coop::consume_budget};

    use super::*;

    fn result_of<T: Send + 'static>(
        strand: &Strand,
        future: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        strand.spawn(future.map(|it| drop(sender.send(it))).boxed());
        result
    }

    #[tokio::test]
    async fn futures_share_one_task_until_they_leave_and_a_panic_ends_only_its_future() {
        let strand = Strand::default();
        let first = result_of(&strand, async { task::id() });
        let panicked = result_of::<()>(&strand, async { panic!("expected") });
        let leaving = result_of(&strand, async {
            let before = task::id();
            Strand::leave().await;
            (before, task::id(), Strand::current().is_some())
        });
        let (before, after, has_strand) = leaving.await.unwrap();
        assert_eq!(first.await, Ok(before));
        assert!(after != before && !has_strand && panicked.await.is_err());
        // The strand's task has ended, and the next future starts another.
        assert_ne!(
            result_of(&strand, async { task::id() }).await.unwrap(),
            before
        );
    }

    #[tokio::test]
    async fn a_busy_future_starves_neither_its_strand_nor_other_tasks() {
        let strand = Strand::default();
        let work = |units| async move {
            for _ in 0..units {
                consume_budget().await;
            }
        };
        let mut busy = result_of(&strand, work(100_000));
        result_of(&strand, work(1000)).await.unwrap();
        tokio::spawn(work(1000)).await.unwrap();
        assert_eq!(busy.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn no_wake_up_is_lost_between_threads() {
        let strands = [Strand::default(), Strand::default()];
        let (first, mut last) = mpsc::channel(1);
        for stage in 0..8 {
            let (to, next) = mpsc::channel(1);
            let mut from = std::mem::replace(&mut last, next);
            strands[stage / 2 % 2].spawn(Box::pin(async move {
                while let Some(number) = from.recv().await {
                    to.send(number).await.unwrap();
                }
            }));
        }
        for number in 0..1000 {
            first.send(number).await.unwrap();
            assert_eq!(last.recv().await, Some(number));
        }
    }

    #[tokio::test]
    async fn dropping_a_running_strand_drops_all_of_its_futures() {
        let (sender, handle) = oneshot::channel();
        let mut running = Box::pin(Strand::run(Box::pin(async {
            sender.send(Strand::current().unwrap()).unwrap();
            std::future::pending().await
        })));
        assert!(running.as_mut().now_or_never().is_none());
        let strand = handle.await.unwrap();
        let unstarted = result_of(&strand, std::future::ready(strand.clone()));
        drop(running);
        assert!(unstarted.await.is_err());
        assert_eq!(Arc::strong_count(&strand.0), 1);
    }
}
