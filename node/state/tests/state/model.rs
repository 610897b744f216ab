//! A naive reference model of the state. It keeps every event and membership forever, and answers
//! each query with a full scan. It shares no code with the state.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_proto::command;
use roomcast_state::Settings;
use roomcast_types::ids::{Position, SocketId};

use crate::model_records::ModelRecords;
use crate::model_shares::Charge;

/// A session and all its memberships.
#[derive(Debug, Clone)]
pub(crate) struct ModelSession {
    pub(crate) pid: Vec<u8>,
    pub(crate) namespace: String,
    pub(crate) identity: Option<String>,
    pub(crate) data: Vec<u8>,
    pub(crate) status: Option<roomcast_state::Status>,
    pub(crate) recoverable: bool,
    pub(crate) connect: Position,
    /// Its last resume, or zero.
    pub(crate) resumed: Position,
    pub(crate) has_meta: bool,
    /// Every removal of which its client must be told.
    pub(crate) removals: Vec<(Position, String)>,
    /// The events on trial, each with its attempts left and its latest trial.
    pub(crate) trials: BTreeMap<Position, (u32, command::Trial)>,
    pub(crate) generation: u64,
    pub(crate) owner: u64,
    pub(crate) away_until_us: Option<u64>,
    pub(crate) cursor: Position,
    /// Its name, if it is a durable subscriber.
    pub(crate) subscriber: Option<String>,
    /// Only its `ack` moves its cursor.
    pub(crate) manual: bool,
    /// Where its client's view of the session starts.
    pub(crate) start: Position,
    /// Where it was attached or last listed as an exception. Reports up to here do not apply to it.
    pub(crate) held: Position,
    /// The last dropped event of a membership with further events, while events were pinned for it.
    /// For a durable subscriber, also the last event that was lost before its acknowledgement.
    pub(crate) before_pinned: Position,
    /// Every membership that it ever had: room, from, to.
    pub(crate) intervals: Vec<(String, Position, Option<Position>)>,
    /// The room and start of each membership that the server made.
    pub(crate) by_server: BTreeSet<(String, Position)>,
    pub(crate) token: Option<command::Token>,
    pub(crate) data_from_token: bool,
    pub(crate) grants: BTreeMap<String, command::RoomGrant>,
}

/// A replayable event, dropped or not.
#[derive(Debug, Clone)]
pub(crate) struct ModelEvent {
    pub(crate) position: Position,
    pub(crate) namespace: String,
    pub(crate) rooms: Vec<String>,
    pub(crate) except: Vec<String>,
    pub(crate) at_us: u64,
    pub(crate) bytes: u64,
    pub(crate) charge: Charge,
    pub(crate) deleted: bool,
    /// Its deletion has had a notice.
    pub(crate) announced: bool,
    pub(crate) is_notice: bool,
    pub(crate) dropped: bool,
    /// It left retention by an early drop.
    pub(crate) early: bool,
    /// It has outlived its namespace's retention. A room rule may still retain it.
    pub(crate) aged: bool,
    /// It has left retention.
    pub(crate) beyond: bool,
    /// The durable subscribers that pin it.
    pub(crate) pinned_by: Option<BTreeSet<SocketId>>,
}

/// An idempotency key and the publish that first used it.
#[derive(Debug, Clone)]
pub(crate) struct ModelKey {
    pub(crate) name: (String, String, String),
    pub(crate) charge: Charge,
    pub(crate) body: Vec<u8>,
    pub(crate) first: Position,
    pub(crate) at_us: u64,
}

