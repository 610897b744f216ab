//! Passes expired sessions to this node's application.
//!
//! The Raft log selects one node to handle each expiry. Delivery is at most once: a full queue or a
//! shutdown loses it. An application that needs every expiry must follow the lifecycle records.

use std::sync::{Arc, Weak};

use roomcast_platform::metrics;
use roomcast_state::ExpiredSession;
use roomcast_types::limits;
use tokio::sync::{Semaphore, mpsc};

use crate::adapter::adapter::Adapter;

/// The queue into which the fan-outs put expired sessions without blocking.
#[derive(Debug, Clone)]
pub(crate) struct Expiries(mpsc::Sender<ExpiredSession>);

impl Expiries {
    pub(crate) fn new() -> (Self, mpsc::Receiver<ExpiredSession>) {
        let (queue, expired) = mpsc::channel(limits::EXPIRIES_QUEUED_MAX);
        (Self(queue), expired)
    }

    /// Queues a session, or drops it if the queue is full.
    pub(crate) fn push(&self, session: ExpiredSession) {
        if self.0.try_send(session).is_err() {
            metrics::expiries_dropped().increment(1);
        }
    }
}

/// Runs the application's expiry handler, with bounded concurrency, until the adapter is dropped.
pub(crate) async fn run(adapter: Weak<Adapter>, mut expired: mpsc::Receiver<ExpiredSession>) {
    let running = Arc::new(Semaphore::new(limits::EXPIRIES_RUNNING_MAX));
    while let Some(session) = expired.recv().await {
        let Ok(permit) = Arc::clone(&running).acquire_owned().await else {
            return;
        };
        let Some(adapter) = adapter.upgrade() else {
            return;
        };
        let Some(application) = adapter.server_events().application() else {
            metrics::expiries_dropped().increment(1);
            continue;
        };
        tokio::spawn(async move {
            application.on_expired(session).await;
            drop(permit);
        });
    }
}
