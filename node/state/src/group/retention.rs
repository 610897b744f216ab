//! Decides how long events stay replayable: timers, acknowledgements, early drops, and pinning for
//! durable subscribers.
//!
//! An *early drop* removes an event before the retention limits would, once it is older than the
//! minimum retention and every session of its namespace has acknowledged it
//! (docs/internals/design.md, "Retention"). The lowest cursor of all sessions stands in for the
//! event's recipients, which can only keep it longer. Durable subscribers do not count, because
//! their events are pinned.
//!
//! Moving a cursor triggers no check. A namespace is checked when its oldest event reaches the
//! minimum retention. If that event is unacknowledged, the check repeats until it is acknowledged
//! or a limit drops it. The work per entry is bounded, and the next entry continues it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use roomcast_proto::command;
use roomcast_types::ids::{Incarnation, Position, SocketId};

use super::{GroupState, OpContext};
use crate::budget::{Budget, LOOKUPS_PER_UNIT};
use crate::effect::{Effect, OpResult, Refusal, SubscriberLimit};
use crate::features::Feature;
use crate::namespace::{EventMeta, FROZEN, Namespace, PinnedEvent};
use crate::session::Session;
use crate::timers::TimerKey;

/// The most empty namespaces that are kept. Part of the format: every replica must delete the same
/// ones.
const DORMANT_MAX: usize = 64;

/// The interval, in microseconds of log time, between checks of a namespace whose oldest event is
/// waiting for an acknowledgement. All checks are aligned, so that an idle log needs one tick for
/// all of them. Part of the format.
const DROP_CHECK_INTERVAL_US: u64 = 5_000_000;

/// The budget of one entry for early drops. Each check, each dropped event and each of its rooms
/// costs one unit. It is twice what a batch may publish, so that drops keep up. Part of the format.
const EARLY_DROP_WORK_MAX: usize = 2_048;

/// The most exceptions that one `AcknowledgeAll` may list. Part of the format.
pub const ACKNOWLEDGE_EXCEPT_MAX: usize = 1_000;

impl GroupState {
    /// Fires the timers that are due at the current log time, within the entry's budget.
    pub(super) fn run_timers(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let now_us = self.log_time_us;
        if self.end_due_periods() {
            self.reconfigure_namespaces();
        }
        self.revocations.expire(now_us, &mut self.budget);
        let expiry = Position::new(ctx.position.index, u32::MAX);
        while self.budget.has_work()
            && let Some(key) = self.timers.pop_due(now_us)
        {
            match key {
                TimerKey::Session(socket) if self.postpone_expiry(&socket) => {}
                TimerKey::Session(socket) => self.expire(expiry, &socket, effects),
                TimerKey::Retention(name) => self.take_turn(&name, |namespace, budget| {
                    namespace.retention_due_us = None;
                    namespace.expire(now_us, budget);
                }),
                TimerKey::Keys(name) => {
                    let until = now_us.checked_sub(self.settings.key_window_us());
                    self.take_turn(&name, |namespace, budget| {
                        namespace.keys_due_us = None;
                        if let Some(until) = until {
                            namespace.keys.drop_until(until, budget);
                        }
                    });
                }
            }
            self.budget.spend(1);
        }
    }

    /// Lets a namespace use part of the budget. Its timer stays due if it has more to do.
    fn take_turn(&mut self, name: &str, change: impl FnOnce(&mut Namespace, &mut Budget)) {
        let is_bounded = self.features().has(Feature::BoundedEntries);
        let tracking = self.namespaces.get(name);
        let tracking = tracking.filter(|it| it.acknowledged.is_some());
        let acknowledged = tracking.and_then(|it| self.acknowledged(name).or(it.newest()));
        if let Some(namespace) = self.namespaces.get_mut(name) {
            let subscribers = is_bounded.then_some(namespace.subscribers.by_name.len());
            let mut turn = self.budget.take_turn(subscribers.unwrap_or(0));
            let namespace = Arc::make_mut(namespace);
            namespace.acknowledged = namespace.acknowledged.max(acknowledged);
            change(namespace, &mut turn);
            self.budget.refund(turn);
            self.reconcile_namespace(name);
        }
    }

