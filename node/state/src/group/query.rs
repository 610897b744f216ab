//! Read-only queries of the state: sessions, rooms, members, counts, and the entries that the log
//! must keep.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_proto::command::{Omitted, Publish};
use roomcast_proto::omitted::omit;
use roomcast_types::ids::{GroupId, Incarnation, NodeId, Position, SocketId};

use super::replay::merge_tracks;
use super::rooms::payload_bytes;
use super::{GivenNode, GroupState};
use crate::idempotency::body_digest;
use crate::members::Members;
use crate::namespace::Namespace;
use crate::recipients::Recipients;
use crate::records::{CompactRecord, LifecycleRecord};
use crate::room::Room;
use crate::session::Session;
use crate::settings::Settings;

/// Which members to list.
#[derive(Debug, Clone, Copy)]
pub struct MembersQuery<'a> {
    /// The namespace, with its leading slash.
    pub namespace: &'a str,
    /// The room, or `None` for the whole namespace.
    pub room: Option<&'a str>,
    /// Only ids after this one.
    pub after: Option<SocketId>,
    /// The most members to return; 0 returns only the count.
    pub limit: usize,
    /// Whether to include away sessions.
    pub include_away: bool,
}

/// A page of members, sorted by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembersPage {
    /// The number of matching members on all pages.
    pub count: usize,
    /// The members on this page.
    pub members: Vec<Member>,
    /// The value of `after` for the next page, if there is one.
    pub next: Option<SocketId>,
}

/// One member of a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The socket's id.
    pub id: SocketId,
    /// True if connected; false if away and still able to resume.
    pub connected: bool,
    /// When the session last connected or went away, in Unix milliseconds of the leader's clock.
    pub since_ms: u64,
    /// The authenticated identity, if any.
    pub identity: Option<Arc<str>>,
    /// The session's data: JSON, or empty.
    pub data: Bytes,
}

/// The location and size of a replayable event in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Payload {
    /// The event's position.
    pub position: Position,
    /// The approximate size of its operation in the log.
    pub bytes: u64,
}

/// The size of a group's state, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Connected sessions.
    pub connected: usize,
    /// Away sessions.
    pub away: usize,
    /// Namespaces.
    pub namespaces: usize,
    /// Rooms, including the sockets' private rooms.
    pub rooms: usize,
    /// Replayable events.
    pub events: usize,
    /// The bytes that retention charges for those events.
    pub event_bytes: u64,
    /// Idempotency keys.
    pub keys: usize,
    /// Durable subscribers.
    pub subscribers: usize,
    /// Replayable events that have left retention and are pinned for durable subscribers.
    pub spared: usize,
}

/// Whether an event is addressed to a session of its namespace, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// The event is addressed to the session.
    Owed {
        /// Whether the client is known to have received it.
        acknowledged: bool,
    },
    /// The session connected after the event.
    Early,
    /// The session was in this room, which the event excludes.
    Excepted(Arc<str>),
    /// The session was in none of the target rooms; it joined this one later.
    JoinedLater(Arc<str>),
    /// The session was in none of the target rooms; it had already left this one.
    LeftBefore(Arc<str>),
    /// The session was in none of the target rooms, as far as the state knows.
    Elsewhere,
}

/// The size of one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceCounts {
    /// The namespace's name.
    pub name: Arc<str>,
    /// Connected sessions.
    pub connected: usize,
    /// Sessions that are away and can still resume.
    pub away: usize,
    /// Rooms, excluding the sockets' private rooms.
    pub rooms: usize,
    /// Events that can be replayed.
    pub events: usize,
    /// The bytes that retention charges for those events.
    pub event_bytes: u64,
}

impl GroupState {
    /// Returns the end of the last applied entry. The state reflects every event up to this
    /// position.
    #[must_use]
    pub fn position(&self) -> Position {
        Position::new(self.index, u32::MAX)
    }

