//! The resume operation, which gives a session a new owner.
//!
//! A resume is decided during apply, at the position of its entry, so that every replica reaches
//! the same verdict (docs/internals/design.md, "Resume").
//!
//! Apply compares the offset with the position of the resume entry itself, never with the position
//! that a particular node has applied. The client may have received its events from a faster node.
//!
//! # Delayed entries
//!
//! An attempt can be delayed until after its client has connected again: in a proxy, in the node or
//! on its way to the log. A connect or resume therefore names an entry that its node had applied
//! while the client still used the connection (see `node/src/socketio/connect/late.rs`). A move
//! names the session's generation instead. The operation is *late* if the session that it would
//! take over, replace, end or evict was created or resumed after that. Apply rejects a late
//! operation.

use std::sync::Arc;

use roomcast_proto::command;
use roomcast_proto::command::resume::Offset;
use roomcast_types::ids::{Pid, Position, SocketId};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::sessions::bytes16;
use super::thin::Touch;
use super::tokens::void_grants;
use super::{GroupState, OpContext, StateView};
use crate::access::AllowedRooms;
use crate::effects::{Effect, OpResult, Refusal, ResumeRefusal, Verdict};
use crate::namespaces::NamespaceState;
use crate::old_rules::OldRule;
use crate::records::LifecycleKind;
use crate::sessions::{Presence, RemovalCause, ReplayPoint, Session, SubscriberName};

/// Where a resumed session continues: after a position, and after a point of the join replay that
/// follows it. The default point is the start of any replay.
type ReplayStart = (Position, ReplayPoint);

impl GroupState {
    pub(super) fn resume(
        &mut self,
        ctx: OpContext,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let token = self
            .data
            .access
            .check_token(resume.identity.as_deref(), resume.token.as_ref())?;
        // A move checks no permissions, so it must not save a connection that is to be closed.
        let is_closing = |session: &Session| self.data.sessions.is_closing(&session.id);
        if resume.moved && self.find_resumable(resume).is_ok_and(is_closing) {
            return Err(Refusal::Stale);
        }
        self.settle_resumed(ctx, resume, effects);
        let found = self.find_resumable(resume);
        let work = found.map_or(0, Session::work);
        let decision = found.and_then(|session| self.decide_resume(session, ctx.position, resume));
        self.work.count(work);
        let (socket, (start, point), restricted) = match decision {
            Ok(decision) => decision,
            Err(reason) => return Ok(OpResult::Resume(Verdict::NotRecovered(reason))),
        };
        let session = &self.data.sessions[&socket];
        let is_takeover = self.check_attempt(session, resume)?;
        let loss = self
            .unconfirmed_loss(session, resume)
            .filter(|_| !resume.moved);
        let has_replays = session.replays.is_some();
        let left = restricted.map(|restricted| self.restrict(ctx.position, restricted, effects));
        for room in void_grants(resume) {
            self.remove_grant(&socket, room);
        }
        if !resume.moved {
            self.begin_connection(ctx.position, &socket, (start, point), loss, resume);
            let cause = match resume.has_policy {
                true => RemovalCause::PermissionAtResume,
                false => RemovalCause::Server,
            };
            if let Some(left) = left {
                self.store_removal(ctx.position, &socket, &left, cause);
            }
        }
        if has_replays && let Some(replays) = &mut self.data.sessions.get_mut(&socket).replays {
            replays.resumed = point;
        }
        let verdict = self.take_over(ctx, socket, (start, loss), is_takeover, resume, effects);
        if !resume.moved {
            self.replace_token(ctx.position, &socket, token, &resume.token_data);
        }
        Ok(OpResult::Resume(verdict))
    }

