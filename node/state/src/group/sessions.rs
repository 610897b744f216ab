//! Session ownership, the ways in which a session goes away or ends, and the lifecycle records of
//! these changes.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_proto::command::revoke::Whose;
use roomcast_types::ids::{Position, SocketId};

use super::{AFFECTED_MAX, GroupState, OpContext};
use crate::access::{RevocationExtent, Revoked, token_id, truncate};
use crate::effects::{Effect, ExpiredSession, OpResult, Refusal, SubscriberLimit};
use crate::old_rules::OldRule;
use crate::records::{LifecycleKind, LifecycleRecord};
use crate::sessions::{Closure, Presence, Session};

/// The most bytes of a disconnect reason that are stored. Part of the format.
const REASON_BYTES_MAX: usize = 256;

/// The longest time for which a revocation is stored, in milliseconds. Part of the format.
pub(super) const REVOCATION_MS_MAX: u64 = 366 * 24 * 60 * 60 * 1000;

/// Why a session ends.
#[derive(Debug, Clone, Copy)]
pub(super) enum Ending<'a> {
    /// The session was disconnected, or it lost its transport and is not recoverable.
    Disconnected(&'a str),
    /// The session's resume window ran out.
    Expired,
    /// The session is a durable subscriber that exceeded a limit.
    Limit(SubscriberLimit),
    /// The session continues in another cell, and this copy of it is removed.
    Copy,
}

impl Ending<'_> {
    /// Returns the lifecycle record for this ending.
    fn kind(self) -> Option<LifecycleKind> {
        let reason = match self {
            Self::Disconnected(reason) => reason,
            Self::Limit(SubscriberLimit::Events) => "subscriber limit: events",
            Self::Limit(SubscriberLimit::Bytes) => "subscriber limit: bytes",
            Self::Expired | Self::Limit(SubscriberLimit::Window) => {
                return Some(LifecycleKind::Expired);
            }
            Self::Copy => return None,
        };
        let reason = reason.into();
        Some(LifecycleKind::Disconnected { reason })
    }
}

impl GroupState {
    /// Returns the session that an operation refers to, if the operation's producer and generation
    /// currently own it.
    pub(super) fn owned_session(
        &self,
        ctx: OpContext,
        socket: Option<&command::SocketRef>,
    ) -> Result<&Arc<Session>, Refusal> {
        let session = self.last_owned_session(ctx, socket)?;
        match session.is_connected() && !self.data.sessions.is_cut_off(&session.id) {
            true => Ok(session),
            false => Err(Refusal::Stale),
        }
    }

    /// Like [`Self::owned_session`], but the connection may have ended.
    pub(super) fn last_owned_session(
        &self,
        ctx: OpContext,
        socket: Option<&command::SocketRef>,
    ) -> Result<&Arc<Session>, Refusal> {
        let socket = socket.ok_or(Refusal::Invalid)?;
        let id = SocketId(bytes16(&socket.id)?);
        let session = self.data.sessions.get(&id).ok_or(Refusal::Stale)?;
        match session.generation == socket.generation && session.owner == ctx.incarnation {
            true => Ok(session),
            false => Err(Refusal::Stale),
        }
    }

    /// Discards the past memberships of a session that no replay needs.
    pub(super) fn prune(&mut self, id: &SocketId) {
        let namespace = &self.data.namespaces[&self.data.sessions[id].namespace];
        self.data.sessions.prune(id, &namespace.events);
    }

    pub(super) fn away(
        &mut self,
        ctx: OpContext,
        away: command::Away,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let socket = self.owned_session(ctx, away.socket.as_ref())?.id;
        self.go_away(ctx, socket, effects);
        Ok(OpResult::Done)
    }

    pub(super) fn go_away(&mut self, ctx: OpContext, socket: SocketId, effects: &mut Vec<Effect>) {
        if self.lose_transport(ctx, &socket, "transport close", effects) {
            let OpContext {
                position,
                incarnation: owner,
                ..
            } = ctx;
            effects.push(Effect::WentAway {
                position,
                socket,
                owner,
            });
        }
    }

    pub(super) fn disconnect(
        &mut self,
        ctx: OpContext,
        disconnect: command::Disconnect,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned_session(ctx, disconnect.socket.as_ref())?;
        let socket = session.id;
        if disconnect.by_client && session.subscription.is_some() && session.recoverable {
            self.go_away(ctx, socket, effects);
        } else {
            let ending = Ending::Disconnected(truncate(&disconnect.reason, REASON_BYTES_MAX));
            self.end_session(ctx.position, &socket, ending, effects);
        }
        Ok(OpResult::Done)
    }