    /// Returns the log's epoch, once bootstrapped. A restored log has none until its first leader
    /// chooses one.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        let identity = self.identity.as_ref()?;
        (!self.lineage.awaits_epoch).then_some(identity.epoch)
    }

    /// Returns this group's id, once bootstrapped.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.identity.as_ref().map(|identity| identity.group)
    }

    /// Returns the group of a bucket, once bootstrapped; see [`crate::bucket_of`].
    #[must_use]
    pub fn group_of_bucket(&self, bucket: u32) -> Option<GroupId> {
        self.identity.as_ref()?.table.get(bucket as usize).copied()
    }

    /// Returns the settings in effect.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the feature level that all members are known to support.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// Returns the log time, in microseconds.
    #[must_use]
    pub fn log_time_us(&self) -> u64 {
        self.log_time_us
    }

    /// Returns the log time of the next timer, in microseconds. If nothing is written by then, the
    /// leader writes a tick.
    #[must_use]
    pub fn next_due(&self) -> Option<u64> {
        let due = [self.timers.next_due_us(), self.drop_checks.next_due_us()];
        let backlog = (!self.backlog.is_empty()).then_some(self.log_time_us);
        due.into_iter().flatten().chain(backlog).min()
    }

    /// Whether the last entry has left work that was due. The leader then writes further ticks.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.next_due().is_some_and(|due| due <= self.log_time_us)
    }

    /// Returns a session, connected or away.
    #[must_use]
    pub fn session_by_id(&self, id: &SocketId) -> Option<&Session> {
        self.sessions.get(id).map(AsRef::as_ref)
    }

    /// Returns the registered incarnations with their nodes.
    #[must_use]
    pub fn producer_incarnations(&self) -> Vec<(NodeId, Incarnation)> {
        self.producers
            .values()
            .map(|producer| (producer.node, producer.incarnation))
            .collect()
    }

    /// Iterates over the registered gateways, with their addresses and their number of sessions in
    /// this group.
    pub fn gateways(&self) -> impl Iterator<Item = (NodeId, &Arc<str>, usize)> {
        self.producers.values().filter_map(|producer| {
            let address = producer.gateway.as_ref()?;
            Some((producer.node, address, producer.sessions.len()))
        })
    }

    /// Returns the connected sessions of an incarnation, sorted by id.
    #[must_use]
    pub fn sessions_of(&self, incarnation: Incarnation) -> Vec<SocketId> {
        let producer = self.producers.get(&incarnation);
        producer.map_or(Vec::new(), |producer| {
            producer.sessions.iter().copied().collect()
        })
    }

    /// Returns the sequence number of the last applied batch of a registered incarnation.
    #[must_use]
    pub fn producer_sequence(&self, incarnation: Incarnation) -> Option<u64> {
        self.producers
            .get(&incarnation)
            .map(|producer| producer.sequence)
    }

    /// Counts the connected sessions.
    #[must_use]
    pub fn connected_count(&self) -> usize {
        self.producers
            .values()
            .map(|producer| producer.sessions.len())
            .sum()
    }

    /// Counts the sessions that are away.
    #[must_use]
    pub fn away_count(&self) -> usize {
        self.sessions.len() - self.connected_count()
    }

    /// Returns the names of the namespaces that have connected or away sessions, sorted.
    #[must_use]
    pub fn inhabited(&self) -> Vec<Arc<str>> {
        let namespaces = self.namespaces.values();
        let inhabited = namespaces.filter(|namespace| !namespace.sessions.is_empty());
        inhabited
            .map(|namespace| Arc::clone(&namespace.name))
            .collect()
    }

    /// Returns the size of the state.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts {
            connected: self.connected_count(),
            away: self.away_count(),
            namespaces: self.namespaces.len(),
            ..Counts::default()
        };
        for namespace in self.namespaces.values() {
            counts.rooms += namespace.rooms.len();
            counts.events += namespace.readable_count();
            counts.event_bytes += namespace.events.bytes() + namespace.pinned_bytes;
            counts.spared += namespace.pinned.len();
            counts.subscribers += namespace.subscribers.by_name.len();
            counts.keys += namespace.keys.len();
        }
        counts
    }

    /// Returns the first entry that holds a replayable payload, if any. The log may purge earlier
    /// entries.
    #[must_use]
    pub fn first_needed_index(&self) -> Option<u64> {
        let oldest = self
            .namespaces
            .values()
            .filter_map(|namespace| namespace.readable_events().next());
        oldest.map(|event| event.position.index).min()
    }

    /// Returns the replayable events in a range of entries, in log order.
    #[must_use]
    pub fn payloads(&self, indexes: RangeInclusive<u64>) -> Vec<Payload> {
        let first = Position::new(*indexes.start(), 0);
        let last = Position::new(*indexes.end(), u32::MAX);
        let mut payloads = Vec::new();
        for namespace in self.namespaces.values() {
            let pinned = namespace.pinned.range(first..=last);
            let pinned = pinned.map(|(_, pinned)| &pinned.event);
            let retained = namespace.events.starting_at(first);
            let retained = retained.take_while(|event| event.position <= last);
            let events = pinned.chain(retained).filter(|event| !event.is_deleted);
            payloads.extend(events.map(|event| Payload {
                position: event.position,
                bytes: event.logged_bytes(&namespace.name),
            }));
        }
        payloads.sort_unstable_by_key(|payload| payload.position);
        payloads
    }

    /// Returns the entries that hold a replayable payload, in ascending order.
    #[must_use]
    pub fn needed_entries(&self) -> Vec<u64> {
        let events = self.namespaces.values().flat_map(|it| it.readable_events());
        let mut needed: Vec<u64> = events.map(|event| event.position.index).collect();
        needed.sort_unstable();
        needed.dedup();
        needed
    }

    /// Returns the position of the latest event, dropped or not, in any existing namespace.
    #[must_use]
    pub fn last_event(&self) -> Position {
        let last = |namespace: &Arc<Namespace>| {
            namespace
                .newest()
                .unwrap_or_default()
                .max(namespace.low_water_mark)
        };
        self.namespaces.values().map(last).max().unwrap_or_default()
    }

    /// Returns a namespace's low-water mark: the last event that has left retention, or zero if
    /// none is known.
    #[must_use]
    pub fn floor(&self, namespace: &str) -> Position {
        match self.namespaces.get(namespace) {
            Some(namespace) => namespace.low_water_mark,
            None => self.tombstones.last_dropped(namespace),
        }
    }

    /// Returns a page of a room's members, sorted by id.
    #[must_use]
    pub fn members(&self, query: &MembersQuery<'_>) -> MembersPage {
        let mut page = MembersPage {
            count: 0,
            members: Vec::new(),
            next: None,
        };
        let Some(ids) = self.member_ids(query.namespace, query.room) else {
            return page;
        };
        let listed = |id: &SocketId| {
            let session = self.sessions.get(id)?;
            (query.include_away || self.is_connected(session)).then_some(session)
        };
        page.count = match query.include_away {
            true => ids.len(),
            false => self.count_connected(query.namespace, query.room),
        };
        if query.limit == 0 {
            return page;
        }
        for session in ids.after(query.after).filter_map(listed) {
            if page.members.len() == query.limit {
                page.next = page.members.last().map(|member| member.id);
                break;
            }
            page.members.push(self.as_member(session));
        }
        page
    }

    /// Returns a session as an entry of a member list.
    #[must_use]
    pub fn as_member(&self, session: &Session) -> Member {
        Member {
            connected: self.is_connected(session),
            ..session.as_member()
        }
    }

    /// Counts the connected members of a room or a namespace. It visits them only in a private
    /// room, and while a detach is being swept.
    fn count_connected(&self, namespace: &str, room: Option<&str>) -> usize {
        let sets = match room {
            None => self
                .namespaces
                .get(namespace)
                .map(|it| (&it.sessions, &it.away)),
            Some(room) => {
                let room = self.room(namespace, room).filter(|room| !room.private);
                room.map(|room| (&room.members, &room.away))
            }
        };
        match sets.filter(|_| self.backlog.detached.is_empty()) {
            Some((all, away)) => all.len() - away.len(),
            None => self
                .recipients(namespace, room.as_slice(), &[""; 0])
                .iter()
                .count(),
        }
    }

    /// Captures the connected sockets among [`GroupState::targets`].
    pub(super) fn recipients(
        &self,
        namespace: &str,
        rooms: &[impl AsRef<str>],
        except: &[impl AsRef<str>],
    ) -> Recipients {
        let Some(namespace) = self.namespaces.get(namespace) else {
            return Recipients::default();
        };
        let members = |room: &str| Some(namespace.rooms.get(room)?.members.clone());
        let everyone = rooms.is_empty().then(|| namespace.sessions.clone());
        let targets = rooms.iter().filter_map(|room| members(room.as_ref()));
        let orphans = self.backlog.detached.values().map(|(_, of)| &of.sessions);
        Recipients {
            targets: targets.chain(everyone).collect(),
            except: except
                .iter()
                .filter_map(|it| members(it.as_ref()))
                .collect(),
            absent: orphans.chain([&namespace.away]).cloned().collect(),
        }
    }

    /// Returns the connected sockets among [`GroupState::targets`].
    #[must_use]
    pub fn connected_members(
        &self,
        namespace: &str,
        rooms: &[impl AsRef<str>],
        except: &[impl AsRef<str>],
    ) -> Vec<SocketId> {
        self.recipients(namespace, rooms, except).to_vec()
    }

    /// Returns the sessions, connected or away, that are in any of `rooms` and in none of `except`,
    /// sorted by id. Empty `rooms` selects the whole namespace.
    #[must_use]
    pub fn targets(
        &self,
        namespace: &str,
        rooms: &[impl AsRef<str>],
        except: &[impl AsRef<str>],
    ) -> Vec<&Session> {
        let mut found: BTreeSet<SocketId> = BTreeSet::new();
        if rooms.is_empty() {
            found.extend(
                self.member_ids(namespace, None)
                    .into_iter()
                    .flat_map(Members::iter),
            );
        }
        for room in rooms {
            found.extend(
                self.member_ids(namespace, Some(room.as_ref()))
                    .into_iter()
                    .flat_map(Members::iter),
            );
        }
        let sessions = found.iter().filter_map(|id| self.session_by_id(id));
        let is_excluded =
            |session: &&Session| except.iter().any(|room| session.is_in(room.as_ref()));
        sessions.filter(|session| !is_excluded(session)).collect()
    }

    /// Counts a namespace's rooms, excluding the sockets' private rooms.
    #[must_use]
    pub fn room_count(&self, namespace: &str) -> usize {
        let namespace = self.namespaces.get(namespace);
        namespace.map_or(0, |of| of.rooms.len().saturating_sub(of.sessions.len()))
    }

    /// Whether a room has members or retained events.
    #[must_use]
    pub fn is_room(&self, namespace: &str, room: &str) -> bool {
        self.room(namespace, room).is_some()
    }

    pub(super) fn member_ids(&self, namespace: &str, room: Option<&str>) -> Option<&Members> {
        let namespace = self.namespaces.get(namespace)?;
        match room {
            None => Some(&namespace.sessions),
            Some(room) => namespace.rooms.get(room).map(|room| &room.members),
        }
    }

    /// Whether a room is the private room of a session. It may outlive the session while its events
    /// are retained.
    pub fn is_private(&self, namespace: &str, room: &str) -> bool {
        self.room(namespace, room).is_some_and(|room| room.private)
    }

    fn room(&self, namespace: &str, room: &str) -> Option<&Room> {
        self.namespaces.get(namespace)?.rooms.get(room)
    }

    /// Returns a page of [`GroupState::targets`]: at most `limit` sessions after the id `after`.
    #[must_use]
    pub fn targets_page(
        &self,
        namespace: &str,
        (rooms, except): (&[impl AsRef<str>], &[impl AsRef<str>]),
        after: Option<SocketId>,
        limit: usize,
    ) -> Vec<&Session> {
        self.search_targets(namespace, (rooms, except), "", after, limit)
    }

    /// Like [`GroupState::targets_page`], but only sessions whose id or identity contains `search`,
    /// ignoring case.
    #[must_use]
    pub fn search_targets(
        &self,
        namespace: &str,
        (rooms, except): (&[impl AsRef<str>], &[impl AsRef<str>]),
        search: &str,
        after: Option<SocketId>,
        limit: usize,
    ) -> Vec<&Session> {
        let search = search.to_lowercase();
        let matching = |id: &SocketId| {
            let session = self.session_by_id(id)?;
            let is_excluded = except.iter().any(|room| session.is_in(room.as_ref()));
            (!is_excluded && matches_search(session, &search)).then_some(session)
        };
        let whole_namespace = rooms.is_empty().then_some(None);
        let named = rooms.iter().map(|room| Some(room.as_ref()));
        // The page is a subset of the first `limit` matches of each room.
        let mut found: BTreeMap<SocketId, &Session> = BTreeMap::new();
        for room in whole_namespace.into_iter().chain(named) {
            let ids = self.member_ids(namespace, room).into_iter();
            let ids = ids.flat_map(|ids| ids.after(after));
            let sessions = ids.filter_map(matching).take(limit);
            found.extend(sessions.map(|session| (session.id, session)));
        }
        found.into_values().take(limit).collect()
    }

    /// Returns at most `limit` non-empty rooms after the name `after`, with their member counts,
    /// sorted by name. The sockets' private rooms are excluded.
    #[must_use]
    pub fn rooms(
        &self,
        namespace: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(Arc<str>, usize)> {
        self.search_rooms(namespace, "", after, limit)
    }

    /// Like [`GroupState::rooms`], but only rooms whose name contains `search`, ignoring case.
    #[must_use]
    pub fn search_rooms(
        &self,
        namespace: &str,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(Arc<str>, usize)> {
        let search = search.to_lowercase();
        let Some(namespace) = self.namespaces.get(namespace) else {
            return Vec::new();
        };
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rooms = namespace.rooms.range::<_, str>((start, Bound::Unbounded));
        let shown = rooms.filter(|(_, room)| !room.private && !room.members.is_empty());
        let found = shown.filter(|(name, _)| contains_ignore_case(name, &search));
        let counted = found.map(|(name, room)| (Arc::clone(name), room.members.len()));
        counted.take(limit).collect()
    }

    /// Explains whether an event at `position`, sent to `rooms` and excluding `except`, is
    /// addressed to a session.
    #[must_use]
    pub fn fate(
        &self,
        session: &Session,
        position: Position,
        rooms: &[Arc<str>],
        except: &[Arc<str>],
    ) -> Fate {
        if position <= session.connected_at {
            return Fate::Early;
        }
        let was_in = |room: &&Arc<str>| session.was_in(room, position);
        if let Some(room) = except.iter().find(was_in) {
            return Fate::Excepted(Arc::clone(room));
        }
        if rooms.is_empty() || rooms.iter().any(|room| was_in(&room)) {
            let cursor = self.cursor(&session.id);
            let acknowledged = cursor.is_some_and(|cursor| position <= cursor);
            return Fate::Owed { acknowledged };
        }
        let memberships = session.closed.iter();
        let left = memberships
            .rev()
            .find(|closed| rooms.contains(&closed.room));
        match (rooms.iter().find(|room| session.is_in(room)), left) {
            (_, Some(closed)) if closed.to <= position => {
                Fate::LeftBefore(Arc::clone(&closed.room))
            }
            (Some(room), _) => Fate::JoinedLater(Arc::clone(room)),
            (None, Some(closed)) => Fate::JoinedLater(Arc::clone(&closed.room)),
            (None, None) => Fate::Elsewhere,
        }
    }

    /// Iterates over an identity's sessions in a namespace, oldest first.
    pub fn sessions_of_identity(
        &self,
        namespace: &str,
        identity: &str,
    ) -> impl Iterator<Item = &Session> {
        let ids = self.session_index.of_identity_in(identity, namespace);
        ids.filter_map(|id| self.session_by_id(&id))
    }

    /// Returns the node that holds or last held a session's connection, or `None` if that
    /// incarnation was detached.
    #[must_use]
    pub fn node_of(&self, session: &Session) -> Option<NodeId> {
        let producer = self.producers.get(&session.owner)?;
        Some(producer.node)
    }

    /// Returns the events published with an idempotency key, by any publisher, oldest first.
    #[must_use]
    pub fn events_of_key(&self, namespace: &str, key: &str) -> Vec<Position> {
        let namespace = self.namespaces.get(namespace).into_iter();
        let keys = namespace.flat_map(|namespace| namespace.keys.iter());
        let found = keys.filter(|(name, _)| *name.key == *key);
        found.map(|(_, record)| record.first).collect()
    }

    /// Whether an event can still be replayed.
    #[must_use]
    pub fn is_kept(&self, namespace: &str, position: Position) -> bool {
        let event = self
            .namespaces
            .get(namespace)
            .and_then(|it| it.event(position));
        event.is_some_and(|event| !event.is_deleted)
    }

    /// Counts, up to `limit`, the events addressed to a session after a position. Events that
    /// exclude the session are counted too.
    #[must_use]
    pub fn owed_count(&self, session: &Session, after: Position, limit: usize) -> usize {
        let namespace = self.namespaces.get(&session.namespace);
        namespace.map_or(0, |namespace| {
            merge_tracks(session, namespace, after, limit)
                .positions
                .len()
        })
    }

    /// Whether an unacknowledged event of a session was dropped, so that its client will have to
    /// start a new session.
    #[must_use]
    pub fn is_lost(&self, session: &Session) -> bool {
        let namespace = self.namespaces.get(&session.namespace);
        let cursor = self.cursor(&session.id).unwrap_or_default();
        namespace.is_some_and(|namespace| self.has_lost(session, namespace, cursor))
    }

    /// Estimates the log time at wall-clock time `now_ms`. Log time itself does not advance while
    /// the log is idle.
    #[must_use]
    pub fn log_time_at(&self, now_ms: u64) -> u64 {
        let since_ms = match self.wall_clock.0 {
            0 => 0,
            wall_clock => now_ms.saturating_sub(wall_clock),
        };
        self.log_time_us
            .saturating_add(since_ms.saturating_mul(1000))
    }

    /// Iterates over the retained lifecycle records, in log order.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = LifecycleRecord> {
        self.records.retained.iter().map(CompactRecord::expand)
    }

    /// Iterates over all sessions, including away ones, in order of id.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.values().map(AsRef::as_ref)
    }

    /// Returns the size of each namespace.
    pub fn namespace_counts(&self) -> impl Iterator<Item = NamespaceCounts> {
        self.namespaces.values().map(|namespace| {
            let sessions = namespace.sessions.len();
            let connected = self.count_connected(&namespace.name, None);
            NamespaceCounts {
                name: Arc::clone(&namespace.name),
                connected,
                away: sessions - connected,
                rooms: namespace.rooms.len().saturating_sub(sessions),
                events: namespace.readable_count(),
                event_bytes: namespace.events.bytes() + namespace.pinned_bytes,
            }
        })
    }

    /// Counts the retained lifecycle records.
    #[must_use]
    pub fn record_count(&self) -> usize {
        self.records.retained.len()
    }

    /// Counts the revocations in effect.
    #[must_use]
    pub fn revocation_count(&self) -> usize {
        self.revocations.len()
    }

    /// Whether a token of this identity was revoked.
    #[must_use]
    pub fn is_revoked(&self, identity: Option<&str>, token: &command::Token) -> bool {
        self.check_token(identity, Some(token)).is_err()
    }

    /// Returns the last assigned node id.
    #[must_use]
    pub fn given_node(&self) -> GivenNode {
        self.assigned_node
    }

    /// Rewrites an entry for a gateway, omitting the payloads of events for which the gateway has
    /// no socket. Returns `None` if the entry is to be sent unchanged.
    ///
    /// This state may be newer than the entry. If that omits a payload that the gateway needs, the
    /// gateway reads it from another node. Operations smaller than `bytes_min` are not inspected.
    #[must_use]
    pub fn for_gateway(&self, node: NodeId, entry: &Bytes, bytes_min: usize) -> Option<Bytes> {
        omit(entry, bytes_min, |publish| {
            let gateways = self.routes.gateways(&publish.namespace, &publish.rooms);
            // A broadcast with acknowledgements cannot be read from a log later.
            let is_needed = publish.request.is_some() || gateways.contains(&node);
            (!is_needed).then(|| describe_omitted(publish))
        })
    }
}

fn matches_search(session: &Session, search: &str) -> bool {
    let by_identity = || {
        let identity = session.identity.as_deref();
        identity.is_some_and(|identity| contains_ignore_case(identity, search))
    };
    search.is_empty() || by_identity() || contains_ignore_case(&session.id.to_string(), search)
}

/// Whether `name` contains `search`, ignoring case. `search` must be lowercase.
fn contains_ignore_case(name: &str, search: &str) -> bool {
    search.is_empty() || name.to_lowercase().contains(search)
}

fn describe_omitted(publish: &Publish) -> Omitted {
    let digest = publish.key.as_ref().map(|_| body_digest(publish));
    Omitted {
        bytes: u32::try_from(payload_bytes(publish)).unwrap_or(u32::MAX),
        digest: digest.map_or(Bytes::new(), |digest| {
            Bytes::copy_from_slice(&digest.to_be_bytes())
        }),
    }
}
