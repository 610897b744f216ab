//! Finds out which streams a part of the log concerns, without visiting the streams.
//!
//! A *topic* is the hash of a kind of item, a namespace and possibly a room. A stream can have new
//! items or a gap only if one of its topics was active. Equal hashes cause only a needless read.

use std::collections::BTreeSet;
use std::sync::Arc;

use roomcast_types::ids::Position;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::events::Stream;
use crate::effects::Effect;
use crate::format::wire_struct;
use crate::group::StateView;
use crate::group::replay::FollowCursor;

/// After so many topics of rooms, a further item activates its whole namespace. That bounds the
/// result to about 150 KiB, and the work to a few milliseconds.
const ROOM_TOPICS_MAX: usize = 16_384;

/// The topic of all streams with lifecycle records: some records were dropped.
const DROPPED_RECORDS: u64 = 0;
/// The topic of all streams: the end of the log may have been lost.
const LOST_WRITES: u64 = 1;

/// The numbers are part of the format .
#[derive(Debug, Clone, Copy)]
enum Kind {
    /// Concerns every stream of a namespace.
    Anything = 0,
    Event = 1,
    Record = 2,
}

impl Kind {
    fn of_namespace(self, namespace: &str) -> u64 {
        xxh3_64_with_seed(namespace.as_bytes(), self as u64)
    }
}

fn of_room(namespace_topic: u64, room: &str) -> u64 {
    xxh3_64_with_seed(room.as_bytes(), namespace_topic)
}

impl Stream {
    /// Returns the topics that can give this stream new items or a gap.
    #[must_use]
    pub fn topics(&self) -> Vec<u64> {
        let mut topics = vec![LOST_WRITES, Kind::Anything.of_namespace(&self.namespace)];
        topics.extend(self.lifecycle.then_some(DROPPED_RECORDS));
        let events = self.events.then_some(Kind::Event);
        let records = self.lifecycle.then_some(Kind::Record);
        for kind in events.into_iter().chain(records) {
            let whole = kind.of_namespace(&self.namespace);
            topics.extend(self.rooms.is_empty().then_some(whole));
            topics.extend(self.rooms.iter().map(|room| of_room(whole, room)));
        }
        topics
    }
}

/// The topics that were active in a part of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamActivity {
    /// The end of that part. The streams of all other topics can continue from here.
    pub through: FollowCursor,
    pub topics: Vec<u64>,
}

/// Finds the activity of some namespaces after a position.
#[derive(Debug, Clone)]
pub struct ActiveTopics {
    pub after: Position,
    pub namespaces: Vec<Arc<str>>,
}

wire_struct! { StreamActivity { through, topics } }
wire_struct! { ActiveTopics { after, namespaces } }

impl StreamActivity {
    /// Returns the activity of the entry that `state` has just applied. `after` is the position
    /// before that entry. The work does not depend on the number of followed namespaces.
    pub fn of_entry(
        state: &StateView,
        after: Position,
        effects: &[Effect],
        is_followed: impl Fn(&str) -> bool,
    ) -> Self {
        let mut topics = Topics::default();
        for effect in effects {
            if let Effect::Published(event) = effect
                && event.request.is_none()
                && is_followed(&event.namespace)
            {
                topics.add(Kind::Event, &event.namespace, event.rooms.iter());
            }
        }
        topics.with_records(state, after, is_followed)
    }

    /// Activates every stream of a namespace.
    pub fn include(&mut self, namespace: &str) {
        self.topics.push(Kind::Anything.of_namespace(namespace));
    }
}

impl ActiveTopics {
    pub(super) fn read(&self, state: &StateView) -> StreamActivity {
        let followed: BTreeSet<&str> = self.namespaces.iter().map(|name| &**name).collect();
        let mut topics = Topics::default();
        for &name in &followed {
            // The rooms of a dropped event are unknown.
            if state.floor(name) > self.after {
                topics.found.insert(Kind::Anything.of_namespace(name));
            } else if let Some(namespace) = state.namespaces.get(name) {
                for event in namespace.events.readable_after(self.after) {
                    if !topics.add(Kind::Event, name, event.rooms.iter()) {
                        break;
                    }
                }
            }
        }
        topics.with_records(state, self.after, |name| followed.contains(name))
    }
}

#[derive(Debug, Default)]
struct Topics {
    found: BTreeSet<u64>,
    /// The items and rooms that were added, including repeated ones.
    count: usize,
}

impl Topics {
    /// Adds the topics of an item. Returns false if it has activated the whole namespace instead.
    fn add<'a>(
        &mut self,
        kind: Kind,
        namespace: &str,
        rooms: impl Iterator<Item = &'a Arc<str>>,
    ) -> bool {
        let whole = kind.of_namespace(namespace);
        let topics = std::iter::once(whole).chain(rooms.map(|room| of_room(whole, room)));
        for topic in topics {
            if self.count == ROOM_TOPICS_MAX {
                self.found.insert(Kind::Anything.of_namespace(namespace));
                return false;
            }
            self.count += 1;
            self.found.insert(topic);
        }
        true
    }

    /// Adds the topics of the lifecycle records after a position, and that of lost writes.
    fn with_records(
        mut self,
        state: &StateView,
        after: Position,
        is_followed: impl Fn(&str) -> bool,
    ) -> StreamActivity {
        if after < state.records.complete_after() {
            self.found.insert(DROPPED_RECORDS);
        }
        if after < state.log.lost_before() {
            self.found.insert(LOST_WRITES);
        }
        let mut expanded = BTreeSet::new();
        for record in state.records_after(after) {
            let namespace = &record.info.namespace;
            if !is_followed(namespace) {
                continue;
            }
            if self.count == ROOM_TOPICS_MAX {
                self.found.insert(Kind::Anything.of_namespace(namespace));
                continue;
            }
            let private: Arc<str> = record.socket.to_string().into();
            let rooms = state.rooms_of_record(record, &mut expanded);
            self.add(Kind::Record, namespace, rooms.chain([&private]));
        }
        StreamActivity {
            through: state.follow_end(),
            topics: self.found.into_iter().collect(),
        }
    }
}
