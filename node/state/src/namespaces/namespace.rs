//! One namespace: its sessions, rooms, replayable events and idempotency keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};

use super::idempotency::IdempotencyKeys;
use super::reserved_pins::ReservedPins;
use crate::footprint;
use crate::footprint::{Footprint, SessionFootprint, Usage};
use crate::group_settings::GroupSettings;
use crate::invariant::{Checked, ensure};
use crate::old_rules::FeatureLevel;
use crate::retention::{RetainedEvents, Transitions};
use crate::rooms::{RoomTable, RuleBounds};
use crate::sessions::{NamespaceSessions, Session, SessionTable};
use crate::settings::Settings;

/// The value of `frozen_until_us` while a namespace does not belong to this cell.
pub(crate) const FROZEN: u64 = u64::MAX;

/// Each of the parts that other modules can reach guards its own fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NamespaceState {
    /// The name, with its leading slash.
    pub(crate) name: Arc<str>,
    pub(crate) sessions: NamespaceSessions,
    pub(crate) rooms: RoomTable,
    pub(crate) events: RetainedEvents,
    pub(crate) keys: IdempotencyKeys,
    pub(crate) reserved_pins: ReservedPins,
    /// No event, key or session expires before this log time.
    pub(crate) frozen_until_us: u64,
    /// The memory of its events and sessions, and of each user.
    pub(super) usage: Usage,
    /// What the group's sum of memory contains of this namespace.
    pub(super) counted: Footprint,
    /// The identity whose connect created the namespace; `None` again once it is empty.
    pub(super) creator: Option<Arc<str>>,
    /// The entries that the table has for this namespace.
    pub(super) schedule: Schedule,
}

/// What is next due in a namespace, in microseconds of log time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    /// An event leaves retention, or is reviewed.
    pub(super) retention_us: Option<u64>,
    /// The oldest key expires.
    pub(super) keys_us: Option<u64>,
    /// The next early-drop check runs.
    pub(super) check_us: Option<u64>,
    /// The reserved pins are counted.
    pub(super) pins_us: Option<u64>,
    /// The low-water mark, while the namespace is empty.
    pub(super) dormant_at: Option<Position>,
}

impl NamespaceState {
    /// Creates an empty namespace. A deleted namespace of the same name may have had events up to
    /// `low_water_mark`, or up to `by_rule` in rooms with a rule.
    pub(super) fn new(
        name: Arc<str>,
        (low_water_mark, by_rule): (Position, RuleBounds),
        settings: &GroupSettings,
        level: FeatureLevel,
    ) -> Self {
        Self {
            sessions: NamespaceSessions::default(),
            rooms: RoomTable::new(low_water_mark, by_rule),
            events: RetainedEvents::new(&name, low_water_mark, settings, level),
            keys: IdempotencyKeys::default(),
            reserved_pins: ReservedPins::default(),
            frozen_until_us: 0,
            usage: Usage::default(),
            counted: Footprint::default(),
            creator: None,
            schedule: Schedule::default(),
            name,
        }
    }

    /// Whether the namespace holds nothing except the last dropped positions that history pages
    /// need.
    fn is_empty(&self) -> bool {
        self.sessions.is_empty() && self.events.is_empty() && self.keys.len() == 0
    }

    /// Whether the namespace was empty when it was last reconciled.
    pub(crate) fn is_dormant(&self) -> bool {
        self.schedule.dormant_at.is_some()
    }

