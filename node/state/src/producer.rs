//! Producers: every gateway incarnation numbers its batches, and apply takes each exactly once, in
//! sequence. So pipelining, retries and leader changes neither reorder nor double.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};

use super::effect::OpResult;
use super::session::Session;
use roomcast_core::ids::{Incarnation, NodeId, Position, SocketId};

/// Batches whose results are kept for a repeat; a gateway keeps fewer in flight.
const RECENT_MAX: usize = 8;

/// One registered incarnation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Producer {
    /// The node it lives on.
    pub(super) node: NodeId,
    /// Its name.
    pub(super) incarnation: Incarnation,
    /// What is known of its node if that is a gateway.
    pub(super) gateway: Option<Gateway>,
    /// Sequence of its last applied batch; 0 before the first.
    pub(super) sequence: u64,
    /// Its last batches, oldest first.
    pub(super) recent: Vector<Arc<AppliedBatch>>,
    /// Connected sessions that it owns.
    pub(super) sessions: OrdSet<SocketId>,
    /// The sessions that follow it have everything up to here; see [`super::cursors`].
    pub(super) cursor: Position,
    /// The connected sessions that do not follow it yet, by where they are held.
    pub(super) held: OrdSet<(Position, SocketId)>,
}

/// A node that has no log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Gateway {
    /// Where the others reach it.
    pub(super) address: Arc<str>,
    /// How many of the sessions that it owns are in each room, by namespace: only their events does
    /// it need whole. Follows from the sessions.
    rooms: OrdMap<Arc<str>, OrdMap<Arc<str>, u32>>,
}

impl Gateway {
    /// Without sessions.
    pub(super) fn at(address: Arc<str>) -> Self {
        let rooms = OrdMap::new();
        Self { address, rooms }
    }

    /// A session that it owns is in a room more.
    pub(super) fn enter(&mut self, namespace: &Arc<str>, room: &Arc<str>) {
        let rooms = self.rooms.entry(Arc::clone(namespace)).or_default();
        *rooms.entry(Arc::clone(room)).or_default() += 1;
    }

    /// One is in a room no more, or not owned any more.
    pub(super) fn leave(&mut self, namespace: &str, room: &str) {
        let Some(rooms) = self.rooms.get_mut(namespace) else {
            return;
        };
        if let Some(count) = rooms.get_mut(room) {
            *count -= 1;
            if *count == 0 {
                rooms.remove(room);
            }
        }
        if rooms.is_empty() {
            self.rooms.remove(namespace);
        }
    }

    /// Whether a session that it owns is in one of the rooms, or, without any, in the namespace.
    pub(super) fn is_in(&self, namespace: &str, rooms: &[String]) -> bool {
        let known = self.rooms.get(namespace);
        let is_known = |room: &String| known.is_some_and(|known| known.contains_key(room.as_str()));
        known.is_some() && (rooms.is_empty() || rooms.iter().any(is_known))
    }
}

/// What became of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AppliedBatch {
    pub(super) sequence: u64,
    /// Entry that it was applied in.
    pub(super) index: u64,
    /// How many operations it had.
    pub(super) op_count: u32,
    /// Results other than `Done`, by operation: a batch of thousands keeps few.
    pub(super) notable: Vec<(u32, OpResult)>,
}

impl AppliedBatch {
    /// All results, in the order of the operations.
    pub(super) fn results(&self) -> impl Iterator<Item = (u32, OpResult)> {
        let mut notable = self.notable.iter().peekable();
        (0..self.op_count).map(move |op| {
            let result = notable.next_if(|(number, _)| *number == op);
            (
                op,
                result.map_or(OpResult::Done, |(_, result)| result.clone()),
            )
        })
    }
}

/// What to do with a batch.
#[derive(Debug)]
pub(super) enum Turn {
    /// The batch is the next one, to be applied.
    Next,
    /// The batch was applied before, with these results.
    Repeat(Arc<AppliedBatch>),
    /// The batch was applied so long ago that nobody waits for its results.
    Old,
    /// A batch before this one is missing.
    Gap {
        /// The sequence that would be next.
        expected: u64,
    },
}

impl Producer {
    /// A new incarnation.
    pub(super) fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self {
            node,
            incarnation,
            gateway: None,
            sequence: 0,
            recent: Vector::new(),
            sessions: OrdSet::new(),
            cursor: Position::ZERO,
            held: OrdSet::new(),
        }
    }

    /// A connected session is its own from now on.
    pub(super) fn own(&mut self, session: &Session) {
        let is_new = self.sessions.insert(session.id).is_none();
        if let Some(gateway) = self.gateway.as_mut().filter(|_| is_new) {
            let rooms = session.rooms();
            rooms.for_each(|room| gateway.enter(&session.namespace, room));
        }
    }

    /// A session is not its own any more, if it was.
    pub(super) fn disown(&mut self, session: &Session) {
        let was_own = self.sessions.remove(&session.id).is_some();
        if let Some(gateway) = self.gateway.as_mut().filter(|_| was_own) {
            let rooms = session.rooms();
            rooms.for_each(|room| gateway.leave(&session.namespace, room));
        }
    }

    /// Decides by the sequence alone.
    pub(super) fn turn(&self, sequence: u64) -> Turn {
        let expected = self.sequence + 1;
        if sequence == expected {
            return Turn::Next;
        }
        if sequence > expected {
            return Turn::Gap { expected };
        }
        match self.recent.iter().find(|batch| batch.sequence == sequence) {
            Some(batch) => Turn::Repeat(Arc::clone(batch)),
            None => Turn::Old,
        }
    }

    /// Remembers the batch that was the next one.
    pub(super) fn applied(&mut self, batch: AppliedBatch) {
        self.sequence = batch.sequence;
        self.recent.push_back(Arc::new(batch));
        if self.recent.len() > RECENT_MAX {
            self.recent.pop_front();
        }
    }
}
