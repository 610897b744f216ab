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

use std::sync::Arc;

use roomcast_proto::command;
use roomcast_proto::command::resume::Offset;
use roomcast_types::ids::{Pid, Position, SocketId};

use super::sessions::bytes16;
use super::thin::Touch;
use super::{GroupState, OpContext};
use crate::access::AllowedRooms;
use crate::effects::{Effect, OpResult, Refusal, ResumeRefusal, Verdict};
use crate::features::Feature;
use crate::namespaces::NamespaceState;
use crate::records::LifecycleKind;
use crate::sessions::{Presence, ReplayPoint, Session, SubscriberName};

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
        let token = self.access.check_token(
            &self.log,
            resume.identity.as_deref(),
            resume.token.as_ref(),
        )?;
        // A move checks no permissions, so it must not save a connection that is to be closed.
        let is_closing = |session: &Session| self.sessions.is_closing(&session.id);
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
        // A delayed move must not take the session back from a newer connection. A delayed resume
        // must not remove that connection's rooms or replace its token. Any other resume loses
        // nothing, and is accepted because its node may merely lag.
        let session = &self.sessions[&socket];
        let is_late = self.is_late(session, resume.seen_index, resume.generation);
        if is_late && (resume.moved || restricted.is_some() || token.as_deref() != session.token())
        {
            return Err(Refusal::Stale);
        }
        // A late resume may be an earlier attempt of the client that is connected now.
        let is_takeover = session.subscription.is_some() && !resume.moved && !is_late;
        let mut loss = self.unconfirmed_loss(session, resume);
        let has_more_to_record = session.subscription.is_some() || session.replays.is_some();
        if let Some(restricted) = restricted {
            self.restrict(ctx.position, restricted, effects);
        }
        let records_loss = !resume.moved && self.log.has(Feature::JoinReplays);
        loss = loss.filter(|_| records_loss);
        if has_more_to_record {
            let session = self.sessions.get_mut(&socket);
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
        if self.has_deferred_work()
            && let Ok(session) = self.find_resumable(resume)
        {
            let (socket, is_orphan) = (session.id, self.producers.is_orphan(session));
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
        match self.sessions.by_pid(&pid) {
            Some(session) if *session.namespace == *resume.namespace => Ok(session),
            None if self.sessions.has_expired(&pid) => Err(ResumeRefusal::Expired),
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
            || resumed.has_lost_replay(&namespace.rooms, start, point)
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
                if is_copied || (is_by_name && (self.log.is_restored() || split_at > 0)) {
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
                self.has_lost(session, of, start)
                    || session.has_lost_replay(&of.rooms, start, point)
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
        let pinned_after = cursor.filter(|_| self.log.has(Feature::SafeResumes));
        session.has_lost_after(&namespace.rooms, &namespace.events, start, pinned_after)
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
        let session = self.sessions.get_mut(&socket);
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
            Presence::Away { .. } => {
                self.mark_presence(&socket);

                self.record_change(position, &session, LifecycleKind::Back);
            }
            Presence::Connected => {
                self.producers.disown(old_owner, &session);
                effects.push(Effect::Fenced {
                    position,
                    socket,
                    owner: old_owner,
                    generation: old_generation,
                    is_takeover,
                });
            }
        }
        self.producers.own(&session);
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
        let allowed = allowed.filter(|_| self.log.has(Feature::Permissions))?;
        let namespace = self.namespaces.get(&session.namespace)?;
        session.restricted(&AllowedRooms::new(allowed), &namespace.events, resume.now_s)
    }

    /// Replaces a session with its restricted copy, with all the side effects of a leave.
    fn restrict(&mut self, position: Position, restricted: Session, effects: &mut Vec<Effect>) {
        let (socket, owner) = (restricted.id, restricted.owner);
        let name = Arc::clone(&restricted.namespace);
        let before = self.sessions.get_mut(&socket).rooms().cloned();
        let left: Vec<Arc<str>> = before.filter(|room| !restricted.is_in(room)).collect();
        *self.sessions.get_mut(&socket) = restricted;
        left.iter()
            .for_each(|room| self.remove_grant(&socket, room));
        self.unpin_unaddressed(&socket);
        let namespace = self.namespace_mut(&name);
        for room in &left {
            namespace.rooms.remove_member(room, &socket);
        }
        self.update_leavers(&socket);
        if left.is_empty() {
            return;
        }
        let session = Arc::clone(&self.sessions[&socket]);
        self.producers.route_leaves(&session, &left);
        self.record_leaves(position, &session, &left);
        effects.push(Effect::Left {
            position,
            socket,
            owner,
            namespace: name,
            rooms: left,
        });
    }

    /// Whether a session was created or resumed after the state that an operation's node had seen.
    pub(super) fn is_late(
        &self,
        session: &Session,
        seen_index: Option<u64>,
        seen_generation: u64,
    ) -> bool {
        // A node cannot look up a subscriber's generation by name before the admission.
        let resumed_at = session.subscription.as_ref().map(|it| it.resumed_at);
        let changed_at = session.connected_at.max(resumed_at.unwrap_or_default());
        let is_newer = seen_index.is_some_and(|seen| changed_at.index > seen)
            || ![0, session.generation].contains(&seen_generation);
        is_newer && self.log.has(Feature::SafeResumes)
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
}

/// Whether the client presents the session's pid, and not only its subscriber name.
fn presents_pid(session: &Session, resume: &command::Resume) -> bool {
    session.pid.is_some_and(|pid| pid.0[..] == resume.pid[..])
}
