//! Attaches a socket to this node when its connect or resume is applied.

use std::collections::BTreeSet;
use std::sync::Arc;

use roomcast_platform::edge::is_planted;
use roomcast_state::{Event, OpResult, Removal, RemovalCause, ResumeRefusal, Source, Verdict};
use roomcast_types::ids::{Incarnation, Position, SocketId};

use super::{Fanout, SocketHooks, deliver_to};
use crate::propose::completion::{Attach, Attached, Opening};
use crate::socket::encoded::Encoded;
use crate::socket::meta::{MetaView, SenderAccess};
use crate::socket::{LocalSocket, SocketInfo};

impl<S: SocketHooks> Fanout<S> {
    fn has_outstanding_acks(&self) -> bool {
        let requests = &self.recent_requests;
        self.replica
            .with_state(|state| requests.may_be_acknowledged(|id| state.is_connected(id)))
    }

    pub(super) fn attach(
        &mut self,
        attach: Attach,
        owner: Incarnation,
        position: Position,
        result: OpResult,
    ) {
        match result {
            OpResult::Done => {
                let id = attach.id.expect("a connect carries its socket's id");
                let info = self.socket_info(&attach, owner, id, 1);
                let mut socket = LocalSocket::live(info, attach.session.clone(), position);
                if matches!(
                    attach.opening,
                    Opening::Connect {
                        resume_rejection: Some(ResumeRefusal::Dropped),
                        ..
                    }
                ) {
                    self.inherit_failures(&mut socket);
                }
                // A client that does not resume reconnects as a new socket, and may still send old
                // acks.
                if self.has_outstanding_acks() {
                    socket.skip_ack_ids(position);
                }
                let arrived = self
                    .arriving
                    .iter()
                    .rposition(|(arriving, _)| *arriving == id);
                let rooms = arrived
                    .map(|at| self.arriving.swap_remove(at).1)
                    .unwrap_or_default();
                self.begin(attach, Arc::new(socket), rooms, (None, None), &[]);
            }
            OpResult::Resume(Verdict::Recovered {
                socket: id,
                pid,
                generation,
                start,
                rooms,
                loss,
            }) => {
                let mut info = self.socket_info(&attach, owner, id, generation);
                info.pid = pid.unwrap_or(info.pid);
                let mut socket =
                    LocalSocket::catching_up(info, attach.session.clone(), start, position);
                socket.skip_ack_ids(position);
                let mut removals = self.continue_session(&mut socket);
                // The state may be ahead of the fan-out, which announces the later removals.
                removals.retain(|removal| start < removal.position && removal.position <= position);
                self.begin(
                    attach,
                    Arc::new(socket),
                    rooms,
                    (Some(start), loss),
                    &removals,
                );
            }
            OpResult::Resume(Verdict::NotRecovered(reason)) => {
                attach.finish(Attached::NotRecovered(reason));
            }
            OpResult::Refused(refusal) => {
                attach.finish(Attached::Refused(refusal));
            }
            OpResult::Duplicate { .. } | OpResult::Joined(_) => {}
        }
    }

    /// Gives a new socket the events that have prevented the recovery of its previous session.
    fn inherit_failures(&self, socket: &mut LocalSocket) {
        self.continue_session(socket);
        let failures = socket.failures.as_ref();
        if let Some(event) = failures.and_then(|failures| failures.undeliverable().last()) {
            socket
                .report_undeliverable(self.replica.event_offset(&self.replica.numbering(), event));
        }
    }

    /// Gives a socket what its session knows of earlier connections, and returns its removals.
    fn continue_session(&self, socket: &mut LocalSocket) -> Vec<Removal> {
        self.replica.with_state(|state| {
            let Some(session) = state.own_session(&socket.id) else {
                return Vec::new();
            };
            socket.failures = session.delivery_failures().cloned().map(Box::new);
            if let Some(point) = session.resumed_within_replay()
                && !is_planted("join-replay-restarts")
            {
                socket.set_replayed(point);
            }
            session.removals().to_vec()
        })
    }