    /// Charges the entry for pinning or unpinning. Early drops had a budget before slices, and that
    /// budget did not count these.
    fn spend_on_pins(&mut self, count: usize) {
        self.work += count;
        if self.budget.is_sliced {
            self.budget.spend(count);
        }
    }

    /// Rejects a new namespace beyond `namespaces_max`. Dormant namespaces do not count: they hold
    /// only last dropped positions and have their own limit.
    pub(super) fn check_namespace_count(&self, name: &str) -> Result<(), Refusal> {
        let count = self.namespaces.len() - self.dormant.len();
        if count < self.settings.namespaces_max as usize || self.is_in_use(name) {
            Ok(())
        } else {
            Err(Refusal::NamespacesFull)
        }
    }

    /// Returns a namespace, creating it if necessary. The caller must then call
    /// [`Self::reconcile_namespace`], unless the namespace existed and its sessions, events and
    /// keys are unchanged.
    pub(super) fn namespace_mut(&mut self, name: &str) -> &mut Namespace {
        if !self.namespaces.contains_key(name) {
            let low_water_mark = self.tombstones.take(name);
            let name: Arc<str> = Arc::from(name);
            let namespace = self.new_namespace(&name, low_water_mark);
            self.namespaces.insert(name, Arc::new(namespace));
        }
        let namespace = self
            .namespaces
            .get_mut(name)
            .expect("a missing namespace was created above");
        Arc::make_mut(namespace)
    }

    /// Changes a namespace, if it exists, and then calls [`Self::reconcile_namespace`].
    pub(super) fn change_namespace(&mut self, name: &str, change: impl FnOnce(&mut Namespace)) {
        if let Some(namespace) = self.namespaces.get_mut(name) {
            change(Arc::make_mut(namespace));
            self.reconcile_namespace(name);
        }
    }

    /// Restores a namespace's invariants after a change. Pins or drops the events that left
    /// retention, rearms the timers, and deletes the namespace or makes it dormant if it is empty.
    pub(super) fn reconcile_namespace(&mut self, name: &str) {
        let Some(mut namespace) = self.namespaces.get_mut(name).map(Arc::make_mut) else {
            return;
        };
        if !namespace.leaving.is_empty() {
            let leaving = std::mem::take(&mut namespace.leaving);
            self.pin_or_drop(name, leaving);
            namespace = Arc::make_mut(self.namespaces.get_mut(name).expect("it was found above"));
        }
        self.ledger.count(namespace);
        let mut retention = namespace.next_expiry_us();
        let keys = namespace.keys.oldest_us();
        let mut keys = keys.map(|at_us| at_us + self.settings.key_window_us());
        let mut next_check = namespace.next_check_us();
        if let until_us @ 1.. = namespace.frozen_until_us {
            for due_us in [&mut retention, &mut keys, &mut next_check] {
                *due_us = due_us.map(|it| it.max(until_us)).filter(|it| *it != FROZEN);
            }
        }
        let dormant = namespace.is_empty().then_some(namespace.low_water_mark);
        let old = (
            namespace.retention_due_us,
            namespace.keys_due_us,
            namespace.check_due_us,
            namespace.dormant_at,
        );
        if old == (retention, keys, next_check, dormant) {
            return;
        }
        let name = Arc::clone(&namespace.name);
        namespace.retention_due_us = retention;
        namespace.keys_due_us = keys;
        namespace.check_due_us = next_check;
        namespace.dormant_at = dormant;
        if let Some(creator) = namespace.creator.take_if(|_| dormant.is_some()) {
            self.creators.remove(&(creator, Arc::clone(&name)));
        }
        let (timers, drop_checks) = (&mut self.timers, &mut self.drop_checks);
        timers.rearm(old.0, retention, TimerKey::Retention(Arc::clone(&name)));
        timers.rearm(old.1, keys, TimerKey::Keys(Arc::clone(&name)));
        drop_checks.rearm(old.2, next_check, Arc::clone(&name));
        self.update_dormant(old.3, dormant, &name);
    }

