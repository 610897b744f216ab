//! Task tracking and the shutdown signal. The caller decides the order in which tasks stop.

use std::future::Future;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A set of tasks that can be signalled to stop and then awaited. Clones share the set.
#[derive(Debug, Clone)]
pub struct Tasks {
    /// Tracks the tasks that are still running.
    tracker: TaskTracker,
    /// Cancelled when the tasks should stop.
    stop: CancellationToken,
}

impl Tasks {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self {
            tracker: TaskTracker::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Creates a child set. It stops when this set stops, can be stopped alone, and is awaited
    /// separately.
    #[must_use]
    pub fn child(&self) -> Self {
        Self {
            tracker: TaskTracker::new(),
            stop: self.stop.child_token(),
        }
    }

    /// Spawns a task that [`Tasks::ended`] waits for.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.tracker.spawn(task)
    }

    /// Signals every task to stop. Each task decides how to respond.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns a token that is cancelled when [`Tasks::stop`] is called.
    #[must_use]
    pub fn token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Whether [`Tasks::stop`] was called.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Completes when [`Tasks::stop`] is called.
    pub async fn stopping(&self) {
        self.stop.cancelled().await;
    }

    /// Completes when every task has ended. This does not prevent new tasks from being spawned; the
    /// caller must ensure that.
    pub async fn ended(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Returns the number of running tasks.
    #[must_use]
    pub fn count(&self) -> usize {
        self.tracker.len()
    }
}

impl Default for Tasks {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stop_reaches_children_and_ended_waits_for_all() {
        let tasks = Tasks::new();
        let child = tasks.child();
        let inner = child.clone();
        child.spawn(async move { inner.stopping().await });
        assert_eq!(child.count(), 1);
        tasks.stop();
        child.ended().await;
        assert_eq!(child.count(), 0);
        assert!(child.is_stopping());
    }
}
