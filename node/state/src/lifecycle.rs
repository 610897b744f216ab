//! How producers come and go, and how sessions go away and end.

use std::sync::Arc;

use roomcast_proto::command;

use super::effect::{Effect, ExpiredSession};
use super::group::{GroupState, LEVEL_OF_GATEWAYS, Moment};
use super::producer::{Gateway, Producer};
use super::records::LifecycleKind;
use super::session::Presence;
use super::subscribers::SubscriberLimit;
use super::timers::TimerKey;
use roomcast_core::ids::{Incarnation, NodeId, Pid, Position, SocketId};

/// The most pids of expired sessions that are remembered, to distinguish `expired` from `unknown`.
const EXPIRED_MAX: usize = 10_000;
/// The most detached incarnations that are remembered. A late `Register` must not revive one,
/// because its old batches would then be applied again.
const RETIRED_MAX: usize = 1024;

/// The longest address of a gateway: a host name and a port. Part of the format.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

/// Why a session ends.
#[derive(Debug, Clone, Copy)]
pub(super) enum Ending<'a> {
    /// The session was disconnected, or it lost its transport and is not recoverable.
    Disconnected(&'a str),
    /// The session's resume window ran out.
    Expired,
    /// The session is a durable subscriber that exceeded a limit.
    Limit(SubscriberLimit),
}

impl Ending<'_> {
    /// Returns the lifecycle record for this ending.
    fn kind(self) -> LifecycleKind {
        let reason = match self {
            Self::Disconnected(reason) => reason,
            Self::Limit(SubscriberLimit::Events) => "subscriber limit: events",
            Self::Limit(SubscriberLimit::Bytes) => "subscriber limit: bytes",
            Self::Expired | Self::Limit(SubscriberLimit::Window) => {
                return LifecycleKind::Expired;
            }
        };
        let reason = reason.into();
        LifecycleKind::Disconnected { reason }
    }
}

impl GroupState {
    pub(super) fn register(
        &mut self,
        moment: Moment,
        register: &command::Register,
        effects: &mut Vec<Effect>,
    ) {
        let (node, incarnation) = (register.node_id, register.incarnation);
        if self.retired.contains(&incarnation) {
            return;
        }
        if !self.producers.contains_key(&incarnation) {
            let older: Vec<Incarnation> = self
                .producers
                .values()
                .filter(|producer| producer.node == node)
                .map(|producer| producer.incarnation)
                .collect();
            for older in older {
                self.detach(moment, older, effects);
            }
            let mut producer = Producer::new(node, incarnation);
            let is_known = self.feature_level >= LEVEL_OF_GATEWAYS;
            let address = Some(register.address.as_str()).filter(|_| is_known);
            let fits = |address: &&str| (1..=ADDRESS_BYTES_MAX).contains(&address.len());
            producer.gateway = address
                .filter(fits)
                .map(|address| Gateway::at(address.into()));
            self.producers.insert(incarnation, producer);
        }
        effects.push(Effect::Registered { node, incarnation });
    }

    pub(super) fn detach(
        &mut self,
        moment: Moment,
        incarnation: Incarnation,
        effects: &mut Vec<Effect>,
    ) {
        let Some(producer) = self.producers.get(&incarnation) else {
            return;
        };
        let (node, sessions): (NodeId, _) = (producer.node, producer.sessions.clone());
        self.retired.push_back(incarnation);
        if self.retired.len() > RETIRED_MAX {
            self.retired.pop_front();
        }
        for socket in &sessions {
            self.lose_transport(moment, socket, "node lost", effects);
        }
        // Remove the producer last: its sessions had to copy its cursor first.
        self.producers.remove(&incarnation);
        effects.push(Effect::Detached {
            position: moment.position,
            node,
            incarnation,
        });
    }

    pub(super) fn expire(
        &mut self,
        position: Position,
        socket: &SocketId,
        effects: &mut Vec<Effect>,
    ) {
        let session = self.sessions.get(socket);
        if session.is_some_and(|session| session.subscription.is_some()) {
            return self.end_at_limit(position, socket, SubscriberLimit::Window, effects);
        }
        let pid = session.and_then(|session| session.pid);
        self.end_session(position, socket, Ending::Expired, effects);
        self.remember_expired(pid);
    }

    /// Ends a durable subscriber that exceeded a limit, and remembers its name so that the client
    /// learns the reason.
    pub(super) fn end_at_limit(
        &mut self,
        position: Position,
        socket: &SocketId,
        limit: SubscriberLimit,
        effects: &mut Vec<Effect>,
    ) {
        let Some(session) = self.sessions.get(socket) else {
            return;
        };
        let (pid, namespace) = (session.pid, Arc::clone(&session.namespace));
        let name = session.subscriber_name();
        self.end_session(position, socket, Ending::Limit(limit), effects);
        self.remember_expired(pid);
        if let Some(name) = name {
            self.limited.remember(namespace, name, position);
        }
    }

