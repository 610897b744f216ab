//! The operations on rooms: join, leave, and the server's operations on all sockets of a selection.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_proto::command::leave::Cause;
use roomcast_types::ids::{Position, SocketId};

use super::sessions::bytes16;
use super::thin::Touch;
use super::{AFFECTED_MAX, GroupState, OpContext, SERVER_TARGETS_MAX};
use crate::access::RoomGrant;
use crate::effects::{Effect, OpResult, Refusal};
use crate::footprint;
use crate::memory::Growth;
use crate::old_rules::OldRule;
use crate::records::LifecycleKind;
use crate::sessions::{Closure, OpenInterval, RemovalCause, Session, Status};
use crate::work::LOOKUPS_PER_UNIT;

/// The most target and excluded rooms that one publish may name. Every replica tracks each event in
/// each of its rooms, so names cost more than payload bytes. Part of the format.
pub const TARGETS_MAX: usize = 1_000;

/// The most bytes of a session's data, which every replica stores and member lists show. Part of
/// the format.
const DATA_BYTES_MAX: usize = 4_096;

impl GroupState {
    pub(super) fn join(
        &mut self,
        ctx: OpContext,
        join: command::Join,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned_session(ctx, join.socket.as_ref())?;
        let grants = self.check_grants(session, &join)?;
        self.check_names(&join.rooms)?;
        let new = distinct(&join.rooms, |room| !session.is_in(room));
        if !new.is_empty() {
            // The private room does not count.
            self.check_room_count(session.open.len() - 1 + new.len())?;
        }
        let details = self.replay_bytes(session, &join.rooms, join.replay.as_ref())
            + self.grant_bytes(session, &grants);
        let sets = self.room_sets(1, session.subscription.is_some());
        self.admit_to_session(session, footprint::join(&new, sets, new.len()) + details)?;
        let id = session.id;
        let new: Vec<String> = new.into_iter().map(str::to_owned).collect();
        self.add_to_rooms(ctx.position, &id, &new, effects);
        for grant in grants {
            self.add_grant(&id, grant);
        }
        if join.by_server {
            self.mark_server_joined(&id, &join.rooms);
        }
        let Some(request) = join.replay else {
            return Ok(OpResult::Done);
        };
        Ok(self.start_replays(ctx.position, &[id], &join.rooms, request, join.by_server))
    }

    /// The memory that a session gains with these grants.
    fn grant_bytes(&self, session: &Session, grants: &[RoomGrant]) -> u64 {
        if self.data.log.replays(OldRule::OneMemoryBudget) {
            return 0;
        }
        let is_new = |grant: &&RoomGrant| session.find_grant(&grant.room).is_err();
        grants.iter().filter(is_new).map(RoomGrant::footprint).sum()
    }

    /// Adds a session to rooms that it is not in yet. Does nothing if `new` is empty.
    pub(super) fn add_to_rooms(
        &mut self,
        position: Position,
        socket: &SocketId,
        new: &[String],
        effects: &mut Vec<Effect>,
    ) {
        if new.is_empty() {
            return;
        }
        let session = self.data.sessions.get_mut(socket);
        let (owner, name) = (session.owner, Arc::clone(&session.namespace));
        let is_subscriber = session.subscription.is_some();
        let is_connected = session.is_connected();
        let namespace = self.namespace_mut(&name);
        let rooms: Vec<Arc<str>> = new
            .iter()
            .map(|room| namespace.rooms.intern(room))
            .collect();
        for room in &rooms {
            namespace
                .rooms
                .enter(room, *socket, is_subscriber, is_connected);
        }
        let session = self.data.sessions.get_mut(socket);
        for room in &rooms {
            session.open(OpenInterval {
                room: Arc::clone(room),
                from: position,
                by_server: false,
            });
        }
        let session = Arc::clone(&self.data.sessions[socket]);
        self.data.producers.route_joins(&session, &rooms);
        self.record_joins(position, &session, &rooms);
        effects.push(Effect::Joined {
            position,
            socket: *socket,
            owner,
            namespace: name,
            rooms,
        });
    }

