//! What an event is to a session, for whoever asks why it did not arrive; and what else is told of
//! either.

use std::sync::Arc;

use super::group::GroupState;
use super::owed::merge;
use super::records::{KeptRecord, LifecycleRecord};
use super::session::Session;
use roomcast_core::ids::{NodeId, Position};

/// What an event of its namespace is to a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// It is owed to the session.
    Owed {
        /// Its client surely has it.
        acknowledged: bool,
    },
    /// The session began behind it.
    Early,
    /// The session was in a room that the event leaves out.
    Excepted(Arc<str>),
    /// The session was in none of its rooms: it joined this one behind it.
    JoinedLater(Arc<str>),
    /// The session was in none of its rooms: it had left this one before.
    LeftBefore(Arc<str>),
    /// The session was in none of its rooms, as far as is known.
    Elsewhere,
}

/// How much there is of a namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceCounts {
    /// Its name.
    pub name: Arc<str>,
    /// Connected sessions.
    pub connected: usize,
    /// Sessions whose resume window runs.
    pub away: usize,
    /// Rooms, those of sockets left out.
    pub rooms: usize,
    /// Events that can be replayed.
    pub events: usize,
    /// Their bytes, as they are charged.
    pub event_bytes: u64,
}

impl GroupState {
    /// What an event at `position`, to these rooms without those, is to a session.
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

    /// The sessions of an identity in a namespace, the oldest first.
    pub fn sessions_of_identity(
        &self,
        namespace: &str,
        identity: &str,
    ) -> impl Iterator<Item = &Session> {
        let ids = self.identified.of_identity_in(identity, namespace);
        ids.filter_map(|id| self.session_by_id(&id))
    }

    /// The node that has a session's connection, or had it last; `None` when it is gone.
    #[must_use]
    pub fn node_of(&self, session: &Session) -> Option<NodeId> {
        let producer = self.producers.get(&session.owner)?;
        Some(producer.node)
    }

    /// The events that were published with a key, whoever did, oldest first.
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
        self.namespaces.get(namespace).is_some_and(|namespace| {
            let events = &namespace.events;
            let found = events.binary_search_by(|event| event.position.cmp(&position));
            found.is_ok() || namespace.spared.contains_key(&position)
        })
    }

    /// How many events a session is owed after a position, counted up to `limit`; those that leave
    /// it out are counted, too.
    #[must_use]
    pub fn owed_count(&self, session: &Session, after: Position, limit: usize) -> usize {
        let namespace = self.namespaces.get(&session.namespace);
        namespace.map_or(0, |namespace| {
            merge(session, namespace, after, limit).positions.len()
        })
    }

    /// Whether something that a session is owed is not kept any more: its client will begin anew.
    #[must_use]
    pub fn is_lost(&self, session: &Session) -> bool {
        let namespace = self.namespaces.get(&session.namespace);
        let cursor = self.cursor(&session.id).unwrap_or_default();
        namespace.is_some_and(|namespace| self.has_lost(session, namespace, cursor))
    }

    /// The log time that goes with a wall clock: it stands still in a log that nobody writes to.
    #[must_use]
    pub fn log_time_at(&self, now_ms: u64) -> u64 {
        let since_ms = match self.written.0 {
            0 => 0,
            written => now_ms.saturating_sub(written),
        };
        self.log_time_us
            .saturating_add(since_ms.saturating_mul(1000))
    }

    /// What became of sessions, as far as it is kept, in the log's order.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = LifecycleRecord> {
        self.records.kept.iter().map(KeptRecord::whole)
    }

    /// All sessions, away ones too, by id.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.values().map(AsRef::as_ref)
    }

    /// How much there is of each namespace.
    pub fn namespace_counts(&self) -> impl Iterator<Item = NamespaceCounts> {
        self.namespaces.values().map(|namespace| {
            let sessions = namespace.sessions.len();
            let ids = namespace.sessions.iter();
            let connected = ids.filter_map(|id| self.session_by_id(id));
            let connected = connected.filter(|session| session.is_connected()).count();
            NamespaceCounts {
                name: Arc::clone(&namespace.name),
                connected,
                away: sessions - connected,
                rooms: namespace.rooms.len().saturating_sub(sessions),
                events: namespace.events.len() + namespace.spared.len(),
                event_bytes: namespace.bytes + namespace.spared_bytes,
            }
        })
    }
}
