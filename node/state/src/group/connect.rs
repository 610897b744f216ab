//! The connect operation, which creates a session. `resume` has the rules for delayed entries.
//!
//! # Setup
//!
//! A connect handler may skip the setup of a recovered session. A session with such a handler is
//! therefore not recoverable until the end of its first handler is in the log, after the handler's
//! joins. Before that, it ends with its connection or its node, and a resume of it fails.
//!
//! # Sessions per identity
//!
//! `sessions_per_identity_max` limits the number of sessions that one identity has in a namespace.
//! The limit applies across the whole cluster, because each namespace has one log. A new session
//! above the limit evicts the oldest session. Away sessions are evicted first, and durable
//! subscribers last.
//!
//! With the `refuse` policy, only away sessions are evicted, because a page reload leaves such a
//! session behind. If no session can be evicted, the new session is rejected. A resume is never
//! rejected because of this limit.

use std::sync::Arc;

use roomcast_proto::command;
use roomcast_types::ids::{Pid, Position, SocketId};
use roomcast_types::limits::SUBSCRIBER_NAME_BYTES_MAX;

use super::resume::is_late;
use super::rooms::distinct;
use super::sessions::{Ending, bytes16};
use super::thin::Touch;
use super::{GroupState, OpContext, StateView};
use crate::effects::{Effect, OpResult, Refusal, ResumeRefusal};
use crate::footprint;
use crate::memory::Growth;
use crate::old_rules::OldRule;
use crate::records::LifecycleKind;
use crate::sessions::{OpenInterval, Session, SubscriberName, Subscription};
use crate::settings::CrowdPolicy;

/// The most sessions that one connect evicts. After the limit is lowered, an identity may be far
/// above it; later connects evict the rest. Part of the format.
const EVICTED_MAX: usize = 16;

impl GroupState {
    pub(super) fn connect(
        &mut self,
        ctx: OpContext,
        connect: command::Connect,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let (id, pid) = self.check_ids(&connect)?;
        self.check_names(&connect.rooms)?;
        let own_room = id.to_string();
        let rooms = distinct(&connect.rooms, |room| room != own_room);
        self.check_room_count(rooms.len())?;
        self.data
            .namespaces
            .check_count(&connect.namespace, &self.data.settings)?;
        let identity = connect.identity.as_deref();
        let level = self.data.log.level();
        self.data.namespaces.check_share(
            &connect.namespace,
            identity,
            &self.data.settings,
            level,
        )?;
        let token = self
            .data
            .access
            .check_token(identity, connect.token.as_ref())?;
        let replaced = self.replaced_subscriber(&connect)?;
        let evicted = self.choose_evictions(identity, &connect.namespace, replaced)?;
        if !(connect.end_subscriber && replaced.is_some()) {
            self.admit_connect(&connect, &rooms)?;
        }
        self.check_not_late(&connect, &evicted)?;
        let loss = self.subscriber_loss(&connect);
        let failures = self.inherited_failures(&connect);
        let subscriber = self.claim_subscriber_name(ctx.position, &connect, effects)?;
        self.evict(ctx.position, &evicted, effects);

        self.data
            .namespaces
            .charge_to(&connect.namespace, identity, &self.data.settings, level);
        let (name, rooms) = self.enter_first_rooms(
            &connect.namespace,
            (id, &own_room),
            rooms,
            subscriber.is_some(),
        );

        let origin = (ctx.position, ctx.incarnation, ctx.wall_ms);
        let awaits_setup = connect.awaits_setup;
        let mut session = Session::new((id, pid), &name, connect, token, origin);
        session.recoverable &= !awaits_setup;
        if let Some(subscriber) = subscriber {
            let subscription = Subscription::new(subscriber.name, ctx.position, loss);
            session.subscription = Some(Box::new(subscription));
        }

        session.failures = failures;
        for room in &rooms {
            session.open(OpenInterval {
                room: Arc::clone(room),
                from: ctx.position,
                by_server: false,
            });
        }
        self.record_change(ctx.position, &session, LifecycleKind::Connected);
        self.record_joins(ctx.position, &session, &rooms);
        self.insert_session(session);
        self.touch(&id, || Touch::Attached);
        effects.push(Effect::Joined {
            position: ctx.position,
            socket: id,
            owner: ctx.incarnation,
            namespace: name,
            rooms,
        });
        Ok(OpResult::Done)
    }