    /// Marks memberships as made by the server, so that no resume removes them, even if the client
    /// joined first.
    pub(super) fn mark_server_joined(&mut self, socket: &SocketId, rooms: &[String]) {
        if self.data.log.replays(OldRule::UnmarkedServerJoins) {
            return;
        }
        let session = self.data.sessions.get_mut(socket);
        let marked = rooms.iter().map(|room| session.mark_server_joined(room));
        for room in Vec::from_iter(marked.flatten()) {
            self.touch(socket, || Touch::Room(room));
        }
    }

    pub(super) fn leave(
        &mut self,
        ctx: OpContext,
        leave: command::Leave,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned_session(ctx, leave.socket.as_ref())?;
        let id = session.id;
        let own_room = id.to_string();
        if leave.rooms.contains(&own_room) {
            return Err(Refusal::Invalid);
        }
        let left = distinct(&leave.rooms, |room| session.is_in(room));
        if left.is_empty() {
            return Ok(OpResult::Done);
        }
        let left: Vec<String> = left.into_iter().map(str::to_owned).collect();
        let cause = match leave.cause() {
            Cause::Client => None,
            Cause::Server => Some(RemovalCause::Server),
            Cause::Permission => Some(RemovalCause::Permission),
        };
        self.remove_from_rooms(ctx.position, &id, &left, cause, effects);
        Ok(OpResult::Done)
    }

    /// Stores a removal that the client has not requested, until the client knows of it.
    pub(super) fn store_removal(
        &mut self,
        position: Position,
        socket: &SocketId,
        rooms: &[Arc<str>],
        cause: RemovalCause,
    ) {
        if self.data.log.replays(OldRule::UnstoredRemovals) {
            return;
        }
        let cursor = self.cursor(socket).unwrap_or_default();
        let session = self.data.sessions.get_mut(socket);
        session.forget_removals(cursor);
        session.add_removal(position, rooms, cause);
    }

    /// Removes a session from rooms that it is in. Does nothing if `left` is empty. `cause` is
    /// `None` if the client has requested the leave.
    fn remove_from_rooms(
        &mut self,
        position: Position,
        socket: &SocketId,
        left: &[String],
        cause: Option<RemovalCause>,
        effects: &mut Vec<Effect>,
    ) {
        if left.is_empty() {
            return;
        }
        left.iter().for_each(|room| self.remove_grant(socket, room));
        let session = self.data.sessions.get_mut(socket);
        let (owner, name) = (session.owner, Arc::clone(&session.namespace));
        let mut rooms = Vec::with_capacity(left.len());
        let mut last_events = Vec::with_capacity(left.len());
        let namespace = self.namespace_mut(&name);
        for room in left {
            let room = namespace.rooms.intern(room);
            last_events.push(namespace.rooms.remove_member(&room, socket));
            rooms.push(room);
        }
        let newest = namespace.events.newest();
        let session = self.data.sessions.get_mut(socket);
        for (room, last_event) in rooms.iter().zip(last_events) {
            session.close(room, position, last_event, newest);
        }
        self.prune(socket);
        if let Some(cause) = cause {
            self.store_removal(position, socket, &rooms, cause);
        }
        let session = Arc::clone(&self.data.sessions[socket]);
        self.data.producers.route_leaves(&session, &rooms);
        self.record_leaves(position, &session, &rooms);
        self.update_leavers(socket);
        effects.push(Effect::Left {
            position,
            socket: *socket,
            owner,
            namespace: name,
            rooms,
        });
    }

    /// Rejects room names that are too long.
    pub(super) fn check_names(&self, rooms: &[String]) -> Result<(), Refusal> {
        let bytes_max = self.data.settings.room_name_bytes_max as usize;
        let fits = rooms.iter().all(|room| room.len() <= bytes_max);
        if fits { Ok(()) } else { Err(Refusal::Limit) }
    }