    /// Updates the set of dormant namespaces. An empty namespace that never dropped an event is
    /// deleted immediately. Otherwise it is deleted when too many namespaces are dormant.
    fn update_dormant(&mut self, old: Option<Position>, new: Option<Position>, name: &Arc<str>) {
        if let Some(old) = old {
            self.dormant.remove(&(old, Arc::clone(name)));
        }
        match new {
            None => {}
            Some(Position::ZERO) => self.delete_namespace(name),
            Some(low_water_mark) => {
                self.dormant.insert((low_water_mark, Arc::clone(name)));
                if self.dormant.len() > DORMANT_MAX
                    && let Some((low_water_mark, oldest)) = self.dormant.remove_min()
                {
                    self.delete_namespace(&oldest);
                    self.tombstones.remember(oldest, low_water_mark);
                }
            }
        }
    }

    /// Runs the early-drop checks that are due. They have a budget of their own.
    pub(super) fn run_early_drops(&mut self) {
        let others = self.budget;
        self.budget = others.with_work(EARLY_DROP_WORK_MAX);
        while self.budget.has_work()
            && let Some(name) = self.drop_checks.pop_due(self.log_time_us)
        {
            self.budget.spend(1);
            self.drop_early(&name);
        }
        self.budget = others;
    }

    fn drop_early(&mut self, name: &Arc<str>) {
        let acknowledged = self.acknowledged(name);
        let now_us = self.log_time_us;
        self.take_turn(name, |namespace, budget| {
            namespace.check_due_us = None;
            if namespace.drop_acknowledged(
                acknowledged,
                namespace.policy.times.min_us,
                now_us,
                budget,
            ) {
                let intervals = now_us / DROP_CHECK_INTERVAL_US + 1;
                namespace.check_after_us = intervals.saturating_mul(DROP_CHECK_INTERVAL_US);
            }
        });
    }

    /// Returns the lag of the slowest session, in microseconds of log time.
    ///
    /// The lag is the age of the oldest event that some session of its namespace has not
    /// acknowledged, whether or not the event is addressed to that session.
    #[must_use]
    pub fn lag_us(&self) -> u64 {
        let lag = |namespace: &Arc<Namespace>| {
            let subscribers = &namespace.subscribers.cursors;
            let all = [&namespace.cursors, subscribers].into_iter();
            let least = all.filter_map(|all| all.least(|owner| self.cursor_of(owner)));
            let event = namespace.first_after(least.min()?)?;
            Some(self.log_time_us.saturating_sub(event.at_us))
        };
        self.namespaces
            .values()
            .filter_map(lag)
            .max()
            .unwrap_or_default()
    }

    /// Returns the position up to which a session is known to have received all its events.
    #[must_use]
    pub fn cursor(&self, socket: &SocketId) -> Option<Position> {
        let session = self.sessions.get(socket)?;
        let followed = session
            .follows()
            .map(|incarnation| self.cursor_of(incarnation));
        Some(session.cursor.max(followed.unwrap_or_default()))
    }

    /// Returns the lowest cursor among the namespace's sessions, excluding durable subscribers.
    /// Returns `None` if there is no such session.
    #[must_use]
    pub fn acknowledged(&self, namespace: &str) -> Option<Position> {
        let namespace = self.namespaces.get(namespace)?;
        namespace
            .cursors
            .least(|incarnation| self.cursor_of(incarnation))
    }

    pub(super) fn cursor_of(&self, incarnation: Incarnation) -> Position {
        let producer = self.owner(incarnation);
        producer.map_or(Position::ZERO, |producer| producer.cursor)
    }

