//! Producers: the incarnations that may write to the log.
//!
//! Each producer numbers its batches, and each batch is applied exactly once, in sequence.
//! Pipelining, retries and leader changes therefore neither reorder nor duplicate operations.

use std::sync::Arc;

use imbl::{OrdSet, Vector};
use roomcast_types::ids::{Incarnation, NodeId, Position, SocketId};

use crate::effects::OpResult;

/// The number of batches whose results are kept for retries. A node has fewer in flight.
const RECENT_MAX: usize = 8;

/// One registered incarnation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Producer {
    /// The node that it runs on.
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    /// The address at which other nodes reach it, if the node is a gateway.
    pub(crate) gateway: Option<Arc<str>>,
    /// The sequence number of its last applied batch; 0 before the first.
    pub(crate) sequence: u64,
    /// How far the next batch has come, if an entry has applied a part of it.
    pub(crate) suspended: Option<BatchProgress>,
    /// Its most recent batches, oldest first.
    pub(crate) recent: Vector<Arc<AppliedBatch>>,
    /// Connected sessions that it owns.
    pub(crate) sessions: OrdSet<SocketId>,
    /// The sessions that follow it have received everything up to here.
    pub(crate) cursor: Position,
    /// The connected sessions that do not follow it yet, by the position at which they are held.
    pub(crate) held: OrdSet<(Position, SocketId)>,
}

/// Where a suspended batch continues.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BatchProgress {
    /// The first operation without a result.
    pub(crate) op: u32,
    /// Whether that operation has been applied, and only waits for its sessions to be closed.
    pub(crate) is_closing: bool,
}

/// The results of an applied batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AppliedBatch {
    pub(crate) sequence: u64,
    /// The index of the entry that applied it.
    pub(crate) index: u64,
    /// The number of operations.
    pub(crate) op_count: u32,
    /// Only the results other than `Done`, by operation number, so that a large batch stays small.
    pub(crate) notable: Vec<(u32, OpResult)>,
}

impl AppliedBatch {
    /// Iterates over all results, in operation order.
    pub(crate) fn results(&self) -> impl Iterator<Item = (u32, OpResult)> {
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

/// How a batch's sequence number relates to the batches already applied.
#[derive(Debug)]
pub(crate) enum SequenceCheck {
    /// The batch is the next one and must be applied.
    Next,
    /// The batch was applied before, with these results.
    Repeat(Arc<AppliedBatch>),
    /// The batch was applied long ago or in several entries, so its results are not stored.
    Old,
    /// A batch before this one is missing.
    Gap {
        /// The next expected sequence number.
        expected: u64,
    },
}

impl Producer {
    pub(super) fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self {
            node,
            incarnation,
            gateway: None,
            sequence: 0,
            suspended: None,
            recent: Vector::new(),
            sessions: OrdSet::new(),
            cursor: Position::ZERO,
            held: OrdSet::new(),
        }
    }

    /// Returns the node, if it is a gateway.
    pub(crate) fn gateway_node(&self) -> Option<NodeId> {
        self.gateway.as_ref().map(|_| self.node)
    }

    /// Classifies a batch by its sequence number.
    pub(crate) fn check_sequence(&self, sequence: u64) -> SequenceCheck {
        let expected = self.sequence + 1;
        if sequence == expected {
            return SequenceCheck::Next;
        }
        if sequence > expected {
            return SequenceCheck::Gap { expected };
        }
        match self.recent.iter().find(|batch| batch.sequence == sequence) {
            Some(batch) => SequenceCheck::Repeat(Arc::clone(batch)),
            None => SequenceCheck::Old,
        }
    }

    /// Records the batch that was just applied.
    pub(super) fn applied(&mut self, batch: AppliedBatch) {
        self.sequence = batch.sequence;
        if self.suspended.take().is_some() {
            return;
        }
        self.recent.push_back(Arc::new(batch));
        if self.recent.len() > RECENT_MAX {
            self.recent.pop_front();
        }
    }
}
