//! Delivers a group's committed entries to this node's sockets, in log order.
//!
//! - `arrivals`: attaches sockets after a connect or resume.
//! - `departures`: removes sockets.
//! - `latency`: measures the time from apply to delivery.
//! - `index`: the room membership of this node's sockets.
//! - `catch_up`: replays the log to a socket that resumed or fell behind.
//! - `caution`: slows a replay down where the previous connection has failed.
//! - `requests`: collects the acknowledgements of a broadcast.
//! - `ack_memory`: bounds the collected acknowledgements.
//! - `expiries`: the queue of expired sessions for the application.
//! - `window_cuts`: reports evictions that shorten a window.
//!
//! Each group has one fan-out task, which is the only writer of its index. The task never waits for
//! a socket.

pub(crate) mod catch_up;
pub(crate) mod expiries;
pub(crate) mod index;
pub(crate) mod requests;
pub(crate) mod window_cuts;

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roomcast_engine::{CloseReason, WriteScope};
use roomcast_platform::edge::is_planted;
use roomcast_platform::probe;
use roomcast_proto::socketio::Parser;
use roomcast_state::{AckRequest, Effect, Event, JoinOutcome, OpResult, RecentRequests, Refusal};
use roomcast_types::ids::{GroupId, Incarnation, Position, SocketId};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::coop::consume_budget;

use crate::propose::completion::{Completion, DecidedBy};
use crate::propose::lease::Lease;
use crate::propose::pending::PendingBatches;
use crate::propose::result::{OperationError, result_of};
use crate::replica::{Applied, Replica};
use crate::socket::encoded::Encoded;
use crate::socket::meta::MetaView;
use crate::socket::parser_limits::may_exceed_parser;
use crate::socket::payloads::LoggedPayloads;
use crate::socket::queue_shares::QueueShare;
use crate::socket::unlogged::{QueueMemory, Stamped, UnloggedClass};
use crate::socket::{CatchUps, LocalSocket, PACKET_REQUEST};
use expiries::Expiries;
use index::{Index, Recipient};
use requests::Requests;

pub(crate) mod ack_memory;
mod arrivals;
mod caution;
mod departures;
mod latency;

pub(crate) use latency::FanoutLatency;

/// A batch takes no more items after this time, because its writes are deferred until it ends.
const BATCH_TIME_MAX: Duration = Duration::from_millis(1);
/// The maximum number of items in a batch, not counting the first.
const BATCH_EXTRA_MAX: usize = 15;

/// How long requests may keep a waiting entry back. After that, entries get as much time as
/// requests, so that costly unlogged events cannot starve the stored ones.
const REQUEST_LEAD_MAX: Duration = Duration::from_millis(10);

/// A request to the fan-out task.
#[derive(Debug)]
pub(crate) enum FanoutRequest {
    /// Deliver an unlogged event.
    Emit(Arc<Event>, UnloggedClass, QueueShare, QueueMemory),
    /// List the sockets that this node owns. The reply is `None` without a lease, because the list
    /// would be incomplete.
    OwnedSockets(oneshot::Sender<Option<OwnedSockets>>),
    /// Look up one socket of this node.
    Socket(SocketId, oneshot::Sender<Option<Arc<LocalSocket>>>),
    /// List this node's sockets in a namespace that have an identity.
    UserSockets(Arc<str>, Arc<str>, oneshot::Sender<Vec<Arc<LocalSocket>>>),
    /// Close every socket, because the lease is lost and nothing more may be delivered.
    CloseSockets,
}

/// Callbacks through which the fan-out reports on its sockets.
pub(crate) trait SocketHooks: CatchUps {
    /// Called if a socket was attached after its connection stopped waiting. The session must be
    /// marked as disconnected.
    fn abandoned(&self, socket: &LocalSocket);
    /// Called if a socket was attached after an earlier connection had ended in a trial.
    fn attached_after_failure(&self, _socket: &Arc<LocalSocket>) {}
}

/// The fan-out's position and payloads, shared with the catch-up tasks.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    position: Mutex<Position>,
    advanced: Notify,
    payloads: LoggedPayloads,
}

impl Progress {
    /// Everything up to here has been fanned out.
    pub(crate) fn position(&self) -> Position {
        *self.position.lock()
    }

    /// Waits until everything up to `position` has been fanned out.
    pub(crate) async fn reached(&self, position: Position) {
        loop {
            let advanced = self.advanced.notified();
            if self.position() >= position {
                return;
            }
            advanced.await;
        }
    }

    fn set(&self, position: Position) {
        *self.position.lock() = position;
        self.advanced.notify_waiters();
    }
}

