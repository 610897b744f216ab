//! The incarnations that write to a group's log, and the sessions that each of them owns.
//!
//! - `producer`: one incarnation, and its batch sequence numbers.
//! - `routes`: the gateways that have sessions in each room.
//! - `encoding`: producers in a snapshot.

mod encoding;
mod producer;
mod routes;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use roomcast_proto::command;
use roomcast_types::ids::{Incarnation, NodeId, Position, SocketId};

pub(crate) use self::producer::{AppliedBatch, BatchProgress, Producer, SequenceCheck};
use self::routes::Routes;
use crate::invariant::{Checked, ensure};
use crate::sessions::{Session, SessionTable};

/// The most detached incarnations that are remembered. A late `Register` must not revive one,
/// because its old batches would then be applied again.
const RETIRED_MAX: usize = 1024;

/// The longest address of a gateway: a host name and a port. Part of the format.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

/// An incarnation is first registered, then detached until its sessions are swept, then retired.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProducerTable {
    registered: OrdMap<Incarnation, Producer>,
    /// Detached incarnations whose sessions are not all marked as away yet, with the position of
    /// the detach. Those sessions still need their cursors.
    detached: OrdMap<Incarnation, (Position, Producer)>,
    /// All detached incarnations, oldest first; at most `RETIRED_MAX`.
    retired: Vector<Incarnation>,
    /// Incarnations whose cursor may have passed held sessions.
    releases: OrdSet<Incarnation>,
    /// The most sessions that one entry sweeps or closes; 0 leaves that to the entry's allowance.
    sweep_sessions_max: u32,
    routes: Routes,
    /// The number of registered gateways.
    gateway_count: usize,
}

impl ProducerTable {
    /// Returns a registered incarnation.
    pub(crate) fn get(&self, incarnation: Incarnation) -> Option<&Producer> {
        self.registered.get(&incarnation)
    }

