//! Checks the deliveries in one namespace against the publishes and the room memberships.
//!
//! The oracle only records during a run. [`Oracle::audit`] then checks the whole record, so the
//! order in which tasks report cannot hide a fault.
//!
//! - `audit`: the checks.
//! - `lifecycle`: the oracle for lifecycle events.
//! - `report`: the counts and faults.
//! - `membership`: the interval of one room membership.

mod audit;
pub mod lifecycle;
mod membership;
mod report;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use self::lifecycle::{Change, Lifecycle};
use self::membership::Membership;
pub use self::report::Report;
use crate::offset::Offset;

/// One published event: publisher and its sequence number, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventId {
    /// Given by [`Oracle::publisher`].
    pub publisher: u32,
    /// Counted by the publisher.
    pub seq: u32,
}

/// Where an event goes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Target {
    /// Members of any of these rooms receive the event.
    pub rooms: Vec<String>,
    /// Members of any of these rooms are excluded.
    pub except: Vec<String>,
}

impl Target {
    /// One room.
    #[must_use]
    pub fn room(name: &str) -> Self {
        Self {
            rooms: vec![name.to_owned()],
            except: Vec::new(),
        }
    }
}

/// How a publish ended for its publisher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The publish was acknowledged at this offset.
    Acked(Offset),
    /// The publish was rejected with an error that guarantees that it was not written.
    Refused,
    /// The outcome is unknown: the publish is either wholly in the log or not at all.
    Unknown,
}

#[derive(Debug)]
struct Sent {
    target: Target,
    /// The publisher's greatest acknowledged offset at the first attempt. The event must follow it.
    after: Option<Offset>,
    outcome: Outcome,
}

/// Unacknowledged joins of one room.
#[derive(Debug)]
struct Attempts {
    /// The last offset received before the first attempt. Events after it are allowed.
    after: Offset,
    count: u32,
}

#[derive(Debug)]
struct Subscriber {
    name: String,
    /// The subscriber's client number in the lifecycle.
    client: usize,
    /// Counts sessions: a recovery keeps the number, and a new session increments it.
    generation: u64,
    /// In the order of arrival.
    received: Vec<(EventId, Offset)>,
    memberships: Vec<Membership>,
    /// Joins that have not been acknowledged yet.
    joining: HashMap<String, Attempts>,
    /// Events whose arguments differ from those sent, or that had no offset.
    corrupted: u64,
}

impl Subscriber {
    /// The greatest position received, or a position before all events if there is none.
    fn last(&self) -> Offset {
        self.received
            .iter()
            .map(|(_, offset)| *offset)
            .max()
            .unwrap_or_default()
    }

    fn open_membership(&mut self, room: &str) -> Option<&mut Membership> {
        self.memberships
            .iter_mut()
            .find(|membership| membership.room == room && membership.may.before.is_none())
    }
}

#[derive(Debug, Default)]
struct Record {
    sent: HashMap<EventId, Sent>,
    /// Greatest acknowledged offset of each publisher.
    publishers: Vec<Option<Offset>>,
    subscribers: Vec<Subscriber>,
}

/// A handle to the record of a run; clones share it.
#[derive(Debug, Clone, Default)]
pub struct Oracle {
    record: Arc<Mutex<Record>>,
    /// The lifecycle record of the subscribers' sessions.
    pub lifecycle: Lifecycle,
}

impl Oracle {
    /// An empty record.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers a publisher.
    #[must_use]
    pub fn publisher(&self) -> u32 {
        let mut record = self.record.lock();
        record.publishers.push(None);
        u32::try_from(record.publishers.len() - 1).expect("tests have few publishers")
    }

    /// Records an event before its first attempt is sent.
    pub fn sent(&self, id: EventId, target: Target) {
        let mut record = self.record.lock();
        let after = record.publishers[id.publisher as usize];
        record.sent.insert(
            id,
            Sent {
                target,
                after,
                outcome: Outcome::Unknown,
            },
        );
    }

    /// Records the outcome of a publish.
    pub fn settled(&self, id: EventId, outcome: Outcome) {
        let mut record = self.record.lock();
        if let Outcome::Acked(offset) = outcome {
            let known = &mut record.publishers[id.publisher as usize];
            *known = (*known).max(Some(offset));
        }
        if let Some(sent) = record.sent.get_mut(&id) {
            sent.outcome = outcome;
        }
    }

    /// Registers a subscriber that is in no room.
    #[must_use]
    pub fn subscriber(&self, name: &str) -> usize {
        let client = self.lifecycle.client(name);
        let mut record = self.record.lock();
        record.subscribers.push(Subscriber {
            name: name.to_owned(),
            client,
            generation: 0,
            received: Vec::new(),
            memberships: Vec::new(),
            joining: HashMap::new(),
            corrupted: 0,
        });
        record.subscribers.len() - 1
    }

