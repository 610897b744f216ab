//! Lets a caller ask for an early PING, and wait for its PONG.
//!
//! PONGs have no numbers, but a client sends them in the order of the PINGs. The session therefore
//! counts both. It also remembers why a PONG has not come.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};

use super::close::CloseReason;
use super::session::SessionHandle;

/// Why a connection has ended before a PONG.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoPong {
    /// The client, or a proxy, has closed it with a code that rejects a message.
    Rejected,
    /// It has lasted until the heartbeat expired, or nearly so.
    TimedOut,
    /// The client has closed it without a reason.
    Closed,
    /// It has broken, or the node has closed it.
    Broken,
}

/// The right to test a message on a connection. Its sockets take turns, so that a missing PONG has
/// only one message to blame.
#[derive(Debug)]
pub struct TestTurn(SessionHandle);

impl TestTurn {
    /// Takes the turn if it is free.
    #[must_use]
    pub fn try_take(session: &SessionHandle) -> Option<Self> {
        let is_taken = session.pings().is_turn_taken.swap(true, SeqCst);
        (!is_taken).then(|| Self(session.clone()))
    }

    /// Waits for the turn. Returns `None` if the connection closes first.
    pub async fn take(session: &SessionHandle) -> Option<Self> {
        session.unless_closed(|| Self::try_take(session)).await
    }
}

impl Drop for TestTurn {
    fn drop(&mut self) {
        self.0.pings().is_turn_taken.store(false, SeqCst);
        self.0.notify_change();
    }
}

/// The PINGs that this node has sent on one connection, numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    sent: AtomicU32,
    /// The last PING whose PONG was read.
    confirmed: AtomicU32,
    /// The last PING that a caller waits for.
    requested: AtomicU32,
    is_turn_taken: AtomicBool,
    is_rejected: AtomicBool,
    is_timed_out: AtomicBool,
}

impl Pings {
    pub(crate) fn note_rejection(&self) {
        self.is_rejected.store(true, SeqCst);
    }

    pub(crate) fn note_timeout(&self) {
        self.is_timed_out.store(true, SeqCst);
    }

    /// Explains the missing PONG of a connection that has closed for this reason.
    pub(crate) fn explain(&self, reason: CloseReason) -> NoPong {
        match reason {
            _ if self.is_rejected.load(SeqCst) => NoPong::Rejected,
            _ if self.is_timed_out.load(SeqCst) => NoPong::TimedOut,
            CloseReason::ClientClosed => NoPong::Closed,
            _ => NoPong::Broken,
        }
    }

    /// Requests a PING that has not been sent yet, and returns its number.
    pub(crate) fn request(&self) -> u32 {
        let next = self.sent.load(SeqCst).saturating_add(1);
        self.requested.fetch_max(next, SeqCst);
        next
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.requested.load(SeqCst) > self.sent.load(SeqCst)
    }

    pub(crate) fn is_confirmed(&self, number: u32) -> bool {
        self.confirmed.load(SeqCst) >= number
    }

    /// Must be called before the PING can be written.
    pub(crate) fn on_ping(&self) {
        self.sent.fetch_add(1, SeqCst);
    }

    /// Records a PONG, after which `unanswered` PINGs remain. Returns whether a caller may wait.
    pub(crate) fn on_pong(&self, unanswered: u32) -> bool {
        let confirmed = self.sent.load(SeqCst).saturating_sub(unanswered);
        self.confirmed.swap(confirmed, SeqCst) < self.requested.load(SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pong_of_an_earlier_ping_does_not_confirm_a_request() {
        let pings = Pings::default();
        pings.on_ping();
        let number = pings.request();
        assert!(pings.on_pong(0) && !pings.is_confirmed(number) && pings.is_requested());
        pings.on_ping();
        assert!(!pings.is_requested());
        assert!(pings.on_pong(0) && pings.is_confirmed(number));
        assert!(!pings.on_pong(0), "no caller waits");
    }
}