/// The naive state.
#[derive(Debug, Clone)]
pub(crate) struct Model {
    pub(crate) epoch: u64,
    /// Epoch and entry index of every offset of earlier logs that a restore has kept valid.
    pub(crate) inherited: BTreeSet<(u64, u64)>,
    /// The first entry of each restart, and how many numbers the offsets skip before it.
    pub(crate) restarts: BTreeMap<u64, u64>,
    /// The sessions that were in the latest backup; `None` in a log that was never restored.
    pub(crate) backed_up: Option<BTreeSet<(SocketId, Position)>>,
    /// Whether those sessions came from copies of disks instead.
    pub(crate) is_copy: bool,
    /// The ID and the position of the latest loss of writes.
    pub(crate) loss: (u64, Position),
    pub(crate) settings: Settings,
    /// Retention overrides: the pattern and its retention times.
    pub(crate) overrides: Vec<(String, u64, u64)>,
    pub(crate) room_rules: Vec<command::RoomRetention>,
    pub(crate) now_us: u64,
    /// The node and last sequence number of each incarnation.
    pub(crate) producers: BTreeMap<u64, (u64, u64)>,
    /// The position that each incarnation has reported for its sessions.
    pub(crate) reported: BTreeMap<u64, Position>,
    /// The earliest log time of each namespace's next early-drop check.
    pub(crate) check_after_us: BTreeMap<String, u64>,
    pub(crate) retired: BTreeSet<u64>,
    pub(crate) sessions: BTreeMap<SocketId, ModelSession>,
    pub(crate) expired: BTreeSet<Vec<u8>>,
    /// Namespace, identity and name of the subscribers that exceeded a limit.
    pub(crate) limited: BTreeSet<(String, Option<String>, String)>,
    pub(crate) events: Vec<ModelEvent>,
    pub(crate) keys: Vec<ModelKey>,
    /// The identity that last created each namespace.
    pub(crate) creators: BTreeMap<String, Option<String>>,
    /// The current entry.
    pub(crate) index: u64,
    pub(crate) records: ModelRecords,
    /// The sessions as last recorded, if an operation has already written records itself.
    pub(crate) noted: Option<BTreeMap<SocketId, ModelSession>>,
    /// The sessions that are yet to be closed, each with its last record if it is to end.
    pub(crate) closing: BTreeMap<SocketId, Option<&'static str>>,
    /// Whether the last operation has added to `closing`.
    pub(crate) has_deferred: bool,
    /// The suspended batch of each incarnation, and the operation that waits.
    pub(crate) suspended: BTreeMap<u64, (Vec<command::Op>, u32)>,
    /// Revocations, with their expiry in log time.
    pub(crate) revoked: Vec<(command::Revoke, u64)>,
}

impl ModelEvent {
    pub(crate) fn is_readable(&self) -> bool {
        !self.dropped && !self.deleted
    }
}

impl ModelSession {
    pub(crate) fn rooms(&self) -> BTreeSet<String> {
        let open = self.intervals.iter().filter(|(_, _, to)| to.is_none());
        open.map(|(room, ..)| room.clone()).collect()
    }

    /// Whether its latest connection began after an entry.
    pub(crate) fn is_newer_than(&self, seen_index: Option<u64>) -> bool {
        self.connect.max(self.resumed).index > seen_index.unwrap_or(u64::MAX)
    }

    /// Ends its memberships in these rooms. `is_told` says whether its client must get a notice.
    pub(crate) fn leave(&mut self, at: Position, rooms: &[String], is_told: bool) {
        for (room, _, to) in &mut self.intervals {
            if to.is_none() && rooms.contains(room) {
                *to = Some(at);
                self.removals.extend(is_told.then(|| (at, room.clone())));
            }
        }
    }

    /// Iterates over the events that have failed their last trial, with that trial.
    pub(crate) fn undeliverable(&self) -> impl Iterator<Item = (Position, &command::Trial)> {
        let failed = self.trials.iter().filter(|(_, (left, _))| *left == 0);
        failed.map(|(at, (_, trial))| (*at, trial))
    }

    /// Marks its memberships in these rooms as made by the server.
    pub(crate) fn keep_in(&mut self, rooms: &[String]) {
        let open = self.intervals.iter().filter(|(_, _, to)| to.is_none());
        let kept = open.filter(|(room, ..)| rooms.contains(room));
        let kept = kept.map(|(room, from, _)| (room.clone(), *from));
        self.by_server.extend(kept);
    }

    pub(crate) fn was_in(&self, room: &str, at: Position) -> bool {
        self.intervals
            .iter()
            .any(|(name, from, to)| name == room && *from < at && to.is_none_or(|to| at < to))
    }

    /// Whether an event is addressed to it, ignoring exclusions.
    pub(crate) fn reached_by(&self, event: &ModelEvent) -> bool {
        let reached = event.rooms.is_empty()
            || event
                .rooms
                .iter()
                .any(|room| self.was_in(room, event.position));
        event.namespace == self.namespace && event.position > self.connect && reached
    }

