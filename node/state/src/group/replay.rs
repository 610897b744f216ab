//! Reads sequences of events page by page: a session's pending events, a room's history, and a
//! namespace's stream of events and lifecycle records. The pages hold positions; the payloads are
//! in the log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};

use super::StateView;
use crate::format::{wire_enum, wire_struct};
use crate::namespaces::NamespaceState;
use crate::records::{LifecycleKind, LifecycleRecord};
use crate::retention::EventMeta;
use crate::rooms::Track;
use crate::sessions::Session;

/// A page of the events that are pending for a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owed {
    /// The replayable events of the session's rooms, in ascending order, without duplicates. The
    /// reader must apply exclusions itself; see [`StateView::is_excepted`].
    pub positions: Vec<Position>,
    /// Where the next page starts. This page and earlier ones cover every pending event up to here.
    pub through: Position,
    /// A pending event after `after` was dropped, so a replay would have a gap. The transport must
    /// be closed; the following resume fails with `dropped`.
    pub lost: bool,
}

/// The part of a track that lies within one membership interval.
#[derive(Debug)]
pub(super) struct Run<'a> {
    track: &'a Track,
    index: usize,
    to: Option<Position>,
}

impl<'a> Run<'a> {
    /// Both bounds are exclusive.
    pub(super) fn new(track: &'a Track, from: Position, to: Option<Position>) -> Self {
        let index = track.index_after(from);
        Self { track, index, to }
    }

    fn peek(&self) -> Option<Position> {
        let position = self.track.get(self.index)?;
        self.to.is_none_or(|to| position < to).then_some(position)
    }
}

/// Where a history page starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryFrom {
    /// At the oldest retained event.
    Oldest,
    /// At the first event after this position.
    After(Position),
    /// At the last `n` retained events, even if an event between them was dropped. Otherwise one
    /// user's evicted event would hide all earlier events of the room. The page has no notices.
    Last(usize),
}

/// A page of a room's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryPage {
    /// The positions of the events, oldest first.
    pub positions: Vec<Position>,
    /// False if and only if an event of this room after the requested start was dropped. For
    /// `Last(n)`: if one of the last `n` events was dropped.
    pub complete: bool,
    /// True if the limit truncated the page.
    pub more: bool,
    /// Where the next page or a live subscription starts.
    pub through: Position,
}

/// Selects what a stream consumer receives from a namespace.
#[derive(Debug, Clone, Copy)]
pub struct FollowQuery<'a> {
    /// The namespace, with its leading slash.
    pub namespace: &'a str,
    /// Restricts the stream to these rooms. Empty means the whole namespace.
    pub rooms: &'a [String],
    /// Whether to include replayable events.
    pub events: bool,
    /// Whether to include lifecycle records.
    pub lifecycle: bool,
    /// The most events, and the most records, on one page.
    pub limit: usize,
    /// The most event bytes on one page, as charged by retention. The first event always fits.
    pub bytes_max: u64,
}

/// How far a stream consumer has read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowCursor {
    /// All events up to this position have been read. So have all records, except those at this
    /// position whose number is `record` or higher.
    pub after: Position,
    /// The number of the next record.
    record: u64,
}

wire_enum! { HistoryFrom { 0 => Oldest, 1 => After(position), 2 => Last(count) } }
wire_struct! { HistoryPage { positions, complete, more, through } }
wire_struct! { Owed { positions, through, lost } }
wire_struct! { FollowCursor { after, record } }

/// One item of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowItem {
    /// The event at this position in the log.
    Event(Position),
    /// A lifecycle record.
    Record(Arc<LifecycleRecord>),
}

/// The result of reading from a cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowPage {
    /// Items after the cursor were dropped or lost. Everything after this position is still
    /// retained.
    Gap(Position),
    /// The first items after the cursor, or all of them.
    Told {
        /// The items, in log order.
        items: Vec<FollowItem>,
        /// Where the next page begins.
        next: FollowCursor,
        /// Whether the next page has more items at the position of the last item.
        is_split: bool,
    },
}

/// The items that fit on a page, and the position of the last one if more follow.
struct PagePart<T> {
    items: Vec<T>,
    through: Option<Position>,
}

impl FollowItem {
    /// Returns the item's position in the log.
    #[must_use]
    pub fn position(&self) -> Position {
        match self {
            Self::Event(position) => *position,
            Self::Record(record) => record.position,
        }
    }
}

