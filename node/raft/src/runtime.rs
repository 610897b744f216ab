//! openraft's runtime: tokio, with each new task in the current [`Strand`].
//!
//! A group's core, replication and heartbeats thus share one task. On a follower, the task that
//! reads an append stream shares that of its connection.
//!
//! - `watch`: a cheaper watch channel than tokio's.

mod watch;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use roomcast_platform::strand::Strand;
use tokio::sync::oneshot;

#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

/// Why a task has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("the task panicked")]
    Panicked,
    #[error("the task was cancelled")]
    Cancelled,
}

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = BoxFuture<'static, Result<T, JoinError>>;
    type Sleep = tokio::time::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = TokioMpsc;
    type Watch = watch::Watch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, result) = oneshot::channel();
        let task = AssertUnwindSafe(future.boxed()).catch_unwind();
        let task = task.map(|ended| drop(sender.send(ended.or(Err(JoinError::Panicked)))));
        Strand::current().unwrap_or_default().spawn(task.boxed());
        Box::pin(result.map(|result| result.unwrap_or(Err(JoinError::Cancelled))))
    }

    fn is_panic(error: &JoinError) -> bool {
        matches!(error, JoinError::Panicked)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: TokioInstant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F>(duration: Duration, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F>(deadline: TokioInstant, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