    pub(crate) fn is_excepted(&self, event: &ModelEvent) -> bool {
        event
            .except
            .iter()
            .any(|room| self.was_in(room, event.position))
    }
}

impl Model {
    pub(crate) fn new(epoch: u64, settings: Settings) -> Self {
        Self {
            epoch,
            inherited: BTreeSet::new(),
            backed_up: None,
            is_copy: false,
            loss: (0, Position::ZERO),
            settings,
            overrides: Vec::new(),
            room_rules: Vec::new(),
            now_us: 0,
            producers: BTreeMap::new(),
            reported: BTreeMap::new(),
            check_after_us: BTreeMap::new(),
            retired: BTreeSet::new(),
            sessions: BTreeMap::new(),
            expired: BTreeSet::new(),
            limited: BTreeSet::new(),
            events: Vec::new(),
            keys: Vec::new(),
            creators: BTreeMap::new(),
            index: 0,
            records: ModelRecords::default(),
            restarts: BTreeMap::new(),
            noted: None,
            closing: BTreeMap::new(),
            has_deferred: false,
            suspended: BTreeMap::new(),
            revoked: Vec::new(),
        }
    }

    fn end_epoch(&mut self, shared_through: u64, is_copy: bool) {
        let epoch = self.epoch;
        self.inherited
            .extend((0..=shared_through).map(|index| (epoch, index)));
        let sessions = self.sessions.iter();
        self.backed_up = Some(sessions.map(|(id, of)| (*id, of.connect)).collect());
        (self.epoch, self.is_copy) = (epoch + 1, is_copy);
    }

    /// The log continues from copies of disks whose entries up to `shared_through` are confirmed.
    pub(crate) fn new_epoch(&mut self, shared_through: u64, loss: u64) {
        self.end_epoch(shared_through, true);
        if loss != 0 && loss != self.loss.0 {
            self.loss = (loss, Position::new(self.index, 0));
        }
        for (incarnation, (_, sequence)) in self.producers.clone() {
            if sequence > 0 || self.suspended.contains_key(&incarnation) {
                self.detach(incarnation);
            }
        }
    }

    /// The log is restored from a backup whose entries up to `shared_through` are confirmed.
    pub(crate) fn restore(&mut self, shared_through: u64) {
        self.end_epoch(shared_through, false);
        let incarnations: Vec<u64> = self.producers.keys().copied().collect();
        self.sweep(Position::new(self.index, 0), usize::MAX);
        for incarnation in incarnations {
            self.detach(incarnation);
            self.sweep(Position::new(self.index, 0), usize::MAX);
        }
    }

    /// The number by which offsets name an entry.
    pub(crate) fn number(&self, index: u64) -> u64 {
        index + self.restarts.range(..=index).map(|it| it.1).sum::<u64>()
    }

    /// The first entry whose number is at least the offset's.
    pub(crate) fn entry_from(&self, offset: &command::Offset) -> u64 {
        let found = (0..).find(|index| self.number(*index) >= offset.index);
        found.expect("numbers increase")
    }

    pub(crate) fn position(&self, offset: &command::Offset) -> Option<Position> {
        let index = self.entry_from(offset);
        let is_shared = self.inherited.contains(&(offset.epoch, index));
        (self.number(index) == offset.index && (offset.epoch == self.epoch || is_shared))
            .then_some(Position::new(index, offset.op))
    }

    /// Applies proposed overrides: all of them or none.
    pub(crate) fn overrides(&mut self, proposed: Option<command::RetentionOverrides>) {
        let Some(proposed) = proposed else {
            return;
        };
        let all = proposed.overrides.into_iter();
        let all = all.map(|one| (one.namespaces, one.retention_ms, one.retention_min_ms));
        let all: Vec<_> = all.collect();
        let names: BTreeSet<&String> = all.iter().map(|(name, ..)| name).collect();
        if all.iter().all(|(_, ms, _)| *ms > 0) && names.len() == all.len() {
            self.overrides = all;
        }
    }

