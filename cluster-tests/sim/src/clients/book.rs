//! The record of one namespace: the oracle of the cluster tests, and what restores add to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::oracle::{EventId, Oracle, Outcome, Target};

use super::phone::{PHONE_ROOMS, Stretch};
use crate::world::{clock, fail};

/// The shortest `retention_min` of any plan.
const RETENTION_MIN: Duration = Duration::from_secs(1);

pub(crate) struct Book {
    pub(crate) namespace: String,
    pub(crate) oracle: Oracle,
    /// The last entry that the backup contained, if the cluster was restored.
    pub(crate) restored_through: Option<u64>,
    /// False after `recover`, which may have lost acknowledged events.
    pub(crate) is_exact: bool,
    pub(crate) newest_acknowledged: u64,
    /// What the namespace's phone has received.
    pub(super) stretches: Vec<Stretch>,
    /// The epoch of the one log that may acknowledge and deliver.
    epoch: Option<u64>,
    /// The epoch before the restore. Its offsets may already name other events.
    former_epoch: Option<u64>,
    /// The acknowledged entries that the restore has discarded.
    discarded: BTreeSet<u64>,
    /// Whether the log continues copies of disks, whose events keep their offsets.
    pub(crate) continues_copies: bool,
    /// Whether the copies are still starting. Each crash can then cause another epoch.
    pub(crate) is_starting: bool,
    /// The epochs that were seen during that start.
    starting_epochs: BTreeSet<u64>,
    /// All clients count as one publisher, so that the oracle checks real-time order across them.
    publisher: u32,
    events: BTreeMap<EventId, (Target, Outcome)>,
    /// When each event was first sent, by [`clock::fastest`].
    sent_at: BTreeMap<EventId, Duration>,
    subscribers: Vec<usize>,
    next_seq: u32,
}

impl Book {
    pub(super) fn new(namespace: String) -> Self {
        let oracle = Oracle::new();
        Self {
            namespace,
            publisher: oracle.publisher(),
            oracle,
            restored_through: None,
            is_exact: true,
            newest_acknowledged: 0,
            stretches: Vec::new(),
            epoch: None,
            former_epoch: None,
            discarded: BTreeSet::new(),
            continues_copies: false,
            is_starting: false,
            starting_epochs: BTreeSet::new(),
            events: BTreeMap::new(),
            sent_at: BTreeMap::new(),
            subscribers: Vec::new(),
            next_seq: 0,
        }
    }

    /// Parses an offset, and checks that it belongs to the same log as all others. The result has
    /// no epoch, because a restored log keeps the positions of its backup.
    pub(crate) fn position(&mut self, offset: Option<&str>) -> Offset {
        let Some(offset) = offset.and_then(Offset::parse) else {
            fail("protocol", format!("{offset:?} is not an offset"));
            return Offset::default();
        };
        let is_copied = self.continues_copies && Some(offset.index) <= self.restored_through;
        if is_copied
            && self
                .former_epoch
                .is_none_or(|former| former == offset.epoch)
        {
            return Offset { epoch: 0, ..offset };
        }
        if self.former_epoch == Some(offset.epoch) {
            fail(
                "P4",
                format!("{offset} has the epoch from before the restore"),
            );
        }
        if self.former_epoch.is_none() && self.discarded.contains(&offset.index) {
            fail("P4", format!("{offset} names a discarded entry"));
        }
        if self.is_starting {
            self.starting_epochs.insert(offset.epoch);
        }
        if !self.starting_epochs.contains(&offset.epoch)
            && *self.epoch.get_or_insert(offset.epoch) != offset.epoch
        {
            fail(
                "one cluster",
                format!("{offset} in {} belongs to a second log", self.namespace),
            );
        }
        Offset { epoch: 0, ..offset }
    }

    pub(crate) fn subscriber(&mut self, name: &str) -> usize {
        self.subscribers.push(self.oracle.subscriber(name));
        self.subscribers[self.subscribers.len() - 1]
    }

    /// The number of the next event. Events with this or a higher number have not been sent yet.
    pub(super) fn next_seq(&self) -> u32 {
        self.next_seq
    }

    pub(super) fn new_event(&mut self, target: Target) -> EventId {
        let id = EventId {
            publisher: self.publisher,
            seq: self.next_seq,
        };
        self.next_seq += 1;
        self.oracle.sent(id, target.clone());
        self.events.insert(id, (target, Outcome::Unknown));
        self.sent_at.insert(id, clock::fastest());
        id
    }

    pub(super) fn settled(&mut self, id: EventId, outcome: Outcome) {
        self.oracle.settled(id, outcome);
        self.events.entry(id).and_modify(|event| event.1 = outcome);
        if let Outcome::Acked(offset) = outcome {
            self.newest_acknowledged = self.newest_acknowledged.max(offset.index);
        }
    }

