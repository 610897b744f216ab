//! Computes the report of a run from its record.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::report::Report;
use super::{EventId, Outcome, Record, Sent, Subscriber};
use crate::offset::Offset;

/// The position of each event, as far as any client learned it.
type Log = BTreeMap<Offset, EventId>;

pub(super) fn audit(record: &Record) -> Report {
    let mut report = Report {
        subscribers: record.subscribers.len() as u64,
        ..Report::default()
    };
    count_outcomes(record, &mut report);
    let log = agree(record, &mut report);
    causality(record, &mut report);
    let mut undelivered = HashSet::new();
    for subscriber in &record.subscribers {
        report.deliveries += subscriber.received.len() as u64;
        report.corrupted += subscriber.corrupted;
        check_arrivals(record, subscriber, &mut report);
        check_owed(record, subscriber, &log, &mut undelivered, &mut report);
    }
    report.undelivered = undelivered.len() as u64;
    report
}

fn count_outcomes(record: &Record, report: &mut Report) {
    for sent in record.sent.values() {
        report.published += 1;
        match sent.outcome {
            Outcome::Acked(_) => report.acknowledged += 1,
            Outcome::Refused => report.refused += 1,
            Outcome::Unknown => report.unknown += 1,
        }
    }
}

/// Checks that all acknowledgements and deliveries agree on one log and one offset per event.
fn agree(record: &Record, report: &mut Report) -> Log {
    let acks = record
        .sent
        .iter()
        .filter_map(|(id, sent)| match sent.outcome {
            Outcome::Acked(offset) => Some((*id, offset, "the acknowledgement")),
            Outcome::Refused | Outcome::Unknown => None,
        });
    let arrivals = record.subscribers.iter().flat_map(|subscriber| {
        subscriber
            .received
            .iter()
            .map(|(id, offset)| (*id, *offset, subscriber.name.as_str()))
    });
    let mut log = Log::new();
    let mut places: HashMap<EventId, Offset> = HashMap::new();
    let mut epoch = None;
    for (id, offset, witness) in acks.chain(arrivals) {
        let place = *places.entry(id).or_insert(offset);
        let event = *log.entry(offset).or_insert(id);
        let known_epoch = *epoch.get_or_insert(offset.epoch);
        if place != offset || event != id || known_epoch != offset.epoch {
            report.disagreed += 1;
            report.example(|| {
                format!("{id:?} at {offset} by {witness}, known at {place}; {event:?} there")
            });
        }
    }
    log
}

/// Checks that an event sent after an acknowledgement follows the acknowledged event in the log.
fn causality(record: &Record, report: &mut Report) {
    for (id, sent) in &record.sent {
        let Outcome::Acked(offset) = sent.outcome else {
            continue;
        };
        if sent.after.is_some_and(|after| offset <= after) {
            report.reordered += 1;
            report.example(|| {
                format!(
                    "{id:?} at {offset} was sent after {:?} was known",
                    sent.after
                )
            });
        }
    }
}

/// Checks a subscriber's deliveries for order, duplicates and room membership.
fn check_arrivals(record: &Record, subscriber: &Subscriber, report: &mut Report) {
    let name = &subscriber.name;
    let mut seen = HashSet::new();
    let mut last: Option<Offset> = None;
    for (id, offset) in &subscriber.received {
        if !seen.insert(*id) {
            report.duplicated += 1;
            report.example(|| format!("{name} received {id:?} again, at {offset}"));
            continue;
        }
        if last.is_some_and(|last| *offset <= last) {
            report.reordered += 1;
            report.example(|| format!("{name} received {id:?} at {offset} after {last:?}"));
        }
        last = last.max(Some(*offset));
        match record.sent.get(id) {
            None
            | Some(Sent {
                outcome: Outcome::Refused,
                ..
            }) => {
                report.phantom += 1;
                report.example(|| format!("{name} received {id:?}, which was not written"));
            }
            Some(sent) if !is_allowed(subscriber, sent, *offset) => {
                report.misplaced += 1;
                report.example(|| format!("{name} received {id:?} at {offset} without membership"));
            }
            Some(_) => {}
        }
    }
}

/// Checks that a subscriber received every required event. Adjacent losses are reported as one gap.
fn check_owed(
    record: &Record,
    subscriber: &Subscriber,
    log: &Log,
    undelivered: &mut HashSet<EventId>,
    report: &mut Report,
) {
    let received: HashSet<EventId> = subscriber.received.iter().map(|(id, _)| *id).collect();
    let mut hole: Vec<(Offset, EventId)> = Vec::new();
    for (offset, id) in log {
        let Some(sent) = record.sent.get(id) else {
            continue;
        };
        if received.contains(id) {
            describe(subscriber, &mut hole, report);
        } else if is_owed(subscriber, sent, *offset) {
            report.lost += 1;
            hole.push((*offset, *id));
            if matches!(sent.outcome, Outcome::Acked(_)) {
                undelivered.insert(*id);
            }
        }
    }
    describe(subscriber, &mut hole, report);
}

fn describe(subscriber: &Subscriber, hole: &mut Vec<(Offset, EventId)>, report: &mut Report) {
    if let (Some((from, first)), Some((to, last))) = (hole.first(), hole.last()) {
        let (name, count) = (&subscriber.name, hole.len());
        report.example(|| {
            format!(
                "{name} did not receive {count} events, {first:?} at {from} to {last:?} at {to}"
            )
        });
    }
    hole.clear();
}

fn certain(subscriber: &Subscriber, rooms: &[String], offset: Offset) -> bool {
    let holds = |membership: &super::Membership| {
        rooms.contains(&membership.room) && membership.must.holds(offset)
    };
    subscriber.memberships.iter().any(holds)
}

fn possible(subscriber: &Subscriber, rooms: &[String], offset: Offset) -> bool {
    let holds = |membership: &super::Membership| {
        rooms.contains(&membership.room) && membership.may.holds(offset)
    };
    let joining = |(room, attempts): (&String, &super::Attempts)| {
        rooms.contains(room) && attempts.after < offset
    };
    subscriber.memberships.iter().any(holds) || subscriber.joining.iter().any(joining)
}

fn is_owed(subscriber: &Subscriber, sent: &Sent, offset: Offset) -> bool {
    let target = &sent.target;
    certain(subscriber, &target.rooms, offset) && !possible(subscriber, &target.except, offset)
}

fn is_allowed(subscriber: &Subscriber, sent: &Sent, offset: Offset) -> bool {
    let target = &sent.target;
    possible(subscriber, &target.rooms, offset) && !certain(subscriber, &target.except, offset)
}
