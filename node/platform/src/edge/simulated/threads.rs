//! Threads that are either real or simulated, and the ways in which they wait.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvError, TryRecvError, sync_channel};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::{Simulator, is_simulated, real, simulator};

/// How often a blocked thread checks a channel or a lock.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_boxed(Box::new(work))
}

/// The compiler generates this function once for each type of result, not for each closure.
fn spawn_boxed<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    let Some(simulator) = simulator() else {
        return tokio::task::spawn_blocking(work);
    };
    let (sender, result) = sync_channel(1);
    let thread = simulator.thread(Box::new(move || drop(sender.send(work()))));
    tokio::spawn(async move {
        thread.await;
        result.try_recv().expect("the thread has finished")
    })
}

#[derive(Debug)]
pub enum Thread {
    Real(real::Thread),
    Simulated(Receiver<()>),
}

impl Thread {
    pub fn join(self) -> std::thread::Result<()> {
        match self {
            Self::Real(thread) => thread.join(),
            Self::Simulated(ended) => receive(&ended).or(Ok(())),
        }
    }
}

pub fn spawn_thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<Thread> {
    if !is_simulated() {
        return real::spawn_thread(name, work).map(Thread::Real);
    }
    let (running, ended) = sync_channel(1);
    spawn_blocking(move || {
        work();
        drop(running);
    });
    Ok(Thread::Simulated(ended))
}

pub fn sleep(time: Duration) {
    let Some(simulator) = simulator() else {
        return real::sleep(time);
    };
    sleep_while_alive(simulator, time);
}

fn sleep_while_alive(simulator: &dyn Simulator, time: Duration) -> bool {
    simulator.block_on(Box::pin(async move { tokio::time::sleep(time).await }))
}

pub fn receive<T>(receiver: &Receiver<T>) -> Result<T, RecvError> {
    let Some(simulator) = simulator() else {
        return real::receive(receiver);
    };
    loop {
        match receiver.try_recv() {
            Ok(message) => return Ok(message),
            Err(TryRecvError::Empty) if sleep_while_alive(simulator, POLL_INTERVAL) => {}
            Err(_) => return Err(RecvError),
        }
    }
}

pub fn lock_for_io<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    let Some(simulator) = simulator() else {
        return real::lock_for_io(mutex);
    };
    loop {
        if let Some(guard) = mutex.try_lock() {
            return guard;
        }
        if !sleep_while_alive(simulator, POLL_INTERVAL) {
            simulator.exit(0);
        }
    }
}

/// A condition variable. In the simulation, only one thread may wait for it.
#[derive(Debug, Default)]
pub struct Condvar {
    real: real::Condvar,
    simulated: Arc<Notify>,
}

impl Condvar {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) {
        let Some(simulator) = simulator() else {
            self.real.wait_until(guard, deadline);
            return;
        };
        let notify = Arc::clone(&self.simulated);
        let event = async move {
            let notified = tokio::time::timeout_at(deadline.into(), notify.notified());
            notified.await.ok();
        };
        MutexGuard::unlocked(guard, || simulator.block_on(Box::pin(event)));
    }

    pub fn notify_one(&self) {
        self.real.notify_one();
        self.simulated.notify_one();
    }

    pub fn notify_all(&self) {
        self.real.notify_all();
        self.simulated.notify_one();
    }
}
