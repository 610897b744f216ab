//! The mutable delivery state of a socket, which one lock protects.

use std::collections::VecDeque;
use std::sync::Arc;

use roomcast_engine::Frames;
use roomcast_proto::offset::ResumeOffset;
use roomcast_state::{Numbering, ReplayPoint};
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::ack_requests::{OpenAckRequests, PendingAck};
use super::acks::Operations;
use super::channel::Channel;
use super::quota::FrameQuota;
use super::receipt::Receipt;
use super::reorder_buffer::ReorderBuffer;
use super::unlogged::HeldTransients;

/// The quota for frames that cannot be replayed.
const HELD: FrameQuota = FrameQuota::new(
    limits::SOCKET_ANSWERS_HELD_MAX,
    limits::SOCKET_ANSWERS_HELD_BYTES_MAX,
);

/// The delivery state of a socket. (docs/internals/design.md, "Live and catching up".)
///
/// Its positions in the group's log, near the end of a replay:
///
/// ```text
///        at the client        in the outbox      to be replayed    buffered in memory
/// log ─────────────────────┬─────────────────┬──────────────────┬──────────────────┬──▶
///                   receipt.arrived      delivered         replay_until     the fan-out
/// ```
///
/// Earlier in a replay, no events are buffered, and `replay_until` is the last event that the
/// fan-out saw for the socket. Ack requests and acknowledgements after `delivered` are always
/// buffered. A live socket has no pending events: it has every event that the fan-out saw for it.
#[derive(Debug)]
pub(super) struct Delivery {
    /// Which task puts events into the outbox.
    pub(super) mode: Mode,
    /// The socket's events up to here were put into the outbox. Never decreases.
    pub(super) delivered: Position,
    /// The least position for unlogged events: that of an earlier one, or the position directly
    /// before the last join, whose own replay may not have started yet.
    pub(super) stamp_min: Position,
    /// How far the latest join replay has come. See [`Self::within_replay`].
    pub(super) replayed: ReplayPoint,
    /// How much of `delivered` has reached the client.
    pub(super) receipt: Receipt,
    /// The ack requests that the client has not acknowledged.
    pub(super) ack_requests: OpenAckRequests,
    /// The number of client events that handlers have not acknowledged.
    pub(super) acks_due: usize,
    /// The operations issued for this socket, and the acknowledgements that wait for them.
    pub(super) operations: Operations,
    /// Limits the ack requests and acknowledgements in `operations` and in the [`Backlog`].
    pub(super) quota: FrameQuota,
    /// The channel of the socket's backend, if that backend uses channels.
    pub(super) channel: Option<Box<Channel>>,
}

/// Which task puts events into a socket's outbox.
#[derive(Debug)]
pub(super) enum Mode {
    /// The fan-out.
    Live,
    /// The socket's catch-up task.
    CatchingUp(Box<Backlog>),
    /// None, because the socket was stopped.
    Closed,
}

/// What a socket must receive before it becomes live.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The position that the replay must reach. It starts at the resume, and then follows the last
    /// unbuffered event that the fan-out saw for this socket. Never decreases.
    pub(super) replay_until: Position,
    /// Acknowledgements without a log position. They are sent first, as soon as there is space.
    pub(super) acks: VecDeque<Arc<Frames>>,
    /// Frames that are sent when the replay reaches their position.
    pub(super) early: ReorderBuffer,
    /// Events that are sent when the socket becomes live.
    pub(super) transients: HeldTransients,
}

impl Delivery {
    /// The state of a socket that is live from `position` on.
    pub(super) fn live(position: Position) -> Self {
        Self::new(Mode::Live, position, position)
    }

    /// The state of a socket that resumed at `resumed` and has every event up to `start`.
    pub(super) fn catching_up(start: Position, resumed: Position) -> Self {
        Self::new(Mode::catching_up(resumed), start, resumed)
    }

    fn new(mode: Mode, delivered: Position, attached: Position) -> Self {
        Self {
            mode,
            delivered,
            stamp_min: Position::ZERO,
            replayed: ReplayPoint::default(),
            receipt: Receipt::new(delivered, attached),
            ack_requests: OpenAckRequests::new(),
            acks_due: 0,
            operations: Operations::default(),
            quota: HELD,
            channel: None,
        }
    }

    /// Returns the progress of a join replay that has begun and not ended.
    pub(super) fn within_replay(&self) -> Option<ReplayPoint> {
        Some(self.replayed).filter(|point| point.join == self.delivered.next())
    }

    /// Returns the offset with which a client resumes after everything that is in the outbox.
    pub(super) fn offset(&self, numbering: &Numbering) -> ResumeOffset {
        match self.within_replay() {
            Some(point) => point.offset(numbering),
            None => numbering.offset(self.delivered).into(),
        }
    }

    /// Makes a running catch-up read the log up to `position`.
    pub(super) fn leave_to_replay(&mut self, position: Position) {
        if let Mode::CatchingUp(backlog) = &mut self.mode {
            backlog.early.leave_events();
            backlog.replay_until = backlog.replay_until.max(position);
        }
    }

    pub(super) fn is_live(&self) -> bool {
        matches!(self.mode, Mode::Live)
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.mode, Mode::Closed)
    }

    /// Whether there is no work in progress that only this node can finish.
    pub(super) fn is_quiet(&self) -> bool {
        // An ack request is sent before the replay has passed its position. Until the replay has,
        // another node would send the request again.
        let is_passed = match self.mode {
            Mode::CatchingUp(_) => self.ack_requests.last <= self.delivered,
            Mode::Live | Mode::Closed => true,
        };
        self.operations.are_completed()
            && self.acks_due == 0
            && self.quota.is_unused()
            && is_passed
            && self.channel.as_deref().is_none_or(Channel::is_quiet)
    }

    /// Stops delivery and drops all buffered frames.
    pub(super) fn close(&mut self) {
        self.mode = Mode::Closed;
        self.operations.drop_acks();
        self.quota = HELD;
    }
}

impl Mode {
    /// The mode of a socket that must replay the log up to `replay_until`.
    pub(super) fn catching_up(replay_until: Position) -> Self {
        Self::CatchingUp(Box::new(Backlog {
            replay_until,
            ..Backlog::default()
        }))
    }
}

/// The state of a socket that was stopped in order to move to another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frozen {
    /// The socket's events up to here were delivered.
    pub delivered: Position,
    /// The ack requests that the client has not acknowledged, oldest first.
    pub pending_acks: Vec<PendingAck>,
}
