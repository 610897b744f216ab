//! The reference model of the operations.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_proto::command::{self, op::Kind, resume::Offset};
use roomcast_state::{OpResult, Refusal, ResumeRefusal, Status, Verdict};
use roomcast_types::ids::{Pid, Position, SocketId};

use crate::model::{Model, ModelEvent, ModelKey, ModelSession};
use crate::model_records::ending;
use crate::model_shares::Charge;

/// Namespace, identity and name of a durable subscriber.
type Key = (String, Option<String>, String);

/// The fields that must be equal if a publish repeats a key.
fn keyed_body(publish: &command::Publish) -> Vec<u8> {
    let target = (&publish.rooms, &publish.except);
    format!("{:?}", (target, &publish.event, &publish.attachments)).into_bytes()
}

impl Model {
    /// One operation of an accepted batch.
    pub(crate) fn operate(&mut self, incarnation: u64, at: Position, op: &command::Op) -> OpResult {
        if let Some(Kind::Resume(resume)) = &op.kind
            && let Err(refusal) = self.settle_resumed(at, resume)
        {
            return OpResult::Refused(refusal);
        }
        let before = self.sessions.clone();
        let outcome = match op.kind.as_ref().expect("a kind") {
            Kind::Connect(connect) => self.connect(incarnation, at, connect),
            Kind::Resume(resume) => {
                let checked = self.check_token(&resume.identity, &resume.token);
                checked.and_then(|()| match self.resume(at, resume) {
                    Ok((id, _)) if self.is_stale(id, resume) => Err(Refusal::Stale),
                    Ok((id, start)) => {
                        let verdict = self.take_over(incarnation, at, (id, start), resume);
                        self.note(at, &before, "");
                        self.noted = Some(self.sessions.clone());
                        if let Some(session) = self.sessions.get_mut(&id).filter(|_| !resume.moved)
                        {
                            session.replace_token(&resume.token, &resume.token_data);
                        }
                        Ok(OpResult::Resume(verdict))
                    }
                    Err(reason) => Ok(OpResult::Resume(Verdict::NotRecovered(reason))),
                })
            }
            Kind::DeleteEvent(delete) => self.delete(delete),
            Kind::LoseEvent(lose) => self.lose(lose),
            Kind::ChangeFences(_) => unreachable!("fences have a model of their own"),
            Kind::LiftRevocation(lift) => self.lift(lift),
            Kind::Revoke(revoke) => self.revoke(at, revoke),
            Kind::Join(join) => self.join(incarnation, at, join),
            Kind::Renew(renew) => self.renew(incarnation, renew),
            Kind::Leave(leave) => self.leave(incarnation, at, leave),
            Kind::Publish(publish) => self.publish(incarnation, at, publish),
            Kind::Away(away) => self.away(incarnation, &away.socket),
            Kind::Disconnect(disconnect) => self.disconnect(incarnation, disconnect),
            Kind::Acknowledge(ack) => self.acknowledge(incarnation, at, ack),
            Kind::AcknowledgeAll(report) => self.acknowledge_all(incarnation, at, report),
            Kind::SocketsJoin(join) => self.sockets_join(at, join),
            Kind::SocketsLeave(leave) => self.sockets_leave(at, leave),
            Kind::DisconnectSockets(disconnect) => {
                let ids = self.selected(disconnect.sockets.as_ref());
                self.close_all(at, &ids, Some("disconnected (server namespace disconnect)"));
                Ok(OpResult::Done)
            }
            Kind::TrimReplay(_) => unreachable!("`join_replays` covers this operation"),
            Kind::CompleteSetup(setup) => self.complete_setup(setup),
            Kind::Trial(trial) => self.trial(incarnation, trial),
            Kind::SetStatus(set) => self.set_status(incarnation, at, set),
            Kind::SetData(set) => {
                let id = SocketId(set.socket_id.as_ref().try_into().expect("16 bytes"));
                let session = self.sessions.get_mut(&id);
                match session.filter(|session| session.namespace == set.namespace) {
                    None => Err(Refusal::Stale),
                    Some(session) => {
                        session.data = set.data.to_vec();
                        session.data_from_token = false;
                        Ok(OpResult::Done)
                    }
                }
            }
        };
        self.drop_unused_grants();
        let before = self.noted.take().unwrap_or(before);
        self.note(at, &before, &ending(op));
        self.judge();
        outcome.unwrap_or_else(OpResult::Refused)
    }