/// The fan-out task of one group.
pub(crate) struct Fanout<S> {
    pub(crate) group: GroupId,
    /// The packet encoding that this node's clients use.
    pub(crate) parser: Parser,
    pub(crate) replica: Arc<Replica>,
    pub(crate) pending: Arc<PendingBatches>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) requests: Arc<Requests>,
    pub(crate) recent_requests: RecentRequests,
    pub(crate) expiries: Expiries,
    pub(crate) progress: Arc<Progress>,
    pub(crate) sockets: Arc<S>,
    pub(crate) index: Index,
    /// The rooms of sockets whose connect is being applied. The join effect precedes the attach.
    pub(crate) arriving: Vec<(SocketId, Vec<Arc<str>>)>,
    pub(crate) deliveries: metrics::Counter,
    pub(crate) live: metrics::Gauge,
    /// Measures the time from apply to delivery.
    pub(crate) latency: FanoutLatency,
}

impl<S: SocketHooks> Fanout<S> {
    /// Runs until both channels are closed.
    pub(crate) async fn run(
        mut self,
        mut applied: mpsc::Receiver<Applied>,
        mut inbox: mpsc::Receiver<FanoutRequest>,
    ) {
        // By how much the requests have had more time than the entries, while entries waited.
        let mut lead = Duration::ZERO;
        loop {
            if applied.is_empty() {
                lead = Duration::ZERO;
            }
            let extra = tokio::select! {
                biased;
                Some(first) = inbox.recv(), if lead < REQUEST_LEAD_MAX => {
                    let (extra, time) = self.run_batch(first, &mut inbox, Self::handle);
                    lead += time;
                    extra
                }
                Some(first) = applied.recv() => {
                    let (extra, time) = self.run_batch(first, &mut applied, Self::applied);
                    lead = lead.saturating_sub(time);
                    extra
                }
                else => return,
            };
            // Charge the task budget for each extra item, so that writer tasks run during a burst.
            for _ in 0..extra {
                consume_budget().await;
            }
        }
    }

    /// Processes `first` and a bounded number of queued items as one batch, so that a socket gets
    /// all their events in one write. Returns the number of extra items, and the batch's time.
    fn run_batch<T>(
        &mut self,
        first: T,
        later: &mut mpsc::Receiver<T>,
        work: fn(&mut Self, T),
    ) -> (usize, Duration) {
        let (began, mut extra) = (Instant::now(), 0);
        let write_scope = WriteScope::begin();
        work(self, first);
        while extra < BATCH_EXTRA_MAX
            && began.elapsed() < BATCH_TIME_MAX
            && let Ok(next) = later.try_recv()
        {
            work(self, next);
            extra += 1;
        }
        drop(write_scope);
        let time = began.elapsed();
        self.latency.busy.add(time);
        (extra, time)
    }

    fn handle(&mut self, request: FanoutRequest) {
        match request {
            FanoutRequest::Emit(event, class, _share, _memory) => self.emit(event, class),
            FanoutRequest::OwnedSockets(reply) => {
                if reply.send(self.owned_sockets()).is_err() {
                    tracing::trace!("the caller no longer waits for the socket list");
                }
            }
            FanoutRequest::Socket(id, reply) => {
                if reply.send(self.index.get(id).cloned()).is_err() {
                    tracing::trace!("the caller no longer waits for the socket lookup");
                }
            }
            FanoutRequest::UserSockets(namespace, identity, reply) => {
                if reply
                    .send(self.index.of_user(&namespace, &identity))
                    .is_err()
                {
                    tracing::trace!("the caller no longer waits for the user's sockets");
                }
            }
            FanoutRequest::CloseSockets => self.close_all(CloseReason::NoQuorum),
        }
    }

    fn owned_sockets(&self) -> Option<OwnedSockets> {
        let incarnation = self.pending.incarnation();
        let owns = self.lease.holds() && self.pending.is_registered();
        owns.then(|| OwnedSockets {
            incarnation,
            through: self.progress.position(),
            sockets: self.index.sockets_of(incarnation),
        })
    }

