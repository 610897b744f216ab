//! A socket as the node that owns it sees it: who it is, and what the fan-out gives it.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_proto::socketio::Parser;
use tokio::sync::Notify;

use super::delivery::{Delivery, Frozen, Mode};
use super::ending::Ending;
use crate::adapter::delivery::unlogged::{Stamped, UnloggedClass};
use roomcast_base::metrics;
use roomcast_core::ids::{Incarnation, Pid, Position, SocketId};
use roomcast_engine::{Frames, PushError, SessionHandle};

/// One socket of this node. The fan-out pushes into it while it is live; its catch-up task while
/// not.
#[derive(Debug)]
pub struct LocalSocket {
    /// Its id.
    pub id: SocketId,
    /// Its id's text, which is also the name of its own room.
    pub id_text: Arc<str>,
    /// The bearer secret of its session; never in lists or logs.
    pub(crate) pid: Pid,
    /// Namespace, with its leading slash.
    pub namespace: Arc<str>,
    /// Who it is, when authentication said so.
    pub identity: Option<Arc<str>>,
    /// Whether its events carry offsets and its session outlives its transport.
    pub recoverable: bool,
    /// How its client speaks.
    pub(crate) parser: Parser,
    /// The generation under which this node owns the session.
    pub generation: u64,
    /// The life of this node as a producer in which it does.
    pub(crate) owner: Incarnation,
    /// The Engine.IO session that carries it.
    pub(crate) session: SessionHandle,
    /// Asked when it falls behind.
    pub(super) catch_ups: Arc<dyn CatchUps>,
    /// Tells its catch-up that it was stopped.
    pub(super) stopped: Notify,
    /// Where its deliveries stand.
    pub(super) delivery: Mutex<Delivery>,
    /// Whether the server has disconnected it.
    pub(super) ending: Mutex<Ending>,
}

/// Who brings sockets what they missed. Asked under a socket's lock: never waits, and does not
/// touch the socket.
pub(crate) trait CatchUps: fmt::Debug + Send + Sync + 'static {
    /// Everything up to here has been fanned out.
    fn fanned_out(&self) -> Position;
    /// A socket has to catch up from `start`.
    fn catch_up(&self, socket: Arc<LocalSocket>, start: Position);
}

/// Everything about a new local socket that does not change.
pub(crate) struct Identity {
    pub(crate) id: SocketId,
    pub(crate) pid: Pid,
    pub(crate) namespace: Arc<str>,
    pub(crate) identity: Option<Arc<str>>,
    pub(crate) recoverable: bool,
    pub(crate) parser: Parser,
    pub(crate) generation: u64,
    pub(crate) owner: Incarnation,
    pub(crate) catch_ups: Arc<dyn CatchUps>,
}

impl LocalSocket {
    /// A socket that is live from `position` on.
    pub(crate) fn live(identity: Identity, session: SessionHandle, position: Position) -> Self {
        Self::new(identity, session, Delivery::live(position))
    }

    /// A socket resumed at `resumed` that has everything up to `start`. It stays in catch-up at
    /// least until it has what it is owed up to `resumed`: the fan-out delivers only what comes
    /// later.
    pub(crate) fn catching_up(
        identity: Identity,
        session: SessionHandle,
        start: Position,
        resumed: Position,
    ) -> Self {
        Self::new(identity, session, Delivery::catching_up(start, resumed))
    }

    fn new(identity: Identity, session: SessionHandle, delivery: Delivery) -> Self {
        Self {
            id_text: identity.id.to_string().into(),
            id: identity.id,
            pid: identity.pid,
            namespace: identity.namespace,
            identity: identity.identity,
            recoverable: identity.recoverable,
            parser: identity.parser,
            generation: identity.generation,
            owner: identity.owner,
            session,
            catch_ups: identity.catch_ups,
            stopped: Notify::new(),
            delivery: Mutex::new(delivery),
            ending: Mutex::default(),
        }
    }

    /// Delivers an event of the log, from the fan-out. While the socket catches up, it is held or
    /// left to the replay; one with a `request` for an answer is always held, for no replay brings
    /// it. `frames` takes the ack id of such a one. False if the socket does not get it from here.
    pub(crate) fn deliver(
        self: &Arc<Self>,
        position: Position,
        request: Option<u64>,
        frames: impl FnOnce(Option<u32>) -> Arc<Frames>,
    ) -> bool {
        let delivery = &mut *self.delivery.lock();
        let is_due = match delivery.mode {
            Mode::Live => position > delivery.delivered,
            Mode::CatchingUp(_) => true,
            Mode::Closed => false,
        };
        if !is_due {
            return false;
        }
        let ack_id = request.map(|request| delivery.questions.ask(position, request));
        if !delivery.is_live() {
            return self.hold_or_replay(delivery, position, request, || frames(ack_id));
        }
        let frames = frames(ack_id);
        let pushed = self.session.try_push(&frames);
        if pushed == Err(PushError::Full) {
            self.fall_behind(delivery);
            return self.hold_or_replay(delivery, position, request, || frames);
        }
        delivery.delivered = position;
        pushed.is_ok()
    }

