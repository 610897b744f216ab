//! The states of a retained event, the transitions between them, and the checks of both.
//!
//! An event's status has three independent parts: its [`EventState`], its [`EvictionRank`] while it
//! is in retention, and whether it is deleted. None of them is stored. They follow from the indexes
//! that list the event, so they cost no memory.

use roomcast_types::ids::Position;

use super::RetainedEvents;
use super::event::{EventKind, EventMeta};
use crate::invariant::{Checked, ensure};
use crate::rooms::{RoomTable, Track};

/// Why an event can still be replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EventState {
    /// It has not reached the end of its namespace's retention.
    Recent,
    /// It has reached that end once, and the current settings keep it.
    Extended,
    /// Only the former settings of a grace period keep it. History and streams skip it.
    Hidden,
    /// It has just left retention. No event has this state between operations.
    Leaving,
    /// A durable subscriber has not acknowledged it.
    Pinned,
    /// It has lost its last pin, and waits in the backlog.
    Released,
    /// It is gone, and its rooms report a gap.
    Dropped,
}

/// How the size limits treat an event in retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EvictionRank {
    /// It is among the newest events, which take half of each limit. It is not evicted.
    Uncharged,
    /// It counts for its room and its publisher. The heaviest of them loses its oldest event.
    Charged,
    /// It is charged, and a room rule covers it. It is not evicted while such events take at most
    /// a quarter of each limit.
    Protected,
}

/// Every change of an event's state: the states before, the state after, and the cause. A test
/// keeps the table in docs/internals/retention.md equal to this one.
const TRANSITIONS: [(&[EventState], EventState, &str); 9] = {
    use EventState::{Dropped, Extended, Hidden, Leaving, Pinned, Recent, Released};
    [
        (
            &[Recent],
            Extended,
            "It is old enough to leave, but a room rule covers it.",
        ),
        (
            &[Recent, Extended],
            Hidden,
            "Only the settings of a grace period still keep it.",
        ),
        (
            &[Hidden],
            Extended,
            "The change of the settings is undone, or the event is deleted.",
        ),
        (
            &[Recent, Extended, Hidden],
            Leaving,
            "No setting keeps it, a size limit evicts it, or its namespace is purged.",
        ),
        (
            &[Leaving],
            Pinned,
            "It is addressed to a durable subscriber that has not acknowledged it.",
        ),
        (&[Leaving], Dropped, "No durable subscriber needs it."),
        (
            &[Pinned],
            Released,
            "Its last subscriber acknowledges it, ends or loses access to its rooms.",
        ),
        (
            &[Released],
            Dropped,
            "The current entry or a later one has work left.",
        ),
        (
            &[Recent, Extended, Hidden, Pinned],
            Dropped,
            "No member has its payload any more.",
        ),
    ]
};