impl NamespaceState {
    /// Iterates over the events after a position: all of the namespace, or those published to one
    /// of the query's rooms.
    fn events_after(
        &self,
        query: &FollowQuery<'_>,
        after: Position,
    ) -> Box<dyn Iterator<Item = &EventMeta> + '_> {
        if query.rooms.is_empty() {
            return Box::new(self.events.readable_after(after));
        }
        let mut positions = BTreeSet::new();
        for room in query.rooms.iter().filter_map(|room| self.rooms.get(room)) {
            let first = room.track.index_after(after);
            let end = first.saturating_add(query.limit + 1).min(room.track.len());
            positions.extend((first..end).filter_map(|index| room.track.get(index)));
        }
        Box::new(positions.into_iter().filter_map(|at| self.events.get(at)))
    }
}

impl StateView {
    /// Returns at most `limit` pending events of a session after `after`. Returns `None` if the
    /// session is away or has another generation; the reader must then stop delivering.
    #[must_use]
    pub fn owed(
        &self,
        socket: &SocketId,
        generation: u64,
        after: Position,
        limit: usize,
    ) -> Option<Owed> {
        let session = self.sessions.get(socket)?;
        if session.generation != generation || !self.is_connected(session) {
            return None;
        }
        let namespace = self.namespaces.get(&session.namespace)?;
        let mut pending = merge_tracks(session, namespace, after, limit);
        if pending.positions.len() < limit {
            pending.through = self.position().max(after);
        }
        pending.lost = self.has_lost(session, namespace, after);
        Some(pending)
    }

    /// Whether the session was in one of these rooms at the position of a replayable event.
    #[must_use]
    pub fn is_excepted(
        &self,
        socket: &SocketId,
        except: &[impl AsRef<str>],
        position: Position,
    ) -> bool {
        let session = self.sessions.get(socket);
        session.is_some_and(|session| session.is_excepted(except, position))
    }

    /// Returns at most `limit` events of a room (docs/internals/design.md, "Reads"). A room that
    /// never existed gives an empty, complete page.
    #[must_use]
    pub fn room_events(
        &self,
        namespace: &str,
        room: &str,
        from: HistoryFrom,
        limit: usize,
    ) -> HistoryPage {
        let found = self.namespaces.get(namespace);
        let last_dropped = self.room_complete_after(namespace, room);
        let track = found
            .and_then(|namespace| namespace.rooms.get(room))
            .map(|room| &room.track);
        // A reader without a position has not seen the events that earlier notices name.
        let skips_notices = matches!(from, HistoryFrom::Last(_));
        let count_through = |last| match skips_notices {
            true => track.map_or(0, |track| track.counted_through(last)),
            false => track.map_or(0, |track| track.index_after(last)),
        };
        let get = |index| match skips_notices {
            true => track?.counted(index),
            false => track?.get(index),
        };
        let count = count_through(Position::MAX);
        let after = match from {
            HistoryFrom::Oldest => Position::ZERO,
            HistoryFrom::After(after) => after,
            HistoryFrom::Last(_) => Position::ZERO,
        };
        let complete = match from {
            HistoryFrom::Last(wanted) => {
                wanted <= count - count_through(last_dropped) || last_dropped == Position::ZERO
            }
            HistoryFrom::Oldest | HistoryFrom::After(_) => last_dropped <= after,
        };
        let hidden = found.map_or(Position::ZERO, |it| it.events.last_hidden(room));
        let first = count_through(after.max(hidden));
        let first = match from {
            HistoryFrom::Last(wanted) => count.saturating_sub(wanted).max(first),
            _ => first,
        };
        let end = count.min(first.saturating_add(limit));
        let positions: Vec<Position> = (first..end).filter_map(get).collect();
        let more = end < count;
        let through = if more {
            let before = || get(first.checked_sub(1)?);
            positions
                .last()
                .copied()
                .or_else(before)
                .unwrap_or(after)
                .max(after)
        } else {
            self.position().max(after)
        };
        HistoryPage {
            positions,
            complete,
            more,
            through,
        }
    }

    /// Returns the position after which no event of a room is missing.
    fn room_complete_after(&self, namespace: &str, room: &str) -> Position {
        let last_dropped = self.namespaces.complete_after(namespace, room);
        last_dropped.max(self.log.lost_before())
    }

    /// Returns the newest `limit` events of a room before a position. `more` says that older events
    /// are retained, and `through` is the `before` of the next page. The page has no notices,
    /// because they name even older events.
    #[must_use]
    pub fn room_events_before(
        &self,
        namespace: &str,
        room: &str,
        before: Position,
        limit: usize,
    ) -> HistoryPage {
        let found = self.namespaces.get(namespace);
        let last_dropped = self.room_complete_after(namespace, room);
        let track = found.and_then(|namespace| Some(&namespace.rooms.get(room)?.track));
        let hidden = found.map_or(Position::ZERO, |it| it.events.last_hidden(room));
        let mut older = track.into_iter().flat_map(|track| {
            let indexes = track.counted_through(hidden)..track.counted_through(before);
            indexes
                .rev()
                .filter_map(|index| track.counted(index))
                .filter(|at| *at != before)
        });
        let mut positions: Vec<Position> = older.by_ref().take(limit).collect();
        positions.reverse();
        let more = older.next().is_some();
        let through = positions.first().copied().unwrap_or(before);
        HistoryPage {
            through,
            positions,
            complete: last_dropped <= if more { through } else { Position::ZERO },
            more,
        }
    }