    /// Iterates over the registered incarnations.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Producer> {
        self.registered.values()
    }

    /// Lists the registered incarnations that meet a condition.
    pub(crate) fn select(&self, condition: impl Fn(&Producer) -> bool) -> Vec<Incarnation> {
        let selected = self.iter().filter(|producer| condition(producer));
        selected.map(|producer| producer.incarnation).collect()
    }

    /// Iterates over the detached incarnations that may have orphans, with their positions.
    pub(crate) fn detached(&self) -> impl Iterator<Item = &(Position, Producer)> {
        self.detached.values()
    }

    /// Whether an incarnation was detached, so that it must not register again.
    pub(crate) fn is_retired(&self, incarnation: Incarnation) -> bool {
        self.detached.contains_key(&incarnation) || self.retired.contains(&incarnation)
    }

    /// Adds a new incarnation.
    pub(crate) fn register(&mut self, register: &command::Register) {
        let mut producer = Producer::new(register.node_id, register.incarnation);
        if (1..=ADDRESS_BYTES_MAX).contains(&register.address.len()) {
            producer.gateway = Some(Arc::from(register.address.as_str()));
            self.gateway_count += 1;
        }
        self.registered.insert(register.incarnation, producer);
    }

    /// Detaches an incarnation at a position, and returns its node if it was registered.
    pub(crate) fn detach(
        &mut self,
        incarnation: Incarnation,
        position: Position,
    ) -> Option<NodeId> {
        let producer = self.registered.remove(&incarnation)?;
        let node = producer.node;
        self.gateway_count -= usize::from(producer.gateway.is_some());
        self.retired.push_back(incarnation);
        if self.retired.len() > RETIRED_MAX {
            self.retired.pop_front();
        }
        self.detached.insert(incarnation, (position, producer));
        Some(node)
    }

    /// Records where an incarnation's next batch continues.
    pub(crate) fn suspend_batch(&mut self, incarnation: Incarnation, progress: BatchProgress) {
        if let Some(producer) = self.registered.get_mut(&incarnation) {
            producer.suspended = Some(progress);
        }
    }

    pub(crate) fn finish_batch(&mut self, incarnation: Incarnation, batch: AppliedBatch) {
        if let Some(producer) = self.registered.get_mut(&incarnation) {
            producer.applied(batch);
        }
    }

    /// Returns the most sessions that one entry sweeps or closes.
    pub(crate) fn sweep_sessions_max(&self) -> usize {
        match self.sweep_sessions_max {
            0 => usize::MAX,
            max => max as usize,
        }
    }

    pub(crate) fn set_sweep_sessions_max(&mut self, max: u32) {
        self.sweep_sessions_max = max;
    }

    /// Returns the next orphan to sweep.
    pub(crate) fn next_orphan(&mut self) -> Option<SocketId> {
        self.forget_swept();
        let (_, (_, producer)) = self.detached.get_min()?;
        producer.sessions.get_min().copied()
    }

    /// Forgets the detached incarnations before the first one that still has orphans.
    pub(crate) fn forget_swept(&mut self) {
        while let Some(&(incarnation, (_, ref producer))) = self.detached.get_min()
            && producer.sessions.is_empty()
        {
            self.detached.remove(&incarnation);
        }
    }

    pub(crate) fn is_orphan(&self, session: &Session) -> bool {
        session.is_connected() && self.detached.contains_key(&session.owner)
    }

    /// Returns an incarnation that is registered or still has orphans.
    fn owner(&self, incarnation: Incarnation) -> Option<&Producer> {
        let detached = || Some(&self.detached.get(&incarnation)?.1);
        self.registered.get(&incarnation).or_else(detached)
    }

    fn owner_mut(&mut self, incarnation: Incarnation) -> Option<&mut Producer> {
        match self.registered.get_mut(&incarnation) {
            None => Some(&mut self.detached.get_mut(&incarnation)?.1),
            registered => registered,
        }
    }

    /// Registers a connected session with its owner.
    pub(crate) fn own(&mut self, session: &Session) {
        if let Some(producer) = self.owner_mut(session.owner)
            && producer.sessions.insert(session.id).is_none()
            && let Some(node) = producer.gateway_node()
        {
            self.routes.add(node, session);
        }
    }

    /// Unregisters a session from its former owner.
    pub(crate) fn disown(&mut self, owner: Incarnation, session: &Session) {
        if let Some(producer) = self.owner_mut(owner)
            && producer.sessions.remove(&session.id).is_some()
            && let Some(node) = producer.gateway_node()
        {
            self.routes.remove(node, session);
        }
    }

    /// Chooses the incarnation that notifies the application of an expiry. Every replica chooses
    /// the same one.
    pub(crate) fn expiry_runner(&self, owner: Incarnation) -> Option<Incarnation> {
        if self.registered.contains_key(&owner) {
            return Some(owner);
        }
        let lowest = self
            .registered
            .values()
            .min_by_key(|producer| producer.node);
        lowest.map(|producer| producer.incarnation)
    }

    pub(crate) fn cursor_of(&self, incarnation: Incarnation) -> Position {
        let producer = self.owner(incarnation);
        producer.map_or(Position::ZERO, |producer| producer.cursor)
    }

    /// Registers a held session with the incarnation that it will follow.
    pub(crate) fn hold(&mut self, id: &SocketId, held_by: Option<(Incarnation, Position)>) {
        if let Some((incarnation, at)) = held_by
            && let Some(producer) = self.owner_mut(incarnation)
        {
            producer.held.insert((at, *id));
        }
    }

    /// Reverses [`Self::hold`].
    pub(crate) fn unhold(&mut self, id: &SocketId, held_by: Option<(Incarnation, Position)>) {
        if let Some((incarnation, at)) = held_by
            && let Some(producer) = self.owner_mut(incarnation)
        {
            producer.held.remove(&(at, *id));
        }
    }

    /// Returns the node of an incarnation, if that is a registered gateway.
    pub(crate) fn gateway_node(&self, incarnation: Incarnation) -> Option<NodeId> {
        self.registered.get(&incarnation)?.gateway_node()
    }

    /// Returns the gateway under which the routing table counts a session.
    fn route_of(&self, session: &Session) -> Option<NodeId> {
        let owner = Some(session.owner).filter(|_| session.is_connected())?;
        self.owner(owner)?.gateway_node()
    }

    /// Returns the position up to which a session is known to have received all its events.
    pub(crate) fn effective_cursor(&self, session: &Session) -> Position {
        let followed = session
            .follows()
            .map(|incarnation| self.cursor_of(incarnation));
        session.cursor.max(followed.unwrap_or_default())
    }

    /// Moves an incarnation's cursor forward, and queues the release of its held sessions. Returns
    /// whether the cursor has moved.
    pub(crate) fn advance_cursor(&mut self, incarnation: Incarnation, through: Position) -> bool {
        let producer = self.registered.get_mut(&incarnation);
        let Some(producer) = producer.filter(|producer| producer.cursor < through) else {
            return false;
        };
        producer.cursor = through;
        self.releases.insert(incarnation);
        true
    }

    /// Returns the next step of a release.
    pub(crate) fn next_release(&mut self) -> Option<Release> {
        let incarnation = *self.releases.get_min()?;
        if let Some(producer) = self.registered.get(&incarnation)
            && let Some(&(at, id)) = producer.held.get_min()
            && at < producer.cursor
        {
            return Some(Release::Session(id));
        }
        self.releases.remove(&incarnation);
        Some(Release::Finished(incarnation))
    }

    pub(crate) fn has_gateways(&self) -> bool {
        self.gateway_count > 0
    }

    /// Returns the gateways that have a session in any of the rooms, or in the namespace if `rooms`
    /// is empty. The list is sorted and has no duplicates.
    pub(crate) fn gateways_of(&self, namespace: &str, rooms: &[impl AsRef<str>]) -> Vec<NodeId> {
        self.routes.gateways(namespace, rooms)
    }

    /// Must be called after a session has joined rooms.
    pub(crate) fn route_joins(&mut self, session: &Session, rooms: &[Arc<str>]) {
        if let Some(gateway) = self.route_of(session) {
            self.routes.enter(gateway, &session.namespace, rooms);
        }
    }

    /// Must be called after a session has left rooms.
    pub(crate) fn route_leaves(&mut self, session: &Session, rooms: &[Arc<str>]) {
        if let Some(gateway) = self.route_of(session) {
            self.routes.leave(gateway, &session.namespace, rooms);
        }
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.detached.is_empty() || !self.releases.is_empty()
    }

    fn count_gateways(&self) -> usize {
        self.iter()
            .filter(|producer| producer.gateway.is_some())
            .count()
    }

    /// Checks that each connected session is with its owner, and that the routes match.
    pub(crate) fn check(&self, sessions: &SessionTable) -> Checked {
        let mut rebuilt = self.clone();
        rebuilt.routes = Routes::default();
        rebuilt.gateway_count = self.count_gateways();
        for incarnation in self.registered.keys().chain(self.detached.keys()) {
            let producer = rebuilt.owner_mut(*incarnation).expect("it was listed");
            producer.sessions.clear();
            producer.held.clear();
        }
        for session in sessions.iter().filter(|session| session.is_connected()) {
            ensure!(
                self.owner(session.owner).is_some(),
                "connected session {} has no owner",
                session.id
            );
            rebuilt.own(session);
            rebuilt.hold(&session.id, session.held_by());
        }
        ensure!(
            rebuilt.routes == self.routes,
            "the routes differ from the gateways' sessions"
        );
        ensure!(
            rebuilt == *self,
            "a producer's lists differ from its sessions"
        );
        Ok(())
    }
}

/// A step in releasing the sessions that an incarnation's cursor has passed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Release {
    /// The caller must end this session's hold.
    Session(SocketId),
    /// The incarnation has no such session left.
    Finished(Incarnation),
}
