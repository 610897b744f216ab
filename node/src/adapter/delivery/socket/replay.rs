//! What a catch-up does to its socket: it delivers events of the log and what is held, at the pace
//! of the transport, and turns the socket live. Only the one catch-up task of a socket calls this.

use std::pin::pin;
use std::sync::Arc;

use super::delivery::{Delivery, Mode};
use super::local::LocalSocket;
use super::quota::Quota;
use roomcast_core::ids::Position;
use roomcast_core::limits;
use roomcast_engine::{CloseReason, Frames, PushError};

/// Room for live events that are held near the end of a replay.
const EVENTS_HELD: Quota = Quota::new(
    limits::SOCKET_EVENTS_HELD_MAX,
    limits::SOCKET_EVENTS_HELD_BYTES_MAX,
);

/// Where a socket stands after a step of its catch-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Advanced {
    /// The socket is live, and its catch-up is over.
    Live,
    /// The socket is owed events that are only in the log.
    Behind {
        /// They are later than this.
        after: Position,
        /// Those that are later than this are held, and not to be read.
        through: Position,
    },
}

/// Why a catch-up cannot go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interrupted {
    /// The outbox has no space for so many bytes now.
    Full(usize),
    /// The socket was stopped: it was taken over, is away or has ended.
    Stopped,
    /// The rest cannot be delivered. The transport is to be closed for this reason.
    Failed(CloseReason),
}

impl LocalSocket {
    /// Waits until the transport has taken most of what it was given and `bytes` more fit.
    ///
    /// # Errors
    /// [`Interrupted::Stopped`].
    pub(crate) async fn space(&self, bytes: usize) -> Result<(), Interrupted> {
        let mut stopped = pin!(self.stopped.notified());
        stopped.as_mut().enable();
        // The transport may go on without this socket, even with a newer one of its namespace.
        if self.is_stopped() {
            return Err(Interrupted::Stopped);
        }
        tokio::select! {
            biased;
            () = stopped => Err(Interrupted::Stopped),
            space = self.session.space(bytes) => space.map_err(|_| Interrupted::Stopped),
        }
    }

    /// Delivers an event that was read from the log, after what is held up to its position.
    ///
    /// # Errors
    /// [`Interrupted`]; what left before that is not to be repeated.
    pub(crate) fn deliver_replayed(
        &self,
        position: Position,
        event: &Arc<Frames>,
    ) -> Result<(), Interrupted> {
        let delivery = &mut *self.delivery.lock();
        self.deliver_held(delivery, position)?;
        self.push(event)?;
        delivery.delivered = delivery.delivered.max(position);
        Ok(())
    }

    /// Everything that the socket is owed up to `cursor` was read from the log. Turns it live if
    /// the fan-out has seen nothing later for it that is not held; in one step, so that nothing
    /// falls between replay and live delivery.
    ///
    /// # Errors
    /// [`Interrupted`]; what left before that is not to be repeated.
    pub(crate) fn advance(&self, cursor: Position) -> Result<Advanced, Interrupted> {
        let delivery = &mut *self.delivery.lock();
        self.deliver_held(delivery, cursor)?;
        delivery.delivered = delivery.delivered.max(cursor);
        if let Mode::CatchingUp(backlog) = &delivery.mode
            && backlog.replay_until > delivery.delivered
        {
            let through = match backlog.early.holds_events() {
                true => backlog.replay_until,
                false => Position::MAX,
            };
            let after = delivery.delivered;
            return Ok(Advanced::Behind { after, through });
        }
        self.deliver_held(delivery, Position::MAX)?;
        if let Mode::CatchingUp(mut backlog) = std::mem::replace(&mut delivery.mode, Mode::Live) {
            for mut event in backlog.transients.take() {
                self.push_transient(&mut event, delivery.delivered);
            }
        }
        Ok(Advanced::Live)
    }

    /// The last of what the socket is owed is about to be read from the log: from here on live
    /// events are held, so that the end of the replay stands still while it comes nearer.
    pub(crate) fn hold_live(&self) {
        self.hold_live_within(EVENTS_HELD);
    }

    pub(super) fn hold_live_within(&self, quota: Quota) {
        if let Mode::CatchingUp(backlog) = &mut self.delivery.lock().mode {
            backlog.early.hold_events(quota);
        }
    }

    /// Delivers answers without a place in the log, then what is held up to `through`.
    fn deliver_held(&self, delivery: &mut Delivery, through: Position) -> Result<(), Interrupted> {
        let Mode::CatchingUp(backlog) = &mut delivery.mode else {
            return Err(Interrupted::Stopped);
        };
        while let Some(frames) = backlog.answers.front() {
            self.push(frames)?;
            delivery.quota.release(frames);
            backlog.answers.pop_front();
        }
        while let Some(early) = backlog.early.front()
            && early.position <= through
        {
            self.push(&early.frames)?;
            if early.is_replayable {
                delivery.delivered = early.position;
            } else {
                delivery.quota.release(&early.frames);
            }
            backlog.early.pop();
        }
        Ok(())
    }

    fn push(&self, frames: &Arc<Frames>) -> Result<(), Interrupted> {
        match self.session.try_push(frames) {
            Ok(()) => Ok(()),
            Err(PushError::Full) => Err(Interrupted::Full(frames.len())),
            Err(PushError::Closed) => Err(Interrupted::Stopped),
        }
    }
}