    /// Records what a client's new connection changes in its session. A move changes none of it.
    fn begin_connection(
        &mut self,
        position: Position,
        socket: &SocketId,
        (start, point): ReplayStart,
        loss: Option<ResumeRefusal>,
        resume: &command::Resume,
    ) {
        let session = &self.data.sessions[socket];
        let resumed_at = match self.data.log.replays(OldRule::LateAttemptsAccepted) {
            true => self.old_resumed_at(session, position),
            false => position,
        };
        let failures = match presents_pid(session, resume) {
            true => self.failures_after_resume(session, (start, point)),
            false => None,
        };
        // Few sessions have removals, and the cursor needs several lookups.
        let received = match session.removals() {
            [] => Position::ZERO,
            _ => self.cursor(socket).unwrap_or_default().min(start),
        };
        if let Some(pid) = self.pid_after_lost_writes(session) {
            self.data.sessions.replace_pid(socket, pid);
        }
        let session = self.data.sessions.get_mut(socket);
        session.failures = failures;
        session.forget_removals(received);
        session.lacks_meta = !resume.has_meta;
        session.resumed_at = resumed_at;
        if let Some(subscription) = &mut session.subscription {
            subscription.loss = loss;
        }
    }

    /// Returns a new pid for a session's first resume after the end of the log may have been lost.
    /// It is derived from the previous one, and is therefore as secret.
    fn pid_after_lost_writes(&self, session: &Session) -> Option<Pid> {
        let loss = self.data.log.lost_before();
        let previous = session.pid.filter(|_| session.attached_at() < loss)?;
        let pid = Pid(xxh3_128_with_seed(&previous.0, loss.index).to_le_bytes());
        self.data.sessions.by_pid(&pid).is_none().then_some(pid)
    }