    /// Returns the minimum and maximum retention.
    pub(crate) fn retention_us(&self, namespace: &str) -> (u64, u64) {
        let common = self.settings.retention_min_ms;
        let times = |(_, ms, min): &(String, u64, u64)| {
            let min = if *min == 0 { common } else { *min };
            (min * 1000, ms * 1000)
        };
        let mut found = (common * 1000, self.settings.retention_ms * 1000);
        let mut longest = 0;
        for one in &self.overrides {
            if one.0 == namespace {
                return times(one);
            }
            let beginning = one.0.trim_end_matches('*');
            if beginning != one.0 && namespace.starts_with(beginning) && beginning.len() > longest {
                (longest, found) = (beginning.len(), times(one));
            }
        }
        found
    }

    /// Advances log time and fires the due timers.
    pub(crate) fn pass(&mut self, elapsed_us: u64) {
        self.now_us += elapsed_us;
        let now = self.now_us;
        let is_due = |session: &ModelSession| session.away_until_us.is_some_and(|due| due <= now);
        let due: Vec<_> = self
            .sessions
            .iter()
            .filter(|(_, s)| is_due(s))
            .map(|(id, _)| *id)
            .collect();
        let before = self.sessions.clone();
        for id in due {
            self.expire(id);
        }
        self.note(Position::new(self.index, u32::MAX), &before, "expired");
        self.enforce();
    }

    fn expire(&mut self, id: SocketId) {
        let session = self.sessions.remove(&id).expect("it is there");
        self.expired.insert(session.pid);
        if let Some(name) = session.subscriber {
            let key = (session.namespace, session.identity, name);
            self.limited.insert(key);
        }
        self.judge();
    }

    /// Returns the lowest cursor of a namespace's sessions, excluding durable subscribers.
    pub(crate) fn acknowledged(&self, namespace: &str) -> Option<Position> {
        let sessions = self.sessions.values();
        let sessions = sessions.filter(|session| session.namespace == namespace);
        let sessions = sessions.filter(|session| session.subscriber.is_none());
        sessions.map(|session| session.cursor).min()
    }

    fn acknowledged_by_all(&self, namespace: &str) -> Option<Position> {
        let sessions = self.sessions.values();
        let sessions = sessions.filter(|session| session.namespace == namespace);
        sessions.map(|session| session.cursor).min()
    }

    /// A conservative case: if a left room has already dropped a later event when a subscriber's
    /// first event is pinned, the subscriber cannot resume from before its cursor.
    fn note_first_pins(&mut self) {
        let events = &self.events;
        for (id, session) in &mut self.sessions {
            let mut pins = events.iter().filter_map(|event| event.pinned_by.as_ref());
            let is_overtaken = |interval: &(String, Position, Option<Position>)| {
                let last = last_inside(events, session, interval);
                let last =
                    last.filter(|it| interval.1 < session.cursor && session.cursor < it.position);
                last.is_some_and(|last| has_later_drop(events, last, &interval.0))
            };
            if has_pinned(events, session)
                && !pins.any(|pins| pins.contains(id))
                && session.intervals.iter().any(is_overtaken)
            {
                session.before_pinned = session.before_pinned.max(session.cursor);
            }
        }
    }

    /// Updates which subscribers pin each event that has left retention.
    pub(crate) fn judge(&mut self) {
        self.note_first_pins();
        let sessions = &self.sessions;
        let open = self.events.iter_mut().filter(|e| e.beyond && !e.dropped);
        for event in open {
            let waits = |session: &ModelSession| {
                session.subscriber.is_some()
                    && session.cursor < event.position
                    && session.reached_by(event)
            };
            let mut pinned_by = event.pinned_by.clone().unwrap_or_else(|| {
                let waiting = sessions.iter().filter(|(_, session)| waits(session));
                waiting.map(|(id, _)| *id).collect()
            });
            pinned_by.retain(|id| {
                let session = sessions.get(id);
                session.is_some_and(|session| {
                    session.cursor < event.position && session.reached_by(event)
                })
            });
            event.dropped = pinned_by.is_empty();
            event.pinned_by = Some(pinned_by);
        }
        for session in self.sessions.values_mut() {
            if has_pinned(&self.events, session) {
                let mut unfinished = session.clone();
                unfinished.intervals.retain(|interval| {
                    let last = last_inside(&self.events, session, interval);
                    interval.2.is_none() || last.is_some_and(|last| last.position > session.cursor)
                });
                let is_lost =
                    |e: &&ModelEvent| e.dropped && !e.rooms.is_empty() && unfinished.reached_by(e);
                let last = self.events.iter().rfind(is_lost);
                let last = last.map_or(Position::ZERO, |event| event.position);
                session.before_pinned = session.before_pinned.max(last);
            }
        }
    }

