//! Reads a room's history in pages, forward or backward.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_cluster::{MetaView, Wait};
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_state::Event as StoredEvent;
use roomcast_state::queries::{FindSession, HistoryBefore, RoomHistory};
use roomcast_types::ids::{Position, SocketId};
use roomcast_types::limits;

use super::boundary;
use super::logged_event::LoggedEvent;
use crate::socketio::io::Io;
use crate::socketio::operation::OperationError;
use crate::socketio::refusal::Refusal;
use crate::socketio::socket::Socket;

/// Where a page of history starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryFrom {
    /// At the oldest retained event.
    Oldest,
    /// At the first event after this offset.
    After(Offset),
    /// At the newest `n` events, without the notices of deletions.
    Last(usize),
}

/// A page of a room's history, oldest event first.
#[derive(Debug, Clone)]
pub struct HistoryPage {
    /// The events, each with its offset.
    pub events: Vec<(String, LoggedEvent)>,
    /// False if and only if an event of this room after the start is no longer retained.
    pub complete: bool,
    /// Whether a limit cut the page short, so that more events follow.
    pub more: bool,
    /// The offset after which the next page or a live stream starts.
    pub offset: String,
}

/// Selects a page of history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HistoryQuery {
    from: HistoryFrom,
    /// If set, the page has the newest events before this offset, and `from` is ignored.
    before: Option<ResumeOffset>,
    limit: usize,
}

impl HistoryQuery {
    /// Combines the options of a request. With `before`, `last` and `limit` both bound the page.
    pub(crate) fn new(
        from: HistoryFrom,
        before: Option<ResumeOffset>,
        limit: usize,
    ) -> Result<Self, Refusal> {
        let limit = match (from, before) {
            (HistoryFrom::After(_), Some(_)) => {
                return Err(Refusal::invalid("after and before cannot be used together"));
            }
            (HistoryFrom::Last(last), Some(_)) => last.min(limit),
            _ => limit,
        };
        Ok(Self {
            from,
            before,
            limit,
        })
    }

    fn offset(&self) -> Option<Offset> {
        match self.from {
            HistoryFrom::After(after) => Some(after),
            _ => self.before.map(ResumeOffset::event),
        }
    }

    /// Finds the positions of the page.
    async fn locate(
        &self,
        io: &Io,
        room: &str,
    ) -> Result<roomcast_state::HistoryPage, OperationError> {
        use roomcast_state::HistoryFrom as Start;

        // An offset of another log has no meaning in this one. After a restore, it is later than
        // everything that the backup had.
        let mut is_discarded = false;
        let mut position = |at: Offset| {
            io.group().with_state(|state| {
                state.position_of(at).unwrap_or_else(|| {
                    let restored = state.restore_point(at);
                    is_discarded = restored.is_some() || self.before.is_some();
                    restored.unwrap_or(Position::ZERO)
                })
            })
        };
        let (namespace, room, limit) = (Arc::clone(&io.namespace), room.to_owned(), self.limit);
        let end = self.before.map(boundary::page_end);
        let (_, mut page) = if let Some(before) = end.map(&mut position) {
            io.query(HistoryBefore {
                namespace,
                room,
                before,
                limit,
            })
            .await?
        } else {
            let from = match self.from {
                HistoryFrom::After(after) => Start::After(position(after)),
                HistoryFrom::Oldest => Start::Oldest,
                HistoryFrom::Last(count) => Start::Last(count),
            };
            io.query(RoomHistory {
                namespace,
                room,
                from,
                limit,
            })
            .await?
        };
        if io.check_readable().is_err() {
            // Another cell may have newer events, and would not know this page's offset.
            return Err(OperationError::Unavailable);
        }
        page.complete &= !is_discarded;
        Ok(page)
    }
}

/// A [`HistoryPage`] with the publisher of each event.
#[derive(Debug)]
pub(crate) struct HistoryEntries {
    /// Oldest first, in both directions.
    pub(crate) entries: Vec<(Offset, StoredEvent)>,
    pub(crate) complete: bool,
    pub(crate) more: bool,
    /// The `after` or the `before` of the next page.
    pub(crate) offset: Offset,
    pub(super) is_backward: bool,
    /// Set if a backward page with a gap has been shortened. The gap may then lie before it.
    has_unplaced_gap: bool,
}

