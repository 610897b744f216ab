//! Tells a thin gateway which rooms' members have changed, with one query for all rooms.

use std::collections::BTreeMap;
use std::time::Duration;

use roomcast_core::ids::Position;
use roomcast_state::queries::{ChangedRooms, room_bucket};
use roomcast_state::thin::LocalState;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::adapter::group::Group;

/// The shortest interval between two queries.
const QUERY_EVERY: Duration = Duration::from_millis(25);

/// The recent changes of one group's rooms.
#[derive(Debug, Default)]
pub(in crate::adapter) struct RecentChanges(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The replica's count of restores that the positions belong to.
    restores: Option<u64>,
    /// The changes after this position are known...
    since: Position,
    /// ...up to this one.
    through: Position,
    /// The rooms of each bucket have not changed after its position.
    buckets: BTreeMap<u64, Position>,
    asked: Option<Instant>,
}

impl Group {
    /// Whether a room's members may have changed after a position. A thin gateway learns of a
    /// change with a delay. Other nodes always return true, because their queries are cheap.
    pub(crate) async fn may_have_changed(&self, room: (&str, &str), after: Position) -> bool {
        if self.with_state(|state| state.whole().is_some()) {
            return true;
        }
        let known = &mut *self.recent_changes.0.lock().await;
        let restores = Some(self.replica.restores());
        if known.restores != restores {
            let now = self.with_state(LocalState::position);
            *known = Known::default();
            (known.restores, known.since, known.through) = (restores, now, now);
        }
        if known.asked.is_none_or(|at| at.elapsed() >= QUERY_EVERY)
            && self.with_state(|state| state.may_have_changes_after(known.through))
        {
            let after = known.through;
            // After a failure, a later call asks again.
            if let Ok((now, buckets)) = self.query(ChangedRooms { after }).await {
                known.through = now;
                match buckets {
                    Some(buckets) => known.buckets.extend(buckets.into_iter().map(|b| (b, now))),
                    None => known.since = now,
                }
            }
            known.asked = Some(Instant::now());
        }
        let changed = known.buckets.get(&room_bucket(room.0, room.1));
        after < known.since || changed.is_some_and(|at| after < *at)
    }
}