    fn applied(&mut self, applied: Applied) {
        match applied {
            Applied::Entry {
                index,
                effects,
                cuts,
                at,
            } => {
                self.latency.entry(at);
                for effect in effects {
                    self.effect(effect);
                }
                self.latency.end();
                window_cuts::report(&cuts);
                self.arriving.clear();
                self.progress.set(Position::new(index, u32::MAX));
            }
            Applied::Restored => {
                // The snapshot skipped events and the outcomes of pending operations. End this
                // incarnation: the next one detaches its sessions, and their clients resume.
                let incarnation = self.pending.incarnation();
                let sockets = || self.index.sockets_of(incarnation);
                probe!(
                    "snapshot installed on a node with sockets",
                    !sockets().is_empty()
                );
                probe!(
                    "snapshot installed during a replay",
                    sockets().iter().any(|it| !it.is_live())
                );
                self.end_incarnation(
                    incarnation,
                    OperationError::UnknownOutcome,
                    CloseReason::NoQuorum,
                );
                self.recent_requests = RecentRequests::default();
                let position = self.replica.with_state(|state| state.position());
                self.progress.set(position);
            }
            Applied::Through(index) => self.progress.set(Position::new(index, u32::MAX)),
            Applied::Requests(requests) => self.recent_requests = requests,
        }
    }

    fn effect(&mut self, effect: Effect) {
        match effect {
            Effect::Published(event) => {
                if let Some(request) = &event.request {
                    self.expect_acks(&event, request);
                }
                self.deliver(&event);
            }
            Effect::Joined {
                socket,
                owner,
                rooms,
                position,
                ..
            } => self.joined(position, socket, owner, rooms),
            Effect::Left {
                position,
                socket,
                owner,
                rooms,
                ..
            } => self.left(position, socket, owner, &rooms),
            Effect::Expired {
                runner, session, ..
            } if self.pending.incarnation() == runner => self.expiries.push(session),
            Effect::Op {
                incarnation,
                sequence,
                op,
                position,
                result,
            } => {
                let completion = self.pending.take(incarnation, sequence, op);
                if matches!(
                    result,
                    OpResult::Refused(Refusal::Overloaded | Refusal::RevocationsFull)
                ) {
                    // Every replica counts, because only a replica can say who uses the memory.
                    roomcast_platform::metrics::overloads("state").increment(1);
                }
                if let OpResult::Joined(join) = &result {
                    self.start_join_replays(position, join);
                }
                match completion {
                    Completion::Nothing => {}
                    Completion::Call(call) => {
                        let by = DecidedBy::of(&result);
                        call(result_of(&self.replica, position, result), by)
                    }
                    Completion::Attach(attach) => {
                        self.attach(*attach, incarnation, position, result)
                    }
                }
            }
            Effect::Lost {
                position,
                namespace,
                rooms,
            } => self.replica.report_loss(position, &namespace, &rooms),
            Effect::Suspended { incarnation, .. } => self.pending.suspend(incarnation),
            Effect::Registered { incarnation, .. } if self.pending.registered(incarnation) => {
                // This entry detaches any sockets that an earlier incarnation left.
                self.close_all(CloseReason::Fenced);
            }
            Effect::Detached { incarnation, .. } | Effect::UnknownProducer { incarnation, .. } => {
                let error = OperationError::Unavailable;
                self.end_incarnation(incarnation, error, CloseReason::Fenced);
            }
            other => self.depart(other),
        }
    }

    /// Closes every socket that this node owns as `incarnation`, so that nothing after this
    /// position is delivered. If it is the current incarnation, it ends.
    fn end_incarnation(
        &mut self,
        incarnation: Incarnation,
        failure: OperationError,
        reason: CloseReason,
    ) {
        for id in self.index.owned_by(incarnation) {
            if let Some(socket) = self.remove(id) {
                socket.stop();
                socket.session.close(reason);
            }
        }
        if self.pending.end(incarnation, failure) {
            tracing::warn!(
                group = self.group,
                ?reason,
                "this node's registration in the group has ended: closing its sockets there"
            );
            self.lease.revoke();
        }
    }

    /// Whether this node has the socket, and owns it as incarnation `owner`.
    fn has(&self, socket: SocketId, owner: Incarnation) -> bool {
        self.index.get_owned(socket, owner).is_some()
    }

    fn joined(&mut self, at: Position, socket: SocketId, owner: Incarnation, rooms: Vec<Arc<str>>) {
        if let Some(local) = self.index.get_owned(socket, owner) {
            local.note_join(at);
            if self.replica.has_outgrown_memory(&socket) {
                roomcast_platform::metrics::overloads("connections").increment(1);
                local.session.close(CloseReason::Overloaded);
            }
            self.index.join(socket, &rooms);
        } else if self.pending.incarnation() == owner {
            self.arriving.push((socket, rooms));
        }
    }

    fn left(&mut self, at: Position, socket: SocketId, owner: Incarnation, rooms: &[Arc<str>]) {
        if let Some(local) = self.index.get_owned(socket, owner)
            && !is_planted("delivery-after-leave")
        {
            if local.meta.is_some() {
                local.announce_removal(at, rooms, &self.replica.numbering());
            }
            self.index.leave(socket, rooms);
        }
    }

