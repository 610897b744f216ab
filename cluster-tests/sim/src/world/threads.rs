//! Runs blocking code as coroutines inside tokio tasks. A thread that waits for the disk or for
//! another thread is suspended, and its node's other tasks run meanwhile.

#![allow(
    unsafe_code,
    reason = "blocking code reaches its coroutine through a thread-local"
)]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use roomcast_platform::edge::{Pending, Work};
use tokio::runtime::{Handle, Id};

use super::{one_in, process, random_ms};

const STACK_BYTES: usize = 1024 * 1024;

type Suspend = Yielder<(), Pending<()>>;
type Thread = Coroutine<(), Pending<()>, ()>;

thread_local! {
    /// The threads that are suspended, with the runtime that each belongs to.
    static SUSPENDED: RefCell<BTreeMap<u64, (Id, Thread)>> = RefCell::default();
    static NEXT_NUMBER: Cell<u64> = const { Cell::new(0) };
    static RUNNING: Cell<Option<*const Suspend>> = const { Cell::new(None) };
    /// Whether a task is blocked on a thread. Simulated time stands still meanwhile.
    static IS_TASK_BLOCKED: Cell<bool> = const { Cell::new(false) };
    static SPARE_STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

/// Returns a future that runs `work` to its end.
pub(super) fn spawn(work: Work) -> Pending<()> {
    let number = NEXT_NUMBER.replace(NEXT_NUMBER.get() + 1);
    let stack = SPARE_STACKS.with_borrow_mut(Vec::pop);
    let stack = stack.unwrap_or_else(|| DefaultStack::new(STACK_BYTES).expect("enough memory"));
    let thread = Thread::with_stack(stack, move |suspend, ()| {
        RUNNING.set(Some(suspend));
        work();
    });
    SUSPENDED.with_borrow_mut(|all| all.insert(number, (Handle::current().id(), thread)));
    let delay = if one_in(4) {
        random_ms(1..8)
    } else {
        Duration::ZERO
    };
    Box::pin(async move {
        tokio::time::sleep(delay).await;
        while let Some(event) = resume(number) {
            event.await;
        }
    })
}

/// Runs a thread until it waits, and returns what it waits for.
fn resume(number: u64) -> Option<Pending<()>> {
    let (runtime, mut thread) = SUSPENDED.with_borrow_mut(|all| all.remove(&number))?;
    let result = thread.resume(());
    RUNNING.set(None);
    match result {
        CoroutineResult::Yield(event) => {
            SUSPENDED.with_borrow_mut(|all| all.insert(number, (runtime, thread)));
            Some(event)
        }
        CoroutineResult::Return(()) => {
            SPARE_STACKS.with_borrow_mut(|stacks| stacks.push(thread.into_stack()));
            None
        }
    }
}

/// Whether simulated time can pass while the caller waits.
pub(super) fn can_wait() -> bool {
    RUNNING.get().is_some() && !IS_TASK_BLOCKED.get()
}

/// Suspends the calling thread until `event` happens. Returns false if the process has ended.
///
/// A task cannot wait, because it would block the whole simulation. The threads of its runtime run
/// instead, without waiting for their events.
pub(super) fn block_on(event: Pending<()>) -> bool {
    if let Some(suspend) = RUNNING.get() {
        let event = if process::has_ended() {
            Box::pin(std::future::pending())
        } else {
            event
        };
        // SAFETY: `RUNNING` is set only while the coroutine that owns this pointer runs.
        unsafe { &*suspend }.suspend(event);
        RUNNING.set(Some(suspend));
        return true;
    }
    let Some(runtime) = Handle::try_current().ok().filter(|_| !process::has_ended()) else {
        return false;
    };
    IS_TASK_BLOCKED.set(true);
    of_runtime(runtime.id())
        .into_iter()
        .for_each(|number| drop(resume(number)));
    IS_TASK_BLOCKED.set(false);
    true
}

pub(super) fn sleep(time: Duration) {
    if RUNNING.get().is_some() {
        block_on(Box::pin(async move { tokio::time::sleep(time).await }));
    }
}

fn of_runtime(runtime: Id) -> Vec<u64> {
    SUSPENDED.with_borrow(|all| {
        let own = all.iter().filter(|(_, (owner, _))| *owner == runtime);
        own.map(|(number, _)| *number).collect()
    })
}

/// Stops the threads of an ended process where they are, without running their destructors.
pub(super) fn abandon(runtime: Id) {
    for number in of_runtime(runtime) {
        std::mem::forget(SUSPENDED.with_borrow_mut(|all| all.remove(&number)));
    }
}
