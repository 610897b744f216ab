//! History of a room: a page of its replayable events (docs/design.md, "Reads").

use super::group::GroupState;
use super::room::Track;
use roomcast_core::ids::Position;

/// Where a history page starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryFrom {
    /// At the oldest retained event.
    Oldest,
    /// At the first event after this position.
    After(Position),
    /// At the last `n` events, but not before the room's last dropped event. Earlier events may be
    /// pinned for a durable subscriber, but a gap would follow them.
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

impl GroupState {
    /// Returns at most `limit` events of a room (docs/design.md, "Reads"). A room that never
    /// existed gives an empty, complete page.
    #[must_use]
    pub fn room_events(
        &self,
        namespace: &str,
        room: &str,
        from: HistoryFrom,
        limit: usize,
    ) -> HistoryPage {
        let found = self.namespaces.get(namespace);
        let last_dropped = match found {
            Some(namespace) => namespace.last_dropped(room),
            None => self.forgotten.last_dropped(namespace),
        };
        let track = found
            .and_then(|namespace| namespace.rooms.get(room))
            .map(|room| &room.track);
        let count = track.map_or(0, |track| track.len());
        let after = match from {
            HistoryFrom::Oldest => Position::ZERO,
            HistoryFrom::After(after) => after,
            HistoryFrom::Last(_) => last_dropped,
        };
        let complete = match from {
            HistoryFrom::Last(wanted) => {
                let later = |track: &Track| count - track.index_after(last_dropped);
                wanted <= track.map_or(0, later) || last_dropped == Position::ZERO
            }
            HistoryFrom::Oldest | HistoryFrom::After(_) => last_dropped <= after,
        };
        let first = match from {
            HistoryFrom::Last(wanted) => {
                let later = track.map_or(0, |track| track.index_after(last_dropped));
                later.max(count.saturating_sub(wanted))
            }
            _ => track.map_or(0, |track| track.index_after(after)),
        };
        let end = count.min(first.saturating_add(limit));
        let positions: Vec<Position> = track.map_or(Vec::new(), |track| {
            (first..end).filter_map(|i| track.get(i)).collect()
        });
        let more = end < count;
        let through = if more {
            let before = || track?.get(first.checked_sub(1)?);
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
}