    /// Returns the events pinned for a session.
    pub(crate) fn spared(&self, id: &SocketId) -> Vec<&ModelEvent> {
        let is_spared = |event: &&ModelEvent| {
            let pinned_by = event.pinned_by.as_ref();
            pinned_by.is_some_and(|pinned_by| pinned_by.contains(id))
        };
        self.events.iter().filter(is_spared).collect()
    }

    /// Durable subscribers beyond their limits end.
    pub(crate) fn end_over_limit(&mut self) {
        let ids: Vec<SocketId> = self.sessions.keys().copied().collect();
        for id in ids {
            let spared = self.spared(&id);
            let bytes: u64 = spared.iter().map(|event| event.bytes).sum();
            let too_many = spared.len() as u64 > self.settings.subscriber_events;
            if too_many || bytes > self.settings.subscriber_bytes {
                let limit = if too_many { "events" } else { "bytes" };
                let before = self.sessions.clone();
                self.expire(id);
                let ending = format!("disconnected (subscriber limit: {limit})");
                self.note(Position::new(self.index, u32::MAX), &before, &ending);
            }
        }
    }

    /// How long a session may be away.
    pub(crate) fn window_us(&self, session: &ModelSession) -> u64 {
        match session.subscriber {
            Some(_) => self.settings.subscriber_window_ms * 1000,
            None => self.settings.resume_window_ms * 1000,
        }
    }

    /// Returns the age of the oldest retained event that some session has not acknowledged.
    pub(crate) fn lag_us(&self) -> u64 {
        let lags = self.events.iter().filter(|event| !event.dropped);
        let lags = lags.filter(|e| Some(e.position) > self.acknowledged_by_all(&e.namespace));
        let lags = lags.filter(|e| self.acknowledged_by_all(&e.namespace).is_some());
        lags.map(|event| self.now_us - event.at_us)
            .max()
            .unwrap_or(0)
    }

    /// Drops the events that all sessions have acknowledged and that are older than the minimum, in
    /// namespaces whose check is due.
    pub(crate) fn drop_early(&mut self) {
        const LOOK_EVERY_US: u64 = 5_000_000;
        let now = self.now_us;
        for namespace in crate::steps::NAMESPACES {
            let (min, max) = self.retention_us(namespace);
            let acknowledged = self.acknowledged(namespace);
            let look_after = self.check_after_us.entry(namespace.to_owned()).or_default();
            let of_it = |event: &&mut ModelEvent| {
                event.namespace == namespace && !event.beyond && !event.aged
            };
            let mut kept = self.events.iter_mut().filter(of_it).peekable();
            let due = |event: &ModelEvent| (event.at_us + min).max(*look_after);
            let looks =
                |event: &&mut ModelEvent| due(event) <= now && due(event) < event.at_us + max;
            if !kept.peek().is_some_and(looks) {
                continue;
            }
            for event in kept {
                if event.at_us + min > now {
                    break;
                }
                if acknowledged.is_some_and(|acknowledged| event.position > acknowledged) {
                    *look_after = (now / LOOK_EVERY_US + 1) * LOOK_EVERY_US;
                    break;
                }
                (event.aged, event.early) = (true, true);
            }
        }
        self.release_aged();
    }

    /// Drops what is outside the limits.
    pub(crate) fn enforce(&mut self) {
        self.evict();
        let now = self.now_us;
        for namespace in crate::steps::NAMESPACES {
            let (_, retention_us) = self.retention_us(namespace);
            for event in &mut self.events {
                event.aged |= event.namespace == namespace && event.at_us + retention_us <= now;
            }
        }
        self.release_aged();
        let window_us = self.settings.key_window_ms * 1000;
        self.keys.retain(|key| key.at_us + window_us > now);
    }

    pub(crate) fn register(&mut self, node: u64, incarnation: u64) {
        if self.retired.contains(&incarnation) || self.producers.contains_key(&incarnation) {
            return;
        }
        let older: Vec<u64> = self
            .producers
            .iter()
            .filter(|(_, (of, _))| *of == node)
            .map(|(incarnation, _)| *incarnation)
            .collect();
        older.into_iter().for_each(|older| self.detach(older));
        self.producers.insert(incarnation, (node, 0));
    }