    /// Adds the socket to the index and starts delivery. CONNECT is the first frame, unless another
    /// node already sent it. Replayed and live events follow.
    fn begin(
        &mut self,
        attach: Attach,
        socket: Arc<LocalSocket>,
        rooms: Vec<Arc<str>>,
        (start, loss): (Option<Position>, Option<ResumeRefusal>),
        removals: &[Removal],
    ) {
        if attach.has_policy {
            socket.announce_removals_as_left();
        }
        let is_gated = matches!(attach.opening, Opening::Connect { is_gated: true, .. });
        match &attach.opening {
            Opening::Connect {
                resume_rejection,
                is_subscriber,
                has_marker,
                names_rooms,
                joins_rooms,
                ..
            } => {
                let numbering = &self.replica.numbering();
                let verdict = |loss| resume_rejection.or(loss).map(Err).or(start.map(|_| Ok(())));
                // A client that has the `pid` has received an earlier CONNECT with the loss.
                let unread_loss = loss.filter(|_| attach.pid != socket.pid);
                let connect = socket.connect_frames(verdict(unread_loss), *has_marker, numbering);
                match is_gated {
                    true => socket.gate(connect),
                    false => socket.send_now(&connect),
                }
                // Roomcast's own client reads CONNECT, and its releases would pass the event on.
                let is_refused = *is_subscriber && start.is_none() || loss.is_some();
                let has_asked = socket.meta.is_some() || *names_rooms;
                if has_asked || is_refused && !socket.session.client().takes_codes() {
                    let has_joined = *joins_rooms && start.is_none();
                    let rooms = rooms_without_gap(&rooms, removals);
                    let removed = removed_by_server(removals);
                    socket.announce_session(verdict(loss), &rooms, &removed, has_joined, numbering);
                }
            }
            Opening::Moved {
                pending_acks,
                channel,
            } => {
                if let Some((instance, counters)) = channel {
                    socket.adopt_channel(Arc::clone(instance), *counters);
                }
                socket.forget_receipt();
                socket.adopt_ack_requests(pending_acks);
                self.repeat_ack_requests(&socket);
            }
        }
        if !is_planted("removal-not-replayed") {
            socket.announce_stored_removals(removals, &self.replica.numbering());
        }
        self.remove(socket.id);
        self.live.increment(1.0);
        self.index.insert(Arc::clone(&socket));
        self.index.join(socket.id, &rooms);
        let attached = Attached::Socket {
            socket: Arc::clone(&socket),
            recovered: start.is_some(),
        };
        if !attach.finish(attached) {
            self.sockets.abandoned(&socket);
            return;
        }
        if socket.has_failed_trials() {
            self.sockets.attached_after_failure(&socket);
        }
        if let (Some(start), false) = (start, is_gated) {
            self.sockets.catch_up(socket, start);
        }
    }

    /// Delivers the ack requests that a socket has missed during its move.
    fn repeat_ack_requests(&self, socket: &Arc<LocalSocket>) {
        for event in self.recent_requests.after(socket.delivered(), socket.id) {
            // Only the server requests acknowledgements.
            let event = &Event {
                source: Source::SERVER,
                ..Event::clone(event)
            };
            let (numbering, payloads) = (self.replica.numbering(), &self.progress.payloads);
            let mut encoded = Encoded::new(event, numbering, self.parser, payloads);
            let own_rooms = || {
                self.replica.with_state(|state| {
                    let session = state.own_session(&socket.id);
                    let rooms = session.map(|it| it.rooms_at(&event.rooms, event.position));
                    rooms.unwrap_or_default()
                })
            };
            let meta = MetaView::of(socket, event, own_rooms);
            deliver_to(socket, event, meta.as_ref(), &mut encoded);
        }
    }

    fn socket_info(
        &self,
        attach: &Attach,
        owner: Incarnation,
        id: SocketId,
        generation: u64,
    ) -> SocketInfo {
        SocketInfo {
            id,
            pid: attach.pid,
            namespace: Arc::clone(&attach.namespace),
            identity: attach.identity.clone(),
            recoverable: attach.recoverable,
            resumable: attach.resumable,
            meta: attach
                .meta
                .clone()
                .map(|rooms| Box::new(SenderAccess::new(rooms, &self.replica, id))),
            parser: self.parser,
            generation,
            owner,
            catch_ups: Arc::<S>::clone(&self.sockets),
        }
    }
}

fn removed_by_server(removals: &[Removal]) -> Vec<Arc<str>> {
    let by_server = (removals.iter()).filter(|it| it.cause == RemovalCause::Server);
    Vec::from_iter(BTreeSet::from_iter(
        by_server.map(|it| Arc::clone(&it.room)),
    ))
}

/// Omits the rooms whose missed events the replay lacks, even if the session is in them again.
fn rooms_without_gap(rooms: &[Arc<str>], removals: &[Removal]) -> Vec<Arc<str>> {
    let at_resume = removals
        .iter()
        .filter(|it| it.cause == RemovalCause::PermissionAtResume);
    let with_gap = BTreeSet::from_iter(at_resume.map(|removal| &removal.room));
    let rooms = rooms.iter().filter(|room| !with_gap.contains(room));
    rooms.cloned().collect()
}