    fn complete_setup(&mut self, setup: &command::CompleteSetup) -> Result<OpResult, Refusal> {
        let id = SocketId(setup.socket_id.as_ref().try_into().expect("16 bytes"));
        let is_connected = self
            .sessions
            .get(&id)
            .is_some_and(|it| self.is_connected(it));
        if !is_connected || matches!(self.closing.get(&id), Some(Some(_))) {
            return Err(Refusal::Stale);
        }
        self.sessions.get_mut(&id).expect("connected").recoverable = true;
        Ok(OpResult::Done)
    }

    fn set_status(
        &mut self,
        incarnation: u64,
        at: Position,
        set: &command::SetStatus,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, &set.socket)?;
        let status = (!set.status.is_empty()).then(|| Status {
            json: set.status.to_vec().into(),
            at_ms: 1_000_000 + at.index - set.age_ms,
        });
        self.sessions.get_mut(&id).expect("owned").status = status;
        Ok(OpResult::Done)
    }

    /// A resume finds its session as the backlog would have left it.
    fn settle_resumed(&mut self, at: Position, resume: &command::Resume) -> Result<(), Refusal> {
        if self.check_token(&resume.identity, &resume.token).is_ok()
            && let Ok(id) = self.wanted(resume)
            && self.sessions[&id].namespace == resume.namespace
        {
            if resume.moved && self.closing.contains_key(&id) {
                return Err(Refusal::Stale);
            }
            self.close_waiting(at, Some(id));
            if self.orphans().contains(&id) {
                self.settle(at, id);
            }
        }
        Ok(())
    }

    fn disconnect(
        &mut self,
        incarnation: u64,
        disconnect: &command::Disconnect,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, &disconnect.socket)?;
        if disconnect.by_client && self.sessions[&id].subscriber.is_some() {
            return self.away(incarnation, &disconnect.socket);
        }
        self.sessions.remove(&id);
        Ok(OpResult::Done)
    }

    fn subscriber(&self, (namespace, identity, name): &Key) -> Option<SocketId> {
        let found = self.sessions.iter().find(|(_, session)| {
            session.namespace == *namespace
                && session.identity == *identity
                && session.subscriber.as_ref() == Some(name)
        });
        found.map(|(id, _)| *id)
    }

    /// Frees the name for a new subscriber. Returns `None` for an ordinary session.
    fn subscribe(
        &mut self,
        at: Position,
        connect: &command::Connect,
    ) -> Result<Option<String>, Refusal> {
        let Some(name) = connect.subscriber.clone() else {
            return Ok(None);
        };
        let key = (
            connect.namespace.clone(),
            connect.identity.clone(),
            name.clone(),
        );
        let known = self.subscriber(&key);
        let is_full = !self.fits_subscriber(&connect.namespace, &connect.identity);
        if is_full && known.is_none() && !connect.end_subscriber {
            return Err(Refusal::SubscribersFull);
        }
        if !connect.recoverable {
            return Err(Refusal::Invalid);
        }
        self.limited.remove(&key);
        if let Some(known) = known {
            let reason = match connect.end_subscriber {
                true => "disconnected (subscriber ended)",
                false => "disconnected (subscriber replaced)",
            };
            self.end(at, known, reason);
        }
        Ok(Some(name).filter(|_| !connect.end_subscriber))
    }

    pub(crate) fn owned(
        &self,
        incarnation: u64,
        socket: &Option<command::SocketRef>,
    ) -> Result<SocketId, Refusal> {
        let id = self.last_owned(incarnation, socket)?;
        let is_open = !matches!(self.closing.get(&id), Some(Some(_)))
            && self.sessions[&id].away_until_us.is_none();
        is_open.then_some(id).ok_or(Refusal::Stale)
    }

    pub(crate) fn last_owned(
        &self,
        incarnation: u64,
        socket: &Option<command::SocketRef>,
    ) -> Result<SocketId, Refusal> {
        let socket = socket.as_ref().ok_or(Refusal::Invalid)?;
        let id = SocketId(
            socket
                .id
                .as_ref()
                .try_into()
                .map_err(|_| Refusal::Invalid)?,
        );
        let session = self.sessions.get(&id).ok_or(Refusal::Stale)?;
        let fits = session.owner == incarnation && session.generation == socket.generation;
        fits.then_some(id).ok_or(Refusal::Stale)
    }

    fn connect(
        &mut self,
        incarnation: u64,
        at: Position,
        connect: &command::Connect,
    ) -> Result<OpResult, Refusal> {
        let id = SocketId(connect.id.as_ref().try_into().expect("16 bytes"));
        let pid = connect.pid.to_vec();
        if self.sessions.contains_key(&id) || self.sessions.values().any(|s| s.pid == pid) {
            return Err(Refusal::Invalid);
        }
        let mut rooms: BTreeSet<String> = connect.rooms.iter().cloned().collect();
        rooms.remove(&id.to_string());
        if rooms.len() > self.settings.rooms_per_socket_max as usize {
            return Err(Refusal::Limit);
        }
        self.check_namespace_count(&connect.namespace)?;
        if !self.fits_namespace(&connect.namespace, &connect.identity) {
            return Err(Refusal::NamespacesFull);
        }
        self.check_token(&connect.identity, &connect.token)?;
        let (namespace, identity) = (&connect.namespace, &connect.identity);
        let name = connect.subscriber.clone();
        let replaced = name.and_then(|name| {
            let key = (namespace.clone(), identity.clone(), name);
            self.subscriber(&key)
        });
        if let Some(replaced) = replaced.map(|id| &self.sessions[&id])
            && (replaced.is_newer_than(connect.seen_index)
                || ![0, replaced.generation].contains(&connect.seen_generation))
        {
            return Err(Refusal::Stale);
        }
        let crowded = self.choose_evictions(connect, replaced)?;
        if (crowded.iter()).any(|id| self.sessions[id].is_newer_than(connect.seen_index)) {
            return Err(Refusal::Stale);
        }
        let trials = self.inherited_trials(connect);
        let subscriber = self.subscribe(at, connect)?;
        for id in crowded {
            self.end(at, id, "disconnected (too many sessions)");
        }
        self.create(namespace, identity.clone());
        rooms.insert(id.to_string());
        let session = ModelSession {
            pid,
            namespace: connect.namespace.clone(),
            identity: connect.identity.clone(),
            data: connect.data.to_vec(),
            status: None,
            recoverable: connect.recoverable && !connect.awaits_setup,
            connect: at,
            resumed: Position::ZERO,
            has_meta: connect.has_meta,
            removals: Vec::new(),
            trials,
            generation: 1,
            owner: incarnation,
            away_until_us: None,
            cursor: at,
            held: at,
            before_pinned: Position::ZERO,
            subscriber,
            manual: connect.manual,
            start: at,
            intervals: rooms.into_iter().map(|room| (room, at, None)).collect(),
            by_server: BTreeSet::new(),
            token: connect.token.clone(),
            data_from_token: connect.data_from_token,
            grants: BTreeMap::new(),
        };
        self.sessions.insert(id, session);
        Ok(OpResult::Done)
    }

    /// A namespace exists while it is not empty.
    pub(crate) fn namespaces(&self) -> BTreeSet<&String> {
        let sessions = self.sessions.values().map(|session| &session.namespace);
        let events = self.events.iter().filter(|event| !event.dropped);
        let keys = self.keys.iter().map(|key| &key.name.0);
        let events = events.map(|event| &event.namespace);
        sessions.chain(events).chain(keys).collect()
    }

    fn check_namespace_count(&self, name: &str) -> Result<(), Refusal> {
        let existing = self.namespaces();
        let is_full = existing.len() >= self.settings.namespaces_max as usize;
        if is_full && !existing.contains(&name.to_owned()) {
            return Err(Refusal::NamespacesFull);
        }
        Ok(())
    }

    fn join(
        &mut self,
        incarnation: u64,
        at: Position,
        join: &command::Join,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, &join.socket)?;
        if let Some(grant) = &join.grant {
            self.check_token(&self.sessions[&id].identity, &grant.token)?;
        }
        let session = self.sessions.get_mut(&id).expect("owned");
        let rooms = session.rooms();
        let mut new: BTreeSet<String> = join.rooms.iter().cloned().collect();
        new.retain(|room| !rooms.contains(room));
        if !new.is_empty()
            && rooms.len() - 1 + new.len() > self.settings.rooms_per_socket_max as usize
        {
            return Err(Refusal::Limit);
        }
        session
            .intervals
            .extend(new.into_iter().map(|room| (room, at, None)));
        if let Some(grant) = &join.grant {
            session
                .grants
                .extend(join.rooms.iter().map(|room| (room.clone(), grant.clone())));
        }
        if join.by_server {
            session.keep_in(&join.rooms);
        }
        Ok(OpResult::Done)
    }

    fn leave(
        &mut self,
        incarnation: u64,
        at: Position,
        leave: &command::Leave,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, &leave.socket)?;
        if leave.rooms.contains(&id.to_string()) {
            return Err(Refusal::Invalid);
        }
        let session = self.sessions.get_mut(&id).expect("owned");
        let is_told = match leave.cause() {
            command::leave::Cause::Client => false,
            command::leave::Cause::Server => session.has_meta,
            command::leave::Cause::Permission => true,
        };
        session.leave(at, &leave.rooms, is_told);
        Ok(OpResult::Done)
    }

    fn delete(&mut self, delete: &command::DeleteEvent) -> Result<OpResult, Refusal> {
        let at = delete.offset.and_then(|offset| self.position(&offset));
        let mut events = (self.events.iter_mut()).filter(|it| !it.dropped && !it.is_notice);
        let event = events.find(|it| Some(it.position) == at && it.namespace == delete.namespace);
        event.ok_or(Refusal::Stale)?.deleted = true;
        self.release_aged();
        Ok(OpResult::Done)
    }

    fn lose(&mut self, lose: &command::LoseEvent) -> Result<OpResult, Refusal> {
        let at = lose.position.map(|at| Position::new(at.index, at.op));
        let mut events = self.events.iter_mut().filter(|event| event.is_readable());
        let event = events.find(|it| Some(it.position) == at && it.namespace == lose.namespace);
        let event = event.ok_or(Refusal::Stale)?;
        (event.beyond, event.dropped) = (true, true);
        (event.early, event.pinned_by) = (false, None);
        for session in self.sessions.values_mut() {
            let waits = session.subscriber.is_some() && session.cursor < event.position;
            if waits && session.reached_by(event) {
                session.before_pinned = session.before_pinned.max(event.position);
            }
        }
        Ok(OpResult::Done)
    }

    /// Returns the scope of a publisher's keys, and the account of its keys and events.
    fn publisher(
        &self,
        incarnation: u64,
        publish: &command::Publish,
    ) -> Result<(String, String), Refusal> {
        let (id, identity) = match (&publish.socket, &publish.former) {
            (None, None) => return Ok(("server".to_owned(), "server".to_owned())),
            (None, Some(former)) => {
                self.check_token(&former.identity, &former.token)?;
                (
                    SocketId(former.id[..].try_into().expect("16 bytes")),
                    &former.identity,
                )
            }
            (Some(_), _) => {
                let id = self.owned(incarnation, &publish.socket)?;
                if self.sessions[&id].namespace != publish.namespace {
                    return Err(Refusal::Invalid);
                }
                (id, &self.sessions[&id].identity)
            }
        };
        Ok(match identity {
            Some(identity) => (format!("identity {identity}"), identity.clone()),
            None => (format!("session {id}"), "guests".to_owned()),
        })
    }

    fn check_order(&self, publish: &command::Publish, scope: &str) -> Result<(), Refusal> {
        let is_known = |key: &String| {
            let name = (publish.namespace.clone(), scope.to_owned(), key.clone());
            self.keys.iter().any(|known| known.name == name)
        };
        let is_in_order = publish.after_keys.iter().all(is_known);
        match is_in_order || publish.key.as_ref().is_some_and(is_known) {
            true => Ok(()),
            false => Err(Refusal::OutOfOrder),
        }
    }

    fn check_age(&self, publish: &command::Publish, scope: &str) -> Result<(), Refusal> {
        let Some(key) = (publish.key.as_ref()).filter(|_| publish.age_ms > 0 && scope == "server")
        else {
            return Ok(());
        };
        let is_own = |name: &(String, String, _)| name.0 == publish.namespace && name.1 == scope;
        let own = Vec::from_iter(self.keys.iter().filter(|it| is_own(&it.name)));
        let age_ms = u64::from(publish.age_ms) + 1_000;
        let may_be_evicted = own.len() >= self.settings.keys_max as usize
            && (own.iter()).all(|it| it.at_us + age_ms * 1_000 >= self.now_us);
        let is_forgotten = may_be_evicted || age_ms >= self.settings.key_window_ms;
        match is_forgotten && own.iter().all(|it| it.name.2 != *key) {
            true => Err(Refusal::KeyExpired),
            false => Ok(()),
        }
    }

    /// Deletes the event of a notice. Returns its position if it has had a notice.
    fn delete_announced(
        &mut self,
        publish: &command::Publish,
    ) -> Result<Option<Position>, Refusal> {
        let Some(offset) = publish.deletes else {
            return Ok(None);
        };
        let at = self.position(&offset).ok_or(Refusal::Stale)?;
        self.delete(&command::DeleteEvent {
            namespace: publish.namespace.clone(),
            offset: publish.deletes,
        })?;
        let event = self.events.iter_mut().find(|event| event.position == at);
        let announced = &mut event.expect("it was deleted").announced;
        Ok(std::mem::replace(announced, true).then_some(at))
    }

    fn publish(
        &mut self,
        incarnation: u64,
        at: Position,
        publish: &command::Publish,
    ) -> Result<OpResult, Refusal> {
        let (scope, owner) = self.publisher(incarnation, publish)?;
        let attached: usize = publish.attachments.iter().map(|bytes| bytes.len()).sum();
        let bytes = (publish.event.len() + attached) as u64;
        if bytes > u64::from(self.settings.event_bytes_max) {
            return Err(Refusal::TooLarge);
        }
        self.check_age(publish, &scope)?;
        self.check_order(publish, &scope)?;
        if let Some(first) = self.delete_announced(publish)? {
            return Ok(OpResult::Duplicate { first });
        }
        if publish.deletes.is_none() {
            self.check_namespace_count(&publish.namespace)?;
        }
        self.create(&publish.namespace, None);
        let charge = Charge {
            owner,
            room: String::new(),
            is_charged: false,
            is_protected: false,
        };
        if let Some(key) = &publish.key {
            let name = (publish.namespace.clone(), scope, key.clone());
            let body = keyed_body(publish);
            match self.keys.iter().find(|key| key.name == name) {
                Some(key) if key.body == body => {
                    return Ok(OpResult::Duplicate { first: key.first });
                }
                Some(_) => return Err(Refusal::KeyReused),
                None => self.keys.push(ModelKey {
                    name,
                    body,
                    charge: charge.clone(),
                    first: at,
                    at_us: self.now_us,
                }),
            }
        }
        if publish.request.is_none() {
            let distinct = |names: &[String]| names.iter().cloned().collect::<BTreeSet<_>>();
            let rooms = distinct(&publish.rooms).into_iter();
            let names = rooms.chain(distinct(&publish.except));
            let count = |room: &&String| self.readable(&publish.namespace, room).count();
            let room = publish.rooms.iter().rev().max_by_key(count).cloned();
            let room = room.unwrap_or_default();
            self.events.push(ModelEvent {
                position: at,
                namespace: publish.namespace.clone(),
                rooms: publish.rooms.clone(),
                except: publish.except.clone(),
                at_us: self.now_us,
                charge: Charge { room, ..charge },
                aged: false,
                deleted: false,
                announced: false,
                is_notice: publish.deletes.is_some(),
                bytes: bytes
                    + publish.sender.len() as u64
                    + 64
                    + names.map(|name| 32 + name.len() as u64).sum::<u64>(),
                dropped: false,
                early: false,
                beyond: false,
                pinned_by: None,
            });
        }
        self.release_aged();
        self.enforce();
        Ok(OpResult::Done)
    }

    fn away(
        &mut self,
        incarnation: u64,
        socket: &Option<command::SocketRef>,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, socket)?;
        let until_us = self.now_us + self.window_us(&self.sessions[&id]);
        let session = self.sessions.get_mut(&id).expect("owned");
        session.away_until_us = Some(until_us);
        if !session.recoverable {
            self.sessions.remove(&id);
        }
        Ok(OpResult::Done)
    }

    /// Where the replay starts for a client without a usable offset.
    fn default_start(&self, session: &ModelSession, resume: &command::Resume) -> Position {
        if session.subscriber.is_none() {
            session.connect
        } else if session.pid == resume.pid && !self.lost(session, session.start) {
            session.start
        } else {
            session.cursor
        }
    }

    fn resume(
        &self,
        at: Position,
        resume: &command::Resume,
    ) -> Result<(SocketId, Position), ResumeRefusal> {
        let id = self.wanted(resume)?;
        let session = &self.sessions[&id];
        let begin = self.default_start(session, resume);
        if session.namespace != resume.namespace {
            return Err(ResumeRefusal::Unknown);
        }
        if session.identity != resume.identity {
            return Err(ResumeRefusal::OtherIdentity);
        }
        if !session.recoverable && !resume.moved {
            return Err(ResumeRefusal::Dropped);
        }
        let lost_after = match &resume.offset {
            Some(Offset::Known(known)) if self.position(known).is_none() => {
                self.end_before_loss(known)
            }
            _ => None,
        };
        if let Some(end) = lost_after
            && session.subscriber.is_some()
            && session.connect < self.loss.1
        {
            let start = end.max(session.cursor).max(session.connect);
            return match self.lost(&self.restricted(id, resume), start) {
                true => Err(ResumeRefusal::Dropped),
                false => Ok((id, start)),
            };
        }
        let start = match &resume.offset {
            None => begin,
            Some(Offset::Unreadable(_)) => return Err(ResumeRefusal::Invalid),
            Some(Offset::Known(known)) => self.position(known).unwrap_or(begin),
        };
        if start > at {
            return Err(ResumeRefusal::Invalid);
        }
        let is_known =
            matches!(&resume.offset, Some(Offset::Known(known)) if self.position(known).is_some());
        let is_by_name = resume.subscriber.is_some() && session.pid != resume.pid;
        if is_known && is_by_name && start < session.connect {
            return Err(ResumeRefusal::Dropped);
        }
        // An unknown offset of this epoch was discarded by a revert of the disks.
        if let Some(Offset::Known(known)) = &resume.offset
            && !is_known
            && known.epoch == self.epoch
            && (is_by_name || session.connect.index < self.entry_from(known))
        {
            return Err(ResumeRefusal::Dropped);
        }
        if let Some(backed_up) = self.backed_up.as_ref().filter(|_| !is_known) {
            let is_backed_up = backed_up.contains(&(id, session.connect));
            let is_refused = match resume.offset {
                Some(_) => is_backed_up || is_by_name,
                None => is_backed_up && !self.is_copy && session.subscriber.is_none(),
            };
            if is_refused {
                return Err(ResumeRefusal::Dropped);
            }
        }
        let start = start.max(session.connect);
        if self.lost(&self.restricted(id, resume), start)
            || !resume.moved && self.needs_new_session(session, start)
        {
            return Err(ResumeRefusal::Dropped);
        }
        Ok((id, start))
    }

    /// Returns the session without the replayable memberships that are no longer allowed.
    fn restricted(&self, id: SocketId, resume: &command::Resume) -> ModelSession {
        let mut session = self.sessions[&id].clone();
        let Some(allowed) = &resume.allowed else {
            return session;
        };
        let mut grants = std::mem::take(&mut session.grants);
        grants.retain(|room, _| !allowed.void_grants.contains(room));
        let is_allowed = |room: &String| {
            let begins = |prefix: &String| room.starts_with(prefix);
            *room == id.to_string()
                || grants
                    .get(room)
                    .is_some_and(|grant| resume.now_s < grant.expires_s)
                || allowed.rooms.contains(room)
                || allowed.prefixes.iter().any(begins)
        };
        let events = self.events.iter().filter(|event| !event.dropped);
        let events = events.filter(|event| event.namespace == session.namespace);
        let events: Vec<Position> = events.map(|event| event.position).collect();
        session.intervals.retain(|(room, from, to)| {
            let inside = |at: &Position| from < at && to.is_none_or(|to| *at < to);
            let is_past = to.is_some() && !events.iter().any(inside);
            let by_server = session.by_server.contains(&(room.clone(), *from));
            is_past || by_server || is_allowed(room)
        });
        session.grants = grants;
        session
    }

    /// Whether the session may belong to a later attempt of the resuming client.
    fn is_stale(&self, id: SocketId, resume: &command::Resume) -> bool {
        let session = &self.sessions[&id];
        let is_newer = match session.pid == resume.pid {
            true => session.resumed.index > resume.seen_index.unwrap_or(u64::MAX),
            false => session.is_newer_than(resume.seen_index),
        };
        is_newer
            || ![0, session.generation].contains(&resume.generation)
            || resume.moved && session.away_until_us.is_some()
    }

    fn wanted(&self, resume: &command::Resume) -> Result<SocketId, ResumeRefusal> {
        if let Some(name) = &resume.subscriber {
            let (namespace, identity) = (resume.namespace.clone(), resume.identity.clone());
            let key = (namespace, identity, name.clone());
            let limited = self.limited.contains(&key);
            return self.subscriber(&key).ok_or(match limited {
                true => ResumeRefusal::Limit,
                false => ResumeRefusal::Unknown,
            });
        }
        let pid = resume.pid.to_vec();
        let found = self.sessions.iter().find(|(_, s)| s.pid == pid);
        found.map(|(id, _)| *id).ok_or({
            match self.expired.contains(&pid) {
                true => ResumeRefusal::Expired,
                false => ResumeRefusal::Unknown,
            }
        })
    }

    fn take_over(
        &mut self,
        incarnation: u64,
        at: Position,
        (id, start): (SocketId, Position),
        resume: &command::Resume,
    ) -> Verdict {
        let restricted = self.restricted(id, resume);
        let before = self.sessions.insert(id, restricted).expect("judged");
        let session = self.sessions.get_mut(&id).expect("judged");
        session.generation += 1;
        session.owner = incarnation;
        session.away_until_us = None;
        if !resume.moved {
            session.manual = resume.manual;
            session.has_meta = resume.has_meta;
            let left = &before.rooms() - &session.rooms();
            let told = left
                .into_iter()
                .filter(|_| resume.has_policy || resume.has_meta);
            session.removals.extend(told.map(|room| (at, room)));
            session.trials.retain(|event, (_, trial)| {
                let has_arrived = trial.sent_at.take().is_some() && *event <= start;
                before.pid == resume.pid && !has_arrived
            });
            if session.connect.max(session.resumed) < self.loss.1 {
                let pid = xxhash_rust::xxh3::xxh3_128_with_seed(&session.pid, self.loss.1.index);
                session.pid = pid.to_le_bytes().to_vec();
            }
            session.resumed = at;
            if session.pid != resume.pid {
                session.start = start;
            }
        }
        if !resume.moved && !session.manual {
            session.cursor = session.cursor.max(start);
        }
        session.held = at;
        let rooms = session.rooms().into_iter().map(Into::into).collect();
        Verdict::Recovered {
            socket: id,
            pid: <[u8; 16]>::try_from(session.pid.clone()).ok().map(Pid),
            generation: session.generation,
            start,
            rooms,
            loss: None,
        }
    }
}
