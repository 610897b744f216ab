//! The operations on rooms: join, leave, publish, and the server's operations on all sockets of a
//! selection.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_types::ids::{Position, SocketId};

use super::memory::Growth;
use super::sessions::bytes16;
use super::thin::Touch;
use super::{AFFECTED_MAX, GroupState, OpContext, SERVER_TARGETS_MAX};
use crate::backlog::Closure;
use crate::budget::{Budget, LOOKUPS_PER_UNIT};
use crate::effect::{Effect, OpResult, Refusal, WindowCuts};
use crate::event::{AckRequest, Event};
use crate::features::Feature;
use crate::footprint;
use crate::idempotency::{KeyName, KeyRecord, KeyScope, body_digest};
use crate::namespace::{EventMeta, Namespace};
use crate::records::LifecycleKind;
use crate::session::OpenInterval;
use crate::source::Source;

/// The most target and excluded rooms that one publish may name. Every replica tracks each event in
/// each of its rooms, so names cost more than payload bytes. Part of the format.
pub const TARGETS_MAX: usize = 1_000;

/// The bytes that retention charges per event in addition to payload and names: its metadata in the
/// state and its framing in the log. Part of the format.
const EVENT_BYTES: u64 = 64;

/// The bytes that retention charges per target or excluded room in addition to the name: one slot
/// in the event's list and one in the room's track. Part of the format.
const NAME_BYTES: u64 = 32;

/// A publish charges at most this many times the keys and events that it can displace. That spreads
/// the work for a namespace that was full when its group got shares. Part of the format.
const CHARGE_RATE: usize = 2;

/// The size of a publish in the log, excluding payload and names.
const LOGGED_BYTES: u64 = 24;

/// The size of the tag and length that precede a name in the log.
const TAG_BYTES: u64 = 3;

/// The longest idempotency key, in bytes. Every replica stores many keys. Part of the format.
pub const KEY_BYTES_MAX: usize = 256;

/// The most bytes of a session's data, which every replica stores and member lists show. Part of
/// the format.
const DATA_BYTES_MAX: usize = 4_096;