    pub(super) fn revoke(
        &mut self,
        ctx: OpContext,
        revoke: &command::Revoke,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let whose = revoke.whose.as_ref().ok_or(Refusal::Invalid)?;
        if revoke.kept_ms == 0 {
            return Err(Refusal::Invalid);
        }
        let issued_s = match revoke.is_exact {
            true => revoke.issued_s,
            false => revoke.issued_s.max(self.newest_token_s(whose)),
        };
        let (revoked, ended) = self.resolve_revocation(whose, issued_s)?;
        if self.data.log.replays(OldRule::LimitedRevocations) && ended.len() > AFFECTED_MAX {
            return Err(Refusal::Limit);
        }
        let retention_us = revoke.kept_ms.min(REVOCATION_MS_MAX) * 1000;
        let revocation = RevocationExtent {
            issued_s,
            until_us: self.data.log.time_us().saturating_add(retention_us),
        };
        let has_memory = self.has_memory_for_revocation();
        self.data
            .access
            .revocations_mut()
            .add(revoked, revocation, has_memory)?;
        let count = ended.len();
        for socket in ended {
            let session = self
                .session_by_id(&socket)
                .expect("the session was just found");
            if session.is_connected() {
                effects.push(Effect::Revoked {
                    position: ctx.position,
                    socket,
                    owner: session.owner,
                });
            }
            self.close_or_defer(ctx, (socket, count), Closure::Revoked, effects);
        }
        if let Whose::TokenId(id) = whose {
            self.revoke_grants(ctx, &token_id(id), effects);
        }
        Ok(OpResult::Done)
    }

    /// Returns the latest issue time among the tokens of an identity's sessions. These tokens
    /// precede the revocation, even if their issuer's clock is ahead.
    fn newest_token_s(&self, whose: &Whose) -> u64 {
        match whose {
            Whose::Identity(identity) => {
                let sessions = self.data.sessions.lookup().of_user(identity);
                let tokens = sessions.filter_map(|id| self.data.sessions.get(&id)?.token());
                tokens.map(|token| token.issued_s).max().unwrap_or(0)
            }
            Whose::TokenId(_) => 0,
        }
    }

    /// Returns the target of a revocation and the sessions that it ends. Revoking an identity also
    /// ends its sessions without a token, but not those with a newer token.
    fn resolve_revocation(
        &self,
        whose: &Whose,
        issued_s: u64,
    ) -> Result<(Revoked, Vec<SocketId>), Refusal> {
        let is_older = |id: &SocketId| {
            let session = self.session_by_id(id);
            let token = session.and_then(|session| session.token());
            token.is_none_or(|token| token.issued_s <= issued_s)
        };
        match whose {
            Whose::Identity(name) | Whose::TokenId(name) if name.is_empty() => {
                Err(Refusal::Invalid)
            }
            Whose::Identity(identity) => {
                let sessions = self
                    .data
                    .sessions
                    .lookup()
                    .of_user(identity)
                    .filter(is_older);
                let sessions = sessions.collect();
                Ok((Revoked::Identity(identity.as_str().into()), sessions))
            }
            Whose::TokenId(id) => {
                let id = token_id(id);
                let sessions = self.data.sessions.lookup().of_token(&id).collect();
                Ok((Revoked::Token(id), sessions))
            }
        }
    }

    pub(super) fn expire(
        &mut self,
        position: Position,
        socket: &SocketId,
        effects: &mut Vec<Effect>,
    ) {
        let session = self.data.sessions.get(socket);
        self.work
            .backlog
            .spend(session.map_or(0, |session| session.work()));
        if session.is_some_and(|session| session.subscription.is_some()) {
            return self.end_at_limit(position, socket, SubscriberLimit::Window, effects);
        }
        let pid = session.and_then(|session| session.pid);
        self.end_session(position, socket, Ending::Expired, effects);
        self.data.sessions.remember_expired(pid);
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
        let Some(session) = self.data.sessions.get(socket) else {
            return;
        };
        let (pid, namespace) = (session.pid, Arc::clone(&session.namespace));
        let name = session.subscriber_name();
        self.end_session(position, socket, Ending::Limit(limit), effects);
        self.data.sessions.remember_expired(pid);
        if let Some(name) = name {
            self.data
                .sessions
                .ended_by_limit_mut()
                .remember(namespace, name, position);
        }
    }

