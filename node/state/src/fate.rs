//! What an event is to a session, for whoever asks why it did not arrive; and what else is told of
//! either.

use std::sync::Arc;

use super::group::GroupState;
use super::owed::merge;
use super::records::{KeptRecord, LifecycleRecord};
use super::session::Session;
use roomcast_core::ids::{NodeId, Position};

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
        let ids = self.identified.of_identity_in(identity, namespace);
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
        self.namespaces.get(namespace).is_some_and(|namespace| {
            let events = &namespace.events;
            let found = events.binary_search_by(|event| event.position.cmp(&position));
            found.is_ok() || namespace.spared.contains_key(&position)
        })
    }

    /// Counts, up to `limit`, the events addressed to a session after a position. Events that
    /// exclude the session are counted too.
    #[must_use]
    pub fn owed_count(&self, session: &Session, after: Position, limit: usize) -> usize {
        let namespace = self.namespaces.get(&session.namespace);
        namespace.map_or(0, |namespace| {
            merge(session, namespace, after, limit).positions.len()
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
        let since_ms = match self.written.0 {
            0 => 0,
            written => now_ms.saturating_sub(written),
        };
        self.log_time_us
            .saturating_add(since_ms.saturating_mul(1000))
    }

    /// Iterates over the retained lifecycle records, in log order.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = LifecycleRecord> {
        self.records.kept.iter().map(KeptRecord::whole)
    }

    /// Iterates over all sessions, including away ones, in order of id.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.values().map(AsRef::as_ref)
    }

    /// Returns the size of each namespace.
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
