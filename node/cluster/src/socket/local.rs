//! A socket that this node owns, and the methods through which the fan-out delivers to it.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use roomcast_engine::{Frames, PushError, SessionHandle};
use roomcast_platform::limiter::User;
use roomcast_platform::metrics;
use roomcast_proto::socketio::Parser;
use roomcast_state::DeliveryFailures;
use roomcast_types::ids::{Incarnation, Pid, Position, SocketId};
use tokio::sync::Notify;

use super::delivery::{Delivery, Frozen, Mode};
use super::disconnect::DisconnectState;
use super::meta::SenderAccess;
use super::unlogged::{Stamped, UnloggedClass};

/// A socket on this node. The fan-out delivers to it while it is live; otherwise its catch-up task
/// does.
#[derive(Debug)]
pub struct LocalSocket {
    /// The socket id.
    pub id: SocketId,
    /// The id as text, which is also the name of the socket's own room.
    pub id_text: Arc<str>,
    /// The session's bearer secret. It must never appear in listings or logs.
    pub pid: Pid,
    /// The namespace, with its leading slash.
    pub namespace: Arc<str>,
    /// The authenticated identity, if any.
    pub identity: Option<Arc<str>>,
    /// The user that is charged for its operations. It is set before its first event.
    pub user: OnceLock<User>,
    /// Whether its events carry offsets, with which the client's library recovers the session.
    pub recoverable: bool,
    /// Whether its session outlives its transport. Metadata allows that without `recoverable`.
    pub resumable: bool,
    /// Set if its events carry metadata.
    pub meta: Option<Box<SenderAccess>>,
    /// Changes whenever `meta` does. It is stored here, so that a delivery need not load `meta`.
    pub(super) sender_version: AtomicU32,
    /// The packet encoding that the client uses.
    pub parser: Parser,
    /// The generation under which this node owns the session.
    pub generation: u64,
    /// The incarnation of this node's producer that owns the session.
    pub(crate) owner: Incarnation,
    /// The Engine.IO session that carries it.
    pub session: SessionHandle,
    /// What the session knew at the attach about the events that its client cannot receive.
    pub(crate) failures: Option<Box<DeliveryFailures>>,
    /// Whether `failures` no longer count, because this connection has lasted.
    pub(super) has_forgotten_failures: AtomicBool,
    /// Whether the client has accepted an event beyond the known limits of its parser.
    pub(super) has_lenient_parser: AtomicBool,
    /// Whether the connection was closed because its token was revoked.
    pub(super) is_revoked: AtomicBool,
    /// Starts a catch-up when the socket falls behind.
    pub(super) catch_ups: Arc<dyn CatchUps>,
    /// Notifies the catch-up task that the socket was stopped.
    pub(super) stopped: Notify,
    /// The delivery state.
    pub(super) delivery: Mutex<Delivery>,
    /// Whether the server has disconnected it.
    pub(super) disconnect: Mutex<DisconnectState>,
}

/// Starts catch-up tasks. It is called under a socket's lock, so it must not block or access the
/// socket.
pub(crate) trait CatchUps: fmt::Debug + Send + Sync + 'static {
    /// Everything up to here has been fanned out.
    fn fanned_out(&self) -> Position;
    /// Starts a catch-up of `socket` from `start`.
    fn catch_up(&self, socket: Arc<LocalSocket>, start: Position);
}

/// The immutable attributes of a new socket.
pub(crate) struct SocketInfo {
    pub(crate) id: SocketId,
    pub(crate) pid: Pid,
    pub(crate) namespace: Arc<str>,
    pub(crate) identity: Option<Arc<str>>,
    pub(crate) recoverable: bool,
    pub(crate) resumable: bool,
    pub(crate) meta: Option<Box<SenderAccess>>,
    pub(crate) parser: Parser,
    pub(crate) generation: u64,
    pub(crate) owner: Incarnation,
    pub(crate) catch_ups: Arc<dyn CatchUps>,
}

impl LocalSocket {
    /// A socket that is live from `position` on.
    pub(crate) fn live(info: SocketInfo, session: SessionHandle, position: Position) -> Self {
        Self::new(info, session, Delivery::live(position))
    }