    /// Handles the loss of a session's transport. A recoverable session goes away, and the result
    /// is true. Any other session ends with `reason`.
    pub(super) fn lose_transport(
        &mut self,
        ctx: OpContext,
        socket: &SocketId,
        reason: &'static str,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Some(session) = self.data.sessions.get(socket) else {
            return false;
        };
        if !session.recoverable {
            let ending = Ending::Disconnected(reason);
            self.end_session(ctx.position, socket, ending, effects);
            return false;
        }
        self.work.count(session.work());
        let window_us = match session.subscription {
            Some(_) => self.data.settings.subscriber_window_us(),
            None => self.data.settings.resume_window_us(),
        };
        let expires_us = self.data.log.time_us().saturating_add(window_us);
        let owner = session.owner;
        self.change_session(socket, |session| {
            session.presence = Presence::Away { expires_us };
            session.since_ms = ctx.wall_ms;
            session.held = None;
        });
        self.mark_presence(socket);

        self.record_change_by_id(ctx.position, socket, LifecycleKind::Away);
        self.data
            .producers
            .disown(owner, &self.data.sessions[socket]);
        true
    }

    /// Updates a session's namespace and rooms with whether it is away.
    pub(super) fn mark_presence(&mut self, socket: &SocketId) {
        let session = &self.data.sessions[socket];
        if let Some(namespace) = self.data.namespaces.get_mut(&session.namespace) {
            namespace.update_presence(session);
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
        if self.data.sessions.pinning().contains(socket) {
            self.unpin_through(socket, Position::new(u64::MAX, u32::MAX));
        }
        let Some((session, counted)) = self.data.sessions.remove(socket) else {
            return;
        };
        self.work.count(session.work());

        self.data.producers.disown(session.owner, &session);
        self.data.producers.unhold(socket, session.held_by());
        let name = Arc::clone(&session.namespace);
        let rooms: Vec<Arc<str>> = session.rooms().cloned().collect();
        self.change_namespace(&name, |namespace| {
            namespace.remove_session(&session, counted)
        });
        if let Some(kind) = ending.kind() {
            self.record_leaves(position, &session, &rooms);
            self.record_change(position, &session, kind);
        }
        let expired = matches!(ending, Ending::Expired | Ending::Limit(_));
        let (socket, owner) = (*socket, session.owner);
        let limit = match ending {
            Ending::Limit(limit) => Some(limit),
            _ => None,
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
            expired,
            limit,
        });
        if expired
            && !self.is_connected(&session)
            && let Some(runner) = self.data.producers.expiry_runner(owner)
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

    /// Writes a lifecycle record for a session.
    pub(super) fn record_change(
        &mut self,
        position: Position,
        session: &Session,
        kind: LifecycleKind,
    ) {
        let record = LifecycleRecord {
            position,
            at_us: self.data.log.time_us(),
            wall_clock: self.data.log.wall_clock(),
            kind,
            socket: session.id,
            namespace: Arc::clone(&session.namespace),
            identity: session.identity.clone(),
            data: session.data.clone(),
        };
        self.data.records.stage(record, &self.data.settings);
    }

    /// Writes a lifecycle record for the session with this id, if it exists.
    pub(super) fn record_change_by_id(
        &mut self,
        position: Position,
        socket: &SocketId,
        kind: LifecycleKind,
    ) {
        if let Some(session) = self.data.sessions.get(socket).cloned() {
            self.record_change(position, &session, kind);
        }
    }

    /// Writes a `Joined` record for each room except the session's private room.
    pub(super) fn record_joins(
        &mut self,
        position: Position,
        session: &Session,
        rooms: &[Arc<str>],
    ) {
        for room in non_private_rooms(session, rooms) {
            self.record_change(position, session, LifecycleKind::Joined { room });
        }
    }

    /// Writes a `Left` record for each room except the session's private room.
    pub(super) fn record_leaves(
        &mut self,
        position: Position,
        session: &Session,
        rooms: &[Arc<str>],
    ) {
        for room in non_private_rooms(session, rooms) {
            self.record_change(position, session, LifecycleKind::Left { room });
        }
    }

    /// Stores the current entry's records. No session may change after this.
    pub(super) fn commit_records(&mut self) {
        self.count_sessions();
        let spare = self.spare_memory();
        self.data
            .records
            .commit(&self.data.settings, self.data.log.time_us(), spare);
    }
}

/// Converts an id, which must have 16 bytes.
pub(super) fn bytes16(bytes: &Bytes) -> Result<[u8; 16], Refusal> {
    <[u8; 16]>::try_from(bytes.as_ref()).map_err(|_| Refusal::Invalid)
}

/// Filters out the session's private room.
fn non_private_rooms(session: &Session, rooms: &[Arc<str>]) -> impl Iterator<Item = Arc<str>> {
    let own = Some(session.id);
    rooms
        .iter()
        .filter(move |room| SocketId::parse(room) != own)
        .cloned()
}
