//! Durable subscribers (docs/design.md, "Durable subscribers"): named sessions that outlive the
//! resume window. Their events are kept until they acknowledge them, within per-subscriber limits.
//!
//! An event that leaves retention, by a limit or an early drop, is *pinned* while it is addressed
//! to a subscriber that has not acknowledged it. A pinned event stays replayable, in its rooms and
//! in the log. Its subscribers are determined once, when it leaves retention. Exclusions are
//! ignored, as in a resume, so an event may be pinned needlessly but is never wrongly dropped.
//!
//! Only pinned events count against a subscriber's limits; events within retention do not. A
//! subscriber that exceeds its event or byte limit, or stays away too long, ends. Events pinned
//! only for it are dropped, and the next connect under its name gets the reason `limit`.
//!
//! **Cost.** A publish costs nothing extra. An event that leaves retention costs one lookup of the
//! lowest subscriber cursor. If a subscriber lags behind the event, it also costs one check per
//! subscriber in its rooms, and one list slot per recipient. The slot is freed when the cursor
//! passes it. Beyond its retention, a namespace therefore stores at most `subscribers_max` times
//! the per-subscriber limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};

use super::cursors::Cursors;
use super::effect::{Effect, Refusal};
use super::group::{GroupState, Moment};
use super::lifecycle::Ending;
use super::namespace::{EventMeta, Namespace};
use super::session::Session;
use roomcast_core::ids::{Incarnation, Position, SocketId};
use roomcast_core::limits::SUBSCRIBER_NAME_BYTES_MAX;

/// Identifies a durable subscriber within its namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SubscriberName {
    /// The authenticated identity. No other identity can resume the subscriber by name.
    pub(super) identity: Option<Arc<str>>,
    /// The name that the client chose.
    pub(super) name: Arc<str>,
}

/// The additional state of a session that is a durable subscriber.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Subscription {
    /// The name, unique within the namespace and identity.
    pub(super) name: Arc<str>,
    /// Where the client's view starts: at the connect, or at the replay start of the last resume by
    /// name. A client that resumes with its pid but no offset has received nothing since.
    pub(super) start: Position,
    /// The events pinned for it, oldest first. All are after its cursor.
    pub(super) spared: Vector<Position>,
    /// The bytes charged for those events.
    pub(super) spared_bytes: u64,
}

/// The durable subscribers of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Subscribers {
    /// All subscribers.
    pub(super) by_name: OrdMap<SubscriberName, SocketId>,
    /// Their cursors.
    pub(super) cursors: Cursors,
    /// Subscribers that have closed membership intervals.
    pub(super) leavers: OrdSet<SocketId>,
}

/// An event that has left retention and is pinned for durable subscribers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Spared {
    pub(super) event: EventMeta,
    /// The number of subscribers that pin it.
    pub(super) holders: u32,
}

/// Which limit ended a durable subscriber.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriberLimit {
    /// The subscriber was away for too long.
    Window,
    /// Too many events were pinned for the subscriber.
    Events,
    /// Too many bytes were pinned for the subscriber.
    Bytes,
}

impl SubscriberLimit {
    /// Returns the label value used in metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Window => "window",
            Self::Events => "events",
            Self::Bytes => "bytes",
        }
    }
}

impl Subscription {
    pub(super) fn new(name: Arc<str>, start: Position) -> Self {
        Self {
            name,
            start,
            spared: Vector::new(),
            spared_bytes: 0,
        }
    }
}

impl Namespace {
    /// Returns the cursors of either the durable subscribers or the other sessions.
    pub(super) fn cursors_mut(&mut self, is_subscriber: bool) -> &mut Cursors {
        if is_subscriber {
            &mut self.subscribers.cursors
        } else {
            &mut self.cursors
        }
    }

    /// Removes one pin from an event, and drops the event with its last pin. Returns the bytes
    /// charged for it.
    pub(super) fn unspare(&mut self, position: Position) -> u64 {
        let Some(spared) = self.spared.get_mut(&position) else {
            debug_assert!(false, "an event in a subscriber's list is pinned");
            return 0;
        };
        let bytes = u64::from(spared.event.bytes);
        spared.holders -= 1;
        if spared.holders == 0
            && let Some(spared) = self.spared.remove(&position)
        {
            self.spared_bytes -= bytes;
            self.forget_event(&spared.event);
        }
        bytes
    }
}

