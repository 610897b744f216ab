//! Queries of the positions of events. The payloads are in the log.

use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};
use roomcast_types::limits;

use crate::group::{
    FollowCursor, FollowItem, FollowPage, FollowQuery, GroupState, HistoryFrom, HistoryPage, Owed,
};
use crate::join_replays::ReplayPoint;
use crate::session::Session;
use crate::wire::{wire_enum, wire_struct};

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
    /// See [`GroupState::owed`].
    pub pending: Owed,
    /// Set if a join directly after `after` replays events; see [`GroupState::join_replay_page`].
    pub of_join: Option<Owed>,
}

wire_struct! { Replay { socket, generation, after, within } }
wire_struct! { ReplayPage { session, pending, of_join } }

impl Replay {
    pub(super) fn read(self, state: &GroupState) -> Option<ReplayPage> {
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

/// Finds a page of [`GroupState::room_events`].
#[derive(Debug, Clone)]
pub struct History {
    pub namespace: Arc<str>,
    pub room: String,
    pub from: HistoryFrom,
    pub limit: usize,
}

wire_struct! { History { namespace, room, from, limit } }

impl History {
    pub(super) fn read(&self, state: &GroupState) -> HistoryPage {
        state.room_events(&self.namespace, &self.room, self.from, self.limit)
    }
}

/// Finds a page of [`GroupState::room_events_before`].
#[derive(Debug, Clone)]
pub struct HistoryBefore {
    pub namespace: Arc<str>,
    pub room: String,
    pub before: Position,
    pub limit: usize,
}

wire_struct! { HistoryBefore { namespace, room, before, limit } }

impl HistoryBefore {
    pub(super) fn read(&self, state: &GroupState) -> HistoryPage {
        state.room_events_before(&self.namespace, &self.room, self.before, self.limit)
    }
}

/// Finds a page of [`GroupState::follow_page`]. See [`FollowQuery`] for the fields.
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
    pub(super) fn read(&self, state: &GroupState) -> StreamPage {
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