    /// Adds a new session to its rooms. Returns the shared names of its namespace and of these
    /// rooms, the private one first.
    fn enter_first_rooms(
        &mut self,
        namespace: &str,
        (id, own_room): (SocketId, &str),
        rooms: Vec<&str>,
        is_subscriber: bool,
    ) -> (Arc<str>, Vec<Arc<str>>) {
        let namespace = self.namespace_mut(namespace);
        // A new session's private room is not worth a lookup, because it is new too.
        let shared = rooms.into_iter().map(|room| namespace.rooms.intern(room));
        let rooms: Vec<Arc<str>> = std::iter::once(own_room.into()).chain(shared).collect();
        namespace.rooms.enter_private(&rooms[0], id, is_subscriber);
        for room in &rooms[1..] {
            namespace.rooms.enter(room, id, is_subscriber, true);
        }
        (Arc::clone(&namespace.name), rooms)
    }

    pub(super) fn complete_setup(
        &mut self,
        setup: &command::CompleteSetup,
    ) -> Result<OpResult, Refusal> {
        let id = SocketId(bytes16(&setup.socket_id)?);

        if !self.is_socket_connected(&id) || self.data.sessions.is_cut_off(&id) {
            return Err(Refusal::Stale);
        }
        self.data.sessions.get_mut(&id).recoverable = true;
        self.touch(&id, || Touch::Data);
        Ok(OpResult::Done)
    }

    /// Rejects a new session in these rooms if there is no memory for it.
    fn admit_connect(&self, connect: &command::Connect, rooms: &[&str]) -> Result<(), Refusal> {
        let sets = self.room_sets(1, connect.subscriber.is_some() && !connect.end_subscriber);
        let growth = Growth::Sessions(footprint::connect(rooms, sets, &connect.data));
        self.admit(&connect.namespace, connect.identity.as_deref(), growth)
    }

    fn insert_session(&mut self, session: Session) {
        self.change_namespace(&session.namespace, |namespace| {
            let is_new = namespace.add_session(&session);
            debug_assert!(is_new, "the previous subscriber of this name has ended");
        });
        self.data.producers.own(&session);
        self.data.sessions.insert(session);
    }

    fn check_ids(&self, connect: &command::Connect) -> Result<(SocketId, Option<Pid>), Refusal> {
        let id = SocketId(bytes16(&connect.id)?);
        let pid = if connect.pid.is_empty() && !connect.recoverable {
            None
        } else {
            Some(Pid(bytes16(&connect.pid)?))
        };
        let taken = self.data.sessions.contains(&id)
            || pid.is_some_and(|pid| self.data.sessions.by_pid(&pid).is_some());
        if taken || !connect.namespace.starts_with('/') {
            return Err(Refusal::Invalid);
        }
        Ok((id, pid))
    }

    /// Returns the durable subscriber that this connect replaces because it uses the same name.
    ///
    /// A connect may be delayed until after its client has connected or resumed again. It is
    /// rejected then, so that the subscriber keeps its rooms and events.
    fn replaced_subscriber(&self, connect: &command::Connect) -> Result<Option<SocketId>, Refusal> {
        let (namespace, identity) = (&connect.namespace, connect.identity.as_deref());
        let name = connect.subscriber.as_deref();
        let Some(session) = name.and_then(|name| self.subscriber_named(namespace, identity, name))
        else {
            return Ok(None);
        };
        let seen = (connect.seen_index, connect.seen_generation);
        if is_late(session, session.attached_at(), seen) {
            return Err(Refusal::Stale);
        }
        Ok(Some(session.id))
    }

    /// Rejects a connect that would evict the session of its client's next attempt.
    fn check_not_late(
        &self,
        connect: &command::Connect,
        evicted: &[SocketId],
    ) -> Result<(), Refusal> {
        if self.data.log.replays(OldRule::LateAttemptsAccepted) {
            return Ok(());
        }
        let mut sessions = evicted.iter().map(|id| &self.data.sessions[id]);
        match sessions.any(|it| is_late(it, it.attached_at(), (connect.seen_index, 0))) {
            true => Err(Refusal::Stale),
            false => Ok(()),
        }
    }

    /// Returns why the subscriber that a connect starts again has lost its events, if it has.
    fn subscriber_loss(&self, connect: &command::Connect) -> Option<ResumeRefusal> {
        if self.data.log.replays(OldRule::UnreportedLosses) {
            return None;
        }
        let name = connect.subscriber.as_deref()?;
        match self.find_subscriber(&connect.namespace, connect.identity.as_deref(), name) {
            Ok(_) => Some(ResumeRefusal::Dropped),
            Err(reason) => Some(reason).filter(|reason| *reason == ResumeRefusal::Limit),
        }
    }

    /// Returns the new session's subscriber name, if it is to be a durable subscriber.
    ///
    /// Ends the session that held the name: either the client could not resume it, or the client
    /// asked to end it. Changes nothing else, and nothing at all on error.
    fn claim_subscriber_name(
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
        self.end_subscriber(
            position,
            &namespace,
            &name,
            !connect.end_subscriber,
            effects,
        );
        Ok(Some(name).filter(|_| !connect.end_subscriber))
    }