impl EventState {
    /// Whether some transitions lead to a state. One entry can make several.
    fn can_reach(self, target: Self) -> bool {
        let mut reached = vec![self];
        for _ in &TRANSITIONS {
            for (before, after, _) in TRANSITIONS {
                if !reached.contains(&after) && before.iter().any(|state| reached.contains(state)) {
                    reached.push(after);
                }
            }
        }
        reached.contains(&target)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EventStatus {
    state: EventState,
    /// `None` after the event has left retention.
    rank: Option<EvictionRank>,
    is_deleted: bool,
}

impl EventStatus {
    /// Whether an event can have this status after an earlier one. A deletion and a charge are
    /// permanent.
    fn can_follow(self, before: Self) -> bool {
        let is_uncharged = |status: Self| status.rank == Some(EvictionRank::Uncharged);
        self == before
            || before.state.can_reach(self.state)
                && (self.is_deleted || !before.is_deleted || self.state == EventState::Dropped)
                && (is_uncharged(before) || !is_uncharged(self))
    }
}

impl RetainedEvents {
    fn status(&self, position: Position) -> EventStatus {
        if let (index, Some(event)) = self.queue.items().find(&position) {
            let state = if index >= self.extended.len() {
                EventState::Recent
            } else if self.hidden.contains(event) {
                EventState::Hidden
            } else {
                EventState::Extended
            };
            let rank = if index >= self.queue.charged_count() {
                EvictionRank::Uncharged
            } else if event.is_protected {
                EvictionRank::Protected
            } else {
                EvictionRank::Charged
            };
            return EventStatus {
                state,
                rank: Some(rank),
                is_deleted: event.is_deleted(),
            };
        }
        let (state, is_deleted) = match self.pinned.get(&position) {
            Some(pinned) if pinned.pin_count > 0 => (EventState::Pinned, pinned.event.is_deleted()),
            Some(pinned) => (EventState::Released, pinned.event.is_deleted()),
            None => (EventState::Dropped, false),
        };
        EventStatus {
            state,
            rank: None,
            is_deleted,
        }
    }

    /// Checks that each event has a possible status, and that the indexes and the rooms list
    /// exactly these events.
    pub(crate) fn check(&self, rooms: &RoomTable) -> Checked {
        ensure!(
            self.leaving.is_empty(),
            "an event was neither pinned nor dropped"
        );
        self.queue.check()?;
        ensure!(
            self.all()
                .is_sorted_by(|one, next| one.position < next.position),
            "the events are out of order, or one is both in retention and pinned"
        );
        let (mut hidden, mut deleted, mut pinned_bytes, mut listed) = (0, 0, 0, 0);
        for event in self.all() {
            let status = self.status(event.position);
            self.check_event(event, status, rooms)?;
            hidden += usize::from(status.state == EventState::Hidden);
            deleted += usize::from(event.is_deleted());
            pinned_bytes += status.rank.map_or(u64::from(event.bytes), |_| 0);
            listed += event.rooms.len().max(1);
        }
        ensure!(
            (hidden, deleted, pinned_bytes)
                == (
                    self.hidden.event_count,
                    self.deleted_count,
                    self.pinned_bytes
                ),
            "the hidden, deleted or pinned events are miscounted"
        );
        let tracks = rooms.after(None).map(|(_, room)| &room.track);
        let tracks = tracks.chain([rooms.broadcasts()]);
        ensure!(
            listed == tracks.map(Track::stored_count).sum::<usize>(),
            "a room lists an event that was dropped"
        );
        ensure!(
            self.rechecks
                .positions()
                .all(|position| self.queue.is_charged(position)),
            "an event awaits a recheck, but is not charged"
        );
        Ok(())
    }

    fn check_event(&self, event: &EventMeta, status: EventStatus, rooms: &RoomTable) -> Checked {
        let position = event.position;
        let has_left = position <= self.low_water_mark;
        let is_possible = match status.state {
            EventState::Recent => event.review_us == 0,
            EventState::Extended => true,
            EventState::Hidden => !event.is_deleted(),
            EventState::Pinned | EventState::Released => {
                has_left && !event.is_protected && event.review_us == 0
            }
            EventState::Leaving | EventState::Dropped => false,
        };
        ensure!(is_possible, "{event:?} cannot be {status:?}");
        let lists = |track: &Track| track.lists(position, event.is_deleted());
        let is_listed = match &*event.rooms {
            [] => lists(rooms.broadcasts()),
            names => names.iter().all(|name| {
                let track = rooms.get(name).map(|room| &room.track);
                let is_notice = event.kind == EventKind::Notice;
                track.is_some_and(|track| lists(track) && track.is_notice(position) == is_notice)
            }),
        };
        ensure!(
            is_listed,
            "a room of the event at {position} does not list it"
        );
        Ok(())
    }

    /// Checks that the events have changed only by the listed transitions since an earlier state,
    /// which had applied the log through `applied`.
    pub(crate) fn check_transitions(&self, before: &Self, applied: Position) -> Checked {
        for EventMeta { position, .. } in before
            .all()
            .chain(self.all().take_while(|event| event.position <= applied))
        {
            let (old, new) = (before.status(*position), self.status(*position));
            ensure!(
                new.can_follow(old),
                "the event at {position} went from {old:?} to {new:?}"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_same_table() {
        let mut table = "| From | To | Cause |\n|---|---|---|\n".to_owned();
        for (before, after, cause) in TRANSITIONS {
            let before: Vec<String> = before.iter().map(|state| format!("{state:?}")).collect();
            table += &format!("| {} | {after:?} | {cause} |\n", before.join(", "));
        }
        let page = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/internals/retention.md"
        );
        let page = std::fs::read_to_string(page).unwrap();
        assert!(
            page.contains(&format!("\n{table}\n")),
            "docs/internals/retention.md must contain:\n{table}"
        );
    }

    #[test]
    fn no_event_returns_to_retention_or_loses_its_deletion_or_charge() {
        let status = |state, rank, is_deleted| EventStatus {
            state,
            rank,
            is_deleted,
        };
        let recent = status(EventState::Recent, Some(EvictionRank::Uncharged), false);
        let charged = status(EventState::Recent, Some(EvictionRank::Charged), false);
        let hidden = status(EventState::Hidden, Some(EvictionRank::Protected), false);
        let deleted = status(EventState::Extended, Some(EvictionRank::Charged), true);
        let pinned = status(EventState::Pinned, None, true);
        let released = status(EventState::Released, None, true);
        let dropped = status(EventState::Dropped, None, false);
        let life = [recent, charged, hidden, deleted, pinned, released, dropped];
        for (earlier, before) in life.iter().enumerate() {
            for (later, after) in life.iter().enumerate() {
                assert_eq!(
                    after.can_follow(*before),
                    earlier <= later,
                    "{before:?} to {after:?}"
                );
            }
        }
    }
}