    /// Changes a session's cursor, owner, presence or hold, and updates the indexes that depend on
    /// them. Once a session is counted in its namespace, these fields must be changed only here.
    /// `change` must not alter the session's footprint.
    pub(super) fn change_session(&mut self, id: &SocketId, change: impl FnOnce(&mut Session)) {
        let reached = self
            .cursor(id)
            .expect("the caller has checked that the session exists");
        let session = Arc::make_mut(self.sessions.get_mut(id).expect("it was found above"));
        let (before, held_before) = (session.cursor_key(), session.held_by());
        change(session);
        if session.follows() != before.0 {
            session.cursor = session.cursor.max(reached);
        }
        let (after, held_after) = (session.cursor_key(), session.held_by());
        let is_subscriber = session.subscription.is_some();
        let name = Arc::clone(&session.namespace);
        if before != after
            && let Some(namespace) = self.namespaces.get_mut(&name)
        {
            let cursors = Arc::make_mut(namespace).cursors_mut(is_subscriber);
            cursors.remove(before);
            cursors.add(after);
        }
        if held_before != held_after {
            self.unhold(id, held_before);
            self.hold(id, held_after);
        }
        if self.pinning.contains(id) && !self.allowance().has_work() {
            self.backlog.unpins.insert(*id);
        } else {
            self.unpin_acknowledged(id);
        }
    }

    /// Registers a held session with the incarnation that it will follow.
    pub(super) fn hold(&mut self, id: &SocketId, held_by: Option<(Incarnation, Position)>) {
        if let Some((incarnation, at)) = held_by
            && let Some(producer) = self.owner_mut(incarnation)
        {
            producer.held.insert((at, *id));
        }
    }

