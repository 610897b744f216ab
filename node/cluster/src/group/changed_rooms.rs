//! Finds out which rooms' members have changed, with one query for all rooms.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use roomcast_state::queries::{ChangedRooms, room_bucket};
use roomcast_state::thin::LocalState;
use roomcast_types::ids::Position;
use roomcast_types::limits;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep};

use crate::group::Group;

/// The shortest interval between two queries.
const QUERY_EVERY: Duration = Duration::from_millis(25);
/// After this time without a query, no room is watched, and the changes since then are skipped.
const UNUSED_AFTER: Duration = Duration::from_secs(5);
/// Several buckets share a signal, which only causes needless checks.
const SIGNALS: usize = 4096;

/// The recent changes of one group's rooms.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    known: Mutex<Known>,
    /// Wakes the tasks that wait for a change, by bucket.
    signals: OnceLock<Vec<Notify>>,
    /// Held by the one waiting task that queries for all of them.
    polling: Mutex<()>,
}

impl RecentChanges {
    fn signals(&self) -> &[Notify] {
        self.signals
            .get_or_init(|| (0..SIGNALS).map(|_| Notify::new()).collect())
    }

    fn signal(&self, bucket: u64) -> &Notify {
        &self.signals()[bucket as usize % SIGNALS]
    }
}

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

impl Known {
    /// Returns the position up to which a bucket is known not to have changed after `after`.
    fn unchanged_through(&self, bucket: u64, after: Position) -> Option<Position> {
        let changed = self.buckets.get(&bucket).copied().unwrap_or_default();
        (after >= self.since.max(changed)).then(|| self.through.max(after))
    }
}

impl Group {
    /// Returns the position up to which a room's members have not changed after `after`, or `None`
    /// if they may have. The caller should continue from that position, because the cost of a later
    /// query grows with the changes of all rooms since then.
    ///
    /// A change becomes known with a delay.
    pub async fn unchanged_through(&self, room: (&str, &str), after: Position) -> Option<Position> {
        let changes = &self.recent_changes;
        let known = &mut *changes.known.lock().await;
        let restores = Some(self.replica.restores());
        let is_unused = known.asked.is_some_and(|at| at.elapsed() >= UNUSED_AFTER)
            && self.with_state(|state| state.whole().is_some());
        if known.restores != restores || is_unused {
            let now = self.with_state(LocalState::position);
            *known = Known::default();
            (known.restores, known.since, known.through) = (restores, now, now);
            changes.signals().iter().for_each(Notify::notify_waiters);
        }
        if known.asked.is_none_or(|at| at.elapsed() >= QUERY_EVERY)
            && self.with_state(|state| state.may_have_changes_after(known.through))
        {
            let after = known.through;
            // After a failure, a later call asks again.
            if let Ok((now, buckets)) = self.query(ChangedRooms { after }).await {
                known.through = now;
                match buckets {
                    Some(buckets) => {
                        for bucket in buckets {
                            known.buckets.insert(bucket, now);
                            changes.signal(bucket).notify_waiters();
                        }
                    }
                    None => {
                        known.since = now;
                        changes.signals().iter().for_each(Notify::notify_waiters);
                    }
                }
            }
            known.asked = Some(Instant::now());
        }
        known.unchanged_through(room_bucket(room.0, room.1), after)
    }

    /// Waits until a room's members may have changed after `after`. Cancel safe.
    #[doc(hidden)]
    pub async fn room_changed(&self, room: (&str, &str), after: Position) {
        let changes = &self.recent_changes;
        let signal = changes.signal(room_bucket(room.0, room.1)).notified();
        if self.unchanged_through(room, after).await.is_none() {
            return;
        }
        let poll = async {
            let _polling = changes.polling.lock().await;
            while self.unchanged_through(room, after).await.is_some() {
                sleep(limits::PRESENCE_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = signal => {}
            () = poll => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_room_advances_to_the_last_known_position() {
        let at = |index| Position::new(index, 0);
        let known = Known {
            since: at(10),
            through: at(90),
            buckets: BTreeMap::from([(1, at(50))]),
            ..Known::default()
        };
        for (bucket, after, through) in [
            (0, 9, None),
            (0, 10, Some(90)),
            (0, 95, Some(95)),
            (1, 49, None),
            (1, 50, Some(90)),
        ] {
            assert_eq!(known.unchanged_through(bucket, at(after)), through.map(at));
        }
    }
}
