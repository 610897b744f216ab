//! Lets a caller ask for an early PING, and wait for its PONG.
//!
//! PONGs have no numbers, but a client sends them in the order of the PINGs. The session therefore
//! counts both.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

/// The PINGs that this node has sent on one connection, numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    sent: AtomicU32,
    /// The last PING whose PONG was read.
    confirmed: AtomicU32,
    /// The last PING that a caller waits for.
    requested: AtomicU32,
}

impl Pings {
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