impl GroupState {
    /// Returns the session of a durable subscriber.
    pub(super) fn subscriber(&self, namespace: &str, name: &SubscriberName) -> Option<&Session> {
        let namespace = self.namespaces.get(namespace)?;
        let id = namespace.subscribers.by_name.get(name)?;
        self.sessions.get(id).map(AsRef::as_ref)
    }

    /// Rejects an invalid name, or a new subscriber beyond `subscribers_max`.
    pub(super) fn check_subscriber(
        &self,
        namespace: &str,
        name: &SubscriberName,
    ) -> Result<(), Refusal> {
        if name.name.is_empty() || name.name.len() > SUBSCRIBER_NAME_BYTES_MAX {
            return Err(Refusal::Invalid);
        }
        let known = self.namespaces.get(namespace);
        let is_full = known.is_some_and(|namespace| {
            let by_name = &namespace.subscribers.by_name;
            by_name.len() >= self.settings.subscribers_max as usize && !by_name.contains_key(name)
        });
        if is_full {
            return Err(Refusal::SubscribersFull);
        }
        Ok(())
    }

    /// Pins or drops each event that has just left retention. It must run after every change to a
    /// namespace that can drop events.
    pub(super) fn spare_or_drop(&mut self, name: &str) {
        let Some(namespace) = self.namespaces.get_mut(name) else {
            return;
        };
        if namespace.leaving.is_empty() {
            return;
        }
        let leaving = std::mem::take(&mut Arc::make_mut(namespace).leaving);
        for event in leaving {
            let owed = self.subscribers_owed(name, &event);
            let (position, bytes) = (event.position, u64::from(event.bytes));
            let Some(namespace) = self.namespaces.get_mut(name).map(Arc::make_mut) else {
                return;
            };
            if owed.is_empty() {
                namespace.forget_event(&event);
                continue;
            }
            namespace.spared_bytes += bytes;
            let holders = u32::try_from(owed.len()).expect("the count is at most subscribers_max");
            namespace.spared.insert(position, Spared { event, holders });
            for id in owed {
                if let Some(subscription) = &mut self.session_mut(&id).subscription {
                    subscription.spared.push_back(position);
                    subscription.spared_bytes += bytes;
                }
                self.sparing.insert(id);
                if self.limit_passed(&id).is_some() {
                    self.overrun.insert(id);
                }
            }
        }
    }

    /// Returns the durable subscribers that an event is addressed to and that have not acknowledged
    /// it.
    pub(super) fn subscribers_owed(&self, name: &str, event: &EventMeta) -> BTreeSet<SocketId> {
        let mut owed = BTreeSet::new();
        let Some(namespace) = self.namespaces.get(name) else {
            return owed;
        };
        let subscribers = &namespace.subscribers;
        let least = subscribers.cursors.least(|owner| self.cursor_of(owner));
        if least.is_none_or(|least| least >= event.position) {
            return owed;
        }
        if event.rooms.is_empty() {
            owed.extend(subscribers.by_name.values());
        }
        for room in event.rooms.iter().filter_map(|r| namespace.rooms.get(r)) {
            owed.extend(&room.subscribers);
        }
        owed.extend(&subscribers.leavers);
        owed.retain(|id| {
            self.cursor(id) < Some(event.position)
                && self.sessions.get(id).is_some_and(|s| s.is_owed(event))
        });
        owed
    }

    /// Unpins a session's events up to its cursor.
    pub(super) fn release(&mut self, id: &SocketId) {
        if self.sparing.contains(id)
            && let Some(cursor) = self.cursor(id)
        {
            self.release_through(id, cursor);
        }
    }

    /// Calls [`Self::release`] for all sessions that follow an incarnation whose cursor has moved.
    pub(super) fn release_followers(&mut self, incarnation: Incarnation) {
        let follows = |id: &&SocketId| {
            let session = self.sessions.get(*id);
            session.is_some_and(|session| session.follows() == Some(incarnation))
        };
        let followers: Vec<SocketId> = self.sparing.iter().filter(follows).copied().collect();
        for id in &followers {
            self.release(id);
        }
    }

    /// Unpins a session's events up to a position.
    pub(super) fn release_through(&mut self, id: &SocketId, through: Position) {
        let Some(subscription) = &mut self.session_mut(id).subscription else {
            return;
        };
        let mut released = Vec::new();
        while subscription.spared.front().is_some_and(|at| *at <= through) {
            released.extend(subscription.spared.pop_front());
        }
        if !released.is_empty() {
            self.let_go(id, released);
        }
    }

