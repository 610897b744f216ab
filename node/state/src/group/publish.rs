//! The publish operation, which adds an event to its rooms and remembers its idempotency key.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_types::ids::{Position, SocketId};

use super::rooms::{TARGETS_MAX, distinct};
use super::sessions::bytes16;
use super::{GroupState, OpContext};
use crate::effects::{AckRequest, Effect, Event, OpResult, Refusal, Source};
use crate::footprint;
use crate::memory::Growth;
use crate::namespaces::{KeyName, KeyRecord, KeyScope, NamespaceState, body_digest};
use crate::old_rules::OldRule;
use crate::retention::{EventKind, EventMeta, Targets};

/// The bytes that retention charges per event in addition to payload and names: its metadata in the
/// state and its framing in the log. Part of the format.
pub(super) const EVENT_BYTES: u64 = 64;

/// The bytes that retention charges per target or excluded room in addition to the name: one slot
/// in the event's list and one in the room's track. Part of the format.
const NAME_BYTES: u64 = 32;

/// The size of a publish in the log, excluding payload and names.
const LOGGED_BYTES: u64 = 24;

/// The size of the tag and length that precede a name in the log.
const TAG_BYTES: u64 = 3;

/// The longest idempotency key, in bytes. Every replica stores many keys. Part of the format.
pub const KEY_BYTES_MAX: usize = 256;

/// The most keys that a publish may name as its predecessors. So many publishes in flight allow 200
/// per second at a round trip of 320 ms. Part of the format.
pub const AFTER_KEYS_MAX: usize = 64;

/// Starts the stored key of a handler's emit. No ordinary key has it. Part of the format.
pub(super) const HANDLER_MARK: char = '\0';

