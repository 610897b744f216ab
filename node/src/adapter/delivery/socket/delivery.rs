//! Where a socket's deliveries stand: everything behind its one lock.

use std::collections::VecDeque;
use std::sync::Arc;

use super::answers::Operations;
use super::questions::{Asked, OpenQuestions};
use super::quota::Quota;
use super::receipt::Receipt;
use super::reorder_buffer::ReorderBuffer;
use crate::adapter::delivery::unlogged::HeldTransients;
use roomcast_core::ids::Position;
use roomcast_core::limits;
use roomcast_engine::Frames;

/// Room for what no replay brings.
const HELD: Quota = Quota::new(
    limits::SOCKET_ANSWERS_HELD_MAX,
    limits::SOCKET_ANSWERS_HELD_BYTES_MAX,
);

/// Where a socket's deliveries stand. (docs/design.md, "Live and catching up".)
///
/// In its group's log, near the end of a replay:
///
/// ```text
///        at the client        in the outbox      to be replayed      held in memory
/// log ─────────────────────┬─────────────────┬──────────────────┬──────────────────┬──▶
///                   receipt.arrived      delivered         replay_until     the fan-out
/// ```
///
/// Before that no events are held, and `replay_until` is the last one that the fan-out saw for the
/// socket. Questions and answers later than `delivered` are held all the time. A live socket is
/// owed nothing after `delivered`: it has got all that the fan-out has seen for it.
#[derive(Debug)]
pub(super) struct Delivery {
    /// Who puts events into the outbox.
    pub(super) mode: Mode,
    /// Everything owed up to here was put into the outbox. Never moves back.
    pub(super) delivered: Position,
    /// What of that has arrived at the client.
    pub(super) receipt: Receipt,
    /// What the client was asked and has not answered.
    pub(super) questions: OpenQuestions,
    /// Events of the client that its handlers have not answered.
    pub(super) answers_due: usize,
    /// What handlers want of the log for this socket, and the answers that wait for it.
    pub(super) operations: Operations,
    /// Room for the questions and answers that wait in `operations` and in the [`Backlog`].
    pub(super) quota: Quota,
}

/// Who puts events into a socket's outbox.
#[derive(Debug)]
pub(super) enum Mode {
    /// The fan-out does.
    Live,
    /// The socket's catch-up task does.
    CatchingUp(Box<Backlog>),
    /// Nobody does: the socket was stopped.
    Closed,
}

/// What a socket that catches up must get before it is live.
#[derive(Debug)]
pub(super) struct Backlog {
    /// How far the replay has to come at least: the position of the resume, then of the last event
    /// that the fan-out saw for this socket and that is not held. Never moves back.
    pub(super) replay_until: Position,
    /// Answers without a place in the log. They leave first, as soon as there is space.
    pub(super) answers: VecDeque<Arc<Frames>>,
    /// What leaves when the replay has reached its place.
    pub(super) early: ReorderBuffer,
    /// What leaves when the socket turns live.
    pub(super) transients: HeldTransients,
}

impl Delivery {
    /// Of a socket that is live from `position` on.
    pub(super) fn live(position: Position) -> Self {
        Self::new(Mode::Live, position, position)
    }

    /// Of a socket that was resumed at `resumed` and has everything up to `start`.
    pub(super) fn catching_up(start: Position, resumed: Position) -> Self {
        Self::new(Mode::catching_up(resumed), start, resumed)
    }

    fn new(mode: Mode, delivered: Position, attached: Position) -> Self {
        Self {
            mode,
            delivered,
            receipt: Receipt::new(delivered, attached),
            questions: OpenQuestions::new(),
            answers_due: 0,
            operations: Operations::default(),
            quota: HELD,
        }
    }

    pub(super) fn is_live(&self) -> bool {
        matches!(self.mode, Mode::Live)
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.mode, Mode::Closed)
    }

    /// Whether nothing is under way that only this node can finish.
    pub(super) fn is_quiet(&self) -> bool {
        // A question leaves before the replay has passed its place. Until then another node would
        // ask it again.
        let is_passed = match self.mode {
            Mode::CatchingUp(_) => self.questions.last <= self.delivered,
            Mode::Live | Mode::Closed => true,
        };
        self.operations.are_completed()
            && self.answers_due == 0
            && self.quota.is_unused()
            && is_passed
    }

    /// Nothing is delivered from here on, and nothing waits any more.
    pub(super) fn close(&mut self) {
        self.mode = Mode::Closed;
        self.operations.drop_answers();
        self.quota = HELD;
    }
}

impl Mode {
    /// Everything up to `replay_until` is to be read from the log.
    pub(super) fn catching_up(replay_until: Position) -> Self {
        Self::CatchingUp(Box::new(Backlog {
            replay_until,
            answers: VecDeque::new(),
            early: ReorderBuffer::default(),
            transients: HeldTransients::default(),
        }))
    }
}

/// A socket that was stopped to go on at another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Frozen {
    /// Everything owed up to here was delivered.
    pub(crate) delivered: Position,
    /// What the client has not answered, oldest first.
    pub(crate) asked: Vec<Asked>,
}
