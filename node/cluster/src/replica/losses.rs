//! Reports lost events in a metric, in the server log and in the details of their alert.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::offset::Offset;
use roomcast_types::ids::Position;
use roomcast_types::limits::{LOST_EVENTS_LOGGED_MAX, LOST_ROOMS_LISTED_MAX};
use tokio::time::Instant;

use super::Replica;

/// A report ends after this long without a loss. Its alert has ended by then.
const REPORT_ENDS_AFTER: Duration = Duration::from_secs(600);

/// A namespace and one of its rooms; `None` for events to the whole namespace.
type Target = (Arc<str>, Option<Arc<str>>);

/// The recent losses of one group.
#[derive(Debug, Default)]
pub(super) struct Losses {
    latest: Option<Instant>,
    count: usize,
    rooms: BTreeMap<Target, RoomLosses>,
    has_more_rooms: bool,
}

#[derive(Debug)]
struct RoomLosses {
    count: usize,
    first: Position,
    last: Position,
}

impl Losses {
    fn expire(&mut self) {
        if self
            .latest
            .is_some_and(|at| at.elapsed() > REPORT_ENDS_AFTER)
        {
            *self = Self::default();
        }
    }

    /// Returns the number of events in the report.
    fn add(&mut self, position: Position, namespace: &Arc<str>, rooms: &[Arc<str>]) -> usize {
        self.expire();
        self.latest = Some(Instant::now());
        let everyone = rooms.is_empty().then_some(None);
        for room in rooms.iter().cloned().map(Some).chain(everyone) {
            let target = (Arc::clone(namespace), room);
            if let Some(room) = self.rooms.get_mut(&target) {
                room.count += 1;
                (room.first, room.last) = (room.first.min(position), room.last.max(position));
            } else if self.rooms.len() < LOST_ROOMS_LISTED_MAX {
                let (count, first, last) = (1, position, position);
                self.rooms.insert(target, RoomLosses { count, first, last });
            } else {
                self.has_more_rooms = true;
            }
        }
        self.count += 1;
        self.count
    }
}

impl Replica {
    /// Reports an event that apply has dropped as lost.
    pub(crate) fn report_loss(&self, position: Position, namespace: &Arc<str>, rooms: &[Arc<str>]) {
        let count = self.losses.lock().add(position, namespace, rooms);
        roomcast_platform::metrics::events_lost().increment(1);
        let group = self.group;
        if count <= LOST_EVENTS_LOGGED_MAX {
            let (offset, namespace) = (self.offset_of(position), &**namespace);
            let rooms = &rooms[..rooms.len().min(LOST_ROOMS_LISTED_MAX)];
            tracing::error!(group, namespace, ?rooms, %offset,
                "an event is lost, because no member has an intact copy");
        } else if count == LOST_EVENTS_LOGGED_MAX + 1 {
            tracing::error!(
                group,
                "more events are lost; roomcast_events_lost_total counts them"
            );
        }
    }

    /// Describes the recently lost events, in one sentence per room.
    #[must_use]
    pub fn recent_losses(&self) -> Vec<String> {
        let mut losses = self.losses.lock();
        losses.expire();
        let rooms = losses.rooms.iter().map(|((namespace, room), lost)| {
            // Clients choose these names, so they are escaped.
            let room = room
                .as_ref()
                .map_or("all sockets".to_owned(), |it| format!("room {it:?}"));
            let (first, last) = (self.offset_of(lost.first), self.offset_of(lost.last));
            let events = match lost.count {
                1 => format!("the event at offset {first}"),
                count => format!("{count} events from offset {first} to {last}"),
            };
            format!("namespace {namespace:?}, {room}: {events}")
        });
        let more = losses.has_more_rooms.then(|| {
            let (group, count) = (self.group, losses.count);
            format!("the server log names more rooms; lost events in group {group}: {count}")
        });
        rooms.chain(more).collect()
    }

    fn offset_of(&self, position: Position) -> Offset {
        self.event_offset(&self.numbering(), position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_report_lists_a_bounded_number_of_rooms_and_ends() {
        let replica = Replica::new(0, tokio::sync::mpsc::channel(1).0);
        replica.report_loss(Position::new(1, 0), &"/".into(), &[]);
        for op in 0..99 {
            replica.report_loss(
                Position::new(2, op),
                &"/".into(),
                &[format!("\n{op}").into()],
            );
        }
        let report = replica.recent_losses();
        assert_eq!(report.len(), LOST_ROOMS_LISTED_MAX + 1);
        assert!(report[0].contains("all sockets: the event at offset"));
        assert!(report[LOST_ROOMS_LISTED_MAX].ends_with("group 0: 100"));
        assert!(!report.concat().contains('\n'));
        tokio::time::advance(REPORT_ENDS_AFTER * 2).await;
        assert!(replica.recent_losses().is_empty());
    }
}
