//! The queue of expired sessions for the application.

use roomcast_platform::metrics;
use roomcast_state::ExpiredSession;
use roomcast_types::limits;
use tokio::sync::mpsc;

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