/// A retry counts as this much older than it states, because it may take longer to reach the log
/// than its first attempt did. Part of the format.
const RETRY_TRANSIT_MS: u64 = 1_000;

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
    pub(super) fn publish(
        &mut self,
        ctx: OpContext,
        mut publish: command::Publish,
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let scope = self.check_publisher(ctx, &publish)?;
        if payload_bytes(&publish) > u64::from(self.data.settings.event_bytes_max) {
            return Err(Refusal::TooLarge);
        }
        self.check_targets(&publish)?;
        self.mark_handler_key(&mut publish, &scope)?;
        self.check_age(&publish, &scope)?;
        self.check_order(&publish, &scope)?;
        let deletion = publish.deletes;
        if let Some(offset) = deletion
            && let Some(first) = self.check_notice(&publish, offset)?
        {
            return Ok(OpResult::Duplicate { first });
        }
        self.data
            .namespaces
            .check_count(&publish.namespace, &self.data.settings)?;
        let known = self.data.namespaces.get(&publish.namespace);
        let pins = known.map_or(0, |namespace| self.pins_for(&publish, namespace));
        let admitted = self.admit_publish(&publish, &scope, pins);
        let Some(offset) = deletion else {
            admitted?;
            return self.add_event(ctx, publish, (scope, pins), effects);
        };
        if self.data.log.replays(OldRule::NoticesAreOrdinaryEvents) {
            admitted?;
        }
        self.delete_at(&publish.namespace, offset, EventKind::Announced)?;
        let name = publish.namespace.clone();
        let result = self.add_event(ctx, publish, (scope, pins), effects);
        if let Some(position) = self.position_of(offset).filter(|_| admitted.is_err()) {
            // The notice takes the deleted event's place, so that a full namespace does not grow.
            self.change_namespace(&name, |it| it.transitions().evict_at(position));
        }
        result
    }

    /// Applies an admitted publish. Only its idempotency key can still reject it.
    fn add_event(
        &mut self,
        ctx: OpContext,
        publish: command::Publish,
        (scope, pins): (KeyScope, u64),
        effects: &mut Vec<Effect>,
    ) -> Result<OpResult, Refusal> {
        let known = self.data.namespaces.get(&publish.namespace);
        let deposit = known.map_or(0, |namespace| self.deposit_for(&publish, namespace, &scope));
        let (pace, at_us, position) = (self.count_pace(), self.data.log.time_us(), ctx.position);
        let owner = scope.owner();
        let namespace = self.namespace_mut(&publish.namespace);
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
        }
        let name = Arc::clone(&namespace.name);
        let rooms = match publish.request {
            None => intern_all(&publish.rooms, |it| {
                namespace.rooms.add_to_track(it, position)
            }),
            Some(_) => intern_all(&publish.rooms, |room| namespace.rooms.intern(room)),
        };
        let except = intern_all(&publish.except, |room| namespace.rooms.intern(room));
        let retained = publish.request.is_none().then(|| {
            let names = rooms.iter().chain(&except);
            let bytes = payload_bytes(&publish) + publish.sender.len() as u64 + charge(names);
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            let rooms = Targets::busiest_first(&rooms, &namespace.rooms);
            let mut event = EventMeta::new(position, at_us, bytes, rooms, owner, deposit);
            if publish.deletes.is_some() {
                event.kind = EventKind::Notice;
            }
            namespace.reserved_pins.add(pins, pace);
            event
        });
        self.retain(&name, &rooms, retained, publish.key.is_some());
        self.route_event(position, &name, &rooms);
        let event = self.event_of(ctx, publish, name, rooms, except);
        effects.push(Effect::Published(event));
        Ok(OpResult::Done)
    }

    /// A retry is never rejected for memory, because that would say that it was not written.
    fn admit_publish(
        &self,
        publish: &command::Publish,
        scope: &KeyScope,
        pins: u64,
    ) -> Result<(), Refusal> {
        let key = publish.key.as_deref();
        let event = publish
            .request
            .map_or(footprint::publish(&publish.rooms), |_| 0);
        let growth =
            Growth::Events(event + footprint::pins(pins, 1) + key.map_or(0, footprint::key));
        let identity = match scope {
            KeyScope::Identity(identity) => Some(&**identity),
            KeyScope::Server | KeyScope::Session(_) => None,
        };
        let admitted = self.admit(&publish.namespace, identity, growth);
        admitted.or_else(|refusal| self.is_retry(publish, scope).then_some(()).ok_or(refusal))
    }

    fn knows_key(&self, namespace: &str, scope: &KeyScope, key: &str) -> bool {
        let (scope, key) = (scope.clone(), key.into());
        let namespace = self.data.namespaces.get(namespace);
        namespace.is_some_and(|namespace| namespace.keys.get(&KeyName { scope, key }).is_some())
    }

    fn is_retry(&self, publish: &command::Publish, scope: &KeyScope) -> bool {
        let key = publish.key.as_deref();
        key.is_some_and(|key| self.knows_key(&publish.namespace, scope, key))
    }

    /// A retry is never out of order, because that would say that it was not written.
    fn check_order(&self, publish: &command::Publish, scope: &KeyScope) -> Result<(), Refusal> {
        let keys = &publish.after_keys;
        if keys.len() > AFTER_KEYS_MAX {
            return Err(Refusal::Limit);
        }
        let is_known = |key: &String| self.knows_key(&publish.namespace, scope, key);
        match keys.iter().all(is_known) || self.is_retry(publish, scope) {
            true => Ok(()),
            false => Err(Refusal::OutOfOrder),
        }
    }

    /// A handler emits in its client's scope. Without the mark, the client could use a predictable
    /// key first, and so suppress the handler's event.
    fn mark_handler_key(
        &self,
        publish: &mut command::Publish,
        scope: &KeyScope,
    ) -> Result<(), Refusal> {
        if self.data.log.replays(OldRule::SharedHandlerKeys) {
            return Ok(());
        }
        let is_shared = *scope != KeyScope::Server;
        match publish.key.as_mut().filter(|_| is_shared) {
            Some(key) if publish.by_server => key.insert(0, HANDLER_MARK),
            Some(key) if key.starts_with(HANDLER_MARK) => return Err(Refusal::Invalid),
            _ => {}
        }
        Ok(())
    }

    /// Rejects a retry of the server whose unknown key may have been forgotten. The server's keys
    /// leave in order, so an evicted one is older than all others, and leaves its queue full until
    /// it would have expired.
    fn check_age(&self, publish: &command::Publish, scope: &KeyScope) -> Result<(), Refusal> {
        let states_age = publish.age_ms > 0 && publish.key.is_some() && *scope == KeyScope::Server;
        if !states_age || self.is_retry(publish, scope) {
            return Ok(());
        }
        let age_ms = u64::from(publish.age_ms) + RETRY_TRANSIT_MS;
        let first_us = self.data.log.time_us().saturating_sub(age_ms * 1_000);
        let keys = self
            .data
            .namespaces
            .get(&publish.namespace)
            .map(|it| &it.keys);
        let evicted_until_us =
            keys.and_then(|it| it.server_evicted_until_us(self.data.settings.keys_max));
        match age_ms >= self.data.settings.key_window_ms || evicted_until_us >= Some(first_us) {
            true => Err(Refusal::KeyExpired),
            false => Ok(()),
        }
    }

    /// Checks the notice of a deletion. Returns the event's position if it has had a notice.
    fn check_notice(
        &self,
        publish: &command::Publish,
        offset: command::Offset,
    ) -> Result<Option<Position>, Refusal> {
        // A key could reject the notice after the deletion, and an ack request is not replayed.
        if publish.key.is_some() || publish.request.is_some() {
            return Err(Refusal::Invalid);
        }
        let event = self.deletable_event(&publish.namespace, offset)?;
        Ok((event.kind == EventKind::Announced).then_some(event.position))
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
            let Some(former) = &publish.former else {
                return Ok(KeyScope::Server);
            };
            let (id, identity) = (SocketId(bytes16(&former.id)?), former.identity.as_deref());
            self.data
                .access
                .check_token(identity, former.token.as_ref())?;
            return Ok(identity.map_or(KeyScope::Session(id), |it| KeyScope::Identity(it.into())));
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
fn payload_bytes(publish: &command::Publish) -> u64 {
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
    namespace: &mut NamespaceState,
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