    /// Reverses [`Self::hold`].
    pub(super) fn unhold(&mut self, id: &SocketId, held_by: Option<(Incarnation, Position)>) {
        if let Some((incarnation, at)) = held_by
            && let Some(producer) = self.owner_mut(incarnation)
        {
            producer.held.remove(&(at, *id));
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        ctx: OpContext,
        acknowledge: command::Acknowledge,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned_session(ctx, acknowledge.socket.as_ref())?;
        let offset = acknowledge.offset.ok_or(Refusal::Invalid)?;
        let handled = Position::new(offset.index, offset.op);
        if !self.has_offset(offset.epoch, offset.index) || handled > ctx.position {
            return Err(Refusal::Invalid);
        }
        let id = session.id;
        let point = self.replay_point(offset, acknowledge.replayed);
        let handled = point.map_or(handled, |point| session.completed_at(point));
        if handled > session.cursor {
            self.change_session(&id, |session| session.cursor = handled);
        }
        // An `ack` of the session's first offset confirms a loss although it moves no cursor.
        if handled >= self.sessions[&id].connected_at
            && let Some(subscription) = &mut self.session_mut(&id).subscription
        {
            subscription.loss = None;
        }
        if let Some(point) = point
            && let Some(replays) = &mut self.session_mut(&id).replays
        {
            replays.acknowledged = replays.acknowledged.max(point);
        }
        Ok(OpResult::Done)
    }

    /// Applies a node's report of what its sessions have received; see [`crate::cursors`].
    /// Exceptions for sessions that the sender no longer owns are skipped.
    pub(super) fn acknowledge_all(
        &mut self,
        ctx: OpContext,
        report: &command::AcknowledgeAll,
    ) -> Result<OpResult, Refusal> {
        let through = checked_position(ctx, report.through)?;
        if report.incarnation != ctx.incarnation {
            return Err(Refusal::Invalid);
        }
        if report.except.len() > ACKNOWLEDGE_EXCEPT_MAX {
            return Err(Refusal::Limit);
        }
        for except in &report.except {
            checked_position(ctx, except.cursor)?;
        }
        for except in &report.except {
            let Ok(session) = self.owned_session(ctx, except.socket.as_ref()) else {
                continue;
            };
            if session.manual {
                continue;
            }
            let (id, cursor) = (session.id, checked_position(ctx, except.cursor)?);
            self.change_session(&id, |session| {
                session.cursor = session.cursor.max(cursor);
                session.held = session.held.max(Some(through));
            });
        }
        if !report.more {
            self.advance_cursor(ctx.incarnation, through);
        }
        Ok(OpResult::Done)
    }

    /// Moves an incarnation's cursor, and releases the sessions held before the new position.
    fn advance_cursor(&mut self, incarnation: Incarnation, through: Position) {
        let Some(producer) = self.producers.get_mut(&incarnation) else {
            return;
        };
        if through <= producer.cursor {
            return;
        }
        producer.cursor = through;
        self.backlog.releases.insert(incarnation);
        self.release_acknowledged();
    }

    /// Releases the held sessions and the pinned events that cursors have passed, within the
    /// entry's budget. Until then a held session's cursor lags, which is always safe.
    pub(super) fn release_acknowledged(&mut self) {
        while self.budget.has_work() {
            if let Some(&incarnation) = self.backlog.releases.get_min() {
                self.release_next(incarnation);
            } else if let Some(id) = self.backlog.unpins.remove_min() {
                self.unpin_acknowledged(&id);
            } else {
                return;
            }
            self.budget.spend(2);
        }
    }

    /// Releases an incarnation's next held session. After the last one, it queues the durable
    /// subscribers that follow the incarnation.
    fn release_next(&mut self, incarnation: Incarnation) {
        if let Some(producer) = self.producers.get(&incarnation)
            && let Some(&(at, id)) = producer.held.get_min()
            && at < producer.cursor
        {
            return self.change_session(&id, |session| session.held = None);
        }
        self.backlog.releases.remove(&incarnation);
        let follows = |id: &&SocketId| self.sessions[*id].follows() == Some(incarnation);
        let followers = self.pinning.iter().filter(follows).copied();
        self.backlog.unpins.extend(followers);
    }

    /// Pins or drops each event that has just left retention.
    fn pin_or_drop(&mut self, name: &str, leaving: Vec<EventMeta>) {
        let mut before_pinned = Vec::new();
        for event in leaving {
            let pending = self.pending_subscribers(name, &event);
            self.spend_on_pins(pending.len());
            let (position, bytes) = (event.position, u64::from(event.bytes));
            let Some(namespace) = self.namespaces.get_mut(name).map(Arc::make_mut) else {
                return;
            };
            self.work += namespace.subscribers.leavers.len() / LOOKUPS_PER_UNIT;
            if pending.is_empty() {
                namespace.forget_event(&event);
                if namespace
                    .pinned
                    .last()
                    .is_some_and(|(last, _)| *last > position)
                {
                    before_pinned.push(event);
                }
                continue;
            }
            namespace.pinned_bytes += bytes;
            let pin_count =
                u32::try_from(pending.len()).expect("the count is at most subscribers_max");
            namespace
                .pinned
                .insert((position, PinnedEvent { event, pin_count }));
            for id in pending {
                let (cursor, mut is_first) = (self.cursor(&id), false);
                if let Some(subscription) = &mut self.session_mut(&id).subscription {
                    // Pins that the cursor has passed only await their release.
                    is_first = subscription.pinned.get_max().copied() <= cursor;
                    subscription.pinned.insert(position);
                    subscription.pinned_bytes += bytes;
                }
                self.pinning.insert(id);
                if is_first {
                    self.record_earlier_drops(&id);
                }
                if self.exceeded_limit(&id).is_some() {
                    self.backlog.over_limit.insert(id);
                }
            }
        }
        self.record_later_drops(name, &before_pinned);
    }

    /// Records in a subscriber what its rooms have dropped before its first pinned event. A room
    /// cannot tell that later, because it goes on to drop events from after a leave.
    pub(super) fn record_earlier_drops(&mut self, id: &SocketId) {
        let session = &self.sessions[id];
        let namespace = self.namespaces.get(&session.namespace);
        let (Some(namespace), Some(cursor)) = (namespace, self.cursor(id)) else {
            return;
        };
        self.work += session.work() / LOOKUPS_PER_UNIT;
        let drops = session
            .unfinished_intervals(cursor)
            .filter_map(|(room, from, _)| {
                Some(namespace.last_dropped(room).min(cursor)).filter(|last| *last > from)
            });
        if let Some(last) = drops.max() {
            self.record_drop(id, last);
        }
    }

    /// Records dropped events in their subscribers that still have pinned events.
    /// One entry can release a long backlog, so each subscriber is visited once for all events.
    pub(super) fn record_later_drops(&mut self, name: &str, events: &[EventMeta]) {
        if events.is_empty() || self.pinning.is_empty() {
            return;
        }
        let mut drops: BTreeMap<&Arc<str>, BTreeSet<Position>> = BTreeMap::new();
        for event in events {
            for room in &*event.rooms {
                drops.entry(room).or_default().insert(event.position);
            }
        }
        for id in self.possible_subscribers(name, drops.keys().copied()) {
            let Some(cursor) = self.cursor(&id).filter(|_| self.pinning.contains(&id)) else {
                continue;
            };
            self.work += self.sessions[&id].work().div_ceil(LOOKUPS_PER_UNIT);
            let intervals = self.sessions[&id].unfinished_intervals(cursor);
            let inside = intervals.filter_map(|(room, from, to)| {
                let end = to.map_or(Bound::Unbounded, Bound::Excluded);
                let last = drops.get(room)?.range((Bound::Unbounded, end)).next_back();
                last.copied().filter(|last| *last > from)
            });
            if let Some(last) = inside.max() {
                self.record_drop(&id, last);
            }
        }
    }

    fn record_drop(&mut self, id: &SocketId, position: Position) {
        if self.features().has(Feature::SafeResumes) && position > self.sessions[id].lost_through {
            self.session_mut(id).lost_through = position;
        }
    }

    /// Returns the durable subscribers that an event is addressed to and that have not acknowledged
    /// it.
    pub(super) fn pending_subscribers(&self, name: &str, event: &EventMeta) -> BTreeSet<SocketId> {
        let cursors = self.namespaces.get(name).map(|it| &it.subscribers.cursors);
        let least = cursors.and_then(|cursors| cursors.least(|owner| self.cursor_of(owner)));
        if least.is_none_or(|least| least >= event.position) {
            return BTreeSet::new();
        }
        let mut pending = self.possible_subscribers(name, event.rooms.iter());
        if event.rooms.is_empty() {
            pending.extend(self.namespaces[name].subscribers.by_name.values());
        }
        pending.retain(|id| {
            self.cursor(id) < Some(event.position)
                && self.sessions.get(id).is_some_and(|s| s.is_recipient(event))
        });
        pending
    }

    /// Returns the durable subscribers that are in one of the rooms, or that have left some room.
    fn possible_subscribers<'a>(
        &self,
        name: &str,
        rooms: impl Iterator<Item = &'a Arc<str>>,
    ) -> BTreeSet<SocketId> {
        let mut all = BTreeSet::new();
        let Some(namespace) = self.namespaces.get(name) else {
            return all;
        };
        for room in rooms.filter_map(|r| namespace.rooms.get(r)) {
            all.extend(&room.subscribers);
        }
        all.extend(&namespace.subscribers.leavers);
        all
    }