    fn remember_expired(&mut self, pid: Option<Pid>) {
        if let Some(pid) = pid
            && self.expired_set.insert(pid).is_none()
        {
            self.expired.push_back(pid);
            if self.expired.len() > EXPIRED_MAX
                && let Some(oldest) = self.expired.pop_front()
            {
                self.expired_set.remove(&oldest);
            }
        }
    }

    /// Handles the loss of a session's transport. A recoverable session goes away, and the result
    /// is true. Any other session ends with `reason`.
    pub(super) fn lose_transport(
        &mut self,
        moment: Moment,
        socket: &SocketId,
        reason: &'static str,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Some(session) = self.sessions.get(socket) else {
            return false;
        };
        if !session.recoverable {
            let ending = Ending::Disconnected(reason);
            self.end_session(moment.position, socket, ending, effects);
            return false;
        }
        let window_us = match session.subscription {
            Some(_) => self.settings.subscriber_window_us(),
            None => self.settings.resume_window_us(),
        };
        let expires_us = self.log_time_us.saturating_add(window_us);
        let owner = session.owner;
        self.change_session(socket, |session| {
            session.presence = Presence::Away { expires_us };
            session.since_ms = moment.wall_ms;
            session.held = None;
        });
        self.mark_presence(socket);
        self.timers.arm(expires_us, TimerKey::Session(*socket));
        self.note_of(moment.position, socket, LifecycleKind::Away);
        self.disown(owner, socket);
        true
    }

    /// Updates a session's rooms with whether it is away.
    pub(super) fn mark_presence(&mut self, socket: &SocketId) {
        let Some(session) = self.sessions.get(socket).cloned() else {
            return;
        };
        let namespace = self.namespace_mut(&session.namespace);
        for name in session.rooms() {
            let shared = namespace.rooms.get(name).is_some_and(|room| !room.private);
            if let Some(room) = namespace.rooms.get_mut(name).filter(|_| shared) {
                room.mark(*socket, session.is_connected());
            }
        }
    }

    /// Removes a session and every reference to it.
    pub(super) fn end_session(
        &mut self,
        position: Position,
        socket: &SocketId,
        ending: Ending<'_>,
        effects: &mut Vec<Effect>,
    ) {
        if self.sparing.contains(socket) {
            self.release_through(socket, Position::new(u64::MAX, u32::MAX));
        }
        let Some(session) = self.sessions.remove(socket) else {
            return;
        };
        self.identified.remove(&session);
        if let Some(pid) = session.pid {
            self.pids.remove(&pid);
        }
        if let Presence::Away { expires_us } = session.presence {
            self.timers.cancel(expires_us, TimerKey::Session(*socket));
        }
        if let Some(producer) = self.producers.get_mut(&session.owner) {
            producer.disown(&session);
        }
        self.unhold(socket, session.held_by());
        let name = Arc::clone(&session.namespace);
        let rooms: Vec<Arc<str>> = session.rooms().cloned().collect();
        self.change_namespace(&name, |namespace| {
            namespace.sessions.remove(socket);
            namespace
                .cursors_mut(session.subscription.is_some())
                .remove(session.place());
            if let Some(name) = session.subscriber_name() {
                namespace.subscribers.by_name.remove(&name);
                namespace.subscribers.leavers.remove(socket);
            }
            for room in &rooms {
                namespace.remove_member(room, socket);
            }
        });
        self.note_left(position, &session, &rooms);
        self.note(position, &session, ending.kind());
        let (socket, owner) = (*socket, session.owner);
        let limit = match ending {
            Ending::Limit(limit) => Some(limit),
            Ending::Expired | Ending::Disconnected(_) => None,
        };
        effects.push(Effect::Left {
            position,
            socket,
            owner,
            namespace: name.clone(),
            rooms,
        });
        effects.push(Effect::Ended {
            position,
            socket,
            owner,
            namespace: name,
            expired: !matches!(ending, Ending::Disconnected(_)),
            limit,
        });
        if !matches!(ending, Ending::Disconnected(_))
            && !session.is_connected()
            && let Some(runner) = self.runner(owner)
        {
            effects.push(Effect::Expired {
                position,
                runner,
                session: ExpiredSession {
                    id: socket,
                    namespace: Arc::clone(&session.namespace),
                    identity: session.identity.clone(),
                    data: session.data.clone(),
                },
            });
        }
    }

    /// Chooses the incarnation that notifies the application of an expiry. Every replica chooses
    /// the same one.
    fn runner(&self, owner: Incarnation) -> Option<Incarnation> {
        if self.producers.contains_key(&owner) {
            return Some(owner);
        }
        let lowest = self.producers.values().min_by_key(|producer| producer.node);
        lowest.map(|producer| producer.incarnation)
    }
}
