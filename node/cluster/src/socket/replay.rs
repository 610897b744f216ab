//! The socket methods that a catch-up uses to deliver frames and to make the socket live.
//!
//! Only the socket's single catch-up task calls them.

use std::pin::pin;
use std::sync::Arc;

use roomcast_engine::{CloseReason, Frames, PushError};
use roomcast_state::ReplayPoint;
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::delivery::{Delivery, Mode};
use super::local::LocalSocket;
use super::quota::FrameQuota;

/// The quota for live events that are buffered near the end of a replay.
const EVENTS_HELD: FrameQuota = FrameQuota::new(
    limits::SOCKET_EVENTS_HELD_MAX,
    limits::SOCKET_EVENTS_HELD_BYTES_MAX,
);

/// A socket's state after one step of its catch-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Advanced {
    /// The socket is live, and its catch-up is over.
    Live,
    /// The socket has pending events that must be read from the Raft log.
    Behind {
        /// The pending events follow this position.
        after: Position,
        /// Events after this position are buffered and must not be read.
        through: Position,
    },
}

/// Why a catch-up cannot continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interrupted {
    /// The outbox currently has no space for this many bytes.
    Full(usize),
    /// The client must first confirm that it has read all that it was sent.
    Unconfirmed,
    /// Neither this node nor a peer has provided the next event.
    Unreadable,
    /// The socket was stopped: its session was taken over, disconnected or ended.
    Stopped,
    /// The remaining events cannot be delivered. The transport must be closed with this reason.
    Failed(CloseReason),
}

impl LocalSocket {
    /// Waits until the transport has drained most of the outbox and `bytes` more fit.
    ///
    /// # Errors
    /// [`Interrupted::Stopped`].
    pub(crate) async fn space(&self, bytes: usize) -> Result<(), Interrupted> {
        let space = self.unless_stopped(self.session.space(bytes)).await?;
        space.map_err(|_| Interrupted::Stopped)
    }

    /// Waits for `work`, or drops it when the socket stops.
    ///
    /// # Errors
    /// [`Interrupted::Stopped`].
    pub(crate) async fn unless_stopped<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, Interrupted> {
        let mut stopped = pin!(self.stopped.notified());
        stopped.as_mut().enable();
        // The transport can outlive this socket, and may even carry a newer one in its namespace.
        if self.is_stopped() {
            return Err(Interrupted::Stopped);
        }
        tokio::select! {
            biased;
            () = stopped => Err(Interrupted::Stopped),
            done = work => Ok(done),
        }
    }

    /// Delivers a replayed event, after the buffered frames up to its position.
    ///
    /// # Errors
    /// [`Interrupted`]. Frames that were sent before the error must not be repeated.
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

    /// Delivers an event that a join replays, after the acknowledgement of that join.
    ///
    /// # Errors
    /// [`Interrupted`].
    pub(crate) fn deliver_for_join(
        &self,
        point: ReplayPoint,
        event: &Arc<Frames>,
    ) -> Result<(), Interrupted> {
        let delivery = &mut *self.delivery.lock();
        self.deliver_held(delivery, point.join)?;
        self.push(event)?;
        delivery.replayed = point;
        Ok(())
    }

    /// Returns the progress of a join replay that has begun and not ended.
    pub fn within_replay(&self) -> Option<ReplayPoint> {
        self.delivery.lock().within_replay()
    }

    /// Makes a resumed socket continue within a join replay.
    pub(crate) fn set_replayed(&self, point: ReplayPoint) {
        self.delivery.lock().replayed = point;
    }

    /// Records that the replay has reached `cursor`. Makes the socket live if all later events that
    /// the fan-out saw for it are buffered. Both happen under one lock, so no event falls between
    /// replay and live delivery.
    ///
    /// # Errors
    /// [`Interrupted`]. Frames that were sent before the error must not be repeated.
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
                self.push_transient(&mut event, self.unlogged_position(delivery));
            }
        }
        Ok(Advanced::Live)
    }

    /// Starts to buffer live events before the last page is read, so that the end of the replay
    /// stops moving.
    pub(crate) fn hold_live(&self) {
        self.hold_live_within(EVENTS_HELD);
    }

    pub(super) fn hold_live_within(&self, quota: FrameQuota) {
        if let Mode::CatchingUp(backlog) = &mut self.delivery.lock().mode {
            backlog.early.hold_events(quota);
        }
    }

    /// Delivers the acknowledgements without a log position, then buffered frames up to `through`.
    fn deliver_held(&self, delivery: &mut Delivery, through: Position) -> Result<(), Interrupted> {
        let Mode::CatchingUp(backlog) = &mut delivery.mode else {
            return Err(Interrupted::Stopped);
        };
        while let Some(frames) = backlog.acks.front() {
            self.push(frames)?;
            delivery.quota.release(frames);
            backlog.acks.pop_front();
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
        if backlog.early.has_ended(through) {
            self.session.close(CloseReason::ServerClosed);
            return Err(Interrupted::Stopped);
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