    /// Returns the cursor of a stream consumer that has read everything up to a position.
    #[must_use]
    pub fn follow_cursor(&self, after: Position) -> FollowCursor {
        let records = &self.records;
        let index = match after < records.complete_after() {
            // The consumer has missed at least the last dropped record.
            true => None,
            false => Some(self.records.count_through(after)),
        };
        let record = index.map_or(records.dropped().saturating_sub(1), |index| {
            records.dropped() + index as u64
        });
        FollowCursor { after, record }
    }

    /// Returns the cursor of a stream consumer that has read everything.
    pub(super) fn follow_end(&self) -> FollowCursor {
        FollowCursor {
            after: self.position(),
            record: self.records.dropped() + self.records.retained().len() as u64,
        }
    }

    /// Returns the next page of events and lifecycle records after the cursor, merged by position.
    #[must_use]
    pub fn follow_page(&self, query: &FollowQuery<'_>, cursor: FollowCursor) -> FollowPage {
        let complete_after = self.complete_after(query, cursor);
        if complete_after > cursor.after
            || cursor.record < self.records.dropped() && query.lifecycle
        {
            return FollowPage::Gap(complete_after.max(cursor.after));
        }
        let events = self.events_after(query, cursor.after);
        let records = self.records_from(query, cursor.record);
        let loss = Some(self.log.lost_before()).filter(|loss| cursor.after < *loss);
        let ends = [
            events.through,
            records.through,
            loss.map(Position::previous),
        ];
        let through = ends.into_iter().flatten().min();
        let through = through.unwrap_or(self.position());
        let mut items: Vec<FollowItem> = events.items.into_iter().map(FollowItem::Event).collect();
        let mut next = self.records.dropped() + self.records.count_through(through) as u64;
        let mut is_split = false;
        if records.through == Some(through)
            && let Some((extra, record)) = records.items.last()
        {
            // The last record is beyond the limit and belongs to the next page.
            is_split = record.position == through;
            next = next.min(*extra);
        }
        for (number, record) in records.items {
            if number < next {
                items.push(FollowItem::Record(record));
            }
        }
        items.retain(|item| item.position() <= through);
        if let Some(loss) = loss.filter(|_| items.is_empty()) {
            return FollowPage::Gap(loss);
        }
        items.sort_by_key(FollowItem::position);
        FollowPage::Told {
            items,
            next: FollowCursor {
                after: through,
                record: next,
            },
            is_split,
        }
    }

    /// Returns the position after which nothing that matches the query has been dropped.
    fn complete_after(&self, query: &FollowQuery<'_>, cursor: FollowCursor) -> Position {
        let mut complete_after = Position::ZERO;
        if query.events {
            let dropped = |room: &String| self.namespaces.complete_after(query.namespace, room);
            complete_after = match query.rooms {
                [] => self.floor(query.namespace),
                rooms => rooms.iter().map(dropped).max().unwrap_or_default(),
            };
        }
        if query.lifecycle && cursor.record < self.records.dropped() {
            complete_after = complete_after.max(self.records.complete_after());
        }
        complete_after
    }

    fn events_after(&self, query: &FollowQuery<'_>, after: Position) -> PagePart<Position> {
        let mut part = PagePart {
            items: Vec::new(),
            through: None,
        };
        let namespace = self.namespaces.get(query.namespace);
        let Some(namespace) = namespace.filter(|_| query.events) else {
            return part;
        };
        let mut bytes = 0;
        for event in namespace.events_after(query, after) {
            bytes += u64::from(event.bytes);
            let is_full = part.items.len() == query.limit || bytes > query.bytes_max;
            if is_full && !part.items.is_empty() {
                part.through = part.items.last().copied();
                break;
            }
            part.items.push(event.position);
        }
        part
    }

    /// Returns the matching records with their numbers. If more exist than the limit, one extra
    /// record is included.
    fn records_from(
        &self,
        query: &FollowQuery<'_>,
        next: u64,
    ) -> PagePart<(u64, Arc<LifecycleRecord>)> {
        let mut items = Vec::new();
        if query.lifecycle {
            let first = next.saturating_sub(self.records.dropped());
            let first = usize::try_from(first).unwrap_or(usize::MAX);
            items = match query.rooms {
                [] => self.records_of_namespace(query, first),
                rooms => self.records_of_rooms(query, rooms, first),
            };
        }
        let through = match items.len() > query.limit {
            true => items[..query.limit]
                .last()
                .map(|(_, record)| record.position),
            false => None,
        };
        PagePart { items, through }
    }