    /// Rejects an invalid name, or a new subscriber beyond `subscribers_max` or its share.
    fn check_subscriber(&self, namespace: &str, name: &SubscriberName) -> Result<(), Refusal> {
        if name.name.is_empty() || name.name.len() > SUBSCRIBER_NAME_BYTES_MAX {
            return Err(Refusal::Invalid);
        }
        let known = self.data.namespaces.get(namespace);
        let is_full = known.is_some_and(|namespace| {
            let by_name = namespace.sessions.subscribers();
            !by_name.contains_key(name)
                && !namespace.fits_subscriber(name, &self.data.settings, self.data.log.level())
        });
        if is_full {
            return Err(Refusal::SubscribersFull);
        }
        Ok(())
    }

    /// Frees a subscriber name by ending the session that holds it. Unless this is a takeover, the
    /// subscriber ends permanently.
    fn end_subscriber(
        &mut self,
        position: Position,
        namespace: &Arc<str>,
        name: &SubscriberName,
        is_takeover: bool,
        effects: &mut Vec<Effect>,
    ) {
        self.data
            .sessions
            .ended_by_limit_mut()
            .take(namespace, name);
        let Some(session) = self.subscriber(namespace, name) else {
            return;
        };
        let (id, owner, generation) = (session.id, session.owner, session.generation);
        if session.is_connected() {
            effects.push(Effect::Fenced {
                position,
                socket: id,
                owner,
                generation,
                is_takeover,
            });
        }
        let reason = match is_takeover {
            true => "subscriber replaced",
            false => "subscriber ended",
        };
        self.end_session(position, &id, Ending::Disconnected(reason), effects);
    }

    /// Chooses the sessions to evict so that an identity can have one more in a namespace.
    /// `replaced` ends anyway and is not counted.
    fn choose_evictions(
        &self,
        identity: Option<&str>,
        namespace: &str,
        replaced: Option<SocketId>,
    ) -> Result<Vec<SocketId>, Refusal> {
        let max = self.data.settings.sessions_per_identity_max as usize;
        let Some(identity) = identity.filter(|_| max > 0) else {
            return Ok(Vec::new());
        };
        let all = self
            .data
            .sessions
            .lookup()
            .of_identity_in(identity, namespace);
        let all = all.filter(|id| Some(*id) != replaced && !self.data.sessions.is_cut_off(id));
        // If there are more sessions than this, choosing among the oldest is enough.
        let all: Vec<SocketId> = all.take(max + EVICTED_MAX).collect();
        let excess = (all.len() + 1).saturating_sub(max).min(EVICTED_MAX);
        let mut sessions: Vec<&Session> =
            all.iter().filter_map(|id| self.session_by_id(id)).collect();
        if self.data.settings.sessions_per_identity_policy == CrowdPolicy::Refuse {
            // Away sessions are still evicted: a page reload leaves one behind that never resumes.
            sessions
                .retain(|session| !self.is_connected(session) && session.subscription.is_none());
            if sessions.len() < excess {
                return Err(Refusal::TooManySessions);
            }
        }
        sessions.sort_unstable_by_key(|session| self.eviction_order(session));
        Ok(sessions
            .iter()
            .take(excess)
            .map(|session| session.id)
            .collect())
    }

    /// The order of eviction: away sessions before connected ones. Durable subscribers go last,
    /// because many events may be pending for them.
    fn eviction_order(&self, session: &Session) -> (bool, bool, Position) {
        let (is_subscriber, since) = (session.subscription.is_some(), session.connected_at);
        (is_subscriber, self.is_connected(session), since)
    }

    /// Ends the given sessions and notifies their clients. A client that reconnected automatically
    /// would evict another session, and so on without end.
    fn evict(&mut self, position: Position, sessions: &[SocketId], effects: &mut Vec<Effect>) {
        for socket in sessions {
            let Some(session) = self.session_by_id(socket) else {
                continue;
            };
            effects.push(Effect::CrowdedOut {
                position,
                socket: *socket,
                owner: session.owner,
            });
            let ending = Ending::Disconnected("too many sessions");
            self.end_session(position, socket, ending, effects);
        }
    }
}

impl StateView {
    /// Returns the session of the durable subscriber that an identity has under a name.
    #[must_use]
    pub fn subscriber_named(
        &self,
        namespace: &str,
        identity: Option<&str>,
        name: &str,
    ) -> Option<&Session> {
        let name = SubscriberName {
            identity: identity.map(Arc::from),
            name: Arc::from(name),
        };
        self.subscriber(namespace, &name)
    }

    /// Returns the session of a durable subscriber.
    pub(super) fn subscriber(&self, namespace: &str, name: &SubscriberName) -> Option<&Session> {
        let namespace = self.namespaces.get(namespace)?;
        let id = namespace.sessions.subscribers().get(name)?;
        self.sessions.get(id).map(AsRef::as_ref)
    }
}
