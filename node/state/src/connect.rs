//! Connect: a new session, an ordinary one or a durable subscriber, at its position.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;

use super::effect::{Effect, OpResult, Refusal};
use super::group::{GroupState, Moment};
use super::operations::{bytes16, distinct};
use super::records::LifecycleKind;
use super::session::{OpenInterval, Presence, Session};
use super::subscribers::{SubscriberName, Subscription};
use roomcast_core::ids::{Pid, Position, SocketId};

impl GroupState {
    pub(super) fn connect(
        &mut self,
        moment: Moment,
        connect: command::Connect,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let (id, pid) = self.check_ids(&connect)?;
        self.check_names(&connect.rooms)?;
        let own_room = id.to_string();
        let rooms = distinct(&connect.rooms, |room| room != own_room);
        self.check_room_count(rooms.len())?;
        self.check_namespace_count(&connect.namespace)?;
        let identity = connect.identity.as_deref();
        let token = self.check_token(identity, connect.token.as_ref())?;
        let crowded = self.crowded_out(identity, &connect.namespace, self.replaced(&connect))?;
        let subscriber = self.take_name(moment.position, &connect, effects)?;
        self.crowd_out(moment.position, &crowded, effects);

        let namespace = self.namespace_mut(&connect.namespace);
        let name = Arc::clone(&namespace.name);
        namespace.sessions.insert(id);
        let names = std::iter::once(own_room.as_str()).chain(rooms);
        let rooms: Vec<Arc<str>> = names.map(|room| namespace.intern(room)).collect();
        for room in &rooms {
            let entered = namespace.room_mut(room);
            entered.enter(id, subscriber.is_some());
            entered.private |= **room == *own_room;
        }
        if let Some(subscriber) = &subscriber {
            let by_name = &mut namespace.subscribers.by_name;
            by_name.insert(subscriber.clone(), id);
        }
        self.settle(&name);
        let mut session = new_session(moment, &name, (id, pid), (connect, subscriber));
        session.token = token;
        for room in &rooms {
            session.open(OpenInterval {
                room: Arc::clone(room),
                from: moment.position,
                by_server: false,
            });
        }
        self.namespace_mut(&name)
            .cursors_mut(session.subscription.is_some())
            .add(session.place());
        self.note(moment.position, &session, LifecycleKind::Connected);
        self.note_joined(moment.position, &session, &rooms);
        self.identified.insert(&session);
        self.sessions.insert(id, Arc::new(session));
        if let Some(pid) = pid {
            self.pids.insert(pid, id);
        }
        self.own(&id);
        let Moment {
            position,
            incarnation: owner,
            ..
        } = moment;
        effects.push(Effect::Joined {
            position,
            socket: id,
            owner,
            namespace: name,
            rooms,
        });
        Ok(OpResult::Done)
    }

    fn check_ids(&self, connect: &command::Connect) -> Result<(SocketId, Option<Pid>), Refusal> {
        let id = SocketId(bytes16(&connect.id)?);
        let pid = if connect.pid.is_empty() && !connect.recoverable {
            None
        } else {
            Some(Pid(bytes16(&connect.pid)?))
        };
        let taken =
            self.sessions.contains_key(&id) || pid.is_some_and(|pid| self.pids.contains_key(&pid));
        if taken || !connect.namespace.starts_with('/') {
            return Err(Refusal::Invalid);
        }
        Ok((id, pid))
    }

    /// Returns the durable subscriber that this connect replaces because it uses the same name.
    fn replaced(&self, connect: &command::Connect) -> Option<SocketId> {
        let name = SubscriberName {
            identity: connect.identity.as_deref().map(Arc::from),
            name: Arc::from(connect.subscriber.as_deref()?),
        };
        let session = self.subscriber(&connect.namespace, &name)?;
        Some(session.id)
    }

    /// Returns the new session's subscriber name, if it is to be a durable subscriber.
    ///
    /// Ends the session that held the name: either the client could not resume it, or the client
    /// asked to end it. Changes nothing else, and nothing at all on error.
    fn take_name(
        &mut self,
        position: Position,
        connect: &command::Connect,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<SubscriberName>, Refusal> {
        let Some(name) = &connect.subscriber else {
            return Ok(None);
        };
        let name = SubscriberName {
            identity: connect.identity.as_deref().map(Arc::from),
            name: Arc::from(name.as_str()),
        };
        if !connect.end_subscriber {
            self.check_subscriber(&connect.namespace, &name)?;
        }
        if !connect.recoverable {
            return Err(Refusal::Invalid);
        }
        let namespace = Arc::from(connect.namespace.as_str());
        let reason = match connect.end_subscriber {
            true => "subscriber ended",
            false => "subscriber replaced",
        };
        self.end_subscriber((position, reason), &namespace, &name, effects);
        Ok(Some(name).filter(|_| !connect.end_subscriber))
    }
}

fn new_session(
    moment: Moment,
    namespace: &Arc<str>,
    (id, pid): (SocketId, Option<Pid>),
    (connect, subscriber): (command::Connect, Option<SubscriberName>),
) -> Session {
    let subscription = subscriber.map(|of| Subscription::new(of.name, moment.position));
    Session {
        id,
        pid,
        namespace: Arc::clone(namespace),
        identity: connect.identity.map(Arc::from),
        // Copy the data: a slice would keep the whole entry in memory.
        data: Bytes::copy_from_slice(&connect.data),
        recoverable: connect.recoverable,
        connected_at: moment.position,
        generation: 1,
        owner: moment.incarnation,
        presence: Presence::Connected,
        since_ms: moment.wall_ms,
        cursor: moment.position,
        held: None,
        manual: connect.manual,
        subscription: subscription.map(Box::new),
        token: None,
        // Space for its private room and at least one more, which nearly every client joins next.
        open: Vec::with_capacity(1 + connect.rooms.len().max(1)),
        closed: Vec::new(),
        lost_through: Position::ZERO,
    }
}
