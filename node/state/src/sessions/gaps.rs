//! Decides whether a session has missed an event that can no longer be replayed.

use roomcast_types::ids::Position;

use super::session::Session;
use crate::retention::RetainedEvents;
use crate::rooms::RoomTable;

impl Session {
    /// Whether an event addressed to the session after `start` was dropped, judged by each room's
    /// last dropped position within the membership intervals.
    ///
    /// The state does not store exclusions, so a dropped event that excluded the session counts as
    /// lost. That can turn a recovery into a new session, but it never hides a gap.
    ///
    /// The session's events after `pinned_after` are pinned when they leave retention.
    pub(crate) fn has_lost_after(
        &self,
        rooms: &RoomTable,
        events: &RetainedEvents,
        start: Position,
        pinned_after: Option<Position>,
    ) -> bool {
        let start = start.max(self.connected_at);
        if self.lost_through > start || rooms.broadcasts().last_dropped > start {
            return true;
        }
        let lost_open = self
            .open
            .iter()
            .any(|interval| rooms.last_dropped(&interval.room) > start.max(interval.from));
        lost_open
            || self.closed.iter().any(|interval| {
                let Some(last_inside) = interval.last_inside else {
                    return false;
                };
                let last_dropped = if events.low_water_mark() < last_inside {
                    // The room's last drop is at most the low-water mark, so it is not after the
                    // interval.
                    rooms.last_dropped(&interval.room)
                } else if events.is_in_retention(last_inside) {
                    // Later events of another publisher have left retention first.
                    rooms.last_dropped(&interval.room).min(last_inside)
                } else if pinned_after.is_some_and(|cursor| cursor < last_inside) {
                    // The event is pinned, so `lost_through` covers the drops of this interval.
                    return false;
                } else {
                    last_inside
                };
                last_dropped > start.max(interval.from)
            })
    }
}