    /// An event of the log that this node does not have, from the fan-out: a replay brings it.
    pub(crate) fn miss(self: &Arc<Self>, position: Position) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_live() && position > delivery.delivered {
            self.fall_behind(delivery);
        }
        if let Mode::CatchingUp(backlog) = &mut delivery.mode {
            backlog.early.leave_events();
            backlog.replay_until = backlog.replay_until.max(position);
        }
    }

    /// Holds an event for a socket that catches up; false if the replay has to bring it.
    fn hold_or_replay(
        &self,
        delivery: &mut Delivery,
        position: Position,
        request: Option<u64>,
        frames: impl FnOnce() -> Arc<Frames>,
    ) -> bool {
        if request.is_some() {
            self.hold_at(delivery, position, frames());
            return true;
        }
        let Mode::CatchingUp(backlog) = &mut delivery.mode else {
            return false;
        };
        let is_held = backlog.early.push_event(position, frames);
        if !is_held {
            backlog.replay_until = position;
        }
        is_held
    }

    /// The outbox of a live socket is full: from here on its events come from the log. What is in
    /// the outbox stays and is written in order. It is bounded, and its bytes are shared with the
    /// other sockets; to drop it one would have to tell, frame by frame, what the log can bring
    /// back from what it cannot: answers, questions, frames of the connection's other sockets.
    pub(super) fn fall_behind(self: &Arc<Self>, delivery: &mut Delivery) {
        metrics::fell_behind().increment(1);
        // Of what was fanned out it has got all that it is owed.
        let start = delivery.delivered.max(self.catch_ups.fanned_out());
        delivery.delivered = start;
        delivery.mode = Mode::catching_up(start);
        self.catch_ups.catch_up(Arc::clone(self), start);
    }

    /// Delivers a volatile event, stamped with what this socket surely has, or drops it: the
    /// transport is not writable now, or the socket is catching up. (docs/design.md, "Offsets on
    /// every event".)
    pub(crate) fn deliver_volatile(&self, event: &mut Stamped) -> bool {
        let delivery = self.delivery.lock();
        if !delivery.is_live() || !self.session.is_writable() {
            return false;
        }
        let frames = event.frames(self.recoverable, delivery.delivered);
        self.session.try_push(&frames).is_ok()
    }

    /// Delivers a transient event: queued like any frame. While the socket is catching up it is
    /// held, for it is stamped with what the socket has when it leaves.
    pub(crate) fn deliver_transient(&self, event: &mut Stamped) -> bool {
        let delivery = &mut *self.delivery.lock();
        match &mut delivery.mode {
            Mode::Live => self.push_transient(event, delivery.delivered),
            Mode::CatchingUp(backlog) => {
                backlog.transients.hold(event);
                false
            }
            Mode::Closed => false,
        }
    }

    /// The last position up to which everything owed is in the outbox.
    #[must_use]
    pub fn delivered(&self) -> Position {
        self.delivery.lock().delivered
    }

    /// The last position up to which everything owed has arrived at its client.
    #[must_use]
    pub fn arrived(&self) -> Position {
        self.delivery.lock().receipt.arrived
    }

    /// Whether events go to it as they come; else it catches up from the log, or has ended.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.delivery.lock().is_live()
    }

    /// Whether nothing is under way that only this node can finish: operations, answers.
    pub(crate) fn is_quiet(&self) -> bool {
        self.delivery.lock().is_quiet()
    }

    /// Stops a quiet socket, to go on at another node; `None` if it is stopped already or something
    /// is under way. The fan-out had reached `progress` before.
    pub(crate) fn freeze(&self, progress: Position) -> Option<Frozen> {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_quiet() {
            return None;
        }
        let delivered = match &mut delivery.mode {
            // Of what was fanned out it has got all that it is owed.
            Mode::Live => {
                let given = delivery.delivered.max(delivery.questions.last);
                given.max(progress)
            }
            Mode::CatchingUp(backlog) => {
                UnloggedClass::Transient.count_dropped(backlog.transients.take().len() as u64);
                delivery.delivered
            }
            Mode::Closed => return None,
        };
        let asked = delivery.questions.take();
        delivery.close();
        self.stopped.notify_waiters();
        Some(Frozen { delivered, asked })
    }

    /// Nothing is delivered from here on.
    pub(crate) fn stop(&self) {
        self.delivery.lock().close();
        self.stopped.notify_waiters();
    }

    /// Whether deliveries have stopped.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.delivery.lock().is_closed()
    }

    /// A full outbox drops the event: its socket is slow, and it would not be replayed either.
    pub(super) fn push_transient(&self, event: &mut Stamped, delivered: Position) -> bool {
        let pushed = self
            .session
            .try_push(&event.frames(self.recoverable, delivered));
        if pushed == Err(PushError::Full) {
            UnloggedClass::Transient.count_dropped(1);
        }
        pushed.is_ok()
    }
}