    /// Returns the means to change the namespace's events.
    pub(crate) fn transitions(&mut self) -> Transitions<'_> {
        let has_subscribers = !self.sessions.subscribers().is_empty();
        self.events
            .transitions(&mut self.rooms, &mut self.usage, has_subscribers)
    }

    /// Adopts changed settings or grace periods.
    pub(crate) fn configure(&mut self, settings: &GroupSettings) {
        let name = Arc::clone(&self.name);
        self.transitions()
            .configure(&name, settings, settings.former());
    }

    /// Returns the position after which a reader that was not in a room finds all of its events.
    pub(crate) fn complete_after(&self, room: &str) -> Position {
        self.events.complete_after(&self.rooms, room)
    }

    /// Counts a session that has entered its rooms. Returns false if another durable subscriber had
    /// its name.
    pub(crate) fn add_session(&mut self, session: &Session) -> bool {
        let identity = session.identity.as_ref();
        self.usage
            .replace_session(identity, SessionFootprint::default(), session.footprint());
        self.sessions.insert(session)
    }

    /// Removes an ended session from the namespace and from its rooms.
    pub(crate) fn remove_session(&mut self, session: &Session, counted: SessionFootprint) {
        let identity = session.identity.as_ref();
        self.usage
            .replace_session(identity, counted, SessionFootprint::default());
        self.sessions.remove(session);
        for room in session.rooms() {
            self.rooms.remove_member(room, &session.id);
        }
    }

    /// Must be called after a session has gone away or resumed.
    pub(crate) fn update_presence(&mut self, session: &Session) {
        self.sessions.update_presence(session);
        for name in session
            .rooms()
            .filter(|name| SocketId::parse(name) != Some(session.id))
        {
            self.rooms
                .set_connected(name, session.id, session.is_connected());
        }
    }

    /// Returns the memory that the namespace had when it was last reconciled.
    pub(crate) fn counted(&self) -> Footprint {
        self.counted
    }

    pub(crate) fn usage(&self) -> &Usage {
        &self.usage
    }

    pub(super) fn footprint(&self) -> Footprint {
        let own = footprint::NAMESPACE + self.events.rule_bytes();
        // An empty namespace is kept only for its last dropped positions.
        let dormant = own * u64::from(self.is_empty());
        let has_sessions = u64::from(!self.sessions.is_empty());
        let sets = footprint::SESSION_SETS * has_sessions;
        let items = self.usage.footprint(
            self.events.index_bytes() + self.keys.index_bytes(),
            self.events.pinned_count(),
            footprint::pins(self.reserved_pins.count(), self.events.stored_count()),
        );
        let rooms = self.rooms.footprint();
        Footprint {
            events: own - dormant + items.events + rooms.events + self.keys.footprint(),
            sessions: sets + items.sessions + rooms.sessions,
            tombstones: dormant + rooms.tombstones,
            inhabited: own * has_sessions,
        }
    }

    /// Returns the pins that there would be if every durable subscriber pinned every event.
    pub(super) fn pins_max(&self) -> u64 {
        self.events.stored_count() as u64 * self.sessions.subscribers().len() as u64
    }

    /// Returns an upper bound on the durable subscribers that an event to these rooms addresses.
    pub(crate) fn addressed_subscribers(&self, rooms: &[String]) -> u64 {
        let all = self.sessions.subscribers().len();
        if all == 0 || rooms.is_empty() {
            return all as u64;
        }
        let rooms = rooms.iter().filter_map(|name| self.rooms.get(name));
        all.min(rooms.map(|room| room.subscribers.len()).sum()) as u64
    }

    /// Returns an upper bound on the events that a durable subscriber has pinned or may pin.
    pub(crate) fn pending_count(&self, session: &Session, cursor: Position) -> u64 {
        let in_rooms = session
            .unfinished_intervals(cursor)
            .filter_map(|(room, from, to)| {
                let track = &self.rooms.get(room)?.track;
                Some(track.stored_between(from.max(cursor), to.unwrap_or(Position::MAX)))
            });
        let broadcasts = self.rooms.broadcasts();
        let to_all = broadcasts.stored_between(session.connected_at.max(cursor), Position::MAX);
        // The backlog may have yet to release the pins that the cursor has passed.
        let has_passed_pins = session.pins().next().is_some_and(|first| first <= cursor);
        let passed = session.spared_count() * usize::from(has_passed_pins);
        (in_rooms.sum::<usize>() + to_all + passed) as u64
    }

    /// Returns the schedule that the namespace's contents need.
    pub(super) fn needed_schedule(&self, settings: &Settings) -> Schedule {
        let mut schedule = Schedule {
            retention_us: self.events.next_expiry_us(),
            keys_us: self
                .keys
                .oldest_us()
                .map(|at_us| at_us + settings.key_window_us()),
            check_us: self.events.next_check_us(),
            pins_us: self.reserved_pins.due_us(),
            dormant_at: self.is_empty().then_some(self.events.low_water_mark()),
        };
        if let until_us @ 1.. = self.frozen_until_us {
            for due in [
                &mut schedule.retention_us,
                &mut schedule.keys_us,
                &mut schedule.check_us,
            ] {
                *due = due
                    .map(|due_us| due_us.max(until_us))
                    .filter(|due_us| *due_us != FROZEN);
            }
        }
        schedule
    }

    /// Checks the parts, and that they agree with each other and with the namespace's sessions.
    pub(super) fn check(&self, sessions: &SessionTable) -> Checked {
        self.rooms.check()?;
        self.events.check(&self.rooms)?;
        self.keys.check()?;
        let mut listed = NamespaceSessions::default();
        let mut usage = Usage::default();
        let mut pins: BTreeMap<Position, u32> = BTreeMap::new();
        let mut memberships = 0;
        for id in self.sessions.all().iter() {
            let session = sessions
                .get(id)
                .filter(|session| session.namespace == self.name);
            let session = session.ok_or_else(|| format!("it lists the unknown session {id}"))?;
            self.check_session(session)?;
            listed.insert(session);
            usage.replace_session(
                session.identity.as_ref(),
                SessionFootprint::default(),
                session.footprint(),
            );
            session
                .pins()
                .for_each(|position| *pins.entry(position).or_default() += 1);
            memberships += session.open.len();
        }
        for event in self.events.all() {
            usage.add_event(event.owner.as_ref(), &event.rooms, event.deposit);
        }
        ensure!(
            listed == self.sessions,
            "its indexes differ from its sessions"
        );
        ensure!(
            usage == self.usage && self.footprint() == self.counted,
            "its memory is miscounted"
        );
        ensure!(
            self.reserved_pins.count() <= self.pins_max(),
            "it has reserved more pins than it can have"
        );
        ensure!(
            self.events
                .pin_counts()
                .filter(|(_, count)| *count > 0)
                .eq(pins),
            "the pins of its events differ from those of its subscribers"
        );
        let members = self.rooms.after(None).map(|(_, room)| room.members.len());
        ensure!(
            members.sum::<usize>() == memberships,
            "a room has a member that has left"
        );
        Ok(())
    }

    fn check_session(&self, session: &Session) -> Checked {
        let id = &session.id;
        for name in session.rooms() {
            let is_listed = self.rooms.get(name).is_some_and(|room| {
                room.members.contains(id)
                    && room.subscribers.contains(id) == session.subscription.is_some()
                    && (room.private || room.away.contains(id) != session.is_connected())
            });
            ensure!(is_listed, "room {name} lists session {id} wrongly");
        }
        let pinned = session
            .pins()
            .filter_map(|position| self.events.pinned_event(position));
        ensure!(
            pinned.map(|event| u64::from(event.bytes)).sum::<u64>() == session.pinned_bytes(),
            "the pinned bytes of session {id} are miscounted"
        );
        Ok(())
    }
}