    /// A socket that resumed at `resumed` and has every event up to `start`. It catches up at least
    /// to `resumed`, because the fan-out delivers only later events.
    pub(crate) fn catching_up(
        info: SocketInfo,
        session: SessionHandle,
        start: Position,
        resumed: Position,
    ) -> Self {
        Self::new(info, session, Delivery::catching_up(start, resumed))
    }

    fn new(info: SocketInfo, session: SessionHandle, delivery: Delivery) -> Self {
        Self {
            id_text: info.id.to_string().into(),
            id: info.id,
            pid: info.pid,
            namespace: info.namespace,
            identity: info.identity,
            user: OnceLock::new(),
            recoverable: info.recoverable,
            resumable: info.resumable,
            meta: info.meta,
            sender_version: AtomicU32::new(0),
            parser: info.parser,
            generation: info.generation,
            owner: info.owner,
            session,
            failures: None,
            has_forgotten_failures: AtomicBool::new(false),
            is_revoked: AtomicBool::new(false),
            has_lenient_parser: AtomicBool::new(false),
            catch_ups: info.catch_ups,
            stopped: Notify::new(),
            delivery: Mutex::new(delivery),
            disconnect: Mutex::default(),
        }
    }

    /// Delivers a logged event from the fan-out. Returns false if this call neither sent nor
    /// buffered it.
    ///
    /// During a catch-up, the event is buffered or left to the replay. An ack request (`request` is
    /// set) is always buffered, because replays omit it. `frames` receives the request's ack id.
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
        let ack_id = request.map(|request| delivery.ack_requests.register(position, request));
        if !delivery.is_live() {
            return self.hold_or_replay(delivery, position, request, || frames(ack_id));
        }
        let frames = frames(ack_id);
        let pushed = match request {
            None => self.session.try_push_event(&frames),
            Some(_) => self.session.try_push(&frames),
        };
        if pushed == Err(PushError::Full) {
            self.fall_behind(delivery);
            return self.hold_or_replay(delivery, position, request, || frames);
        }
        delivery.delivered = position;
        pushed.is_ok()
    }

    /// Leaves an event to the replay, because this node did not receive its payload.
    pub(crate) fn miss(self: &Arc<Self>, position: Position) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_live() && position > delivery.delivered {
            self.fall_behind(delivery);
        }
        delivery.leave_to_replay(position);
    }

    /// Records that the fan-out has reached a join of this socket.
    pub(crate) fn note_join(&self, position: Position) {
        self.delivery.lock().stamp_min = position.previous();
    }

    /// Makes the catch-up deliver the events that the join at `position` replays.
    pub(crate) fn start_join_replay(self: &Arc<Self>, position: Position) {
        let delivery = &mut *self.delivery.lock();
        if delivery.is_live() {
            self.start_catch_up(delivery);
        }
        delivery.leave_to_replay(position);
    }

    /// Buffers an event for a socket that is catching up. Returns false if it is left to the
    /// replay.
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
        let is_held = backlog.early.push_event(position, || {
            let account = self.session.account();
            let pool = &account.memory().deliveries;
            let has_memory = !pool.is_half_full() || pool.free() > 0 && self.session.is_writable();
            has_memory
                .then(frames)
                .inspect(|frames| account.charge(frames))
        });
        if !is_held {
            backlog.replay_until = position;
        }
        is_held
    }

    /// Switches a live socket to catch-up, because its outbox is full.
    ///
    /// The frames in the outbox stay and are written in order. The outbox is bounded and shares its
    /// bytes with other sockets. Dropping it would require sorting replayable frames from the rest:
    /// acknowledgements, ack requests, and frames of the connection's other sockets.
    pub(super) fn fall_behind(self: &Arc<Self>, delivery: &mut Delivery) {
        metrics::fell_behind().increment(1);
        self.start_catch_up(delivery);
    }

    fn start_catch_up(self: &Arc<Self>, delivery: &mut Delivery) {
        // A live socket has every event that was fanned out and addressed to it.
        let start = delivery.delivered.max(self.catch_ups.fanned_out());
        delivery.delivered = start;
        delivery.mode = Mode::catching_up(start);
        delivery.hold_events_between_packets();
        self.catch_ups.catch_up(Arc::clone(self), start);
    }

    /// Returns the position for the unlogged events of a live socket. It covers the events before
    /// the last join, because a client that kept an older position would later ask for them.
    ///
    /// It is the end of an entry, which names no event, unless the fan-out is still in that entry.
    pub(super) fn unlogged_position(&self, delivery: &mut Delivery) -> Position {
        let position = delivery.delivered.max(delivery.stamp_min);
        let end = Position::new(position.index, u32::MAX);
        if position == end || self.catch_ups.fanned_out() < end {
            return position;
        }
        delivery.stamp_min = end;
        end
    }

    /// Returns the end of an entry up to which all of the socket's events were put into the outbox.
    /// Unlike [`Self::delivered`], this position never names an event.
    pub fn delivered_entry_end(&self) -> Position {
        let delivery = &mut *self.delivery.lock();
        let position = match delivery.is_live() {
            true => self.unlogged_position(delivery),
            false => delivery.delivered,
        };
        match position.op {
            u32::MAX => position,
            // The rest of this entry may still have events for the socket.
            _ => Position::new(position.index, 0).previous(),
        }
    }

    /// Delivers a volatile event, stamped with the socket's position. Drops it if the
    /// transport is not writable or the socket is catching up.
    /// (docs/internals/design.md, "Offsets on every event".)
    pub(crate) fn deliver_volatile(&self, event: &mut Stamped) -> bool {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_live() || !self.session.is_writable() {
            return false;
        }
        let frames = event.frames_for(self, self.unlogged_position(delivery));
        self.session.try_push_event(&frames).is_ok()
    }

    /// Queues a transient event like any other frame. During a catch-up the event is buffered,
    /// because it is stamped with the socket's position at the time it is sent.
    pub fn deliver_transient(&self, event: &mut Stamped) -> bool {
        let delivery = &mut *self.delivery.lock();
        match &mut delivery.mode {
            Mode::Live => {
                delivery.stamp_min = delivery.stamp_min.max(event.common);
                self.push_transient(event, self.unlogged_position(delivery))
            }
            Mode::CatchingUp(backlog) => {
                backlog.transients.hold(event);
                false
            }
            Mode::Closed => false,
        }
    }

    /// The position up to which all of the socket's events were put into the outbox.
    #[must_use]
    pub fn delivered(&self) -> Position {
        self.delivery.lock().delivered
    }

    /// The position up to which all of the socket's events have reached the client.
    #[must_use]
    pub fn arrived(&self) -> Position {
        self.delivery.lock().receipt.arrived
    }

    /// Whether the socket receives events live. If not, it is catching up or has ended.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.delivery.lock().is_live()
    }

    /// Whether no operation or acknowledgement is in progress that only this node can finish.
    pub fn is_quiet(&self) -> bool {
        self.delivery.lock().is_quiet()
    }

    /// Stops the socket so that it can move to another node. Returns `None` if it is already
    /// stopped or has work in progress. `progress` is the fan-out's position, read before the call.
    pub fn freeze(&self, progress: Position) -> Option<Frozen> {
        let delivery = &mut *self.delivery.lock();
        if !delivery.is_quiet() {
            return None;
        }
        let delivered = match &mut delivery.mode {
            // A live socket has every event that was fanned out and addressed to it.
            Mode::Live => {
                let given = delivery.delivered.max(delivery.ack_requests.last);
                given.max(progress)
            }
            Mode::CatchingUp(backlog) => {
                UnloggedClass::Transient.count_dropped(backlog.transients.take().len() as u64);
                delivery.delivered
            }
            Mode::Closed => return None,
        };
        let pending_acks = delivery.ack_requests.take();
        delivery.close();
        self.stopped.notify_waiters();
        Some(Frozen {
            delivered,
            pending_acks,
        })
    }

    /// Stops delivery.
    pub fn stop(&self) {
        self.delivery.lock().close();
        self.stopped.notify_waiters();
    }

    /// Whether the connection was closed because its token was revoked.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::Relaxed)
    }

    /// Whether deliveries have stopped.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.delivery.lock().is_closed()
    }

    /// Pushes a transient event, or drops it if the outbox is full. It is never replayed.
    pub(super) fn push_transient(&self, event: &mut Stamped, delivered: Position) -> bool {
        let pushed = self
            .session
            .try_push_event(&event.frames_for(self, delivered));
        if pushed == Err(PushError::Full) {
            UnloggedClass::Transient.count_dropped(1);
        }
        pushed.is_ok()
    }
}