    /// Records that a subscriber has a new session, and returns its number, from 1. The old session
    /// requires no events after those that it received.
    pub fn fresh(&self, subscriber: usize, id: &str) -> u64 {
        let mut record = self.record.lock();
        let subscriber = &mut record.subscribers[subscriber];
        self.lifecycle.connected(subscriber.client, id);
        let reached = subscriber.last().next();
        for membership in &mut subscriber.memberships {
            membership.cut(reached);
        }
        for (room, attempts) in subscriber.joining.drain() {
            subscriber
                .memberships
                .push(Membership::possible(room, attempts.after, Some(reached)));
        }
        subscriber.generation += 1;
        subscriber.generation
    }

    /// Records a join before it is sent.
    pub fn joining(&self, subscriber: usize, room: &str) {
        let mut record = self.record.lock();
        let subscriber = &mut record.subscribers[subscriber];
        self.lifecycle.asking(subscriber.client, Change::Join, room);
        let last = subscriber.last();
        let first = Attempts {
            after: last,
            count: 0,
        };
        subscriber
            .joining
            .entry(room.to_owned())
            .or_insert(first)
            .count += 1;
    }

    /// Records that a join of session `generation` was acknowledged at `offset`.
    pub fn joined(&self, subscriber: usize, generation: u64, room: &str, offset: Offset) {
        let mut record = self.record.lock();
        let subscriber = &mut record.subscribers[subscriber];
        let session = (subscriber.client, generation);
        self.lifecycle.answered(session, Change::Join, room, offset);
        if subscriber.generation != generation {
            return;
        }
        // If this was the only attempt, no event of the room may precede it.
        let unanswered = subscriber
            .joining
            .remove(room)
            .filter(|attempts| attempts.count > 1);
        let possible = unanswered.map_or(offset, |attempts| attempts.after);
        match subscriber.open_membership(room) {
            Some(membership) if membership.must.before.is_none() => return,
            // A leave was not acknowledged. From this offset on, the new stay applies.
            Some(membership) => membership.may.before = Some(offset),
            None => {}
        }
        subscriber
            .memberships
            .push(Membership::certain(room, offset, possible));
    }

    /// Records a leave before it is sent.
    pub fn leaving(&self, subscriber: usize, room: &str) {
        let mut record = self.record.lock();
        let subscriber = &mut record.subscribers[subscriber];
        self.lifecycle
            .asking(subscriber.client, Change::Leave, room);
        let reached = subscriber.last().next();
        if let Some(membership) = subscriber.open_membership(room) {
            membership.must.before = Some(reached);
        }
    }

    /// Records that a leave of session `generation` was acknowledged at `offset`.
    pub fn left(&self, subscriber: usize, generation: u64, room: &str, offset: Offset) {
        let mut record = self.record.lock();
        let subscriber = &mut record.subscribers[subscriber];
        let session = (subscriber.client, generation);
        self.lifecycle
            .answered(session, Change::Leave, room, offset);
        if subscriber.generation != generation {
            return;
        }
        if let Some(membership) = subscriber.open_membership(room) {
            membership.must.before = Some(offset);
            membership.may.before = Some(offset);
        }
    }

    /// Records that a subscriber leaves permanently. It must have no pending events.
    pub fn closing(&self, subscriber: usize) {
        let client = self.record.lock().subscribers[subscriber].client;
        self.lifecycle.closing(client);
    }

    /// Records a delivery.
    pub fn received(&self, subscriber: usize, id: EventId, offset: Offset) {
        self.record.lock().subscribers[subscriber]
            .received
            .push((id, offset));
    }

    /// Records a delivery that matches nothing that a publisher sent.
    pub fn corrupted(&self, subscriber: usize) {
        self.record.lock().subscribers[subscriber].corrupted += 1;
    }

    /// How many events a subscriber has received.
    #[must_use]
    pub fn received_count(&self, subscriber: usize) -> usize {
        self.record.lock().subscribers[subscriber].received.len()
    }

    /// How many publishes were acknowledged.
    #[must_use]
    pub fn acked_count(&self) -> usize {
        let record = self.record.lock();
        record
            .sent
            .values()
            .filter(|sent| matches!(sent.outcome, Outcome::Acked(_)))
            .count()
    }

    /// Checks the record so far. Events still in flight count as lost.
    #[must_use]
    pub fn audit(&self) -> Report {
        audit::audit(&self.record.lock())
    }
}

#[cfg(test)]
mod tests;
