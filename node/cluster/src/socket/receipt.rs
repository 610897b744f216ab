//! Derives from PONGs the position up to which a client has received every event (P6).
//!
//! The position may lag, but it never passes what has really arrived.

use roomcast_types::ids::Position;

use super::LocalSocket;
use super::delivery::Mode;

/// What a client is known to have received, and how much of that was reported to the Raft log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Receipt {
    /// The position of the connect or resume with which this node took ownership of the socket.
    pub(crate) attached: Position,
    /// The socket's events up to here have arrived. Never decreases, except when the socket has
    /// moved here.
    pub(crate) arrived: Position,
    /// The last value of `arrived` that was reported to the Raft log. Never decreases.
    pub(crate) reported: Position,
    /// What a later PONG may prove. Code that drops messages from an outbox MUST clear this before
    /// the connection counts more messages, because the counted ones will never be written.
    pub(super) checkpoint: Option<Checkpoint>,
}

/// A connection's message count and a socket's position, taken at the same moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Checkpoint {
    /// The number of messages pushed to the connection.
    pub(crate) pushed: u64,
    /// Those messages include all of the socket's events up to here.
    pub(crate) delivered: Position,
}

impl Receipt {
    /// The receipt of a socket that was attached at `attached` and has every event up to `start`.
    pub(crate) fn new(start: Position, attached: Position) -> Self {
        Self {
            attached,
            arrived: start,
            reported: start,
            checkpoint: None,
        }
    }

    /// Handles a PONG that proves that the connection's first `count` messages have arrived.
    ///
    /// If nothing was pushed after those, everything up to `now` has arrived. Otherwise the PONG
    /// may prove the previous checkpoint, and `now` becomes the next one.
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
    /// Handles a PONG that proves that the connection's first `count` messages have arrived.
    /// `progress` is the fan-out's position, read before the call.
    pub fn ponged(&self, count: u64, progress: Position) {
        let mut delivery = self.delivery.lock();
        let delivered = match delivery.mode {
            // A live socket has every event that was fanned out and addressed to it.
            Mode::Live => delivery.delivered.max(progress),
            Mode::CatchingUp(_) => delivery.delivered,
            Mode::Closed => return,
        };
        let pushed = self.session.pushed_count();
        let now = Checkpoint { pushed, delivered };
        delivery.receipt.ponged(count, now);
    }

    /// Resets the receipt after a move, because the previous node's output may not have arrived.
    pub(crate) fn forget_receipt(&self) {
        let receipt = &mut self.delivery.lock().receipt;
        *receipt = Receipt::new(Position::ZERO, receipt.attached);
    }

    /// A copy of the current receipt.
    pub(crate) fn receipt(&self) -> Receipt {
        self.delivery.lock().receipt
    }

    /// Records that arrival up to `position` was reported to the Raft log.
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
    fn a_pong_of_an_idle_session_confirms_all_delivered_events() {
        let mut receipt = receipt();
        receipt.ponged(3, at(3, 20));
        assert_eq!(receipt.arrived.index, 20);
        receipt.ponged(3, at(3, 80));
        assert_eq!(receipt.arrived.index, 80, "it was owed nothing meanwhile");
    }

    #[test]
    fn messages_queued_after_a_ping_are_confirmed_by_a_later_pong() {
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
    fn dropped_messages_are_never_confirmed() {
        let mut receipt = receipt();
        receipt.ponged(3, at(7, 20));
        receipt.checkpoint = None;
        receipt.ponged(8, at(9, 12));
        assert_eq!(receipt.arrived.index, 5);
        receipt.ponged(9, at(10, 13));
        assert_eq!(receipt.arrived.index, 12);
    }
}