    /// Unpins events that were just removed from a session's list.
    pub(super) fn let_go(&mut self, id: &SocketId, released: Vec<Position>) {
        let session = &self.sessions[id];
        let name = Arc::clone(&session.namespace);
        let subscription = session.subscription.as_ref();
        if subscription.is_some_and(|subscription| subscription.spared.is_empty()) {
            self.sparing.remove(id);
        }
        let mut bytes = 0;
        self.change_namespace(&name, |namespace| {
            bytes = released.into_iter().map(|at| namespace.unspare(at)).sum();
        });
        if let Some(subscription) = &mut self.session_mut(id).subscription {
            subscription.spared_bytes -= bytes;
        }
    }

    /// Records whether a durable subscriber may have pending events in rooms that it has left.
    pub(super) fn note_leaver(&mut self, id: &SocketId) {
        let Some(session) = self.sessions.get(id) else {
            return;
        };
        let has_left = session.subscription.is_some() && !session.closed.is_empty();
        let name = Arc::clone(&session.namespace);
        let Some(namespace) = self.namespaces.get_mut(&name) else {
            return;
        };
        if namespace.subscribers.leavers.contains(id) == has_left {
            return;
        }
        let leavers = &mut Arc::make_mut(namespace).subscribers.leavers;
        if has_left {
            leavers.insert(*id);
        } else {
            leavers.remove(id);
        }
    }

    /// Returns the limit on pinned events that a session exceeds, if any.
    fn limit_passed(&self, id: &SocketId) -> Option<SubscriberLimit> {
        let subscription = self.sessions.get(id)?.subscription.as_ref()?;
        if subscription.spared.len() as u64 > self.settings.subscriber_events {
            return Some(SubscriberLimit::Events);
        }
        let is_over = subscription.spared_bytes > self.settings.subscriber_bytes;
        is_over.then_some(SubscriberLimit::Bytes)
    }

    /// Marks the subscribers that are over their limits, so that lowered limits apply immediately.
    pub(super) fn check_spared(&mut self) {
        let beyond = |id: &&SocketId| self.limit_passed(id).is_some();
        let beyond: Vec<SocketId> = self.sparing.iter().filter(beyond).copied().collect();
        self.overrun.extend(beyond);
    }

    /// Ends the durable subscribers that exceeded their limits during this entry. It runs at the
    /// end of the entry.
    pub(super) fn end_overrun(&mut self, moment: Moment, effects: &mut Vec<Effect>) {
        let position = Position::new(moment.position.index, u32::MAX);
        for id in std::mem::take(&mut self.overrun) {
            // The subscriber may have acknowledged enough events in the meantime.
            if let Some(limit) = self.limit_passed(&id) {
                self.end_at_limit(position, &id, limit, effects);
            }
        }
    }

    /// Frees a subscriber name by ending the session that holds it. `reason` says whether the
    /// subscriber is replaced or ended permanently.
    pub(super) fn end_subscriber(
        &mut self,
        (position, reason): (Position, &str),
        namespace: &Arc<str>,
        name: &SubscriberName,
        effects: &mut Vec<Effect>,
    ) {
        self.limited.take(namespace, name);
        let Some(session) = self.subscriber(namespace, name) else {
            return;
        };
        let (id, owner, generation) = (session.id, session.owner, session.generation);
        if session.is_connected() {
            effects.push(Effect::Fenced {
                position,
                socket: id,
                owner,
                generation,
            });
        }
        self.end_session(position, &id, Ending::Disconnected(reason), effects);
    }
}

impl Session {
    /// Returns the session's key among its namespace's durable subscribers, if it is one.
    pub(super) fn subscriber_name(&self) -> Option<SubscriberName> {
        let subscription = self.subscription.as_ref()?;
        Some(SubscriberName {
            identity: self.identity.clone(),
            name: Arc::clone(&subscription.name),
        })
    }

    /// Whether an event is addressed to the session, acknowledged or not. Exclusions are ignored.
    pub(super) fn is_owed(&self, event: &EventMeta) -> bool {
        let at = event.position;
        at > self.connected_at
            && (event.rooms.is_empty() || event.rooms.iter().any(|room| self.was_in(room, at)))
    }
}
