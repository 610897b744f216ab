//! The streams that have read everything, by the topics that they wait for.
//!
//! An idle stream sleeps until one of its topics is active. Meanwhile, one cursor advances for all
//! of them, so that a stream neither reads nor misses the items of other rooms. Apply reports the
//! activity of each entry. A gateway lacks most entries, and queries the activity instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roomcast_state::queries::{ActiveTopics, Stream, StreamActivity};
use roomcast_state::{AppliedEntry, FollowCursor, StateView};
use tokio::sync::oneshot;

/// The idle streams of one group.
#[derive(Debug, Default)]
pub(crate) struct IdleStreams {
    /// No stream has an item up to here. It is `None` if and only if there are no streams.
    through: Option<FollowCursor>,
    /// The streams by id. Ids ascend.
    sleepers: BTreeMap<u64, Sleeper>,
    next_id: u64,
    /// Each topic with the id of a stream.
    by_topic: BTreeSet<(u64, u64)>,
    /// The number of streams in each namespace.
    namespaces: BTreeMap<Arc<str>, usize>,
    /// Whether a task queries the activity.
    pub(crate) is_polled: bool,
}

#[derive(Debug)]
struct Sleeper {
    namespace: Arc<str>,
    topics: Vec<u64>,
    /// Where the stream fell asleep. On a gateway, that can be later than `through`.
    cursor: FollowCursor,
    /// Gets the cursor from which the stream continues.
    wake: oneshot::Sender<FollowCursor>,
}

/// The streams that a query of the activity covers: those with a lower id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Covered(u64);

impl IdleStreams {
    /// Adds a stream that has read everything up to `cursor`, and returns its id. Returns `None` if
    /// later activity has already been reported.
    pub(crate) fn add(
        &mut self,
        stream: &Stream,
        cursor: FollowCursor,
        wake: oneshot::Sender<FollowCursor>,
    ) -> Option<u64> {
        if self.through.get_or_insert(cursor).after > cursor.after {
            return None;
        }
        let (id, topics) = (self.next_id, stream.topics());
        let namespace = Arc::clone(&stream.namespace);
        self.next_id += 1;
        self.by_topic
            .extend(topics.iter().map(|topic| (*topic, id)));
        *self.namespaces.entry(Arc::clone(&namespace)).or_default() += 1;
        let sleeper = Sleeper {
            namespace,
            topics,
            cursor,
            wake,
        };
        self.sleepers.insert(id, sleeper);
        Some(id)
    }

    /// Removes a stream, if it is still idle, and sends it its cursor.
    pub(crate) fn wake(&mut self, id: u64) {
        let Some(sleeper) = self.sleepers.remove(&id) else {
            return;
        };
        for topic in sleeper.topics {
            self.by_topic.remove(&(topic, id));
        }
        match self.namespaces.get_mut(&sleeper.namespace) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.namespaces.remove(&sleeper.namespace)),
        }
        let later = self.through.filter(|at| at.after > sleeper.cursor.after);
        // The stream may have ended.
        sleeper.wake.send(later.unwrap_or(sleeper.cursor)).ok();
        if self.sleepers.is_empty() {
            self.through = None;
        }
    }

    /// Wakes every stream, because the activity is unknown.
    pub(crate) fn wake_all(&mut self) {
        while let Some(&id) = self.sleepers.keys().next() {
            self.wake(id);
        }
    }

    /// Wakes the streams that the entry concerns which `state` has just applied.
    pub(super) fn applied(&mut self, state: &StateView, entry: &AppliedEntry) {
        let Some(through) = self.through else {
            return;
        };
        // A new epoch or a fence ends streams, and a jump changes their offsets.
        if entry.changes_header {
            return self.wake_all();
        }
        let is_followed = |namespace: &str| self.namespaces.contains_key(namespace);
        let activity = StreamActivity::of_entry(state, through.after, &entry.effects, is_followed);
        self.advance(&activity, Covered(self.next_id));
    }

    /// Returns the query for [`Self::advance`], unless no stream is idle.
    pub(crate) fn query(&self) -> Option<(ActiveTopics, Covered)> {
        let query = ActiveTopics {
            after: self.through?.after,
            namespaces: self.namespaces.keys().cloned().collect(),
        };
        Some((query, Covered(self.next_id)))
    }

    /// Wakes the streams of the active topics, and advances the others.
    pub(crate) fn advance(&mut self, activity: &StreamActivity, Covered(first_new): Covered) {
        // If all covered streams have left, the log may have been replaced since the query.
        if self.sleepers.range(..first_new).next().is_none() {
            return;
        }
        let of_topic = |&topic: &u64| self.by_topic.range((topic, 0)..=(topic, u64::MAX));
        let concerned = activity.topics.iter().flat_map(of_topic).map(|(_, id)| *id);
        let uncovered = self.sleepers.range(first_new..).map(|(id, _)| *id);
        let is_behind = |id: &u64| self.sleepers[id].cursor.after < activity.through.after;
        let woken: Vec<u64> = concerned.chain(uncovered).filter(is_behind).collect();
        woken.into_iter().for_each(|id| self.wake(id));
        if let Some(through) = &mut self.through
            && through.after < activity.through.after
        {
            *through = activity.through;
        }
    }
}