    pub(super) fn check_room_count(&self, count: usize) -> Result<(), Refusal> {
        let fits = count <= self.data.settings.rooms_per_socket_max as usize;
        if fits { Ok(()) } else { Err(Refusal::Limit) }
    }

    pub(super) fn server_targets_max(&self) -> usize {
        if self.data.log.replays(OldRule::FewServerTargets) {
            return TARGETS_MAX;
        }
        SERVER_TARGETS_MAX
    }

    pub(super) fn sockets_join(
        &mut self,
        ctx: OpContext,
        join: &command::SocketsJoin,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let ids = self.select_sessions(join.sockets.as_ref(), &join.rooms)?;
        let (mut entered, mut replay_bytes) = (Vec::with_capacity(ids.len()), 0);
        let mut has_subscriber = false;
        // All or nothing: if any session would exceed its room limit, no session joins.
        for &id in &ids {
            let session = self
                .session_by_id(&id)
                .expect("the session was just selected");
            let new = distinct(&join.rooms, |room| !session.is_in(room));
            if !new.is_empty() {
                self.check_room_count(session.open.len() - 1 + new.len())?;
            }
            let new: Vec<String> = new.into_iter().map(str::to_owned).collect();
            entered.push((id, new));
            has_subscriber |= session.subscription.is_some();
            replay_bytes += self.replay_bytes(session, &join.rooms, join.replay.as_ref());
        }
        let added = entered.iter().map(|(_, new)| new.len()).sum::<usize>();
        let sets = self.room_sets(ids.len(), has_subscriber);
        let room_bytes = footprint::join(&join.rooms, sets, added) * u64::from(added > 0);
        // A join of many sessions is large in any case, so one session stands for all.
        if let Some(first) = ids.first().and_then(|id| self.session_by_id(id)) {
            let growth = Growth::Sessions(room_bytes + replay_bytes);
            self.admit_for(&first.namespace, None, Some(first), growth)?;
        }
        for (id, new) in entered {
            self.add_to_rooms(ctx.position, &id, &new, effects);
            self.mark_server_joined(&id, &join.rooms);
        }
        let Some(request) = join.replay else {
            return Ok(OpResult::Done);
        };
        Ok(self.start_replays(ctx.position, &ids, &join.rooms, request, true))
    }

    pub(super) fn sockets_leave(
        &mut self,
        ctx: OpContext,
        leave: &command::SocketsLeave,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let ids = self.select_sessions(leave.sockets.as_ref(), &leave.rooms)?;
        let own = |id: &SocketId| leave.rooms.contains(&id.to_string());
        if ids.iter().any(own) {
            return Err(Refusal::Invalid);
        }
        for id in ids {
            let session = self
                .session_by_id(&id)
                .expect("the session was just selected");
            let left = distinct(&leave.rooms, |room| session.is_in(room));
            let left: Vec<String> = left.into_iter().map(str::to_owned).collect();
            let cause = Some(RemovalCause::Server);
            self.remove_from_rooms(ctx.position, &id, &left, cause, effects);
        }
        Ok(OpResult::Done)
    }

    pub(super) fn disconnect_sockets(
        &mut self,
        ctx: OpContext,
        disconnect: &command::DisconnectSockets,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let ids = self.select_sessions(disconnect.sockets.as_ref(), &[])?;
        for &socket in &ids {
            let session = self
                .session_by_id(&socket)
                .expect("the session was just selected");
            if session.is_connected() {
                effects.push(Effect::Kicked {
                    position: ctx.position,
                    socket,
                    owner: session.owner,
                    close: disconnect.close,
                });
            }
            self.close_or_defer(ctx, (socket, ids.len()), Closure::Kicked, effects);
        }
        Ok(OpResult::Done)
    }