    /// Does the backlog's work for the session to resume, so that the verdict does not depend on
    /// how far the backlog has come.
    fn settle_resumed(
        &mut self,
        ctx: OpContext,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) {
        if self.has_deferred_work()
            && let Ok(session) = self.find_resumable(resume)
        {
            let (socket, is_orphan) = (session.id, self.data.producers.is_orphan(session));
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
        match self.data.sessions.by_pid(&pid) {
            Some(session) if *session.namespace == *resume.namespace => Ok(session),
            None if self.data.sessions.has_expired(&pid) => Err(ResumeRefusal::Expired),
            _ => Err(ResumeRefusal::Unknown),
        }
    }

    pub(super) fn find_subscriber(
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
            match self
                .data
                .sessions
                .ended_by_limit()
                .contains(&Arc::from(namespace), &name)
            {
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
        if !self.is_recoverable(session) && !resume.moved {
            return Err(ResumeRefusal::Dropped);
        }
        let (start, point) = self.replay_start(session, position, resume)?;
        let point = Some(point)
            .filter(|point| point.join == start.next())
            .unwrap_or_default();
        let namespace = self
            .data
            .namespaces
            .get(&session.namespace)
            .ok_or(ResumeRefusal::Unknown)?;
        // Dropped events of a room that is no longer allowed do not count as missed, unless
        // `lost_through` has recorded them. That position does not name a room.
        let restricted = self.restricted(session, resume);
        let resumed = restricted.as_ref().unwrap_or(session);
        if self.has_lost(resumed, namespace, start)
            || resumed.has_lost_replay(&namespace.rooms, start, point)
            || !resume.moved && self.needs_new_session(session, start)
        {
            return Err(ResumeRefusal::Dropped);
        }
        Ok((session.id, (start, point), restricted))
    }

    fn is_recoverable(&self, session: &Session) -> bool {
        if self.data.log.replays(OldRule::UnrecoverableSessionsResume) {
            return true;
        }
        session.recoverable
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
            Some(Offset::Known(offset)) => {
                let Some(known) = self.position_of(*offset) else {
                    return self.start_after_unknown(session, *offset, resume);
                };
                if known > position {
                    return Err(ResumeRefusal::Invalid);
                }
                let point = self.replay_point(known, resume.replayed);
                let known = point.map_or(known, |point| session.completed_at(point));
                // The offset belongs to an earlier subscriber with this name. An unmodified client
                // sends such an offset together with the new pid.
                if is_by_name(session, resume) && known < session.connected_at {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok((known.max(session.connected_at), point.unwrap_or_default()))
            }
        }
    }

    /// Returns where the replay starts if the offset is discarded, or belongs to another log.
    fn start_after_unknown(
        &self,
        session: &Session,
        offset: command::Offset,
        resume: &command::Resume,
    ) -> Result<ReplayStart, ResumeRefusal> {
        let log = &self.data.log;
        // A subscriber that has received a lost event continues with the retained ones.
        if let Some(end) = log.end_before_loss(offset.epoch)
            && session.subscription.is_some()
            && session.connected_at < log.lost_before()
        {
            let start = self.cursor(&session.id).unwrap_or_default().max(end);
            return Ok((start.max(session.connected_at), ReplayPoint::default()));
        }
        // An unmodified client keeps its old offset after it is given a new session and pid. A
        // client without that pid has not learned that its old session is gone.
        let split_at = self.last_split_step(&session.namespace);
        let is_copied = self.is_from_backup(session.connected_at)
            || session.connected_at.index < split_at
            || log.reverted_to(offset) >= Some(session.connected_at);
        let is_continued = self.restore_point(offset).is_some() || split_at > 0;
        if is_copied || (is_by_name(session, resume) && is_continued) {
            return Err(ResumeRefusal::Dropped);
        }
        Ok(self.default_start(session, resume))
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
        let namespace = self.data.namespaces.get(&session.namespace);
        let is_gone = |start| {
            namespace.is_none_or(|of| {
                self.has_lost(session, of, start)
                    || session.has_lost_replay(&of.rooms, start, point)
            })
        };
        if presents_pid(session, resume) && !is_gone(subscription.start) {
            return (subscription.start, point);
        }
        (self.cursor(&session.id).unwrap_or(session.cursor), point)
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
        let session = self.data.sessions.get_mut(&socket);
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
        let session = Arc::clone(&self.data.sessions[&socket]);
        let generation = session.generation;
        let pid = session.pid;
        let rooms = session.rooms().cloned().collect();
        match old_presence {
            Presence::Away { .. } => {
                self.mark_presence(&socket);

                self.record_change(position, &session, LifecycleKind::Back);
            }
            Presence::Connected => {
                self.data.producers.disown(old_owner, &session);
                effects.push(Effect::Fenced {
                    position,
                    socket,
                    owner: old_owner,
                    generation: old_generation,
                    is_takeover,
                });
            }
        }
        self.data.producers.own(&session);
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
        let allowed = resume.allowed.as_ref()?;
        let namespace = self.data.namespaces.get(&session.namespace)?;
        let allowed = AllowedRooms::new(allowed).with_void_grants(void_grants(resume));
        session.restricted(&allowed, &namespace.events, resume.now_s)
    }

    /// Replaces a session with its restricted copy, with all the side effects of a leave. Returns
    /// the rooms that it has left.
    fn restrict(
        &mut self,
        position: Position,
        restricted: Session,
        effects: &mut Vec<Effect>,
    ) -> Vec<Arc<str>> {
        let (socket, owner) = (restricted.id, restricted.owner);
        let name = Arc::clone(&restricted.namespace);
        let before = self.data.sessions.get_mut(&socket).rooms().cloned();
        let left: Vec<Arc<str>> = before.filter(|room| !restricted.is_in(room)).collect();
        *self.data.sessions.get_mut(&socket) = restricted;
        left.iter()
            .for_each(|room| self.remove_grant(&socket, room));
        self.unpin_unaddressed(&socket);
        let namespace = self.namespace_mut(&name);
        for room in &left {
            namespace.rooms.remove_member(room, &socket);
        }
        self.update_leavers(&socket);
        if left.is_empty() {
            return left;
        }
        let session = Arc::clone(&self.data.sessions[&socket]);
        self.data.producers.route_leaves(&session, &left);
        self.record_leaves(position, &session, &left);
        effects.push(Effect::Left {
            position,
            socket,
            owner,
            namespace: name,
            rooms: left.clone(),
        });
        left
    }

    /// Rejects a late resume. Returns whether the resume takes over a durable subscriber.
    fn check_attempt(&self, session: &Session, resume: &command::Resume) -> Result<bool, Refusal> {
        if self.data.log.replays(OldRule::LateAttemptsAccepted) {
            return self.old_check_attempt(session, resume);
        }
        // A client that has the pid has begun this attempt after the session's connect.
        let changed_at = match presents_pid(session, resume) {
            true => session.resumed_at,
            false => session.attached_at(),
        };
        if is_late(session, changed_at, (resume.seen_index, resume.generation)) {
            return Err(Refusal::Stale);
        }
        // A move checks no permissions, so it must not undo the closure for a revoked room token.
        if resume.moved && !session.is_connected() {
            return Err(Refusal::Stale);
        }
        Ok(session.subscription.is_some() && !resume.moved)
    }

    /// Returns a subscriber's loss, unless the client has received something from after it.
    /// The connection that reported the loss may have broken before the report arrived.
    fn unconfirmed_loss(
        &self,
        session: &Session,
        resume: &command::Resume,
    ) -> Option<ResumeRefusal> {
        let subscription = session.subscription.as_ref()?;
        if session.attached_at() < self.data.log.lost_before() {
            return Some(ResumeRefusal::Dropped);
        }
        let loss = subscription.loss?;
        let lost_at = session.connected_at.max(self.data.log.lost_before());
        let has_offset = matches!(resume.offset, Some(Offset::Known(known))
            if self.position_of(known) >= Some(lost_at));
        let has_received = self.cursor(&session.id) > Some(lost_at);
        Some(loss).filter(|_| !has_offset && !has_received)
    }
}

impl StateView {
    /// Whether a replay after `start` would have a gap that only a durable subscriber continues
    /// after: writes that damage may have destroyed, or an event that the client cannot receive.
    pub(super) fn needs_new_session(&self, session: &Session, start: Position) -> bool {
        let is_pending = |position: Position| {
            let event = self.namespaces[&session.namespace].events.get(position);
            position > start && event.is_some_and(|it| !it.is_deleted() && session.is_recipient(it))
        };
        let failures = session.delivery_failures();
        session.subscription.is_none()
            && (start < self.log.lost_before()
                || failures.is_some_and(|it| it.preventing_recovery().any(is_pending)))
    }

    /// Whether an event addressed to the session after `start` was dropped. A durable subscriber's
    /// unacknowledged events are pinned, so its rooms' last dropped positions do not apply to them.
    pub(super) fn has_lost(
        &self,
        session: &Session,
        namespace: &NamespaceState,
        start: Position,
    ) -> bool {
        let cursor = session
            .subscription
            .as_ref()
            .and_then(|_| self.cursor(&session.id));
        if cursor.is_some_and(|cursor| cursor <= start) {
            return session.lost_through > start;
        }
        let (rooms, events) = (&namespace.rooms, &namespace.events);
        if self.log.replays(OldRule::PinsCountAsDropped) {
            return session.has_lost_after(rooms, events, start, None);
        }
        session.has_lost_after(rooms, events, start, cursor)
    }
}

/// Whether the client presents the session's pid, and not only its subscriber name.
fn presents_pid(session: &Session, resume: &command::Resume) -> bool {
    session.pid.is_some_and(|pid| pid.0[..] == resume.pid[..])
}

fn is_by_name(session: &Session, resume: &command::Resume) -> bool {
    resume.subscriber.is_some() && !presents_pid(session, resume)
}

/// Whether a session has changed its connection after the entry, or since the generation, that an
/// operation's node had seen.
pub(super) fn is_late(
    session: &Session,
    changed_at: Position,
    (seen_index, seen_generation): (Option<u64>, u64),
) -> bool {
    seen_index.is_some_and(|seen| changed_at.index > seen)
        || ![0, session.generation].contains(&seen_generation)
}
