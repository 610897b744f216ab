//! Resume: apply itself decides, at the position of the entry, so that every replica gives the same
//! verdict (docs/design.md, "Resume").

use std::sync::Arc;

use roomcast_proto::command;
use roomcast_proto::command::resume::Offset;

use super::effect::{Effect, OpResult, Refusal, ResumeRefusal, Verdict};
use super::group::{GroupState, Moment};
use super::identified::Token;
use super::namespace::Namespace;
use super::operations::bytes16;
use super::records::LifecycleKind;
use super::session::{Presence, Session};
use super::subscribers::SubscriberName;
use super::timers::TimerKey;
use roomcast_core::ids::{Pid, Position, SocketId};

impl GroupState {
    pub(super) fn resume(
        &mut self,
        moment: Moment,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let token = self.check_token(resume.identity.as_deref(), resume.token.as_ref())?;
        Ok(OpResult::Resume(
            match self.judge(moment.position, resume) {
                Ok((socket, start, restricted)) => {
                    if let Some(restricted) = restricted {
                        self.restrict(moment.position, restricted, effects);
                    }
                    if !resume.moved {
                        self.identify(&socket, token);
                    }
                    self.take_over(moment, socket, start, resume, effects)
                }
                Err(reason) => Verdict::NotRecovered(reason),
            },
        ))
    }

    /// Replaces a session's token with the one that its client resumed with.
    fn identify(&mut self, socket: &SocketId, token: Option<Box<Token>>) {
        self.identified.remove(&self.sessions[socket]);
        self.session_mut(socket).token = token;
        self.identified.insert(&self.sessions[socket]);
    }

    /// Finds the session to resume: a durable subscriber by name, any other session by pid.
    fn wanted(&self, resume: &command::Resume) -> Result<&Session, ResumeRefusal> {
        if let Some(name) = &resume.subscriber {
            let name = SubscriberName {
                identity: resume.identity.as_deref().map(Arc::from),
                name: Arc::from(name.as_str()),
            };
            return self.subscriber(&resume.namespace, &name).ok_or_else(|| {
                let namespace = Arc::from(resume.namespace.as_str());
                if self.limited.contains(&namespace, &name) {
                    ResumeRefusal::Limit
                } else {
                    ResumeRefusal::Unknown
                }
            });
        }
        let pid = Pid(bytes16(&resume.pid).map_err(|_| ResumeRefusal::Unknown)?);
        let session = self.pids.get(&pid).and_then(|id| self.sessions.get(id));
        match session {
            Some(session) if *session.namespace == *resume.namespace => Ok(session),
            None if self.expired_set.contains(&pid) => Err(ResumeRefusal::Expired),
            _ => Err(ResumeRefusal::Unknown),
        }
    }

    /// Decides a resume without changing the state. Returns the session, the start of its replay,
    /// and its restricted copy if the client has lost access to rooms.
    fn judge(
        &self,
        position: Position,
        resume: &command::Resume,
    ) -> Result<(SocketId, Position, Option<Session>), ResumeRefusal> {
        let session = self.wanted(resume)?;
        if session.identity.as_deref() != resume.identity.as_deref() {
            return Err(ResumeRefusal::OtherIdentity);
        }
        let start = self.start_of(session, position, resume)?;
        let namespace = self
            .namespaces
            .get(&session.namespace)
            .ok_or(ResumeRefusal::Unknown)?;
        // Dropped events of a room that is no longer allowed do not count as missed.
        let restricted = self.restricted(session, resume);
        if self.has_lost(restricted.as_ref().unwrap_or(session), namespace, start) {
            return Err(ResumeRefusal::Dropped);
        }
        Ok((session.id, start, restricted))
    }

