//! The watch channel of openraft's runtime.
//!
//! For one commit, openraft sends about 60 values through such channels and polls them 140 times.
//! tokio's channel is built for many receivers, and locks eight lists for each value. This one has
//! a single list, because openraft's channels have a few receivers at most.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use openraft::rt::watch::{self, RecvError, SendError, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use tokio::task::coop::poll_proceed;

pub(crate) struct Watch;

pub(crate) struct Sender<T>(Arc<Shared<T>>);

pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    id: u64,
    seen: u64,
}

/// Code that needs both locks takes `value` first.
struct Shared<T> {
    value: RwLock<T>,
    state: Mutex<State>,
}

/// No waker is woken or dropped under this lock, because either can drop a receiver.
#[derive(Default)]
struct State {
    /// Changes only while `value` is locked for writing.
    version: u64,
    senders: usize,
    receivers: usize,
    last_id: u64,
    /// Has each receiver at most once.
    waiting: Vec<(u64, Waker)>,
}

/// Waits for a version that a receiver has not seen.
struct Changed<'a> {
    state: &'a Mutex<State>,
    id: u64,
    seen: &'a mut u64,
    is_waiting: bool,
}

impl State {
    fn take_waker(&mut self, id: u64) -> Option<Waker> {
        let index = self.waiting.iter().position(|(it, _)| *it == id)?;
        Some(self.waiting.swap_remove(index).1)
    }
}

/// Releases the lock, and wakes all waiting receivers. Allocates only for more than two.
fn wake_all(mut state: MutexGuard<'_, State>) {
    let Some(last) = state.waiting.pop() else {
        return;
    };
    let previous = state.waiting.pop();
    let others: Vec<_> = state.waiting.drain(..).collect();
    drop(state);
    for (_, waker) in others.into_iter().chain(previous) {
        waker.wake();
    }
    last.1.wake();
}

impl watch::Watch for Watch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            value: RwLock::new(value),
            state: Mutex::default(),
        });
        (Sender::new(&shared), Receiver::new(&shared, None))
    }
}

impl<T> Sender<T> {
    fn new(shared: &Arc<Shared<T>>) -> Self {
        shared.state.lock().senders += 1;
        Self(Arc::clone(shared))
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.state.lock().receivers == 0 {
            return Err(SendError(value));
        }
        // The previous value is dropped outside the lock.
        self.send_if_modified(|current| {
            std::mem::swap(current, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write();
        let is_modified = modify(&mut value);
        if is_modified {
            let mut state = self.0.state.lock();
            state.version += 1;
            drop(value);
            wake_all(state);
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver::new(&self.0, None)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self::new(&self.0)
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.senders -= 1;
        if state.senders == 0 {
            wake_all(state);
        }
    }
}

impl<T> Receiver<T> {
    /// Without `seen`, the current version counts as seen.
    fn new(shared: &Arc<Shared<T>>, seen: Option<u64>) -> Self {
        let mut state = shared.state.lock();
        state.receivers += 1;
        state.last_id += 1;
        Self {
            shared: Arc::clone(shared),
            id: state.last_id,
            seen: seen.unwrap_or(state.version),
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Watch, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        Changed {
            state: &self.shared.state,
            id: self.id,
            seen: &mut self.seen,
            is_waiting: false,
        }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read();
        self.seen = self.shared.state.lock().version;
        value
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::new(&self.shared, Some(self.seen))
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.state.lock().receivers -= 1;
    }
}

impl Future for Changed<'_> {
    type Output = Result<(), RecvError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.state.lock();
        let version = state.version;
        self.is_waiting = version == *self.seen && state.senders > 0;
        if self.is_waiting {
            let is_current = |(id, it): &(u64, Waker)| *id == self.id && it.will_wake(cx.waker());
            if !state.waiting.iter().any(is_current) {
                let _previous = state.take_waker(self.id);
                state.waiting.push((self.id, cx.waker().clone()));
                drop(state);
            }
            return Poll::Pending;
        }
        drop(state);
        // A loop over a busy or closed channel must let other tasks run.
        ready!(poll_proceed(cx)).made_progress();
        match std::mem::replace(self.seen, version) == version {
            true => Poll::Ready(Err(RecvError(()))),
            false => Poll::Ready(Ok(())),
        }
    }
}

impl Drop for Changed<'_> {
    fn drop(&mut self) {
        if self.is_waiting {
            let _waker = self.state.lock().take_waker(self.id);
        }
    }
}

#[cfg(test)]
mod tests;