    fn records_of_namespace(
        &self,
        query: &FollowQuery<'_>,
        first: usize,
    ) -> Vec<(u64, Arc<LifecycleRecord>)> {
        let count = self.records.retained().len();
        let records = (first..count).map(|index| (index as u64, &self.records.retained()[index]));
        let matching = records.filter(|(_, record)| *record.info.namespace == *query.namespace);
        let matching = matching
            .map(|(index, record)| (self.records.dropped() + index, record.expand().into()));
        matching.take(query.limit + 1).collect()
    }

    /// Returns the records that concern any of the rooms. It scans backward from the newest record,
    /// because the state knows only the current room members.
    fn records_of_rooms(
        &self,
        query: &FollowQuery<'_>,
        rooms: &[String],
        first: usize,
    ) -> Vec<(u64, Arc<LifecycleRecord>)> {
        let rooms: BTreeSet<&str> = rooms.iter().map(String::as_str).collect();
        let own: BTreeSet<SocketId> = rooms.iter().filter_map(|r| SocketId::parse(r)).collect();
        let mut changed: BTreeMap<SocketId, BTreeMap<&str, bool>> = BTreeMap::new();
        let mut matching = Vec::new();
        for index in (first..self.records.retained().len()).rev() {
            let record = &self.records.retained()[index];
            if *record.info.namespace != *query.namespace {
                continue;
            }
            let concerns = match &record.kind {
                LifecycleKind::Joined { room } | LifecycleKind::Left { room } => {
                    let room = rooms.get(&**room);
                    if let Some(room) = room {
                        let was_in = matches!(record.kind, LifecycleKind::Left { .. });
                        changed
                            .entry(record.socket)
                            .or_default()
                            .insert(room, was_in);
                    }
                    room.is_some()
                }
                LifecycleKind::Away | LifecycleKind::Back | LifecycleKind::Updated => {
                    // A session of another namespace may have the id of one that has ended.
                    let session = self.sessions.get(&record.socket);
                    let session = session.filter(|of| of.namespace == record.info.namespace);
                    let later = changed.get(&record.socket);
                    rooms.iter().any(|room| {
                        let was_in = later.and_then(|later| later.get(room));
                        let is_in = || session.is_some_and(|session| session.is_in(room));
                        was_in.copied().unwrap_or_else(is_in)
                    })
                }
                _ => false,
            };
            if concerns || own.contains(&record.socket) {
                matching.push((self.records.dropped() + index as u64, record));
            }
        }
        let first = matching.into_iter().rev().take(query.limit + 1);
        first
            .map(|(number, record)| (number, record.expand().into()))
            .collect()
    }
}

pub(super) fn merge_tracks(
    session: &Session,
    namespace: &NamespaceState,
    after: Position,
    limit: usize,
) -> Owed {
    let after = after.max(session.connected_at);
    let mut runs: Vec<Run<'_>> = Vec::with_capacity(1 + session.open.len());
    let mut run = |track, from: Position, to| {
        let run = Run::new(track, after.max(from), to);
        if run.peek().is_some() {
            runs.push(run);
        }
    };
    run(namespace.rooms.broadcasts(), session.connected_at, None);
    for interval in &session.open {
        if let Some(room) = namespace.rooms.get(&interval.room) {
            run(&room.track, interval.from, None);
        }
    }
    for interval in session.closed.iter().filter(|interval| interval.to > after) {
        if let Some(room) = namespace.rooms.get(&interval.room) {
            run(&room.track, interval.from, Some(interval.to));
        }
    }
    let positions = merge_runs(runs, limit);
    let through = positions.last().copied().unwrap_or(after);
    Owed {
        positions,
        through,
        lost: false,
    }
}

/// Returns the first `limit` positions of the runs, in log order and without duplicates.
pub(super) fn merge_runs(mut runs: Vec<Run<'_>>, limit: usize) -> Vec<Position> {
    let heads = runs.iter().enumerate();
    let mut heap: BinaryHeap<Reverse<(Position, usize)>> = heads
        .filter_map(|(i, run)| Some(Reverse((run.peek()?, i))))
        .collect();
    let mut positions: Vec<Position> = Vec::new();
    while let Some(Reverse((position, i))) = heap.pop() {
        // An event for several rooms is in the track of each room.
        if positions.last() != Some(&position) {
            if positions.len() == limit {
                break;
            }
            positions.push(position);
        }
        runs[i].index += 1;
        if let Some(next) = runs[i].peek() {
            heap.push(Reverse((next, i)));
        }
    }
    positions
}