    /// Returns where the replay starts. That is the client's offset, unless the offset is missing,
    /// belongs to another log or is older than the session. In those cases it is the start of the
    /// client's view of the session.
    ///
    /// A session from a backup may have received events and changed rooms after the backup. Its
    /// client must therefore bring an offset that this log has. Only a durable subscriber may come
    /// without one: it asks for everything that it has not acknowledged, at least once.
    fn start_of(
        &self,
        session: &Session,
        position: Position,
        resume: &command::Resume,
    ) -> Result<Position, ResumeRefusal> {
        let is_from_backup = self.is_from_backup(session.connected_at);
        let is_by_name = resume.subscriber.is_some() && !brings_pid(session, resume);
        match &resume.offset {
            // `unreadable: false` means that the client sent no offset.
            None | Some(Offset::Unreadable(false)) => {
                if is_from_backup && session.subscription.is_none() {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok(self.begin_of(session, resume))
            }
            Some(Offset::Unreadable(true)) => Err(ResumeRefusal::Invalid),
            Some(Offset::Known(offset)) if !self.has_offset(offset.epoch, offset.index) => {
                // An unmodified client keeps its old offset after it is given a new session and
                // pid. A client without that pid has not learned that its old session is gone.
                if is_from_backup || (is_by_name && self.is_restored()) {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok(self.begin_of(session, resume))
            }
            Some(Offset::Known(offset)) => {
                let known = Position::new(offset.index, offset.op);
                if known > position {
                    return Err(ResumeRefusal::Invalid);
                }
                // The offset belongs to an earlier subscriber with this name. An unmodified client
                // sends such an offset together with the new pid.
                if is_by_name && known < session.connected_at {
                    return Err(ResumeRefusal::Dropped);
                }
                Ok(known.max(session.connected_at))
            }
        }
    }

    /// Returns where the replay starts for a client without a usable offset.
    ///
    /// An ordinary session starts at its connect. A durable subscriber that brings its pid starts
    /// at `Subscription::start`. It starts at its cursor if it resumes by name alone, or if events
    /// after `start` were dropped, which it must then have acknowledged.
    fn begin_of(&self, session: &Session, resume: &command::Resume) -> Position {
        let Some(subscription) = &session.subscription else {
            return session.connected_at;
        };
        let namespace = self.namespaces.get(&session.namespace);
        let is_gone = |start| namespace.is_none_or(|of| self.has_lost(session, of, start));
        if brings_pid(session, resume) && !is_gone(subscription.start) {
            return subscription.start;
        }
        self.cursor(&session.id).unwrap_or(session.cursor)
    }

    /// Whether an event addressed to the session after `start` was dropped. A durable subscriber's
    /// unacknowledged events are pinned, so its rooms' last dropped positions do not apply to them.
    pub(super) fn has_lost(
        &self,
        session: &Session,
        namespace: &Namespace,
        start: Position,
    ) -> bool {
        let is_kept = session.subscription.is_some() && self.cursor(&session.id) <= Some(start);
        if is_kept {
            return session.lost_through > start;
        }
        lost_after(session, namespace, start)
    }

    fn take_over(
        &mut self,
        moment: Moment,
        socket: SocketId,
        start: Position,
        resume: &command::Resume,
        effects: &mut Vec<Effect>,
    ) -> Verdict {
        let Moment {
            position,
            incarnation,
            wall_ms,
        } = moment;
        let name = Arc::clone(&self.session_mut(&socket).namespace);
        let oldest = self
            .namespaces
            .get(&name)
            .and_then(|namespace| namespace.oldest());
        let session = self.session_mut(&socket);
        let (old_owner, old_presence) = (session.owner, session.presence);
        let old_generation = session.generation;
        session.since_ms = wall_ms;
        session.prune(oldest);
        let begins = !resume.moved && !brings_pid(session, resume);
        if let Some(subscription) = session.subscription.as_mut().filter(|_| begins) {
            subscription.start = start;
        }
        self.note_leaver(&socket);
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
        let session = self.session_mut(&socket);
        let generation = session.generation;
        let pid = session.pid;
        let rooms = session.rooms().cloned().collect();
        match old_presence {
            Presence::Away { expires_us } => {
                self.mark_presence(&socket);
                self.timers.cancel(expires_us, TimerKey::Session(socket));
                self.note_of(position, &socket, LifecycleKind::Back);
            }
            Presence::Connected => {
                self.disown(old_owner, &socket);
                effects.push(Effect::Fenced {
                    position,
                    socket,
                    owner: old_owner,
                    generation: old_generation,
                });
            }
        }
        self.own(&socket);
        Verdict::Recovered {
            socket,
            pid,
            generation,
            start,
            rooms,
        }
    }
}

/// Whether the client presents the session's pid, and not only its subscriber name.
fn brings_pid(session: &Session, resume: &command::Resume) -> bool {
    session.pid.is_some_and(|pid| pid.0[..] == resume.pid[..])
}

/// Whether an event addressed to the session after `start` was dropped, judged by each room's last
/// dropped position within the membership intervals.
///
/// The state does not store exclusions, so a dropped event that excluded the session counts as
/// lost. That can turn a recovery into a new session, but it never hides a gap.
fn lost_after(session: &Session, namespace: &Namespace, start: Position) -> bool {
    let start = start.max(session.connected_at);
    if session.lost_through > start || namespace.everyone.last_dropped > start {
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
            let last_dropped = if namespace.floor >= last_inside {
                last_inside
            } else {
                // The room's last drop is at most the low-water mark, so it is not after the
                // interval.
                namespace.last_dropped(&interval.room)
            };
            last_dropped > start.max(interval.from)
        })
}