    fn start_join_replays(&self, position: Position, join: &JoinOutcome) {
        for (id, owner) in &join.replaying {
            if let Some(socket) = self.index.get_owned(*id, *owner) {
                socket.start_join_replay(position);
            }
        }
    }

    /// Only the requesting node lists the recipients of a broadcast with acknowledgements.
    fn expect_acks(&mut self, event: &Arc<Event>, request: &AckRequest) {
        let Some(recipients) = &request.recipients else {
            return;
        };
        if self.pending.incarnation() == request.incarnation {
            self.requests.note_away(request.number, recipients.away());
            self.requests.expect(request.number, &recipients.to_vec());
        }
        self.recent_requests.note(event, recipients);
    }

    fn deliver(&mut self, event: &Arc<Event>) {
        let numbering = self.replica.numbering();
        let offset = numbering.offset(event.position);
        let mut encoded = Encoded::new(event, numbering, self.parser, &self.progress.payloads);
        let mut delivered = 0_u64;
        let began = Instant::now();
        let is_suspect = LazyCell::new(|| event.request.is_none() && may_exceed_parser(event));
        self.index
            .each_target(event, |recipient @ Recipient { socket, .. }| {
                if *is_suspect && socket.may_reject_suspect() {
                    // The catch-up decides for each socket.
                    socket.miss(event.position);
                } else if socket.meta.is_none() {
                    delivered += u64::from(deliver_to(socket, event, None, &mut encoded));
                } else {
                    let meta = recipient.view();
                    delivered += u64::from(deliver_to(socket, event, meta.as_ref(), &mut encoded));
                }
            });
        self.deliveries.increment(delivered);
        self.latency.scanned(began, delivered);
        self.latency.delivered(offset, event, delivered);
    }

    fn emit(&mut self, event: Arc<Event>, class: UnloggedClass) {
        let mut stamped = Stamped::new(Arc::clone(&event), self.replica.numbering(), self.parser);
        let (mut delivered, mut dropped) = (0_u64, 0_u64);
        let began = Instant::now();
        let is_suspect = LazyCell::new(|| may_exceed_parser(&event));
        self.index
            .each_target(&event, |recipient @ Recipient { socket, .. }| {
                if let Some(view) = recipient.view() {
                    stamped.view = view;
                }
                match class {
                    _ if *is_suspect && socket.may_reject_unlogged(&event) => dropped += 1,
                    // The socket counts its own drops, because it may buffer the event instead.
                    UnloggedClass::Transient => {
                        delivered += u64::from(socket.deliver_transient(&mut stamped))
                    }
                    UnloggedClass::Volatile | UnloggedClass::Local => {
                        let written = socket.deliver_volatile(&mut stamped);
                        delivered += u64::from(written);
                        dropped += u64::from(!written);
                    }
                }
            });
        self.deliveries.increment(delivered);
        self.latency.scanned(began, delivered + dropped);
        if dropped > 0 {
            class.count_dropped(dropped);
        }
    }

    fn remove(&mut self, id: SocketId) -> Option<Arc<LocalSocket>> {
        let removed = self.index.remove(id);
        self.live.decrement(f64::from(u8::from(removed.is_some())));
        removed
    }

    fn close_all(&mut self, reason: CloseReason) {
        for socket in self.index.drain() {
            self.live.decrement(1.0);
            socket.stop();
            socket.session.close(reason);
        }
    }
}

/// Delivers a logged event to a socket. An ack request gets the socket's next ack id.
fn deliver_to(
    socket: &Arc<LocalSocket>,
    event: &Event,
    meta: Option<&MetaView>,
    encoded: &mut Encoded<'_>,
) -> bool {
    let request = event.request.as_ref().map(|request| request.number);
    if request == Some(PACKET_REQUEST) {
        socket.accept_logged(event, &encoded.numbering);
        return false;
    }
    socket.deliver(event.position, request, |ack_id| match (meta, ack_id) {
        (Some(view), _) => encoded.with_meta(view.clone(), socket.recoverable, ack_id),
        (None, Some(ack_id)) => encoded.ack_request(ack_id),
        (None, None) => encoded.frames(socket.recoverable),
    })
}

/// The sockets that this node owns in a group, as the group's fan-out knows them.
#[derive(Debug)]
pub struct OwnedSockets {
    /// The incarnation that owns the sockets.
    pub(crate) incarnation: Incarnation,
    /// The list includes every session that was attached up to here and that the incarnation still
    /// owns.
    pub(crate) through: Position,
    /// The sockets, including those that are disconnecting.
    pub sockets: Vec<Arc<LocalSocket>>,
}

#[cfg(test)]
mod tests;
