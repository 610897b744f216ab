//! The connect and resume operations, which create a session or give it a new owner.
//!
//! A resume is decided during apply, at the position of its entry, so that every replica reaches
//! the same verdict (docs/internals/design.md, "Resume").
//!
//! Apply compares the offset with the position of the resume entry itself, never with the position
//! that a particular node has applied. The client may have received its events from a faster node.
//!
//! # Delayed entries
//!
//! An entry can be delayed until after its client has connected again. Each entry therefore names
//! the session's generation that its node saw. A connect or resume also names the last entry that
//! the node had applied when the client arrived. If the session was created or resumed after that,
//! apply decides by the rules below. A rejection closes the transport like any temporary failure,
//! so a client whose node merely lags connects again.
//!
//! - A move is rejected, and so is a durable subscriber's connect after a failed resume.
//! - A resume is rejected if its permissions would remove rooms.
//! - A resume with another token is rejected. That token may be the older one, and its revocation
//!   would end the session.
//! - Any other resume is accepted. The newer connection closes, and its client resumes again.
//!
//! A CONNECT packet has no sequence number, so a delay before it reaches a node is not detected. A
//! durable subscriber without its current `pid` is identified only by its admission, so its node
//! cannot name a generation. From feature level 7, the subscriber therefore stores the position of
//! its last resume. A connect with `end: true` is not checked.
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

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_proto::command::resume::Offset;
use roomcast_types::ids::{Pid, Position, SocketId};
use roomcast_types::limits::SUBSCRIBER_NAME_BYTES_MAX;

use super::memory::Growth;
use super::rooms::distinct;
use super::sessions::{Ending, bytes16};
use super::thin::Touch;
use super::{GroupState, OpContext};
use crate::allowed_rooms::AllowedRooms;
use crate::effect::{Effect, OpResult, Refusal, ResumeRefusal, Verdict};
use crate::features::Feature;
use crate::footprint;
use crate::footprint::SessionFootprint;
use crate::join_replays::ReplayPoint;
use crate::namespace::Namespace;
use crate::records::LifecycleKind;
use crate::session::{OpenInterval, Presence, Session};
use crate::settings::CrowdPolicy;
use crate::subscribers::{SubscriberName, Subscription};
use crate::timers::TimerKey;
use crate::token::Token;

/// The most sessions that one connect evicts. After the limit is lowered, an identity may be far
/// above it; later connects evict the rest. Part of the format.
const EVICTED_MAX: usize = 16;

