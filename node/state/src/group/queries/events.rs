//! Queries of the positions of events. The payloads are in the log.

use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};
use roomcast_types::limits;

use crate::format::{wire_enum, wire_struct};
use crate::group::StateView;
use crate::group::publish::HANDLER_MARK;
use crate::group::replay::{
    FollowCursor, FollowItem, FollowPage, FollowQuery, HistoryFrom, HistoryPage, Owed, merge_tracks,
};
use crate::namespaces::NamespaceState;
use crate::retention::EventKind;
use crate::sessions::{ReplayPoint, Session};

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

impl StateView {
    /// Returns the position of the latest event, dropped or not, in any existing namespace.
    #[must_use]
    pub fn last_event(&self) -> Position {
        let last = |namespace: &NamespaceState| {
            namespace
                .events
                .newest()
                .unwrap_or_default()
                .max(namespace.events.low_water_mark())
        };
        self.namespaces.iter().map(last).max().unwrap_or_default()
    }

    /// Returns a namespace's low-water mark: the last event that has left retention or is hidden,
    /// or zero if none is known.
    #[must_use]
    pub fn floor(&self, namespace: &str) -> Position {
        self.namespaces.visible_after(namespace)
    }

    /// Whether an event can still be replayed.
    #[must_use]
    pub fn is_kept(&self, namespace: &str, position: Position) -> bool {
        let event = self
            .namespaces
            .get(namespace)
            .and_then(|it| it.events.get(position));
        event.is_some_and(|event| !event.is_deleted())
    }

    /// Returns the events published with an idempotency key, by any publisher, oldest first.
    #[must_use]
    pub fn events_of_key(&self, namespace: &str, key: &str) -> Vec<Position> {
        let namespace = self.namespaces.get(namespace).into_iter();
        let keys = namespace.flat_map(|namespace| namespace.keys.iter());
        let found = keys.filter(|(name, _)| name.key.trim_start_matches(HANDLER_MARK) == key);
        found.map(|(_, record)| record.first).collect()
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
            || self.needs_new_session(session, cursor)
    }
}

/// Finds the next page of a socket's replay. The result is `None` if the session is away or has
/// another generation.
#[derive(Debug, Clone, Copy)]
pub struct Replay {
    pub socket: SocketId,
    pub generation: u64,
    /// The socket has its events up to here.
    pub after: Position,
    /// How far the replay of the join directly after `after` has come, if there is such a join.
    pub within: ReplayPoint,
}

/// The result of [`Replay`]. All of it is read from one state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayPage {
    /// The session, whose past memberships decide which events exclude it.
    pub session: Arc<Session>,
    /// See [`StateView::owed`].
    pub pending: Owed,
    /// Set if a join directly after `after` replays events; see [`StateView::join_replay_page`].
    pub of_join: Option<Owed>,
}

wire_struct! { Replay { socket, generation, after, within } }
wire_struct! { ReplayPage { session, pending, of_join } }

impl Replay {
    pub(super) fn read(self, state: &StateView) -> Option<ReplayPage> {
        let limit = limits::REPLAY_PAGE_EVENTS;
        let pending = state.owed(&self.socket, self.generation, self.after, limit)?;
        let session = Arc::clone(state.sessions.get(&self.socket)?);
        let of_join = match session.next_join_replay(self.after) == Some(self.after.next()) {
            true => state.join_replay_page(&self.socket, self.within, limit),
            false => None,
        };
        Some(ReplayPage {
            session,
            pending,
            of_join,
        })
    }
}

/// Finds a retained or pinned event.
#[derive(Debug, Clone)]
pub struct FindEvent {
    pub namespace: Arc<str>,
    pub position: Position,
}

/// The result of [`FindEvent`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundEvent {
    /// The target rooms. Empty means the whole namespace.
    pub rooms: Vec<Arc<str>>,
    pub is_deleted: bool,
    /// Whether its deletion has had a notice.
    pub is_announced: bool,
}

wire_struct! { FindEvent { namespace, position } }
wire_struct! { FoundEvent { rooms, is_deleted, is_announced } }

impl FindEvent {
    pub(super) fn read(&self, state: &StateView) -> Option<FoundEvent> {
        let namespace = state.namespaces.get(&self.namespace)?;
        let event = namespace.events.get(self.position)?;
        Some(FoundEvent {
            rooms: event.rooms.iter().cloned().collect(),
            is_deleted: event.is_deleted(),
            is_announced: event.kind == EventKind::Announced,
        })
    }
}

/// Finds a page of [`StateView::room_events`].
#[derive(Debug, Clone)]
pub struct RoomHistory {
    pub namespace: Arc<str>,
    pub room: String,
    pub from: HistoryFrom,
    pub limit: usize,
}

wire_struct! { RoomHistory { namespace, room, from, limit } }

impl RoomHistory {
    pub(super) fn read(&self, state: &StateView) -> HistoryPage {
        state.room_events(&self.namespace, &self.room, self.from, self.limit)
    }
}

/// Finds a page of [`StateView::room_events_before`].
#[derive(Debug, Clone)]
pub struct HistoryBefore {
    pub namespace: Arc<str>,
    pub room: String,
    pub before: Position,
    pub limit: usize,
}

wire_struct! { HistoryBefore { namespace, room, before, limit } }

impl HistoryBefore {
    pub(super) fn read(&self, state: &StateView) -> HistoryPage {
        state.room_events_before(&self.namespace, &self.room, self.before, self.limit)
    }
}

/// Finds a page of [`StateView::follow_page`]. See [`FollowQuery`] for the fields.
#[derive(Debug, Clone)]
pub struct Stream {
    pub namespace: Arc<str>,
    pub rooms: Vec<String>,
    pub events: bool,
    pub lifecycle: bool,
    pub from: StreamFrom,
}

/// Where a page of a stream starts.
#[derive(Debug, Clone, Copy)]
pub enum StreamFrom {
    /// At the end of the log.
    Now,
    /// After everything at this position.
    After(Position),
    /// Where an earlier page ended.
    Cursor(FollowCursor),
}

/// The result of [`Stream`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamPage {
    /// Where the page starts. For a gap, it is where the stream continues.
    pub cursor: FollowCursor,
    pub page: FollowPage,
}

wire_struct! { Stream { namespace, rooms, events, lifecycle, from } }
wire_struct! { StreamPage { cursor, page } }
wire_enum! { StreamFrom { 0 => Now, 1 => After(position), 2 => Cursor(cursor) } }
wire_enum! { FollowItem { 0 => Event(position), 1 => Record(record) } }
wire_enum! { FollowPage { 0 => Gap(position), 1 => Told { items, next, is_split } } }

impl Stream {
    pub(super) fn read(&self, state: &StateView) -> StreamPage {
        let query = FollowQuery {
            namespace: &self.namespace,
            rooms: &self.rooms,
            events: self.events,
            lifecycle: self.lifecycle,
            limit: limits::FOLLOW_PAGE_MAX,
            bytes_max: limits::PAGE_BYTES_MAX as u64,
        };
        let cursor = match self.from {
            StreamFrom::Now => state.follow_cursor(state.position()),
            StreamFrom::After(position) => state.follow_cursor(position),
            StreamFrom::Cursor(cursor) => cursor,
        };
        let page = state.follow_page(&query, cursor);
        let cursor = match page {
            FollowPage::Gap(at) => state.follow_cursor(at),
            FollowPage::Told { .. } => cursor,
        };
        StreamPage { cursor, page }
    }
}