    /// Unpins a session's events up to its cursor.
    pub(super) fn unpin_acknowledged(&mut self, id: &SocketId) {
        if self.pinning.contains(id)
            && let Some(cursor) = self.cursor(id)
        {
            self.unpin_through(id, cursor);
        }
    }

    /// Unpins a session's events up to a position.
    pub(super) fn unpin_through(&mut self, id: &SocketId, through: Position) {
        let Some(subscription) = &mut self.session_mut(id).subscription else {
            return;
        };
        let pinned = &mut subscription.pinned;
        let released: Vec<Position> = pinned.range(..=through).copied().collect();
        if released.len() == pinned.len() {
            pinned.clear();
        } else {
            for position in &released {
                pinned.remove(position);
            }
        }
        if !released.is_empty() {
            self.unpin_events(id, released);
        }
    }

    /// Unpins events that were just removed from a session's list. Events that the entry cannot
    /// drop any more stay replayable meanwhile, as if another subscriber had pinned them.
    fn unpin_events(&mut self, id: &SocketId, released: Vec<Position>) {
        self.spend_on_pins(released.len());
        let session = &self.sessions[id];
        let name = Arc::clone(&session.namespace);
        let subscription = session.subscription.as_ref();
        if subscription.is_some_and(|subscription| subscription.pinned.is_empty()) {
            self.pinning.remove(id);
        }
        let (mut bytes, mut dropped, mut deferred) = (0, Vec::new(), Vec::new());
        let mut allowance = self.allowance();
        self.change_namespace(&name, |namespace| {
            for position in released {
                let (size, was_last) = namespace.unpin(position);
                bytes += size;
                if was_last && allowance.has_work() {
                    dropped.extend(namespace.drop_unpinned(position, &mut allowance));
                } else if was_last {
                    deferred.push((Arc::clone(&name), position));
                }
            }
        });
        self.work += allowance.spent;
        self.backlog.unpinned.extend(deferred);
        self.record_later_drops(&name, &dropped);
        if let Some(subscription) = &mut self.session_mut(id).subscription {
            subscription.pinned_bytes -= bytes;
        }
    }

