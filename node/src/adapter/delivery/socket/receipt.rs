//! Up to where a socket's client surely has everything (P6): what PONGs prove, position by
//! position. Errs on one side only: late, never beyond what arrived.

use super::LocalSocket;
use super::delivery::Mode;
use roomcast_core::ids::Position;

/// What a socket's client has for sure, and what the log knows of it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Receipt {
    /// Where this node came to own the socket: its connect or resume.
    pub(crate) attached: Position,
    /// Everything owed up to here has arrived. Never moves back, but for a socket that moved here.
    pub(crate) arrived: Position,
    /// The log was told that everything up to here has arrived. Never moves back either.
    pub(crate) reported: Position,
    /// What a later PONG may prove. Whoever drops messages from an outbox MUST take it away before
    /// the session counts on: what was counted will not be written any more.
    pub(super) checkpoint: Option<Checkpoint>,
}

/// Where a socket and its session stood at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Checkpoint {
    /// Messages that the session had been given.
    pub(crate) pushed: u64,
    /// Everything that the socket was owed up to here was among them.
    pub(crate) delivered: Position,
}

impl Receipt {
    /// Of a socket that was attached at `attached` and has everything up to `start`.
    pub(crate) fn new(start: Position, attached: Position) -> Self {
        Self {
            attached,
            arrived: start,
            reported: start,
            checkpoint: None,
        }
    }

    /// A PONG proved that the session's first `count` messages have arrived; `now` is where the
    /// delivery stands. If nothing was pushed beyond those, all that was delivered has arrived;
    /// else what was delivered at an earlier PONG may have, and the next checkpoint is set here.
    pub(crate) fn ponged(&mut self, count: u64, now: Checkpoint) {
        let proven = [Some(now), self.checkpoint]
            .into_iter()
            .flatten()
            .find(|checkpoint| checkpoint.pushed <= count);
        match proven {
            Some(proven) => {
                self.arrived = self.arrived.max(proven.delivered);
                self.checkpoint = Some(now).filter(|now| now.pushed > count);
            }
            None => self.checkpoint = self.checkpoint.or(Some(now)),
        }
    }
}

impl LocalSocket {
    /// A PONG proved that the first `count` messages of the session have arrived. The fan-out had
    /// reached `progress` before.
    pub(crate) fn ponged(&self, count: u64, progress: Position) {
        let mut delivery = self.delivery.lock();
        let delivered = match delivery.mode {
            // Of what was fanned out it has got all that it is owed.
            Mode::Live => delivery.delivered.max(progress),
            Mode::CatchingUp(_) => delivery.delivered,
            Mode::Closed => return,
        };
        let pushed = self.session.pushed_count();
        let now = Checkpoint { pushed, delivered };
        delivery.receipt.ponged(count, now);
    }

    /// The socket moved here: what another node had put out may not have arrived.
    pub(crate) fn forget_receipt(&self) {
        let receipt = &mut self.delivery.lock().receipt;
        *receipt = Receipt::new(Position::ZERO, receipt.attached);
    }

    /// What has arrived at the client.
    pub(crate) fn receipt(&self) -> Receipt {
        self.delivery.lock().receipt
    }

    /// Notes that a report to the log says: everything up to `position` has arrived.
    pub(crate) fn mark_reported(&self, position: Position) {
        let reported = &mut self.delivery.lock().receipt.reported;
        *reported = position.max(*reported);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(pushed: u64, delivered: u64) -> Checkpoint {
        Checkpoint {
            pushed,
            delivered: Position::new(delivered, 0),
        }
    }

    fn receipt() -> Receipt {
        Receipt::new(Position::new(5, 0), Position::new(9, 0))
    }

    #[test]
    fn an_idle_session_has_what_was_delivered_when_its_pong_comes() {
        let mut receipt = receipt();
        receipt.ponged(3, at(3, 20));
        assert_eq!(receipt.arrived.index, 20);
        receipt.ponged(3, at(3, 80));
        assert_eq!(receipt.arrived.index, 80, "it was owed nothing meanwhile");
    }

    #[test]
    fn what_was_pushed_after_the_ping_is_proven_by_a_later_one() {
        let mut receipt = receipt();
        receipt.ponged(3, at(7, 20));
        assert_eq!(receipt.arrived.index, 5);
        receipt.ponged(6, at(9, 30));
        assert_eq!(
            receipt.arrived.index, 5,
            "of seven messages six have arrived"
        );
        receipt.ponged(7, at(12, 40));
        assert_eq!(receipt.arrived.index, 20);
        receipt.ponged(13, at(15, 50));
        assert_eq!(receipt.arrived.index, 40);
        receipt.ponged(15, at(15, 60));
        assert_eq!(receipt.arrived.index, 60);
    }

    #[test]
    fn a_transport_that_writes_nothing_proves_nothing_new() {
        let mut receipt = receipt();
        for pushed in 4..100 {
            receipt.ponged(3, at(pushed, pushed));
        }
        assert_eq!(receipt.arrived.index, 5);
    }

    #[test]
    fn what_was_dropped_is_never_proven() {
        let mut receipt = receipt();
        receipt.ponged(3, at(7, 20));
        receipt.checkpoint = None;
        receipt.ponged(8, at(9, 12));
        assert_eq!(receipt.arrived.index, 5);
        receipt.ponged(9, at(10, 13));
        assert_eq!(receipt.arrived.index, 12);
    }
}