/// Where a resumed session continues: after a position, and after a point of the join replay that
/// follows it. The default point is the start of any replay.
type ReplayStart = (Position, ReplayPoint);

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
        self.check_namespace_count(&connect.namespace)?;
        let identity = connect.identity.as_deref();
        self.check_namespace_share(&connect.namespace, identity)?;
        let token = self.check_token(identity, connect.token.as_ref())?;
        let replaced = self.replaced_subscriber(&connect)?;
        let evicted = self.choose_evictions(identity, &connect.namespace, replaced)?;
        if !(connect.end_subscriber && replaced.is_some()) {
            let growth = Growth::Sessions(footprint::connect(&rooms, &connect.data));
            self.admit(&connect.namespace, identity, growth)?;
        }
        let loss = self.subscriber_loss(&connect);
        let subscriber = self.claim_subscriber_name(ctx.position, &connect, effects)?;
        self.evict(ctx.position, &evicted, effects);

        self.charge_namespace(&connect.namespace, identity);
        let namespace = self.namespace_mut(&connect.namespace);
        let name = Arc::clone(&namespace.name);
        namespace.sessions.insert(id);
        // A new session's private room is not worth a lookup, because it is new too.
        let shared = rooms.into_iter().map(|room| namespace.intern(room));
        let rooms: Vec<_> = std::iter::once(own_room.as_str().into())
            .chain(shared)
            .collect();
        for room in &rooms {
            namespace.change_room(room, |entered| {
                entered.enter(id, subscriber.is_some());
                entered.private |= **room == *own_room;
            });
        }
        if let Some(subscriber) = &subscriber {
            let by_name = &mut namespace.subscribers.by_name;
            by_name.insert(subscriber.clone(), id);
        }
        let mut session = new_session(ctx, &name, (id, pid), (connect, subscriber));
        session.token = token;
        if let Some(subscription) = &mut session.subscription {
            subscription.loss = loss;
        }
        session.data_from_token &= self.features().has(Feature::UntrustedUsers);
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

    fn insert_session(&mut self, session: Session) {
        self.change_namespace(&session.namespace, |namespace| {
            let cursors = namespace.cursors_mut(session.subscription.is_some());
            cursors.add(session.cursor_key());
            let (usage, identity) = (&mut namespace.usage, session.identity.as_ref());
            usage.replace_session(identity, SessionFootprint::default(), session.footprint());
        });
        self.session_index.insert(&session);
        self.own(&session);
        self.pids.extend(session.pid.map(|pid| (pid, session.id)));
        self.sessions.insert(session.id, Arc::new(session));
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
        if self.is_late(session, connect.seen_index, connect.seen_generation) {
            return Err(Refusal::Stale);
        }
        Ok(Some(session.id))
    }

    /// Whether a session was created or resumed after the state that an operation's node had seen.
    fn is_late(&self, session: &Session, seen_index: Option<u64>, seen_generation: u64) -> bool {
        // A node cannot look up a subscriber's generation by name before the admission.
        let resumed_at = session.subscription.as_ref().map(|it| it.resumed_at);
        let changed_at = session.connected_at.max(resumed_at.unwrap_or_default());
        let is_newer = seen_index.is_some_and(|seen| changed_at.index > seen)
            || ![0, session.generation].contains(&seen_generation);
        is_newer && self.features().has(Feature::SafeResumes)
    }

    /// Returns why the subscriber that a connect starts again has lost its events, if it has.
    fn subscriber_loss(&self, connect: &command::Connect) -> Option<ResumeRefusal> {
        let name = connect.subscriber.as_deref();
        let name = name.filter(|_| self.features().has(Feature::JoinReplays))?;
        match self.find_subscriber(&connect.namespace, connect.identity.as_deref(), name) {
            Ok(_) => Some(ResumeRefusal::Dropped),
            Err(reason) => Some(reason).filter(|reason| *reason == ResumeRefusal::Limit),
        }
    }

    /// Returns a subscriber's loss, unless the client has received something of its new session.
    /// The connection that reported the loss may have broken before the report arrived.
    fn unconfirmed_loss(
        &self,
        session: &Session,
        resume: &command::Resume,
    ) -> Option<ResumeRefusal> {
        let loss = session.subscription.as_ref()?.loss?;
        let has_offset = matches!(resume.offset, Some(Offset::Known(known))
            if self.has_offset(known.epoch, known.index)
                && Position::new(known.index, known.op) >= session.connected_at);
        let has_received = self.cursor(&session.id) > Some(session.connected_at);
        Some(loss).filter(|_| !has_offset && !has_received)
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

    /// Returns the token metadata to store with a session, or rejects a revoked token.
    pub(super) fn check_token(
        &self,
        identity: Option<&str>,
        token: Option<&command::Token>,
    ) -> Result<Option<Box<Token>>, Refusal> {
        let Some(token) = token.filter(|_| self.features().has(Feature::Permissions)) else {
            return Ok(None);
        };
        let token = Token::new(token);
        if self.revocations.covers(identity, &token) {
            return Err(Refusal::TokenRevoked);
        }
        Ok(Some(Box::new(token)))
    }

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
        let id = namespace.subscribers.by_name.get(name)?;
        self.sessions.get(id).map(AsRef::as_ref)
    }

    /// Rejects an invalid name, or a new subscriber beyond `subscribers_max` or its share.
    fn check_subscriber(&self, namespace: &str, name: &SubscriberName) -> Result<(), Refusal> {
        if name.name.is_empty() || name.name.len() > SUBSCRIBER_NAME_BYTES_MAX {
            return Err(Refusal::Invalid);
        }
        let known = self.namespaces.get(namespace);
        let is_full = known.is_some_and(|namespace| {
            let by_name = &namespace.subscribers.by_name;
            !by_name.contains_key(name) && !self.fits_subscriber(namespace, name)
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
        self.ended_by_limit.take(namespace, name);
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
        let max = self.settings.sessions_per_identity_max as usize;
        let Some(identity) = identity.filter(|_| max > 0) else {
            return Ok(Vec::new());
        };
        let all = self.session_index.of_identity_in(identity, namespace);
        let all = all.filter(|id| Some(*id) != replaced && !self.is_cut_off(id));
        // If there are more sessions than this, choosing among the oldest is enough.
        let all: Vec<SocketId> = all.take(max + EVICTED_MAX).collect();
        let excess = (all.len() + 1).saturating_sub(max).min(EVICTED_MAX);
        let mut sessions: Vec<&Session> =
            all.iter().filter_map(|id| self.session_by_id(id)).collect();
        if self.settings.sessions_per_identity_policy == CrowdPolicy::Refuse {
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

    pub(super) fn resume(
        &mut self,
        ctx: OpContext,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let token = self.check_token(resume.identity.as_deref(), resume.token.as_ref())?;
        // A move checks no permissions, so it must not save a connection that is to be closed.
        let is_closing = |session: &Session| self.backlog.closing.contains_key(&session.id);
        if resume.moved && self.find_resumable(resume).is_ok_and(is_closing) {
            return Err(Refusal::Stale);
        }
        self.settle_resumed(ctx, resume, effects);
        let found = self.find_resumable(resume);
        let work = found.map_or(0, Session::work);
        let decision = found.and_then(|session| self.decide_resume(session, ctx.position, resume));
        self.work += work;
        let (socket, (start, point), restricted) = match decision {
            Ok(decision) => decision,
            Err(reason) => return Ok(OpResult::Resume(Verdict::NotRecovered(reason))),
        };
        // A delayed move must not take the session back from a newer connection. A delayed resume
        // must not remove that connection's rooms or replace its token. Any other resume loses
        // nothing, and is accepted because its node may merely lag.
        let session = &self.sessions[&socket];
        let is_late = self.is_late(session, resume.seen_index, resume.generation);
        if is_late && (resume.moved || restricted.is_some() || token != session.token) {
            return Err(Refusal::Stale);
        }
        // A late resume may be an earlier attempt of the client that is connected now.
        let is_takeover = session.subscription.is_some() && !resume.moved && !is_late;
        let mut loss = self.unconfirmed_loss(session, resume);
        let has_more_to_record = session.subscription.is_some() || session.replays.is_some();
        if let Some(restricted) = restricted {
            self.restrict(ctx.position, restricted, effects);
        }
        let records_loss = !resume.moved && self.features().has(Feature::JoinReplays);
        loss = loss.filter(|_| records_loss);
        if has_more_to_record {
            let session = self.session_mut(&socket);
            if records_loss && let Some(subscription) = &mut session.subscription {
                (subscription.resumed_at, subscription.loss) = (ctx.position, loss);
            }
            if let Some(replays) = &mut session.replays {
                replays.resumed = point;
            }
        }
        let verdict = self.take_over(ctx, socket, (start, loss), is_takeover, resume, effects);
        if !resume.moved {
            self.replace_token(ctx.position, &socket, token, &resume.token_data);
        }
        Ok(OpResult::Resume(verdict))
    }

    /// Does the backlog's work for the session to resume, so that the verdict does not depend on
    /// how far the backlog has come.
    fn settle_resumed(
        &mut self,
        ctx: OpContext,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) {
        if !self.backlog.is_empty()
            && let Ok(session) = self.find_resumable(resume)
        {
            let (socket, is_orphan) = (session.id, self.is_orphan(session));
            self.unpin_acknowledged(&socket);
            self.settle_closure(ctx, socket, effects);
            if is_orphan {
                self.settle_orphan(ctx, &socket, effects);
            }
        }
    }

    /// Finds the session to resume: a durable subscriber by name, any other session by pid.
    fn find_resumable(&self, resume: &command::Resume) -> Result<&Session, ResumeRefusal> {
        if let Some(name) = &resume.subscriber {
            return self.find_subscriber(&resume.namespace, resume.identity.as_deref(), name);
        }
        let pid = Pid(bytes16(&resume.pid).map_err(|_| ResumeRefusal::Unknown)?);
        let session = self.pids.get(&pid).and_then(|id| self.sessions.get(id));
        match session {
            Some(session) if *session.namespace == *resume.namespace => Ok(session),
            None if self.expired_set.contains(&pid) => Err(ResumeRefusal::Expired),
            _ => Err(ResumeRefusal::Unknown),
        }
    }

    fn find_subscriber(
        &self,
        namespace: &str,
        identity: Option<&str>,
        name: &str,
    ) -> Result<&Session, ResumeRefusal> {
        let name = SubscriberName {
            identity: identity.map(Arc::from),
            name: Arc::from(name),
        };
        self.subscriber(namespace, &name).ok_or_else(|| {
            match self.ended_by_limit.contains(&Arc::from(namespace), &name) {
                true => ResumeRefusal::Limit,
                false => ResumeRefusal::Unknown,
            }
        })
    }

    /// Decides a resume without changing the state. Returns the session, the start of its replay,
    /// and its restricted copy if the client has lost access to rooms.
    fn decide_resume(
        &self,
        session: &Session,
        position: Position,
        resume: &command::Resume,
    ) -> Result<(SocketId, ReplayStart, Option<Session>), ResumeRefusal> {
        if session.identity.as_deref() != resume.identity.as_deref() {
            return Err(ResumeRefusal::OtherIdentity);
        }
        let (start, point) = self.replay_start(session, position, resume)?;
        let point = Some(point)
            .filter(|point| point.join == start.next())
            .unwrap_or_default();
        let namespace = self
            .namespaces
            .get(&session.namespace)
            .ok_or(ResumeRefusal::Unknown)?;
        // Dropped events of a room that is no longer allowed do not count as missed, unless
        // `lost_through` has recorded them. That position does not name a room.
        let restricted = self.restricted(session, resume);
        let resumed = restricted.as_ref().unwrap_or(session);
        if self.has_lost(resumed, namespace, start)
            || resumed.has_lost_replay(namespace, start, point)
        {
            return Err(ResumeRefusal::Dropped);
        }
        Ok((session.id, (start, point), restricted))
    }

    /// Returns where the replay starts. That is the client's offset, unless the offset is missing,
    /// belongs to another log or is older than the session. In those cases it is the start of the
    /// client's view of the session.
    ///
    /// A session from a backup may have received events and changed rooms after the backup. Its
    /// client must therefore bring an offset that this log has. Only a durable subscriber may come
    /// without one: it asks for everything that it has not acknowledged, at least once.
    fn replay_start(
        &self,
        session: &Session,
        position: Position,
        resume: &command::Resume,
    ) -> Result<ReplayStart, ResumeRefusal> {
        let is_from_backup = self.is_from_backup(session.connected_at);
        let is_by_name = resume.subscriber.is_some() && !presents_pid(session, resume);
        match &resume.offset {
            // `unreadable: false` means that the client sent no offset.
            None | Some(Offset::Unreadable(false)) => {
                if session.connected_at.index < self.uncertain_before()
                    && session.subscription.is_none()
                {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok(self.default_start(session, resume))
            }
            Some(Offset::Unreadable(true)) => Err(ResumeRefusal::Invalid),
            Some(Offset::Known(offset)) if !self.has_offset(offset.epoch, offset.index) => {
                // An unmodified client keeps its old offset after it is given a new session and
                // pid. A client without that pid has not learned that its old session is gone.
                let split_at = self.last_split_step(&session.namespace);
                let is_copied = is_from_backup || session.connected_at.index < split_at;
                if is_copied || (is_by_name && (self.is_restored() || split_at > 0)) {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok(self.default_start(session, resume))
            }
            Some(Offset::Known(offset)) => {
                let known = Position::new(offset.index, offset.op);
                if known > position {
                    return Err(ResumeRefusal::Invalid);
                }
                let point = self.replay_point(*offset, resume.replayed);
                let known = point.map_or(known, |point| session.completed_at(point));
                // The offset belongs to an earlier subscriber with this name. An unmodified client
                // sends such an offset together with the new pid.
                if is_by_name && known < session.connected_at {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok((known.max(session.connected_at), point.unwrap_or_default()))
            }
        }
    }

    /// Returns where the replay starts for a client without a usable offset.
    ///
    /// An ordinary session starts at its connect. A durable subscriber that brings its pid starts
    /// at `Subscription::start`. It starts at its cursor if it resumes by name alone, or if events
    /// after `start` were dropped, which it must then have acknowledged.
    fn default_start(&self, session: &Session, resume: &command::Resume) -> ReplayStart {
        let Some(subscription) = &session.subscription else {
            return (session.connected_at, ReplayPoint::default());
        };
        let point = session
            .replays
            .as_ref()
            .map(|it| it.acknowledged)
            .unwrap_or_default();
        let namespace = self.namespaces.get(&session.namespace);
        let is_gone = |start| {
            namespace.is_none_or(|of| {
                self.has_lost(session, of, start) || session.has_lost_replay(of, start, point)
            })
        };
        if presents_pid(session, resume) && !is_gone(subscription.start) {
            return (subscription.start, point);
        }
        (self.cursor(&session.id).unwrap_or(session.cursor), point)
    }

    /// Whether an event addressed to the session after `start` was dropped. A durable subscriber's
    /// unacknowledged events are pinned, so its rooms' last dropped positions do not apply to them.
    pub(super) fn has_lost(
        &self,
        session: &Session,
        namespace: &Namespace,
        start: Position,
    ) -> bool {
        let cursor = session
            .subscription
            .as_ref()
            .and_then(|_| self.cursor(&session.id));
        if cursor.is_some_and(|cursor| cursor <= start) {
            return session.lost_through > start;
        }
        let pinned_after = cursor.filter(|_| self.features().has(Feature::SafeResumes));
        lost_after(session, namespace, start, pinned_after)
    }

    fn take_over(
        &mut self,
        ctx: OpContext,
        socket: SocketId,
        (start, loss): (Position, Option<ResumeRefusal>),
        is_takeover: bool,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) -> Verdict {
        let OpContext {
            position,
            incarnation,
            wall_ms,
        } = ctx;
        self.prune(&socket);
        self.touch(&socket, || Touch::Owner);
        let session = self.session_mut(&socket);
        let (old_owner, old_presence) = (session.owner, session.presence);
        let old_generation = session.generation;
        session.since_ms = wall_ms;
        let begins = !resume.moved && !presents_pid(session, resume);
        if let Some(subscription) = session.subscription.as_mut().filter(|_| begins) {
            subscription.start = start;
        }
        if session.subscription.is_some() {
            self.update_leavers(&socket);
        }
        self.change_session(&socket, |session| {
            session.generation += 1;
            session.owner = incarnation;
            session.presence = Presence::Connected;
            if !resume.moved {
                session.manual = resume.manual;
            }
            if !resume.moved && !session.manual {
                session.cursor = session.cursor.max(start);
            }
            // Events between the offset and this position count as received only after a later
            // report.
            session.held = Some(position);
        });
        let session = Arc::clone(&self.sessions[&socket]);
        let generation = session.generation;
        let pid = session.pid;
        let rooms = session.rooms().cloned().collect();
        match old_presence {
            Presence::Away { expires_us } => {
                self.mark_presence(&socket);
                self.timers.cancel(expires_us, TimerKey::Session(socket));
                self.record_change(position, &session, LifecycleKind::Back);
            }
            Presence::Connected => {
                self.disown(old_owner, &session);
                effects.push(Effect::Fenced {
                    position,
                    socket,
                    owner: old_owner,
                    generation: old_generation,
                    is_takeover,
                });
            }
        }
        self.own(&session);
        let at = position;
        self.touch(&socket, || match resume.moved {
            true => Touch::Moved { start, at },
            false => Touch::Attached,
        });
        Verdict::Recovered {
            socket,
            pid,
            generation,
            start,
            rooms,
            loss,
        }
    }

    /// Returns the session without the rooms that the resuming client may no longer be in, or
    /// `None` if it keeps all of them.
    pub(super) fn restricted(
        &self,
        session: &Session,
        resume: &command::Resume,
    ) -> Option<Session> {
        let allowed = resume.allowed.as_ref();
        let allowed = allowed.filter(|_| self.features().has(Feature::Permissions))?;
        let namespace = self.namespaces.get(&session.namespace)?;
        session.restricted(&AllowedRooms::new(allowed), namespace, resume.now_s)
    }

    /// Replaces a session with its restricted copy, with all the side effects of a leave.
    fn restrict(&mut self, position: Position, restricted: Session, effects: &mut Vec<Effect>) {
        let (socket, owner) = (restricted.id, restricted.owner);
        let name = Arc::clone(&restricted.namespace);
        let before = self.session_mut(&socket).rooms().cloned();
        let left: Vec<Arc<str>> = before.filter(|room| !restricted.is_in(room)).collect();
        *self.session_mut(&socket) = restricted;
        left.iter()
            .for_each(|room| self.remove_grant(&socket, room));
        self.unpin_unaddressed(&socket);
        let namespace = self.namespace_mut(&name);
        for room in &left {
            namespace.remove_member(room, &socket);
        }
        self.update_leavers(&socket);
        if left.is_empty() {
            return;
        }
        let session = Arc::clone(&self.sessions[&socket]);
        if let Some(gateway) = self.route_of(&session) {
            self.routes.leave(gateway, &name, &left);
        }
        self.record_leaves(position, &session, &left);
        effects.push(Effect::Left {
            position,
            socket,
            owner,
            namespace: name,
            rooms: left,
        });
    }
}

fn new_session(
    ctx: OpContext,
    namespace: &Arc<str>,
    (id, pid): (SocketId, Option<Pid>),
    (connect, subscriber): (command::Connect, Option<SubscriberName>),
) -> Session {
    let subscription = subscriber.map(|of| Subscription::new(of.name, ctx.position));
    Session {
        id,
        pid,
        namespace: Arc::clone(namespace),
        identity: connect.identity.map(Arc::from),
        // Copy the data: a slice would keep the whole entry in memory.
        data: Bytes::copy_from_slice(&connect.data),
        status: None,
        recoverable: connect.recoverable,
        connected_at: ctx.position,
        generation: 1,
        owner: ctx.incarnation,
        presence: Presence::Connected,
        since_ms: ctx.wall_ms,
        cursor: ctx.position,
        held: None,
        manual: connect.manual,
        subscription: subscription.map(Box::new),
        token: None,
        data_from_token: connect.data_from_token,
        grants: Vec::new(),
        // Space for its private room and at least one more, which nearly every client joins next.
        open: Vec::with_capacity(1 + connect.rooms.len().max(1)),
        closed: Vec::new(),
        replays: None,
        lost_through: Position::ZERO,
    }
}

/// Whether the client presents the session's pid, and not only its subscriber name.
fn presents_pid(session: &Session, resume: &command::Resume) -> bool {
    session.pid.is_some_and(|pid| pid.0[..] == resume.pid[..])
}

/// Whether an event addressed to the session after `start` was dropped, judged by each room's last
/// dropped position within the membership intervals.
///
/// The state does not store exclusions, so a dropped event that excluded the session counts as
/// lost. That can turn a recovery into a new session, but it never hides a gap.
///
/// The session's events after `pinned_after` are pinned when they leave retention.
fn lost_after(
    session: &Session,
    namespace: &Namespace,
    start: Position,
    pinned_after: Option<Position>,
) -> bool {
    let start = start.max(session.connected_at);
    if session.lost_through > start || namespace.broadcasts.last_dropped > start {
        return true;
    }
    let lost_open = session
        .open
        .iter()
        .any(|interval| namespace.last_dropped(&interval.room) > start.max(interval.from));
    lost_open
        || session.closed.iter().any(|interval| {
            let Some(last_inside) = interval.last_inside else {
                return false;
            };
            let last_dropped = if namespace.low_water_mark < last_inside {
                // The room's last drop is at most the low-water mark, so it is not after the
                // interval.
                namespace.last_dropped(&interval.room)
            } else if namespace.events.get(last_inside).is_some() {
                // Later events of another publisher have left retention first.
                namespace.last_dropped(&interval.room).min(last_inside)
            } else if pinned_after.is_some_and(|cursor| cursor < last_inside) {
                // The event is pinned, so `lost_through` covers the drops of this interval.
                return false;
            } else {
                last_inside
            };
            last_dropped > start.max(interval.from)
        })
}