impl EventMeta {
    /// Estimates the size of the publish in the log. The estimate must be at least half the size of
    /// an entry that holds only this publish; otherwise archives of such entries would be rewritten
    /// forever.
    pub(super) fn logged_bytes(&self, namespace: &str) -> u64 {
        let charged = EVENT_BYTES + NAME_BYTES * self.rooms.len() as u64;
        let bytes = u64::from(self.bytes).saturating_sub(charged);
        let tags = TAG_BYTES * self.rooms.len() as u64;
        bytes + LOGGED_BYTES + tags + namespace.len() as u64
    }
}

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
        self.admit_to_session(session, footprint::join(&new, new.len()))?;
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
        let session = self.session_mut(socket);
        let (owner, name) = (session.owner, Arc::clone(&session.namespace));
        let is_subscriber = session.subscription.is_some();
        let is_connected = session.is_connected();
        let namespace = self.namespace_mut(&name);
        let rooms: Vec<Arc<str>> = new.iter().map(|room| namespace.intern(room)).collect();
        for room in &rooms {
            namespace.change_room(room, |room| {
                room.enter(*socket, is_subscriber);
                room.set_connected(*socket, is_connected);
            });
        }
        let session = self.session_mut(socket);
        for room in &rooms {
            session.open(OpenInterval {
                room: Arc::clone(room),
                from: position,
                by_server: false,
            });
        }
        let session = Arc::clone(&self.sessions[socket]);
        if let Some(gateway) = self.route_of(&session) {
            self.routes.enter(gateway, &name, &rooms);
        }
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
        if self.features().has(Feature::Permissions) {
            let session = self.session_mut(socket);
            rooms
                .iter()
                .for_each(|room| session.mark_server_joined(room));
            for room in rooms {
                self.touch(socket, || Touch::Room(room.as_str().into()));
            }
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
        self.remove_from_rooms(ctx.position, &id, &left, effects);
        Ok(OpResult::Done)
    }

    /// Removes a session from rooms that it is in. Does nothing if `left` is empty.
    fn remove_from_rooms(
        &mut self,
        position: Position,
        socket: &SocketId,
        left: &[String],
        effects: &mut Vec<Effect>,
    ) {
        if left.is_empty() {
            return;
        }
        left.iter().for_each(|room| self.remove_grant(socket, room));
        let session = self.session_mut(socket);
        let (owner, name) = (session.owner, Arc::clone(&session.namespace));
        let mut rooms = Vec::with_capacity(left.len());
        let mut last_events = Vec::with_capacity(left.len());
        let namespace = self.namespace_mut(&name);
        for room in left {
            let room = namespace.intern(room);
            last_events.push(namespace.remove_member(&room, socket));
            rooms.push(room);
        }
        let newest = namespace.newest();
        let session = self.session_mut(socket);
        for (room, last_event) in rooms.iter().zip(last_events) {
            session.close(room, position, last_event, newest);
        }
        self.prune(socket);
        let session = Arc::clone(&self.sessions[socket]);
        if let Some(gateway) = self.route_of(&session) {
            self.routes.leave(gateway, &name, &rooms);
        }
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
        let bytes_max = self.settings.room_name_bytes_max as usize;
        let fits = rooms.iter().all(|room| room.len() <= bytes_max);
        if fits { Ok(()) } else { Err(Refusal::Limit) }
    }

    pub(super) fn check_room_count(&self, count: usize) -> Result<(), Refusal> {
        let fits = count <= self.settings.rooms_per_socket_max as usize;
        if fits { Ok(()) } else { Err(Refusal::Limit) }
    }

    pub(super) fn publish(
        &mut self,
        ctx: OpContext,
        publish: command::Publish,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let scope = self.check_publisher(ctx, &publish)?;
        if payload_bytes(&publish) > u64::from(self.settings.event_bytes_max) {
            return Err(Refusal::TooLarge);
        }
        self.check_targets(&publish)?;
        self.check_namespace_count(&publish.namespace)?;
        self.admit_publish(&publish, &scope)?;
        let deposit = self.deposit_for(&publish, &scope);

        let (capacity, keys_max) = (self.settings.event_capacity(), self.settings.keys_max);
        let has_shares = self.features().has(Feature::UntrustedUsers);
        let owner = if has_shares { scope.owner() } else { None };
        let at_us = self.log_time_us;
        let window = (at_us, self.settings.resume_window_us());
        let position = ctx.position;
        let (mut cuts, mut keys) = (WindowCuts::default(), 0);
        let is_bounded = self.features().has(Feature::BoundedEntries);
        let namespace = self.namespace_mut(&publish.namespace);
        let (mut turn, rate) = eviction_limits(namespace, is_bounded);
        if let Some(key) = &publish.key {
            let name = KeyName {
                scope,
                key: Arc::from(key.as_str()),
            };
            let record = KeyRecord {
                body: body_digest(&publish),
                first: position,
                at_us,
            };
            if let Some(first) = remember_key(namespace, name, record)? {
                return Ok(OpResult::Duplicate { first });
            }
            keys = namespace
                .keys
                .shrink(keys_max, has_shares.then_some(rate), &mut turn);
        }
        let name = Arc::clone(&namespace.name);
        let rooms = match publish.request {
            None => intern_all(&publish.rooms, |it| namespace.add_to_track(it, position)),
            Some(_) => intern_all(&publish.rooms, |room| namespace.intern(room)),
        };
        let except = intern_all(&publish.except, |room| namespace.intern(room));
        if publish.request.is_none() {
            let names = rooms.iter().chain(&except);
            let bytes = payload_bytes(&publish) + publish.sender.len() as u64 + charge(names);
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            let rooms = match has_shares {
                true => namespace.busiest_first(&rooms),
                false => rooms.as_slice().into(),
            };
            let event = EventMeta {
                position,
                at_us,
                bytes,
                rooms,
                owner,
                is_deleted: false,
                deposit,
                is_protected: false,
                review_us: 0,
            };
            namespace.record(event, &mut turn);
            let displaced = bytes.div_ceil(EVENT_BYTES as u32) as usize;
            let charges_max = has_shares.then_some(rate.saturating_mul(displaced));
            cuts = namespace.enforce_size(capacity, charges_max, window, &mut turn);
        }
        self.finish_evictions(&name, rooms.len(), turn, &WindowCuts { keys, ..cuts });
        self.route_event(position, &name, &rooms);
        let event = self.event_of(ctx, publish, name, rooms, except);
        effects.push(Effect::Published(event));
        Ok(OpResult::Done)
    }

    /// A retry is never rejected for memory, because that would say that it was not written.
    fn admit_publish(&self, publish: &command::Publish, scope: &KeyScope) -> Result<(), Refusal> {
        let key = publish.key.as_deref();
        let event = publish
            .request
            .map_or(footprint::publish(&publish.rooms), |_| 0);
        let growth = Growth::Events(event + key.map_or(0, footprint::key));
        let identity = match scope {
            KeyScope::Identity(identity) => Some(&**identity),
            KeyScope::Server | KeyScope::Session(_) => None,
        };
        let original = || {
            let (scope, key) = (scope.clone(), key?.into());
            let namespace = self.namespaces.get(&*publish.namespace)?;
            namespace.keys.get(&KeyName { scope, key })
        };
        let admitted = self.admit(&publish.namespace, identity, growth);
        admitted.or_else(|refusal| original().map(drop).ok_or(refusal))
    }

    /// Builds the event of a publish, and captures its recipients if they are to acknowledge it.
    fn event_of(
        &self,
        ctx: OpContext,
        mut publish: command::Publish,
        namespace: Arc<str>,
        rooms: Vec<Arc<str>>,
        except: Vec<Arc<str>>,
    ) -> Arc<Event> {
        if publish.request.is_some() {
            // Ack requests are retained, and a slice would keep the whole entry in memory.
            let parts = [&mut publish.event, &mut publish.sender].into_iter();
            for part in parts.chain(&mut publish.attachments) {
                *part = Bytes::copy_from_slice(part);
            }
        }
        Arc::new(Event {
            request: publish.request.map(|number| AckRequest {
                number,
                incarnation: ctx.incarnation,
                recipients: Some(self.recipients(&namespace, &rooms, &except)),
            }),
            position: ctx.position,
            namespace,
            rooms,
            except,
            event: publish.event,
            attachments: publish.attachments,
            source: Source {
                by_server: publish.by_server,
                sender: publish.sender,
            },
            wall_ms: ctx.wall_ms,
        })
    }

    fn check_targets(&self, publish: &command::Publish) -> Result<(), Refusal> {
        self.check_names(&publish.rooms)?;
        self.check_names(&publish.except)?;
        let key_bytes = publish.key.as_ref().map_or(0, String::len);
        let names = publish.rooms.len() + publish.except.len();
        let names_max = match publish.socket {
            Some(_) => TARGETS_MAX,
            None => self.server_targets_max(),
        };
        if key_bytes > KEY_BYTES_MAX || names > names_max {
            return Err(Refusal::Limit);
        }
        Ok(())
    }

    fn server_targets_max(&self) -> usize {
        match self.features().has(Feature::Channels) {
            true => SERVER_TARGETS_MAX,
            false => TARGETS_MAX,
        }
    }

    /// Checks that the publisher is the server or an owned socket of the namespace, and returns the
    /// scope of its idempotency keys.
    fn check_publisher(
        &self,
        ctx: OpContext,
        publish: &command::Publish,
    ) -> Result<KeyScope, Refusal> {
        if !publish.namespace.starts_with('/') {
            return Err(Refusal::Invalid);
        }
        if publish.socket.is_none() {
            return Ok(KeyScope::Server);
        }
        let session = self.owned_session(ctx, publish.socket.as_ref())?;
        if *session.namespace != *publish.namespace {
            return Err(Refusal::Invalid);
        }
        Ok(match &session.identity {
            Some(identity) => KeyScope::Identity(Arc::clone(identity)),
            None => KeyScope::Session(session.id),
        })
    }

    pub(super) fn sockets_join(
        &mut self,
        ctx: OpContext,
        join: &command::SocketsJoin,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let ids = self.select_sessions(join.sockets.as_ref(), &join.rooms)?;
        let mut entered = Vec::with_capacity(ids.len());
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
        }
        let added = entered.iter().map(|(_, new)| new.len()).sum::<usize>();
        if let Some(sockets) = join.sockets.as_ref().filter(|_| added > 0) {
            let growth = Growth::Sessions(footprint::join(&join.rooms, added));
            self.admit(&sockets.namespace, None, growth)?;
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
            self.remove_from_rooms(ctx.position, &id, &left, effects);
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
        if !self.features().has(Feature::UntrustedUsers) {
            return Err(Refusal::Invalid);
        }
        if set.status.len() > roomcast_types::limits::STATUS_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        let session = self.owned_session(ctx, set.socket.as_ref())?;
        let before = session.status.as_deref().map_or(0, <[u8]>::len);
        let added = set.status.len().saturating_sub(before);
        self.admit_to_session(session, footprint::text(added))?;
        let status = (!set.status.is_empty()).then_some(&*set.status);
        if session.status.as_deref() != status {
            let id = session.id;
            self.session_mut(&id).status = status.map(Arc::from);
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
        self.session_mut(&id).data_from_token = false;
        if is_unchanged {
            return Ok(OpResult::Done);
        }
        // Copy the data: a slice would keep the whole entry in memory.
        self.session_mut(&id).data = Bytes::copy_from_slice(&set.data);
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
        self.work += visited * (1 + selector.except.len()) / LOOKUPS_PER_UNIT;
        if matching.len().saturating_mul(rooms.len().max(1)) > AFFECTED_MAX {
            return Err(Refusal::Limit);
        }
        self.work += matching.len() * rooms.len();
        Ok(matching)
    }
}