#[cfg(test)]
mod tests {
    use roomcast_state::GroupState;
    use roomcast_state::queries::StreamFrom;
    use roomcast_types::ids::Position;

    use super::*;

    fn at(index: u64) -> FollowCursor {
        GroupState::new().follow_cursor(Position::new(index, 0))
    }

    fn stream(room: &str) -> Stream {
        Stream {
            namespace: "/".into(),
            rooms: vec![room.to_owned()],
            events: true,
            lifecycle: false,
            from: StreamFrom::Now,
        }
    }

    fn add(streams: &mut IdleStreams, room: &str, index: u64) -> oneshot::Receiver<FollowCursor> {
        let (wake, woken) = oneshot::channel();
        assert!(streams.add(&stream(room), at(index), wake).is_some());
        woken
    }

    fn event(room: &str, index: u64) -> StreamActivity {
        StreamActivity {
            through: at(index),
            topics: stream(room).topics().split_off(2),
        }
    }

    #[test]
    fn a_stream_continues_from_the_last_position_that_did_not_concern_it() {
        let mut streams = IdleStreams::default();
        let [mut a, mut b, mut ahead] =
            [("a", 1), ("b", 1), ("a", 9)].map(|(room, index)| add(&mut streams, room, index));
        for (room, index) in [("other", 4), ("a", 7)] {
            let (_, covered) = streams.query().unwrap();
            streams.advance(&event(room, index), covered);
        }
        assert_eq!(a.try_recv(), Ok(at(4)));
        assert!(b.try_recv().is_err() && ahead.try_recv().is_err());
        assert_eq!(streams.add(&stream("c"), at(6), oneshot::channel().0), None);
        streams.wake_all();
        assert_eq!((b.try_recv(), ahead.try_recv()), (Ok(at(7)), Ok(at(9))));
        assert!(streams.by_topic.is_empty() && streams.namespaces.is_empty());
    }

    #[test]
    fn a_result_does_not_advance_a_stream_that_its_query_did_not_cover() {
        let mut streams = IdleStreams::default();
        let _covered = add(&mut streams, "a", 1);
        let (_, covered) = streams.query().unwrap();
        let mut late = add(&mut streams, "b", 2);
        streams.advance(&event("other", 5), covered);
        assert_eq!(late.try_recv(), Ok(at(2)));

        let (_, covered) = streams.query().unwrap();
        streams.wake_all();
        let _after_rollback = add(&mut streams, "a", 3);
        streams.advance(&event("other", 8), covered);
        assert_eq!(streams.through, Some(at(3)));
    }
}