    /// Records whether a durable subscriber may have pending events in rooms that it has left.
    pub(super) fn update_leavers(&mut self, id: &SocketId) {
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
    fn exceeded_limit(&self, id: &SocketId) -> Option<SubscriberLimit> {
        let subscription = self.sessions.get(id)?.subscription.as_ref()?;
        if subscription.pinned.len() as u64 > self.settings.subscriber_events {
            return Some(SubscriberLimit::Events);
        }
        let is_over = subscription.pinned_bytes > self.settings.subscriber_bytes;
        is_over.then_some(SubscriberLimit::Bytes)
    }

    /// Marks the subscribers that are over their limits, so that lowered limits apply immediately.
    pub(super) fn mark_over_limit(&mut self) {
        let beyond = |id: &&SocketId| self.exceeded_limit(id).is_some();
        let beyond: Vec<SocketId> = self.pinning.iter().filter(beyond).copied().collect();
        self.backlog.over_limit.extend(beyond);
    }

    /// Ends the durable subscribers that have exceeded their limits, within the entry's budget.
    pub(super) fn end_over_limit(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let position = Position::new(ctx.position.index, u32::MAX);
        while self.budget.has_work()
            && let Some(id) = self.backlog.over_limit.remove_min()
        {
            self.budget
                .spend(self.sessions.get(&id).map_or(1, |it| it.work()));
            // The subscriber may have acknowledged enough events in the meantime.
            self.unpin_acknowledged(&id);
            if let Some(limit) = self.exceeded_limit(&id) {
                self.end_at_limit(position, &id, limit, effects);
            }
        }
    }

    /// Unpins the events that are no longer addressed to a durable subscriber.
    pub(super) fn unpin_unaddressed(&mut self, id: &SocketId) {
        let session = &self.sessions[id];
        let namespace = self.namespaces.get(&session.namespace);
        let (Some(subscription), Some(namespace)) = (&session.subscription, namespace) else {
            return;
        };
        let is_recipient = |position: &Position| {
            let pinned = namespace.pinned.get(position);
            pinned.is_some_and(|pinned| session.is_recipient(&pinned.event))
        };
        let (pending, unaddressed): (Vec<Position>, Vec<Position>) =
            subscription.pinned.iter().copied().partition(is_recipient);
        self.work += pending.len() / LOOKUPS_PER_UNIT;
        if unaddressed.is_empty() {
            return;
        }
        if let Some(subscription) = &mut self.session_mut(id).subscription {
            subscription.pinned = pending.into_iter().collect();
        }
        self.unpin_events(id, unaddressed);
    }
}

/// Converts a position, rejecting one that is missing or later than the operation.
pub(super) fn checked_position(
    ctx: OpContext,
    position: Option<command::Position>,
) -> Result<Position, Refusal> {
    let position = position.ok_or(Refusal::Invalid)?;
    let position = Position::new(position.index, position.op);
    if position > ctx.position {
        return Err(Refusal::Invalid);
    }
    Ok(position)
}