/// Returns the budget for a publish's first turn of evictions, and its [`CHARGE_RATE`].
fn eviction_limits(namespace: &Namespace, is_bounded: bool) -> (Budget, usize) {
    match is_bounded {
        true => (
            Budget::of_turn(namespace.subscribers.by_name.len()),
            usize::MAX,
        ),
        false => (Budget::UNLIMITED, CHARGE_RATE),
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

/// Returns the shared copies of room names, without duplicates.
fn intern_all(rooms: &[String], mut intern: impl FnMut(&str) -> Arc<str>) -> Vec<Arc<str>> {
    match rooms {
        [] => Vec::new(),
        [room] => vec![intern(room.as_str())],
        _ => distinct(rooms, |_| true).into_iter().map(intern).collect(),
    }
}

/// Returns the size of the payload, which `event_bytes_max` limits.
pub(super) fn payload_bytes(publish: &command::Publish) -> u64 {
    if let Some(omitted) = &publish.omitted {
        return u64::from(omitted.bytes);
    }
    let attachments = publish.attachments.iter().map(Bytes::len);
    (publish.event.len() + attachments.sum::<usize>()) as u64
}

/// Returns the bytes charged for an event with these names, excluding its payload.
fn charge<'a>(names: impl Iterator<Item = &'a Arc<str>>) -> u64 {
    let names = names.map(|name| NAME_BYTES + name.len() as u64);
    EVENT_BYTES + names.sum::<u64>()
}

/// Records a new idempotency key. If the key is already known with the same body, returns the
/// position of the original publish.
fn remember_key(
    namespace: &mut Namespace,
    name: KeyName,
    record: KeyRecord,
) -> Result<Option<Position>, Refusal> {
    match namespace.keys.get(&name) {
        Some(known) if known.body == record.body => Ok(Some(known.first)),
        Some(_) => Err(Refusal::KeyReused),
        None => {
            namespace.keys.insert(name, record);
            Ok(None)
        }
    }
}