    pub(super) fn set_status(
        &mut self,
        ctx: OpContext,
        set: &command::SetStatus,
    ) -> Result<OpResult, Refusal> {
        if set.status.len() > roomcast_types::limits::STATUS_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        let session = self.owned_session(ctx, set.socket.as_ref())?;
        let before = session.status.as_deref().map_or(0, <[u8]>::len);
        let added = set.status.len().saturating_sub(before);
        self.admit_to_session(session, footprint::text(added))?;
        let at_ms = ctx.wall_ms.saturating_sub(set.age_ms);
        let status = (!set.status.is_empty()).then(|| Status {
            json: Arc::from(&*set.status),
            at_ms,
        });
        if session.status != status {
            let id = session.id;
            self.data.sessions.get_mut(&id).status = status;
            self.record_change_by_id(ctx.position, &id, LifecycleKind::Updated);
        }
        Ok(OpResult::Done)
    }

    pub(super) fn set_data(
        &mut self,
        ctx: OpContext,
        set: &command::SetData,
    ) -> Result<OpResult, Refusal> {
        let id = SocketId(bytes16(&set.socket_id)?);
        if set.data.len() > DATA_BYTES_MAX {
            return Err(Refusal::Limit);
        }
        let session = self.session_by_id(&id).ok_or(Refusal::Stale)?;
        if *session.namespace != *set.namespace {
            return Err(Refusal::Stale);
        }
        let added = set.data.len().saturating_sub(session.data.len());
        self.admit_to_session(session, footprint::text(added))?;
        let is_unchanged = session.data == set.data;
        self.data.sessions.get_mut(&id).data_from_token = false;
        if is_unchanged {
            return Ok(OpResult::Done);
        }
        // Copy the data: a slice would keep the whole entry in memory.
        self.data.sessions.get_mut(&id).data = Bytes::copy_from_slice(&set.data);
        self.touch(&id, || Touch::Data);
        self.record_change_by_id(ctx.position, &id, LifecycleKind::Updated);
        Ok(OpResult::Done)
    }

    /// Returns the sessions that a selector matches, connected or away, on any node. Rejects an
    /// operation that names too many rooms or affects too many sessions.
    fn select_sessions(
        &mut self,
        selector: Option<&command::Selector>,
        rooms: &[String],
    ) -> Result<Vec<SocketId>, Refusal> {
        let selector = selector.ok_or(Refusal::Invalid)?;
        if !selector.namespace.starts_with('/') {
            return Err(Refusal::Invalid);
        }
        for names in [&selector.rooms[..], &selector.except, rooms] {
            self.check_names(names)?;
            if names.len() > self.server_targets_max() {
                return Err(Refusal::Limit);
            }
        }
        let matching = self.targets(&selector.namespace, &selector.rooms, &selector.except);
        let matching: Vec<SocketId> = matching.into_iter().map(|session| session.id).collect();
        let named = selector.rooms.iter().map(|room| Some(room.as_str()));
        let sets = named.chain(selector.rooms.is_empty().then_some(None));
        let sets = sets.filter_map(|room| self.member_ids(&selector.namespace, room));
        let visited: usize = sets.map(|members| members.len()).sum();
        self.work
            .count(visited * (1 + selector.except.len()) / LOOKUPS_PER_UNIT);
        if matching.len().saturating_mul(rooms.len().max(1)) > AFFECTED_MAX {
            return Err(Refusal::Limit);
        }
        self.work.count(matching.len() * rooms.len());
        Ok(matching)
    }
}

/// Returns the names that pass a filter, without duplicates, in order of first appearance.
pub(super) fn distinct<'a>(rooms: &'a [String], passes: impl Fn(&str) -> bool) -> Vec<&'a str> {
    let mut seen: BTreeSet<&'a str> = BTreeSet::new();
    let mut names: Vec<&'a str> = Vec::with_capacity(rooms.len());
    // For a few names, a linear search is cheaper than a set.
    let are_few = rooms.len() <= 8;
    for room in rooms.iter().map(String::as_str) {
        let mut is_new = || match are_few {
            true => !names.contains(&room),
            false => seen.insert(room),
        };
        if passes(room) && is_new() {
            names.push(room);
        }
    }
    names
}