    /// Checks a gap that was reported after an offset. Some later event of the rooms must be old
    /// enough to have been dropped, unless a restore explains the gap.
    pub(super) fn check_gap(&self, reader: &str, rooms: &[&str], after: Offset) {
        let may_be_dropped = |(id, (target, outcome)): (&EventId, &(Target, Outcome))| {
            !matches!(outcome, Outcome::Acked(at) if *at <= Offset { epoch: 0, ..after })
                && target.rooms.iter().any(|room| rooms.contains(&&**room))
                && clock::age_max(self.sent_at[id]) >= RETENTION_MIN
        };
        if self.restored_through.is_none() && !self.events.iter().any(may_be_dropped) {
            let detail = format!("{reader} was told of a gap after {after}, but all is retained");
            fail("retention", detail);
        }
    }

    /// Starts a new record with the events of a backup. After `recover`, it is unknown which events
    /// after the entry `applied` the backup has.
    pub(super) fn restored(&mut self, through: u64, applied: Option<u64>) {
        for subscriber in &self.subscribers {
            self.oracle.fresh(*subscriber, "");
        }
        if let Some(last) = self.stretches.last_mut() {
            last.through
                .get_or_insert(*last.received.last().unwrap_or(&last.after));
        }
        self.missing()
            .into_iter()
            .for_each(|missing| fail("P4", missing));
        let old = std::mem::replace(self, Self::new(self.namespace.clone()));
        (self.restored_through, self.next_seq) = (Some(through), old.next_seq);
        self.former_epoch = old.epoch;
        (self.events, self.is_exact) = (old.events, applied.is_none());
        for (id, (target, _)) in &self.events {
            self.oracle.sent(*id, target.clone());
        }
        for (id, (_, outcome)) in self.events.clone() {
            if let Outcome::Acked(at) = outcome
                && at.index > through
            {
                self.discarded.insert(at.index);
            }
            match outcome {
                Outcome::Acked(at) if applied.is_some_and(|last| at.index > last.min(through)) => {
                    self.settled(id, Outcome::Unknown);
                }
                Outcome::Acked(at) if at.index > through => self.settled(id, Outcome::Refused),
                outcome => self.settled(id, outcome),
            }
        }
    }

    /// Expects the epoch from before the restore, because no node has noticed it.
    pub(crate) fn keep_epoch(&mut self) {
        (self.epoch, self.is_starting) = (self.former_epoch.take(), false);
    }

    /// Describes the events that a subscriber has not received. Any other fault fails the run.
    pub(crate) fn missing(&self) -> Option<String> {
        let report = self.oracle.audit();
        let faults = [
            ("P4", report.duplicated, "delivered twice"),
            ("P2", report.reordered, "out of order"),
            (
                "P12",
                report.disagreed,
                "at two positions, or at the position of another event",
            ),
            ("P3", report.misplaced, "delivered outside their room"),
            (
                "P10",
                report.phantom,
                "delivered although they were rejected or discarded",
            ),
            ("P1", report.corrupted, "corrupted"),
        ];
        let examples = report.examples.join("\n");
        for (promise, count, what) in faults.into_iter().filter(|(_, count, _)| *count > 0) {
            fail(
                promise,
                format!(
                    "in {}, {count} events were {what}\n{examples}",
                    self.namespace
                ),
            );
        }
        let lost = (report.lost > 0)
            .then_some(examples)
            .or_else(|| self.missed_by_phone());
        lost.map(|examples| format!("in {}, events are missing\n{examples}", self.namespace))
    }

    fn missed_by_phone(&self) -> Option<String> {
        self.events.iter().find_map(|(id, (target, outcome))| {
            let Outcome::Acked(at) = *outcome else {
                return None;
            };
            let lacks = |it: &Stretch| {
                it.after < at
                    && it.through.is_none_or(|end| at <= end)
                    && it.received.binary_search(&at).is_err()
            };
            let is_addressed = target
                .rooms
                .iter()
                .any(|room| PHONE_ROOMS.contains(&&**room));
            (is_addressed && self.stretches.iter().any(lacks))
                .then(|| format!("the phone lacks {id:?} at {at}, and was not told"))
        })
    }

    /// Checks a node's history. It must have every acknowledged event of each room after the given
    /// position.
    pub(crate) fn check_history(
        &mut self,
        node: &str,
        complete_after: &BTreeMap<&str, Offset>,
        events: BTreeMap<Offset, Option<EventId>>,
    ) {
        let reader = self.subscriber(&format!("the history at {node}"));
        for room in super::ROOMS {
            self.oracle.joining(reader, room);
        }
        // The history of a room also has the events that some of its members were excluded from.
        for (at, id) in &events {
            match id {
                Some(id) => self.oracle.received(reader, *id, *at),
                None => self.oracle.corrupted(reader),
            }
        }
        self.missing();
        let required = self.events.iter().filter_map(|(id, (target, outcome))| {
            let Outcome::Acked(at) = outcome else {
                return None;
            };
            let is_retained = |room: &String| complete_after.get(&**room).is_some_and(|it| it < at);
            target.rooms.iter().any(is_retained).then_some((*id, *at))
        });
        let mut lost = required.filter(|(id, at)| events.get(at) != Some(&Some(*id)));
        if let Some((id, at)) = lost.next() {
            fail(
                "P1",
                format!(
                    "the history of {} at {node} lacks {id:?}, which was acknowledged at {at}",
                    self.namespace
                ),
            );
        }
    }
}