impl HistoryEntries {
    /// Keeps events, in the direction of reading, while they fit. The first one is always kept.
    pub(crate) fn keep_while(&mut self, mut fits: impl FnMut(&StoredEvent) -> bool) {
        let fits = |(_, event): &&(Offset, StoredEvent)| fits(event);
        let kept = match self.is_backward {
            true => self.entries.iter().rev().take_while(fits).count(),
            false => self.entries.iter().take_while(fits).count(),
        };
        let (kept, count) = (kept.max(1), self.entries.len());
        if kept >= count {
            return;
        }
        self.more = true;
        if self.is_backward {
            self.has_unplaced_gap = !self.complete;
            self.entries.drain(..count - kept);
            self.offset = self.entries[0].0;
        } else {
            self.entries.truncate(kept);
            self.offset = self.entries[kept - 1].0;
        }
    }
}

impl Io {
    /// Returns a page of a room's history.
    ///
    /// The page has at most `limit` events. It stays within [`limits::PAGE_BYTES_MAX`], except that
    /// it always includes its first event. If this node has not applied the start offset yet, the
    /// call waits for it, so the page never ends before what the caller has already seen.
    ///
    /// # Errors
    /// `Unavailable` if this node lags behind the start offset for too long, if neither it nor a
    /// peer can read the events, or if the namespace is moving or belongs to another cell.
    /// `Overloaded` if the read would wait too long.
    pub async fn history(
        &self,
        room: &str,
        from: HistoryFrom,
        limit: usize,
    ) -> Result<HistoryPage, OperationError> {
        let query = HistoryQuery {
            from,
            before: None,
            limit,
        };
        let page = self.read_history(room, query).await?;
        let entries = page.entries.into_iter();
        Ok(HistoryPage {
            events: entries
                .map(|(at, event)| (at.to_string(), LoggedEvent::of(event)))
                .collect(),
            complete: page.complete,
            more: page.more,
            offset: page.offset.to_string(),
        })
    }

    /// Like [`Io::history`], in either direction and with the publishers.
    pub(crate) async fn read_history(
        &self,
        room: &str,
        query: HistoryQuery,
    ) -> Result<HistoryEntries, OperationError> {
        let group = self.group();
        if let Some(at) = query.offset() {
            group.position_of(at).await?;
        }
        let numbering = group.numbering();
        let (gates, units) = (&self.admission().history, query.limit.clamp(8, 128) / 2);
        let work = gates.enter(&self.namespace, units).await;
        let work = work.ok_or(OperationError::Overloaded)?;
        self.take_turn(units / 4).await;
        let located = query.locate(self, room).await?;
        let is_backward = query.before.is_some();
        let mut positions = located.positions;
        if is_backward {
            positions.reverse();
        }
        let events = group
            .history
            .page(&self.namespace, &positions, Wait::Limited);
        let events = events.await?;
        let bytes: usize = events.iter().map(entry_bytes).sum();
        self.take_turn_later(bytes / limits::PAGE_UNIT_BYTES, Some(work));
        let offset_of = |position| group.replica.event_offset(&numbering, position);
        let last = events.last().map(|event| event.position);
        let cut_at = last.filter(|_| events.len() < positions.len());
        let mut entries = Vec::from_iter(events.into_iter().map(|it| (offset_of(it.position), it)));
        // Check the lease last, so that it covers the read even if the process was paused.
        if !group.holds_lease() || group.numbering().log_id() != numbering.log_id() {
            return Err(OperationError::Unavailable);
        }
        entries.sort_by_key(|(_, event)| event.position);
        let mut page = HistoryEntries {
            entries,
            complete: located.complete,
            more: located.more || cut_at.is_some(),
            offset: offset_of(cut_at.unwrap_or(located.through)),
            is_backward,
            has_unplaced_gap: is_backward && cut_at.is_some() && !located.complete,
        };
        if let Some(before) = query.before
            && let end = boundary::page_end(before)
            && Some(located.through) == numbering.position(end)
            && !page.more
        {
            // The page is empty. Its end may be the position of an event, which `after` would skip.
            page.offset = before.event();
        }
        let mut bytes = 0;
        page.keep_while(|event| {
            bytes += entry_bytes(event);
            bytes <= limits::PAGE_BYTES_MAX
        });
        self.place_gap(room, query, &mut page).await?;
        Ok(page)
    }

