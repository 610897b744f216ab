//! Counts the sockets whose handlers a stopping node waits for.

use roomcast_types::limits;
use tokio::time::timeout;
use tokio_util::task::task_tracker::{TaskTracker, TaskTrackerToken};

/// The sockets of a node whose last handler has not returned.
#[derive(Debug, Default)]
pub(crate) struct UnfinishedSockets {
    all: TaskTracker,
    with_events: TaskTracker,
}

/// Counts one socket until it is dropped.
#[derive(Debug)]
pub(crate) struct Unfinished {
    _socket: TaskTrackerToken,
    events: Option<TaskTrackerToken>,
}

impl UnfinishedSockets {
    pub(crate) fn add(&self) -> Unfinished {
        Unfinished {
            _socket: self.all.token(),
            events: Some(self.with_events.token()),
        }
    }

    /// Waits until all events are handled, and then a limited time for the disconnect handlers.
    /// Those retry for minutes if their backend is down.
    pub(super) async fn wait(&self) {
        self.all.close();
        self.with_events.close();
        self.with_events.wait().await;
        let waited = timeout(limits::DRAIN_HANDLERS_DEADLINE, self.all.wait()).await;
        if waited.is_err() {
            let sockets = self.all.len();
            tracing::warn!(sockets, "the node stops before all handlers have returned");
        }
    }
}

impl Unfinished {
    /// Records that the socket has no further events.
    pub(super) fn finish_events(&mut self) {
        self.events = None;
    }
}