    pub(crate) fn detach(&mut self, incarnation: u64) {
        if self.producers.remove(&incarnation).is_none() {
            return;
        }
        self.retired.insert(incarnation);
    }

    /// Whether a registered node holds the session.
    pub(crate) fn is_connected(&self, session: &ModelSession) -> bool {
        session.away_until_us.is_none() && self.producers.contains_key(&session.owner)
    }

    /// Returns the sessions of detached nodes that are not marked as away, in the sweep's order.
    pub(crate) fn orphans(&self) -> Vec<SocketId> {
        let all = self.sessions.iter();
        let all = all.filter(|(_, it)| it.away_until_us.is_none() && !self.is_connected(it));
        let all: BTreeSet<_> = all.map(|(id, session)| (session.owner, *id)).collect();
        all.into_iter().map(|(_, id)| id).collect()
    }

    pub(crate) fn sweep(&mut self, at: Position, count_max: usize) {
        for id in self.orphans().into_iter().take(count_max) {
            self.settle(at, id);
        }
    }

    /// Marks an orphan as away, or ends it.
    pub(crate) fn settle(&mut self, at: Position, id: SocketId) {
        let before = self.sessions.clone();
        let until_us = self.now_us + self.window_us(&before[&id]);
        self.sessions.get_mut(&id).expect("an orphan").away_until_us = Some(until_us);
        if !before[&id].recoverable {
            self.sessions.remove(&id);
        }
        self.note(at, &before, "disconnected (node lost)");
    }

    /// Whether an event addressed to the session after `start` was dropped. It includes the
    /// documented conservative cases: exclusions are ignored, and a left room counts as dropped
    /// once its last event in the interval has left retention, even if that is pinned for others,
    /// or once the room has dropped a later event.
    pub(crate) fn lost(&self, session: &ModelSession, start: Position) -> bool {
        let last_left = |interval| {
            let is_kept = |at| session.subscriber.is_some() && at > session.cursor;
            let last = last_inside(&self.events, session, interval);
            last.filter(|last| last.position > start)
                .is_some_and(|last| match last.beyond {
                    true => !is_kept(last.position),
                    false if session.subscriber.is_some() && session.cursor <= start => false,
                    false => has_later_drop(&self.events, last, &interval.0),
                })
        };
        if session.before_pinned > start || session.intervals.iter().any(last_left) {
            return true;
        }
        let later = |event: &&ModelEvent| event.position > start && event.dropped;
        self.events
            .iter()
            .filter(later)
            .any(|event| session.reached_by(event))
    }

    /// Like [`Self::lost`], but exact: events that excluded the session do not count.
    pub(crate) fn lost_exactly(&self, session: &ModelSession, start: Position) -> bool {
        let later = |event: &&ModelEvent| event.position > start && event.dropped;
        let owed = |event: &ModelEvent| session.reached_by(event) && !session.is_excepted(event);
        self.events.iter().filter(later).any(owed)
    }
}

/// Whether an event that a durable subscriber has not acknowledged has left retention.
fn has_pinned(events: &[ModelEvent], session: &ModelSession) -> bool {
    let is_pinned = |event: &ModelEvent| {
        event.beyond
            && !event.dropped
            && event.position > session.cursor
            && session.reached_by(event)
    };
    session.subscriber.is_some() && events.iter().any(is_pinned)
}

/// Whether a room has dropped an event that is later than the given one.
fn has_later_drop(events: &[ModelEvent], than: &ModelEvent, room: &String) -> bool {
    let mut later = events.iter().filter(|event| event.position > than.position);
    later.any(|it| it.dropped && it.namespace == than.namespace && it.rooms.contains(room))
}

/// The last event of a membership that has ended.
fn last_inside<'a>(
    events: &'a [ModelEvent],
    session: &ModelSession,
    (room, from, to): &(String, Position, Option<Position>),
) -> Option<&'a ModelEvent> {
    events.iter().rfind(|event| {
        let is_inside = event.position > *from && Some(event.position) < *to;
        is_inside && event.namespace == session.namespace && event.rooms.contains(room)
    })
}