    /// Leaves a gap that lies before a shortened backward page to a later page. A reader takes a
    /// gap on any page but the last for a hole between events.
    async fn place_gap(
        &self,
        room: &str,
        query: HistoryQuery,
        page: &mut HistoryEntries,
    ) -> Result<(), OperationError> {
        // A discarded offset is a gap at the page's other end.
        let is_in_log = |at: Offset| {
            self.group()
                .with_state(|state| state.position_of(at).is_some())
        };
        if std::mem::take(&mut page.has_unplaced_gap) && query.offset().is_some_and(is_in_log) {
            let later = HistoryQuery {
                from: HistoryFrom::After(page.offset),
                before: None,
                limit: 1,
            };
            page.complete = later.locate(self, room).await?.complete;
        }
        Ok(())
    }
}

pub(super) fn entry_bytes(event: &StoredEvent) -> usize {
    let payload = event.event.len() + event.attachments.iter().map(Bytes::len).sum::<usize>();
    let names = event
        .rooms
        .iter()
        .chain(&event.except)
        .map(|room| room.len());
    payload + event.source.sender.len() + names.sum::<usize>()
}

impl Socket {
    /// Reads a page of history as this socket's client sees it.
    pub(crate) async fn read_history(
        &self,
        room: &str,
        mut query: HistoryQuery,
    ) -> Result<HistoryEntries, OperationError> {
        // One offset stands for the starting points of all rooms of a join.
        if let Some(at) = query.before.and_then(boundary::preceding)
            && let (_, Some(session)) = self.io().query(FindSession::Id(self.local.id)).await?
            && let numbering = self.group.numbering().with_epoch(at.epoch)
            && let Some(start) = numbering
                .position(at)
                .and_then(|at| session.replay_start(room, at))
        {
            query.before = Some(boundary::after(numbering.offset(start)));
        }
        let mut page = self.io().read_history(room, query).await?;
        self.hide_excluded(&mut page).await?;
        self.cut_page(room, &mut page);
        self.io().place_gap(room, query, &mut page).await?;
        Ok(page)
    }

    /// Removes the events that exclude a room which this socket is in, or was in at the time. A
    /// client that excluded itself to avoid an echo still reads its own events.
    async fn hide_excluded(&self, page: &mut HistoryEntries) -> Result<(), OperationError> {
        if page
            .entries
            .iter()
            .all(|(_, event)| event.except.is_empty())
        {
            return Ok(());
        }
        // A gateway's copy of the session lacks its past memberships.
        let (_, session) = self.io().query(FindSession::Id(self.local.id)).await?;
        let session = session.as_deref();
        page.entries.retain(|(_, event)| {
            let excludes = |room: &str| {
                session.is_none_or(|of| of.is_in(room) || of.was_in(room, event.position))
            };
            let is_own = || {
                event.source.sender().is_some_and(|sender| {
                    SocketId::parse(&sender.id) == Some(self.local.id)
                        || sender.identity.is_some()
                            && sender.identity.as_deref() == self.identity()
                })
            };
            !event.except.iter().any(|room| excludes(room)) || is_own()
        });
        Ok(())
    }

    /// Formats the metadata fields of an event in the history of `room`, each after a comma. The
    /// text is empty if the client has not asked for metadata.
    pub(crate) fn history_meta(&self, room: &str, event: &StoredEvent) -> String {
        let view = self.history_view(room, event);
        view.map_or_else(String::new, |view| view.fields(&event.rooms, &event.source))
    }

    pub(super) fn history_view(&self, room: &str, event: &StoredEvent) -> Option<MetaView> {
        let own_rooms = || {
            let is_in = |target: &str| self.with_session(|of| of.is_in(target)) == Some(true);
            let mut rooms = event.rooms.clone();
            rooms.retain(|target| **target == *room || is_in(target));
            rooms
        };
        MetaView::of(&self.local, event, own_rooms)
    }
}
