//! What the retention settings promise for the backend's events, as the manual states it.
//!
//! A read has every event that `retention_min` or a room rule covers, and no deleted event. A read
//! that lacks any other event reports a gap. A read reports a gap only if an event of its room can
//! have expired.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use crate::world::{clock, reached};

pub(super) const NAMESPACE: &str = "/kept";
/// No session holds events back for long, so most events leave at this age.
const RETENTION_MIN: Duration = Duration::from_secs(2);
/// After this time without a publish, only the archive and the last values remain.
pub(crate) const EXPIRY: Duration = Duration::from_secs(15);
/// An event's text has this prefix, its number, a hyphen and padding.
pub(super) const PREFIX: &str = "kept-";

/// A room with its rule. Without a time and a count, it has no rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Room {
    pub(super) name: &'static str,
    seconds: Option<u64>,
    last: Option<usize>,
}

#[rustfmt::skip]
pub(super) const ROOMS: [Room; 7] = [
    Room { name: "plain", seconds: None, last: None },
    Room { name: "gauge", seconds: None, last: Some(1) },
    Room { name: "inbox", seconds: Some(12), last: None },
    Room { name: "archive", seconds: Some(3_600), last: None },
    Room { name: "chat", seconds: Some(12), last: Some(3) },
    Room { name: "scores", seconds: None, last: Some(3) },
    Room { name: "status", seconds: None, last: Some(1) },
];

/// The backend's part of `retention_by_namespace`.
pub(crate) fn namespace_retention() -> String {
    let seconds = RETENTION_MIN.as_secs();
    format!("{NAMESPACE}={}s/{seconds}s", 2 * seconds)
}

/// The backend's parts of `retention_by_room`.
pub(super) fn room_rules() -> impl Iterator<Item = String> {
    ROOMS.into_iter().filter_map(|room| {
        let rule = match (room.seconds, room.last) {
            (None, None) => return None,
            (Some(seconds), None) => format!("{seconds}s"),
            (None, Some(last)) => format!("last:{last}"),
            (Some(seconds), Some(last)) => format!("{seconds}s/last:{last}"),
        };
        Some(format!("{NAMESPACE}#{}={rule}", room.name))
    })
}

/// The numbers of the events whose text begins within these bytes.
pub(crate) fn events_in(bytes: &[u8]) -> impl Iterator<Item = usize> {
    (0..bytes.len()).filter_map(move |start| {
        let rest = bytes[start..].strip_prefix(PREFIX.as_bytes())?;
        let digits = rest.split(|byte| *byte == b'-').next()?;
        str::from_utf8(digits).ok()?.parse().ok()
    })
}

/// Checks that a rule covers every event that is still listed after [`EXPIRY`], and returns them.
pub(super) fn check_expired(pages: &[(Room, Page)]) -> Result<BTreeSet<usize>, String> {
    let (mut listed, mut covered) = (BTreeSet::new(), BTreeSet::new());
    for (room, page) in pages {
        let newest = || {
            page.texts
                .iter()
                .rev()
                .flat_map(|it| events_in(it.as_bytes()))
        };
        listed.extend(newest());
        if room
            .seconds
            .map_or(room.last.is_some(), |it| it > EXPIRY.as_secs())
        {
            covered.extend(newest().take(room.last.unwrap_or(usize::MAX)));
        }
    }
    match listed.difference(&covered).next() {
        Some(number) => Err(format!(
            "event {number} has not expired, but no rule covers it"
        )),
        None => Ok(listed),
    }
}

#[derive(Debug)]
pub(super) struct Event {
    /// The only argument. No other event contains it.
    pub(super) text: String,
    pub(super) offset: String,
    pub(super) rooms: Vec<Room>,
    /// The time of the first attempt, by [`clock::fastest`].
    pub(super) sent_at: Duration,
    /// Whether the backend has requested its deletion.
    pub(super) is_deleted: bool,
}

/// A read of one room. Events are named by their numbers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Query {
    All,
    After(usize),
    Last(usize),
    Before { end: usize, count: usize },
}

#[derive(Debug)]
pub(super) struct Page {
    pub(super) texts: Vec<String>,
    /// Whether the page also had notices of deletions.
    pub(super) has_notices: bool,
    pub(super) is_complete: bool,
    pub(super) has_more: bool,
}

/// The notice of a deletion. The settings retain it like a deleted event.
struct Notice {
    rooms: Vec<Room>,
    sent_at: Duration,
    /// The number of the event that follows it in the log.
    next: usize,
}

/// All events of the namespace, in the order of the log.
#[derive(Default)]
pub(super) struct Model {
    pub(super) events: Vec<Event>,
    notices: Vec<Notice>,
}

impl Model {
    /// Notes that the backend is about to request a deletion.
    pub(super) fn delete(&mut self, number: usize) {
        if !std::mem::replace(&mut self.events[number].is_deleted, true) {
            self.notices.push(Notice {
                rooms: self.events[number].rooms.clone(),
                sent_at: clock::fastest(),
                next: self.events.len(),
            });
        }
    }

