//! Tracks the messages between a socket's queue and the network, so that the next connection can
//! send the emits that the server cannot have received.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::outgoing::Outgoing;

/// The emit that a message completes, if any, and the index of its socket.
type Completes = Option<(usize, Outgoing)>;

/// One entry for each waiting message, oldest first. The transport's buffers bound their number.
#[derive(Clone, Default)]
pub(crate) struct Unsent(Arc<Mutex<VecDeque<Completes>>>);

impl Unsent {
    pub(crate) fn push(&self, message: Completes) {
        self.0.lock().push_back(message);
    }

    /// Counts the oldest messages as sent. `None` if they were reclaimed and must not be sent.
    pub(super) fn take(&self, count: usize) -> Option<()> {
        let mut waiting = self.0.lock();
        (count <= waiting.len()).then(|| drop(waiting.drain(..count)))
    }

    /// Takes the waiting emits away from a lost transport.
    pub(crate) fn reclaim(&self) -> Vec<(usize, Outgoing)> {
        self.0.lock().drain(..).flatten().collect()
    }
}