    fn of_room(&self, room: Room, numbers: Range<usize>) -> impl DoubleEndedIterator<Item = usize> {
        numbers.filter(move |number| self.events[*number].rooms.contains(&room))
    }

    /// Whether the settings forbid that an event has been dropped by now.
    pub(super) fn must_retain(&self, number: usize) -> bool {
        let event = &self.events[number];
        self.is_covered(&event.rooms, event.sent_at, event.is_deleted, number + 1)
    }

    /// Whether a room can have dropped a notice that precedes the event `start` or a later one.
    fn may_lack_notice(&self, room: Room, start: usize, may_hide: bool) -> bool {
        let must_list = |it: &Notice| match may_hide {
            true => clock::age_max(it.sent_at) < RETENTION_MIN,
            false => self.is_covered(&it.rooms, it.sent_at, true, it.next),
        };
        let is_due = |it: &Notice| it.next >= start && it.rooms.contains(&room);
        self.notices.iter().any(|it| is_due(it) && !must_list(it))
    }

    /// `next` is the number of the first later event.
    fn is_covered(&self, rooms: &[Room], sent_at: Duration, is_deleted: bool, next: usize) -> bool {
        let age = clock::age_max(sent_at);
        let covers = |room: &Room| {
            let is_young = match room.seconds {
                Some(seconds) => age.as_secs() < seconds,
                None => room.last.is_some() && !is_deleted,
            };
            // A deleted event may have displaced this one before its deletion.
            let mut later = self.of_room(*room, next..self.events.len());
            is_young && room.last.is_none_or(|last| later.nth(last - 1).is_none())
        };
        age < RETENTION_MIN || rooms.iter().any(covers)
    }

    /// Checks a page from a node that has applied all publishes and deletions. With `may_hide`,
    /// the rules may be in a grace period.
    pub(super) fn check(
        &self,
        room: Room,
        query: Query,
        page: &Page,
        may_hide: bool,
    ) -> Result<(), String> {
        let must_list = |number: usize| match may_hide {
            true => clock::age_max(self.events[number].sent_at) < RETENTION_MIN,
            false => self.must_retain(number),
        };
        let total = self.events.len();
        let (range, count) = match query {
            Query::All => (0..total, usize::MAX),
            Query::After(start) => (start + 1..total, usize::MAX),
            Query::Last(count) => (0..total, count),
            Query::Before { end, count } => (0..end, count),
        };
        let mut readable = Vec::from_iter(self.of_room(room, range.clone()));
        readable.retain(|number| !self.events[*number].is_deleted);
        let listed = self.identify(page, &readable)?;
        if listed.len() > count || page.has_more && listed.is_empty() && !page.has_notices {
            return Err(format!("the page {listed:?} has the wrong size"));
        }
        // An event that expires during the read ends the page early.
        if page.has_more && !matches!(query, Query::Before { .. }) {
            return Ok(());
        }
        // Such a page says nothing about older events.
        let is_cut = page.has_more || matches!(query, Query::Last(_)) && listed.len() == count;
        let start = if is_cut { listed[0] } else { range.start };
        // A join does not replace an event that is dropped during its replay with an older one.
        let newest = if matches!(query, Query::Last(_)) {
            count
        } else {
            total
        };
        let due = readable.into_iter().rev().take(newest);
        for absent in due.filter(|it| *it >= start && !listed.contains(it)) {
            let what = self.describe(absent);
            if must_list(absent) {
                return Err(format!("{listed:?} lacks {what}, which must be retained"));
            } else if page.is_complete {
                return Err(format!("{listed:?} lacks {what}, but is complete"));
            }
        }
        if !page.is_complete && !self.may_lack_notice(room, start, may_hide) {
            self.of_room(room, start..total)
                .find(|it| !listed.contains(it) && !must_list(*it))
                .ok_or_else(|| format!("{listed:?} has a gap, but no event can have expired"))?;
            reached("gap allowed by the retention settings");
        }
        Ok(())
    }

    /// Returns the numbers of a page's events, which must be a subsequence of `readable`.
    fn identify(&self, page: &Page, readable: &[usize]) -> Result<Vec<usize>, String> {
        let mut rest = readable.iter().copied();
        let numbers = page.texts.iter().map(|text| {
            rest.find(|number| self.events[*number].text == *text)
                .ok_or_else(|| {
                    format!("{text:.12} is deleted, misplaced or corrupted; expected {readable:?}")
                })
        });
        numbers.collect()
    }

    fn describe(&self, number: usize) -> String {
        let event = &self.events[number];
        let rooms = Vec::from_iter(event.rooms.iter().map(|room| room.name));
        let (offset, age) = (&event.offset, clock::age_max(event.sent_at));
        format!("event {number} at {offset} for {rooms:?}, at most {age:?} old")
    }
}
